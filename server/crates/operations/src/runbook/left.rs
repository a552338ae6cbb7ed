//! The runbook of an operation that was begun. Invariant: what is done is never offered to be done again, also where this console
//! cannot read the plan.

use super::rest;
use crate::{engine::runnable, shell::word};
use quorate_domain::operation::Progress;
use quorate_store::OperationRow;

/// What is left to do of an operation; `whole` is the runbook of all of its plan, as it was reviewed.
pub fn left(row: &OperationRow, progress: &Progress, whole: &str) -> String {
    match runnable(row) {
        Ok(plan) => rest(&plan, progress),
        Err(_) => barred(progress, whole),
    }
}

/// Another console wrote the script, and this one cannot tell its steps apart: a person has to, before it runs.
fn barred(progress: &Progress, whole: &str) -> String {
    let of = progress.steps.len();
    let done = progress.next_step().unwrap_or(of);
    if done == 0 {
        return whole.to_owned();
    }
    let why = format!(
        "The first {done} of {of} steps are done. Delete those steps and this line from the script before you \
         run it"
    );
    format!("echo {} >&2; exit 1\n{whole}", word(&why))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::operation::StepState;

    #[test]
    fn a_script_that_is_not_understood_does_not_run_once_a_step_is_done() {
        let mut progress = Progress::new(2);
        let whole = "#!/bin/bash\necho ran\n";
        assert_eq!(barred(&progress, whole), whole);
        progress.steps[0] = StepState::Done;
        let script = barred(&progress, whole);
        let output = std::process::Command::new("bash").args(["-c", &script]).output().expect("bash runs");
        assert!(!output.status.success() && output.stdout.is_empty(), "{script}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("The first 1 of 2 steps are done"), "{script}");
    }
}
