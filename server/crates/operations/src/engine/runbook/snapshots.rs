//! Snapshot effects in a runbook. The user downloads the snapshot and names the file in `SNAPSHOT`. The script verifies
//! it against the reviewed SHA-256.

use super::etcdctl::etcdctl_command;
use super::remote_command_from_args;
use crate::plan::effect::{Effect, SnapshotWork, V2Copy};
use crate::plan::shell::quote;
use crate::plan::{Login, Step};
use quorate_domain::HostId;

const AUTH_NOTE: &str = "\necho 'Unlike Quorate, this script restores the users, the passwords and the authentication \
    setting of the snapshot. Correct them before you open the cluster to clients.' >&2";

const LOGINS_NOTE: &str = "echo 'Unlike Quorate, this script cannot raise the Raft index. Afterwards, restart every \
    client that logs in with a password, or its requests will time out.' >&2\n";
const HAS_ONE_RAFT_SNAPSHOT_SCRIPT: &str = r#"set -- "$1"/*.snap; [ $# = 1 ]"#;
const PARTLY_RAISED_MESSAGE: &str = "Quorate has started to raise the Raft index, so the members would differ. Retry \
    the step in Quorate, or delete the .restore-* directories on all hosts and run the runbook of the whole plan";

const APPEND_CHECKSUM_SCRIPT: &str = r#"checksum=$(sha256sum <"$carried" | cut -c 1-64 | sed 's/../\\x&/g')
printf '%b' "$checksum" >>"$carried"
"#;

/// Says before the first step what the clients will need.
pub fn preamble(steps: &[Step]) -> &'static str {
    if has(steps, |work| matches!(work, SnapshotWork::RaiseRaftIndex { .. })) { LOGINS_NOTE } else { "" }
}

pub fn script(logins: &[(HostId, Login)], login: &Login, work: &SnapshotWork) -> String {
    match work {
        SnapshotWork::Save { cluster, member, .. } => {
            let url = cluster.members.iter().find(|m| m.name == *member).map_or("", |m| m.client_url.as_str());
            let path = format!("/var/tmp/before-restore-{member}.db");
            etcdctl_command(login, &["--endpoints", url, "snapshot", "save", &path])
        }
        SnapshotWork::SaveFenced(data) => {
            format!("echo {}", quote(&format!("Check with etcdutl snapshot status, and {}", data.summary())))
        }
        SnapshotWork::Fetch(snapshot) => format!(
            "[ -n \"${{SNAPSHOT:-}}\" ] || {{ echo {} >&2; exit 1; }}\n\
             echo {}\"  $SNAPSHOT\" | sha256sum --check --strict -{}",
            quote(&format!("SNAPSHOT must name the downloaded file {}", snapshot.name)),
            quote(&snapshot.sha256),
            if snapshot.auth.is_some() { AUTH_NOTE } else { "" },
        ),
        SnapshotWork::Upload { path, .. } => {
            format!(
                "{} <\"$SNAPSHOT\"",
                remote_command_from_args(login, &["install", "-m", "0600", "/dev/stdin", path])
            )
        }
        SnapshotWork::CopyFromHost { from, from_name, source, path, adds_checksum, .. } => {
            let append = if *adds_checksum { APPEND_CHECKSUM_SCRIPT } else { "" };
            let other = logins.iter().find(|(host, _)| host == from);
            let read = other.map(|(_, login)| remote_command_from_args(login, &["cat", source]));
            let put = remote_command_from_args(login, &["install", "-m", "0600", "/dev/stdin", path]);
            // Use a temporary file, because a pipe would hide a failed read.
            match read {
                Some(read) => format!(
                    "carried=$(mktemp)\n{read} </dev/null >\"$carried\"\n{append}{put} <\"$carried\"\nrm -f \"$carried\""
                ),
                None => {
                    format!("echo {} >&2; exit 1", quote(&format!("copy {source} from {from_name} to {path} first")))
                }
            }
        }
        SnapshotWork::AddV2Store { copies, .. } => {
            let note = format!(
                "Unlike Quorate, this script does not add the v2 keys. Write them with the v2 API before you open the \
                 cluster to clients. They are saved as JSON, below /1, in {}",
                V2Copy::list(copies)
            );
            format!("echo {} >&2", quote(&note))
        }
        SnapshotWork::RaiseRaftIndex { snap_dir, .. } => format!(
            "{} </dev/null || {{ echo {} >&2; exit 1; }}",
            remote_command_from_args(login, &["/bin/sh", "-c", HAS_ONE_RAFT_SNAPSHOT_SCRIPT, "sh", snap_dir]),
            quote(PARTLY_RAISED_MESSAGE),
        ),
        SnapshotWork::Hash { .. } | SnapshotWork::Release(_) => ":".to_owned(),
    }
}

/// Whether a completed step must run again: it verifies the snapshot file, and a remaining step uploads that file. The
/// console verified its own copy, not the user's.
pub fn must_verify_again(done: &Step, remaining: &[Step]) -> bool {
    has(std::slice::from_ref(done), |work| matches!(work, SnapshotWork::Fetch(_)))
        && has(remaining, |work| matches!(work, SnapshotWork::Upload { .. }))
}

fn has(steps: &[Step], predicate: fn(&SnapshotWork) -> bool) -> bool {
    let mut actions = steps.iter().flat_map(|step| &step.lanes).flat_map(|lane| &lane.actions);
    actions.any(|action| matches!(&action.effect, Effect::Snapshot(work) if predicate(work)))
}
