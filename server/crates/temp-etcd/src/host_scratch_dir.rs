//! The directories of a temporary etcd on a host: a scratch directory that only root can access, and an upload
//! directory for the SSH user.
//!
//! Both paths derive from a name that the caller stores, so that leftovers can always be found. They are removed only
//! after the unit has stopped.

use crate::error::TempEtcdError;
use crate::local::MEMBER_NAME;
use quorate_domain::etcd::version::Arch;
use quorate_remote::{Command, Host, RemoteError, TunnelTarget};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const INSPECT_SCRIPT: &str = include_str!("scripts/inspect.sh");

const CREATE_SCRIPT: &str = include_str!("scripts/create.sh");

const ACCEPT_UPLOAD_SCRIPT: &str = include_str!("scripts/accept_upload.sh");

const CLEANUP_SCRIPT: &str = include_str!("scripts/clean_up.sh");

const DRILLS_DIR: &str = "/var/lib/quorate-host/drills";
/// The directory in which Quorate 0.1.0 ran restore drills. An interrupted drill may have left files there.
const LEGACY_DRILLS_DIR: &str = "/var/lib/quorate/drills";
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for the cleanup script. It allows for a unit that is slow to stop, and for deleting gigabytes.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(180);
/// The disk space for the binaries and etcd's WAL, regardless of the database size.
const OVERHEAD_BYTES: u64 = 288 << 20;

/// A scratch directory on a host. It may not exist yet.
#[derive(Clone)]
pub struct HostScratchDir {
    host: Arc<Host>,
    name: String,
}

#[quorate_macros::boxed_futures]
impl HostScratchDir {
    /// Refers to the scratch directory `name` on `host`. `name` may contain letters, digits and `-`.
    pub fn new(host: Arc<Host>, name: &str) -> Self {
        Self { host, name: name.to_owned() }
    }

    /// Checks that the host can run a temporary etcd for a database of this size. Returns the host's architecture.
    pub async fn inspect(&self, bytes: u64) -> Result<Arch, TempEtcdError> {
        let command =
            Command::script(INSPECT_SCRIPT, &[&self.path(), &self.upload_dir()]).root().deadline(COMMAND_TIMEOUT);
        let output = self.host.run_ok(command).await?;
        let text = output.text();
        check_host_requirements(self.host.name(), &text, bytes)
    }

    pub async fn create(&self) -> Result<(), TempEtcdError> {
        let login = self.host.login();
        let command =
            Command::script(CREATE_SCRIPT, &[&self.path(), &self.upload_dir(), login]).root().deadline(COMMAND_TIMEOUT);
        self.host.run_ok(command).await?;
        Ok(())
    }

    pub(crate) async fn upload(&self, local: &Path, file: &str, deadline: Duration) -> Result<(), TempEtcdError> {
        let (upload_path, to) = (format!("{}/{file}", self.upload_dir()), format!("{}/{file}", self.path()));
        let bytes = self.host.upload_as_login_user(local, &upload_path, deadline).await?.to_string();
        // Moving between file systems copies the file, so this needs the full deadline too.
        self.host
            .run_ok(Command::script(ACCEPT_UPLOAD_SCRIPT, &[&upload_path, &bytes, &to]).root().deadline(deadline))
            .await?;
        Ok(())
    }

    /// The client port in the unit's private network.
    pub(crate) fn isolated_port(&self) -> TunnelTarget {
        let find_pid = ["systemctl", "show", "--property=MainPID", "--value", &self.unit()].map(str::to_owned);
        TunnelTarget::Namespace { find_pid: find_pid.into(), port: 2379 }
    }

    /// Stops the temporary etcd and removes all of its files. After an error, some may remain.
    pub async fn clean_up(&self) -> Result<(), TempEtcdError> {
        self.host.close_tunnel(TunnelTarget::Socket(self.socket())).await;
        self.host.close_tunnel(self.isolated_port()).await;

        let unit = format!("{}.service", self.unit());
        let legacy_dir = format!("{LEGACY_DRILLS_DIR}/{}", self.name);
        let command = Command::script(
            CLEANUP_SCRIPT,
            &[&unit, &self.path(), &legacy_dir, &self.upload_dir(), &self.socket_dir()],
        );
        self.host.run_ok(command.root().deadline(CLEANUP_TIMEOUT)).await?;
        Ok(())
    }

    pub(crate) fn host(&self) -> &Arc<Host> {
        &self.host
    }

    pub(crate) fn unit(&self) -> String {
        format!("quorate-drill-{}", self.name)
    }

    pub(crate) fn path(&self) -> String {
        format!("{DRILLS_DIR}/{}", self.name)
    }

    /// The socket directory, which systemd creates and removes with the unit.
    pub(crate) fn socket_dir(&self) -> String {
        format!("/run/{}", self.unit())
    }

    pub(crate) fn socket(&self) -> String {
        format!("{}/{MEMBER_NAME}:1", self.socket_dir())
    }

    fn upload_dir(&self) -> String {
        format!("/var/tmp/{}", self.unit())
    }
}

/// Evaluates the output of `INSPECT_SCRIPT`. A database needs 2.5 times its size: the upload, the restored copy, and
/// growth while it is read.
fn check_host_requirements(host: &str, output: &str, bytes: u64) -> Result<Arch, TempEtcdError> {
    let unsuitable_host_error = |reason: String| TempEtcdError::UnsuitableHost { host: host.to_owned(), reason };
    let lines: Vec<&str> = output.lines().map(str::trim).collect();
    let [machine, scratch_free, upload_free, systemd] = lines.as_slice() else {
        return Err(unsuitable_host_error("cannot parse the host's system information".into()));
    };
    let free = |line: &str| -> Option<u64> {
        let (blocks, size) = line.split_once(' ')?;
        blocks.parse::<u64>().ok()?.checked_mul(size.parse().ok()?)
    };
    let (Some(scratch_free), Some(upload_free)) = (free(scratch_free), free(upload_free)) else {
        return Err(unsuitable_host_error("cannot determine the free disk space".into()));
    };
    if *systemd != "systemd" {
        return Err(unsuitable_host_error(
            "systemd is not running; it is required to limit and stop the temporary etcd".into(),
        ));
    }
    let arch = Arch::from_uname(machine)
        .ok_or_else(|| unsuitable_host_error(format!("etcd has no release for the {machine} architecture")))?;
    let scratch_needed = (bytes.saturating_mul(5) / 2).saturating_add(OVERHEAD_BYTES);
    for (directory, free, needed) in
        [(DRILLS_DIR, scratch_free, scratch_needed), ("/var/tmp", upload_free, bytes.saturating_add(OVERHEAD_BYTES))]
    {
        if free < needed {
            let (host_name, directory) = (host.to_owned(), directory.to_owned());
            return Err(TempEtcdError::NoSpace { machine: host_name, directory, needed, free });
        }
    }
    Ok(arch)
}

impl From<RemoteError> for TempEtcdError {
    fn from(source: RemoteError) -> Self {
        Self::Host { source }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_needs_a_supported_architecture_systemd_and_free_space() {
        let output = |machine: &str, scratch_free: u64, upload_free: u64, systemd: &str| {
            format!("{machine}\n{} 4096\n{} 4096\n{systemd}\n", scratch_free / 4096, upload_free / 4096)
        };
        let (database, enough) = (100 << 20, (250 << 20) + OVERHEAD_BYTES);
        let evaluate =
            |text: String| check_host_requirements("lab1", &text, database).map_err(|error| error.to_string());
        assert_eq!(evaluate(output("x86_64", enough, enough, "systemd")), Ok(Arch::Amd64));
        assert_eq!(evaluate(output("aarch64", enough, enough, "systemd")), Ok(Arch::Arm64));
        let full = evaluate(output("x86_64", enough - 4096, enough, "systemd")).expect_err("too little");
        assert!(full.contains("on lab1") && full.contains("538 MiB needed in /var/lib/quorate-host/drills"), "{full}");
        assert!(evaluate(output("x86_64", enough, database, "systemd")).is_err_and(|error| error.contains("/var/tmp")));
        assert!(evaluate(output("riscv64", enough, enough, "systemd")).is_err_and(|error| error.contains("riscv64")));
        assert!(evaluate(output("x86_64", enough, enough, "none")).is_err_and(|error| error.contains("systemd")));
        for bad in ["", "x86_64\n1 4096\nfull\nsystemd", "x86_64\n1\n1 1\nsystemd"] {
            assert!(evaluate(bad.into()).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn every_script_is_valid_shell() {
        for script in [INSPECT_SCRIPT, CREATE_SCRIPT, ACCEPT_UPLOAD_SCRIPT, CLEANUP_SCRIPT] {
            let check = std::process::Command::new("sh").args(["-n", "-c", script]).status().expect("sh runs");
            assert!(check.success(), "{script}");
        }
    }
}
