//! Turns the repairs of a diagnosis into actions. They need only SSH, so they also work without quorum.

use crate::diagnosis::InspectedMember;
use crate::inspection::Inspection;
use crate::plan::config::settings;
use crate::plan::config::{MemberConfig, SettingChange};
use crate::plan::effect::Run;
use crate::plan::service;
use crate::plan::steps::{ReversibleActions, binaries, files};
use crate::shared::provision::{ArchiveTarget, resolve_archives};
use quorate_domain::etcd::conf::START_TIMEOUT_DROP_IN;
use quorate_domain::etcd::version::Version;
use quorate_domain::operations::install::{BinarySource, InstallParams};
use quorate_domain::operations::plan::Verdict;
use quorate_rules::monitoring::diagnosis::Repair;

/// Replaces the binary `$1` with the one that the process `$2` runs.
const COPY_RUNNING_BINARY_SCRIPT: &str = r#"set -eu; install -m 0755 "/proc/$2/exe" "$1.quorate-new"
"$1.quorate-new" --version | grep -qxF "etcd Version: $3"; sync "$1.quorate-new"; mv -T "$1.quorate-new" "$1""#;

/// A separate WAL directory can also have the files of other programs.
const OWN_WAL_SCRIPT: &str = r#"for path in "$2/" "$2"/*.wal "$2"/[01].tmp; do
    [ ! -e "$path" ] || { chown -- "$1" "$path" && chmod u+rwX -- "$path"; } || exit
done"#;

/// The actions that remove a member's repairable causes. The error says why that is not possible.
pub(super) async fn actions(
    member: &InspectedMember,
    download_url: &str,
    token: &str,
) -> Result<ReversibleActions, String> {
    let config = || member.inspection.config().ok_or("its configuration cannot be read");
    let (mut work, mut changes) = (ReversibleActions::default(), Vec::<SettingChange>::new());
    for repair in member.diagnosis.repairs() {
        // Ownership has no rollback, because the previous state only kept etcd from starting.
        let step = match repair {
            Repair::Setting(name, value) => {
                changes.push((name.as_str(), value.clone()));
                continue;
            }
            Repair::DataOwner => fix_data_ownership(config()?),
            Repair::FileOwner(path) => run(&["chown", &config()?.user, path]).then(run(&["chmod", "u+r", path])),
            Repair::Binary(version) => {
                reinstall_binaries(&member.inspection, config()?, *version, download_url, token).await?
            }
            Repair::Enable => service::of(&member.record.layout).enable(),
            Repair::RemoveStartTimeout => remove_start_timeout(&member.record.layout.unit, token),
            Repair::Unmask => {
                ReversibleActions { actions: vec![service::of(&member.record.layout).unmask()], undo: Vec::new() }
            }
        };
        work = work.then(step);
    }
    if changes.is_empty() {
        return Ok(work);
    }
    // Write the configuration first, because writing a file restores the owner that it had at planning time.
    Ok(config()?.with(&changes)?.write(config()?, token).then(work))
}

fn run(argv: &[&str]) -> ReversibleActions {
    ReversibleActions::run(Run::new(argv.iter().copied()).with_timeout(120))
}

/// The reload also lifts the timeout of a start that is in progress.
fn remove_start_timeout(unit: &str, token: &str) -> ReversibleActions {
    let directory = format!("/etc/systemd/system/{unit}.d");
    let (path, ownership) =
        (format!("{directory}/{START_TIMEOUT_DROP_IN}"), files::Ownership::new("root", "root", 0o644));
    let write = files::put(&path, &ownership, "[Service]\nTimeoutStartSec=infinity\n", None, token);
    service::systemd::with_daemon_reload(run(&["mkdir", "--parents", &directory]).then(write))
}

fn fix_data_ownership(config: &MemberConfig) -> ReversibleActions {
    let (owner, data_dir) = (format!("{}:{}", config.user, config.group), settings::data_dir(config));
    let data_dir_actions = run(&["chown", &owner, &data_dir]).then(run(&["chmod", "u+rwx", &data_dir]));
    let script = r#"[ ! -e "$2" ] || { chown -R -- "$1" "$2" && chmod -R u+rwX -- "$2"; }"#;
    let work = data_dir_actions.then(run(&["/bin/sh", "-c", script, "sh", &owner, &format!("{data_dir}/member")]));
    settings::wal_dir(config)
        .iter()
        .fold(work, |work, wal| work.then(run(&["/bin/sh", "-c", OWN_WAL_SCRIPT, "sh", &owner, wal])))
}

/// Installs the release, so that the tools match too. Without a release archive, copies the running binary.
async fn reinstall_binaries(
    inspection: &Inspection,
    config: &MemberConfig,
    version: Version,
    download_url: &str,
    token: &str,
) -> Result<ReversibleActions, String> {
    let (facts, binary) = (inspection.process.as_ref()?, &config.binary);
    for source in [BinarySource::Download, BinarySource::Push] {
        let transfer = if source == BinarySource::Push { binaries::push } else { binaries::download };
        let params = InstallParams {
            version: Some(version),
            source,
            download_url: download_url.into(),
            ..InstallParams::new("", Vec::new())
        };
        let archive_target =
            ArchiveTarget { host: inspection.connection.as_deref(), arch: facts.arch, needs_archive: true };
        let resolved = resolve_archives(&params, vec![archive_target]).await;
        let available = resolved.checks.iter().all(|check| check.verdict != Verdict::Fail);
        if let Some(release) = facts.arch.and_then(|arch| resolved.for_arch(arch)).filter(|_| available) {
            let directory = binary.trim_end_matches("/etcd");
            let install = binaries::install(directory, &facts.tools, facts.selinux, token);
            let unpacked = transfer(release).then(binaries::unpack(release, directory));
            return Ok(unpacked.then(install).then(binaries::remove_archive(release)));
        }
        if let Some(pid) = facts.pid {
            let exists = facts.tools.iter().any(|tool| tool == "etcd");
            let backup = if exists { files::back_up(binary, token) } else { ReversibleActions::default() };
            let (pid, version) = (pid.to_string(), version.to_string());
            return Ok(backup.then(run(&["/bin/sh", "-c", COPY_RUNNING_BINARY_SCRIPT, "sh", binary, &pid, &version])));
        }
    }
    Err(format!("etcd {version} is not available at {download_url}"))
}

#[cfg(test)]
mod tests {
    use super::OWN_WAL_SCRIPT;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn ownership_repair_leaves_the_files_of_others_in_a_wal_directory() {
        let directory = tempfile::tempdir().unwrap();
        let paths = ["0000000000000000-0000000000000000.wal", "notes"].map(|name| directory.path().join(name));
        for path in &paths {
            fs::write(path, "").unwrap();
            fs::set_permissions(path, Permissions::from_mode(0o400)).unwrap();
        }

        let mut command = std::process::Command::new("sh");
        command.args(["-c", OWN_WAL_SCRIPT, "sh", &nix::unistd::getuid().to_string()]).arg(directory.path());
        assert!(command.status().unwrap().success());
        assert_eq!(paths.map(|path| fs::metadata(path).unwrap().permissions().mode() & 0o777), [0o600, 0o400]);
    }
}
