//! Tests a destination as the member's unit sees it. A member that does not find its files starts empty.

use crate::plan::config::MemberConfig;
use crate::plan::effect::{Action, Run};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_remote::{Command, Host};

const ACCESS_SCRIPT: &str = include_str!("access.sh");
const OPENED_SCRIPT: &str = include_str!("opened.sh");
const REFUSED_STATUS: i32 = 3;
const UNDECIDED_STATUS: i32 = 4;
const ADVICE: &str = "Choose another directory, or check the permissions of its parents and the unit's ProtectHome, \
                      PrivateTmp, InaccessiblePaths and ReadOnlyPaths";

/// `config` is the configuration after the move.
fn access_test(config: &MemberConfig, directory: &str) -> Run {
    let options = config.sandbox_directives().into_iter().map(|directive| format!("--property={directive}"));
    Run::new(["/bin/sh", "-c", ACCESS_SCRIPT, "access", directory].map(String::from).into_iter().chain(options))
}

pub(super) async fn check(host: &Host, member: &str, config: &MemberConfig, directory: &str) -> Check {
    let undecided =
        |reason: String| Check::undecided(CheckKind::Access, member, &format!("access to {directory}"), reason);
    let output = match host.run(Command::new(&access_test(config, directory).argv).root()).await {
        Ok(output) => output,
        Err(error) => return undecided(error.to_string()),
    };

    let reason = output.error_text().lines().last().unwrap_or_default().to_owned();
    match output.status {
        0 => Check::new(CheckKind::Access, member, Verdict::Pass, format!("the unit can use {directory}"), ""),
        REFUSED_STATUS => Check::new(CheckKind::Access, member, Verdict::Fail, reason, ADVICE),
        _ => undecided(reason),
    }
}

/// Repeats the check on the new directory. The review has already warned of a test that cannot run.
pub(super) fn guard(config: &MemberConfig, directory: &str) -> Action {
    access_test(config, directory).allow_status(UNDECIDED_STATUS).into()
}

/// A member that has started empty can look healthy.
pub(super) fn require_open<'a>(unit: &'a str, directories: impl Iterator<Item = &'a str>) -> Action {
    Run::new(["/bin/sh", "-c", OPENED_SCRIPT, "opened", unit].into_iter().chain(directories)).with_timeout(60).into()
}
