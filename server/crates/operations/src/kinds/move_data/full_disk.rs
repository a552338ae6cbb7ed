//! Lets a member leave a full disk. The move writes small files there before it copies anything.

use crate::error::CallError;
use crate::inspection::Directories;
use crate::plan::effect::{Action, Condition, Run};
use crate::plan::service::{STOP_TIMEOUT_SECONDS, ServiceManager};
use crate::plan::steps::{ReversibleActions, start_marker, start_marker_path};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_remote::{Command, Host};

const SCRIPT: &str = include_str!("full_disk.sh");
const STEP: &str = "copy_data";

fn command(verb: &str, old: &Directories) -> Run {
    Run::new(["/bin/sh", "-c", SCRIPT, "full-disk", verb, &old.data, &old.wal_dir()])
}

pub(super) async fn check(host: &Host, member: &str, old: &Directories) -> Result<Option<Check>, CallError> {
    let output = host.run(Command::new(&command("check", old).argv).root()).await?;
    let (message, advice) = ("the disk of /etc or /var/lib is full", "Free 1 MiB there for the new configuration");
    Ok((!output.success()).then(|| Check::new(CheckKind::SystemDisk, member, Verdict::Fail, message, advice)))
}

/// Like [`start_marker`], but on a full disk it first stops etcd and frees space.
pub(super) fn free_space_and_mark(
    service: &dyn ServiceManager,
    old: &Directories,
    token: &str,
) -> (ReversibleActions, Condition) {
    let (marker, _) = start_marker(token, STEP);
    // A marker in memory is enough until the block, because a boot starts etcd again.
    let stopping = format!("/run/quorate-stopping-{token}");
    let has_space = Condition::Succeeds { argv: command("has-space", old).argv };
    let forget = || vec![Action::from(Run::new(["rm", "-f", &stopping]))];
    let actions = vec![
        Action::from(Run::new(["touch", &stopping])).unless(has_space),
        service.stop(STOP_TIMEOUT_SECONDS).unless(Condition::absent(&stopping)),
        Action::from(command("free", old).with_timeout(120)).unless(Condition::absent(&stopping)),
    ];

    let mut work = ReversibleActions { actions, undo: forget() }.then(marker);
    work.actions.extend(forget());
    (work, Condition::succeeds(["test", "!", "-e", &start_marker_path(token, STEP), "-a", "!", "-e", &stopping]))
}
