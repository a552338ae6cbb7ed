//! Promises that hold for the plan of every operation kind.

use super::plans;
use crate::effect::Effect;
use crate::runbook;
use std::process::Command;

#[test]
fn every_plan_exports_as_a_valid_shell_script() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for plan in plans() {
        std::fs::write(file.path(), runbook::render(&plan)).unwrap();
        let output = Command::new("bash").arg("-n").arg(file.path()).output().unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{}: {output:?}", plan.kind);
    }
}

#[test]
fn no_plan_deletes_a_directory_other_than_its_own_scratch_directories() {
    let mut deleted = Vec::new();
    for plan in plans() {
        let lanes = plan.steps.iter().flat_map(|step| &step.lanes);
        for action in lanes.flat_map(|lane| lane.actions.iter().chain(&lane.undo)) {
            if let Effect::Run(run) = &action.effect
                && run.argv[0] == "rm"
                && run.argv[1] != "-f"
            {
                deleted.extend(run.argv.iter().filter(|argument| argument.starts_with('/')).cloned());
            }
        }
    }
    assert!(!deleted.is_empty());

    // A scratch directory is hidden or incomplete.
    deleted.retain(|path| !path.contains("/.") && !path.ends_with(".part"));
    assert_eq!(deleted, [""; 0]);
}
