//! Why there is no throw-away etcd, in words an operator can act on.

use quorate_domain::version::Version;
use quorate_etcd::EtcdError;
use quorate_remote::RemoteError;
use std::{io, path::Path};

/// What went wrong.
#[derive(Debug, thiserror::Error)]
pub enum ThrowawayError {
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
        "not enough free space on {place}: {} MiB needed in {directory}, {} MiB free",
        needed >> 20, free >> 20
    )]
    NoRoom {
        /// The host, or the console's machine.
        place: String,
        /// Where it is to be.
        directory: String,
        /// In bytes.
        needed: u64,
        /// In bytes.
        free: u64,
    },
    /// etcd's own tool does not take the file.
    #[error("etcd {version} rejected the snapshot: {said}")]
    Refused {
        /// Which tried.
        version: Version,
        /// In its words.
        said: String,
    },
    /// It was restored, and etcd does not come up with it.
    #[error("the snapshot was restored, but etcd {version} failed to start: {said}")]
    NoStart {
        /// Which tried.
        version: Version,
        /// In its words.
        said: String,
    },
    /// It did not come to life in time, or something ended it. That says nothing about the snapshot.
    #[error("temporary etcd {version} did not become ready: {said}")]
    Late {
        /// Which tried.
        version: Version,
        /// What was waited for.
        said: String,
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
    #[error("cannot run a restore drill on {host}: {why}")]
    Unfit {
        /// Which host.
        host: String,
        /// Why not.
        why: String,
    },
    /// The host failed, or was not reached.
    #[error("{source}")]
    Host {
        /// What was in the way.
        source: RemoteError,
    },
    /// The console's machine failed.
    #[error("{doing}: {source}")]
    Local {
        /// What was being done.
        doing: String,
        /// Why it failed.
        source: io::Error,
    },
}

/// What etcd says where a disk is full, or broken: that is no fault of what it reads.
const DISK: [&str; 3] = ["no space left on device", "disk quota exceeded", "input/output error"];

impl ThrowawayError {
    /// Whether etcd itself would not take the snapshot, so that it is no way back. Everything else is the fault of whatever tried.
    pub fn refused(&self) -> bool {
        match self {
            Self::Refused { said, .. } | Self::NoStart { said, .. } => !DISK.iter().any(|words| said.contains(words)),
            _ => false,
        }
    }

    /// For `map_err`: a failure while `doing` something with `path`.
    pub(crate) fn local(doing: &str, path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let doing = format!("{doing} {}", path.display());
        move |source| Self::Local { doing, source }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_fails_says_nothing_about_a_snapshot() {
        let refused = |said: &str| {
            let (version, said) = (Version::new(3, 5, 16), format!("write data/member/snap/db: {said}"));
            [
                ThrowawayError::Refused { version, said: said.clone() }.refused(),
                ThrowawayError::NoStart { version, said }.refused(),
            ]
        };
        for said in DISK {
            assert_eq!(refused(said), [false, false], "{said}");
        }
        assert_eq!(refused("page 7: already freed"), [true, true]);
    }
}
