//! The runbook of a started operation. It never repeats a completed step, even if this console cannot read the plan.

use super::runnable_plan;
use crate::engine::runbook::render_remaining;
use crate::plan::shell::quote;
use quorate_domain::operations::Progress;
use quorate_store::OperationRow;

/// Returns the runbook for the remaining steps. `full_runbook` is the reviewed script for the complete plan.
pub fn remaining_runbook(row: &OperationRow, progress: &Progress, full_runbook: &str) -> String {
    match runnable_plan(row) {
        Ok(plan) => render_remaining(&plan, progress),
        Err(_) => blocked_runbook(progress, full_runbook),
    }
}

/// Returns `full_runbook` with a first line that exits until the user deletes the completed steps. Another console
/// release wrote the plan, so this release cannot omit those steps itself.
fn blocked_runbook(progress: &Progress, full_runbook: &str) -> String {
    let total = progress.steps.len();
    let done = progress.next_step().unwrap_or(total);
    if done == 0 {
        return full_runbook.to_owned();
    }
    let message = format!(
        "The first {done} of {total} steps are done. Delete those steps and this line from the script before you \
         run it"
    );
    format!("echo {} >&2; exit 1\n{full_runbook}", quote(&message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::operations::StepState;

    #[test]
    fn runbook_of_an_unreadable_plan_refuses_to_run_if_a_step_has_already_completed() {
        let mut progress = Progress::new(2);
        let full_runbook = "#!/bin/bash\necho ran\n";
        assert_eq!(blocked_runbook(&progress, full_runbook), full_runbook);
        progress.steps[0] = StepState::Done;
        let script = blocked_runbook(&progress, full_runbook);
        let output = std::process::Command::new("bash").args(["-c", &script]).output().expect("bash runs");
        assert!(!output.status.success() && output.stdout.is_empty(), "{script}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("The first 1 of 2 steps are done"), "{script}");
    }
}
