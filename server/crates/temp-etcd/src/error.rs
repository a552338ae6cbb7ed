//! Why there is no throw-away etcd, in words an operator can act on.

use quorate_domain::version::Version;
use quorate_etcd::EtcdError;
use quorate_remote::RemoteError;
use std::{io, path::Path};

/// What went wrong.
#[derive(Debug, thiserror::Error)]
pub enum TempEtcdError {
    /// There is no etcd of this version on the console's machine.
    #[error("cannot download etcd {version} to the console's machine: {reason}")]
    NoBinaries {
        /// Which was wanted.
        version: Version,
        /// What was in the way.
        reason: String,
        /// What was in the way, where the download failed.
        #[source]
        source: Option<RemoteError>,
    },
    /// The disk is too full.
    #[error(
        "not enough free space on {machine}: {} MiB needed in {directory}, {} MiB free",
        needed >> 20, free >> 20
    )]
    NoSpace {
        /// The host, or the console's machine.
        machine: String,
        /// Where it is to be.
        directory: String,
        /// In bytes.
        needed: u64,
        /// In bytes.
        free: u64,
    },
    /// etcd's own tool does not take the file.
    #[error("etcd {version} rejected the snapshot: {output}")]
    SnapshotRejected {
        /// Which tried.
        version: Version,
        /// In its words.
        output: String,
    },
    /// It was restored, and etcd does not come up with it.
    #[error("the snapshot was restored, but etcd {version} failed to start: {output}")]
    StartFailed {
        /// Which tried.
        version: Version,
        /// In its words.
        output: String,
    },
    /// It did not come to life in time, or something ended it. That says nothing about the snapshot.
    #[error("temporary etcd {version} did not become ready: {reason}")]
    NotReady {
        /// Which tried.
        version: Version,
        /// What was waited for.
        reason: String,
    },
    /// Users are switched on in the snapshot.
    #[error(
        "etcd authentication is enabled in the snapshot, and the console has no valid credentials for it \
         ({source}): provide credentials that were valid when the snapshot was taken"
    )]
    Login {
        /// What etcd said.
        source: EtcdError,
    },
    /// No etcd can run on the host.
    #[error("cannot run a restore drill on {host}: {reason}")]
    UnsuitableHost {
        /// Which host.
        host: String,
        /// Why not.
        reason: String,
    },
    /// The host failed, or was not reached.
    #[error("{source}")]
    Host {
        /// What was in the way.
        source: RemoteError,
    },
    /// The console's machine failed.
    #[error("{action}: {source}")]
    Local {
        /// What was being done.
        action: String,
        /// Why it failed.
        source: io::Error,
    },
}

/// What etcd says where a disk is full, or broken: that is no fault of what it reads.
const DISK_ERRORS: [&str; 3] = ["no space left on device", "disk quota exceeded", "input/output error"];

impl TempEtcdError {
    /// Whether etcd itself would not take the snapshot, so that it is no way back. Everything else is the fault of whatever tried.
    pub fn is_snapshot_rejected(&self) -> bool {
        match self {
            Self::SnapshotRejected { output, .. } | Self::StartFailed { output, .. } => {
                !DISK_ERRORS.iter().any(|pattern| output.contains(pattern))
            }
            _ => false,
        }
    }

    /// For `map_err`: a failure while `doing` something with `path`.
    pub(crate) fn local(action: &str, path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let action = format!("{action} {}", path.display());
        move |source| Self::Local { action, source }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_errors_do_not_count_as_a_rejected_snapshot() {
        let is_rejected = |output: &str| {
            let (version, output) = (Version::new(3, 5, 16), format!("write data/member/snap/db: {output}"));
            [
                TempEtcdError::SnapshotRejected { version, output: output.clone() }.is_snapshot_rejected(),
                TempEtcdError::StartFailed { version, output }.is_snapshot_rejected(),
            ]
        };
        for output in DISK_ERRORS {
            assert_eq!(is_rejected(output), [false, false], "{output}");
        }
        assert_eq!(is_rejected("page 7: already freed"), [true, true]);
    }
}
