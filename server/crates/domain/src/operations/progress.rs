//! The state machine of an operation. This is the only code that decides which order of log entries is valid.

use super::{LogEntry, LogKind, OperationAction, OperationState, StepState};

/// The state of an operation and its steps, derived from the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    pub state: OperationState,
    pub steps: Vec<StepState>,
}

impl Progress {
    /// Returns the initial state of an operation with `steps` steps.
    pub fn new(steps: usize) -> Self {
        Self { state: OperationState::Running, steps: vec![StepState::Waiting; steps] }
    }

    /// Returns the next step to run: the first that is neither done nor skipped.
    pub fn next_step(&self) -> Option<usize> {
        self.steps.iter().position(|s| !matches!(s, StepState::Done | StepState::Skipped))
    }

    /// Returns the next step to roll back: the last that has started and is not rolled back yet.
    pub fn next_rollback_step(&self) -> Option<usize> {
        self.steps.iter().rposition(|s| !matches!(s, StepState::Waiting | StepState::Undone))
    }

    /// Returns the step to record in an entry about the whole operation: the next step to run or to roll back.
    pub fn current_step(&self) -> usize {
        let rolling_back = self.state == OperationState::Undoing;
        if rolling_back { self.next_rollback_step() } else { self.next_step() }.unwrap_or(0)
    }

    /// Whether a rollback request would begin to run rollback actions. `has_actions` says whether a step has any.
    pub fn would_begin_rollback(&self, has_actions: impl Fn(usize) -> bool) -> bool {
        let has_begun = |state: &StepState| !matches!(state, StepState::Waiting | StepState::Undone);
        !self.steps.contains(&StepState::UndoFailed)
            && self.steps.iter().enumerate().any(|(step, state)| has_begun(state) && has_actions(step))
    }

    /// Applies one log entry. An entry in an invalid order returns an error and changes nothing.
    pub fn apply(&mut self, step: usize, kind: LogKind) -> Result<(), String> {
        use LogKind as K;
        use OperationState as O;
        use StepState as S;
        let invalid_entry = |progress: &Self| {
            format!(
                "invalid log entry {} for step {step} in state {} ({:?})",
                kind.as_str(),
                progress.state.as_str(),
                progress.steps.get(step)
            )
        };
        let Some(&step_state) = self.steps.get(step) else { return Err(invalid_entry(self)) };
        let (new_step, new_state) = match (kind, self.state, step_state) {
            // A second `Started` follows a crash during the step. The executor first checks whether the effect was
            // applied.
            (K::Started, O::Running, S::Waiting | S::Failed | S::Stopped | S::Running | S::Undone)
                if self.next_step() == Some(step) =>
            {
                (S::Running, O::Running)
            }
            (K::Succeeded, O::Running | O::Cancelling, S::Running) => {
                let is_last =
                    self.steps.iter().enumerate().all(|(i, s)| i == step || matches!(s, S::Done | S::Skipped));
                (S::Done, if is_last { O::Done } else { self.state })
            }
            // A failed step can fail again without starting, if the console cannot run the retry.
            (K::Failed, O::Running | O::Cancelling, S::Running | S::Waiting | S::Failed | S::Stopped) => {
                (S::Failed, O::Stuck)
            }
            // An operation pauses only before a step starts, so a confirmed step needs no second confirmation.
            (K::Paused, O::Running, S::Waiting) if self.next_step() == Some(step) => (S::Waiting, O::Waiting),
            // A confirmed step counts as started, so a crash before `Started` is logged does not cause a second prompt.
            (K::Proceeded, O::Waiting, S::Waiting) if self.next_step() == Some(step) => (S::Running, O::Running),
            (K::Skipped, O::Stuck, S::Failed) => {
                let is_last =
                    self.steps.iter().enumerate().all(|(i, s)| i == step || matches!(s, S::Done | S::Skipped));
                (S::Skipped, if is_last { O::Done } else { O::Running })
            }
            (K::CancelRequested, O::Running, s) => (s, O::Cancelling),
            // The step has started, so a rollback must undo its partial effects.
            (K::Cancelled, O::Cancelling, S::Running) => (S::Stopped, O::Stuck),
            (K::Cancelled, O::Cancelling, s) => (s, O::Stuck),
            (K::Retried, O::Stuck, S::UndoFailed) => (S::Undoing, O::Undoing),
            (K::Retried, O::Stuck, s) if !self.steps.contains(&S::UndoFailed) => (s, O::Running),
            (K::UndoRequested, O::Stuck | O::Waiting, s) => (s, O::Undoing),
            (K::UndoStarted, O::Undoing, s) if s != S::Undone && self.next_rollback_step() == Some(step) => {
                (S::Undoing, O::Undoing)
            }
            (K::UndoFinished, O::Undoing, S::Undoing) => {
                let is_last =
                    self.steps.iter().enumerate().all(|(i, s)| i == step || matches!(s, S::Waiting | S::Undone));
                (S::Undone, if is_last { O::RolledBack } else { O::Undoing })
            }
            // An automatic rollback of only the last steps has ended.
            (K::Failed, O::Undoing, S::Undone) => (S::Undone, O::Stuck),
            (K::UndoFailed, O::Undoing, S::Undoing) => (S::UndoFailed, O::Stuck),
            // Always pause after a console restore: the operation may have continued or ended since the backup.
            (K::Restored, O::Undoing, s) if s != S::Undone && self.next_rollback_step() == Some(step) => {
                (S::UndoFailed, O::Stuck)
            }
            (K::Restored, O::Running | O::Cancelling, S::Running) => (S::Stopped, O::Stuck),
            (K::Restored, O::Running | O::Cancelling | O::Waiting | O::Stuck, s) => (s, O::Stuck),
            (K::FinishedManually, O::Stuck | O::Waiting, s) => (s, O::FinishedManually),
            _ => return Err(invalid_entry(self)),
        };
        self.steps[step] = new_step;
        self.state = new_state;
        // If no step has started, the rollback is complete at once.
        if kind == K::UndoRequested && self.next_rollback_step().is_none() {
            self.state = O::RolledBack;
        }
        Ok(())
    }

    /// Replays a log. Fails at the first invalid entry.
    pub fn replay<'a>(steps: usize, entries: impl IntoIterator<Item = &'a LogEntry>) -> Result<Self, String> {
        let mut progress = Self::new(steps);
        for entry in entries {
            progress.apply(entry.step as usize, entry.kind).map_err(|e| format!("entry {}: {e}", entry.seq))?;
        }
        Ok(progress)
    }
}

/// Returns the actions that a user can take, given the plan's skippable steps and its point of no return.
pub fn available_actions(
    progress: &Progress,
    skippable: &[bool],
    point_of_no_return: Option<u32>,
) -> Vec<OperationAction> {
    let past_no_return = point_of_no_return
        .is_some_and(|point| progress.steps.iter().skip(point as usize).any(|&s| s != StepState::Waiting));
    match progress.state {
        OperationState::Running => vec![OperationAction::Cancel],
        OperationState::Waiting if past_no_return => vec![OperationAction::Proceed, OperationAction::FinishManually],
        OperationState::Waiting => {
            vec![OperationAction::Proceed, OperationAction::Undo, OperationAction::FinishManually]
        }
        OperationState::Stuck => {
            let mut actions = vec![OperationAction::Retry];
            let failed = progress.steps.iter().position(|&s| s == StepState::Failed);
            if failed.is_some_and(|i| skippable.get(i).copied().unwrap_or(false)) {
                actions.push(OperationAction::Skip);
            }
            if !past_no_return {
                actions.push(OperationAction::Undo);
            }
            actions.push(OperationAction::FinishManually);
            actions
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::{LogKind as K, OperationState as O};
    use proptest::prelude::*;

    fn replay(steps: usize, entries: &[(usize, K)]) -> Result<Progress, String> {
        let mut progress = Progress::new(steps);
        for &(s, k) in entries {
            progress.apply(s, k)?;
        }
        Ok(progress)
    }

    #[test]
    fn operation_is_done_after_all_steps_succeed() {
        let progress =
            replay(2, &[(0, K::Started), (0, K::Succeeded), (1, K::Started), (1, K::Succeeded)]).expect("legal");
        assert_eq!(progress.state, O::Done);
    }

    #[test]
    fn step_can_start_again_after_a_crash() {
        assert!(replay(2, &[(0, K::Started), (0, K::Started), (0, K::Succeeded)]).is_ok());
    }

    #[test]
    fn rollback_undoes_started_steps_in_reverse_order() {
        let failed_log = [(0, K::Started), (0, K::Succeeded), (1, K::Started), (1, K::Failed), (1, K::UndoRequested)];
        assert!(replay(3, &[&failed_log[..], &[(0, K::UndoStarted)]].concat()).is_err(), "not in reverse order");
        let rollback = [(1, K::UndoStarted), (1, K::UndoFinished), (0, K::UndoStarted), (0, K::UndoFinished)];
        assert_eq!(replay(3, &[&failed_log[..], &rollback[..]].concat()).expect("legal").state, O::RolledBack);
    }

    #[test]
    fn rollback_begins_only_after_a_step_with_rollback_actions_and_only_once() {
        let log = [
            (0, K::Started),
            (0, K::Succeeded),
            (1, K::Started),
            (1, K::Failed),
            (1, K::UndoRequested),
            (1, K::UndoStarted),
            (1, K::UndoFailed),
        ];
        let begins = |entries: usize| replay(2, &log[..entries]).expect("legal").would_begin_rollback(|step| step == 1);
        assert_eq!([0, 2, 3, 4, 7].map(begins), [false, false, true, true, false]);
    }

    #[test]
    fn rejects_log_entries_in_an_invalid_order() {
        for bad in [
            &[(1, K::Started)][..],
            &[(0, K::Succeeded)],
            &[(0, K::Started), (0, K::Succeeded), (0, K::Started)],
            &[(0, K::Skipped)],
            &[(0, K::UndoRequested)],
            &[(0, K::Proceeded)],
            &[(1, K::Paused)],
            &[(0, K::Started), (0, K::Paused)],
            &[(0, K::Paused), (0, K::Started)],
            &[(0, K::Paused), (1, K::Proceeded)],
            &[(5, K::Started)],
        ] {
            assert!(replay(2, bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn cancelled_step_can_be_retried_or_rolled_back() {
        let stopped = [(0, K::Started), (0, K::Succeeded), (1, K::Started), (1, K::CancelRequested), (1, K::Cancelled)];
        let progress = replay(3, &stopped).expect("legal");
        assert_eq!((progress.state, progress.steps[1]), (O::Stuck, StepState::Stopped));
        assert_eq!(
            available_actions(&progress, &[true; 3], None),
            [OperationAction::Retry, OperationAction::Undo, OperationAction::FinishManually]
        );
        assert!(
            !available_actions(&progress, &[true; 3], Some(1)).contains(&OperationAction::Undo),
            "the irreversible step has started"
        );
        let retried = [&stopped[..], &[(1, K::Retried), (1, K::Started), (1, K::Succeeded)]].concat();
        assert_eq!(replay(3, &retried).expect("legal").state, O::Running);
        let rolled_back = [&stopped[..], &[(1, K::UndoRequested), (1, K::UndoStarted)]].concat();
        assert_eq!(replay(3, &rolled_back).expect("legal").state, O::Undoing);
    }

    #[test]
    fn rollback_is_not_offered_past_the_point_of_no_return() {
        let progress =
            replay(2, &[(0, K::Started), (0, K::Succeeded), (1, K::Started), (1, K::Failed)]).expect("legal");
        assert!(!available_actions(&progress, &[false, true], Some(1)).contains(&OperationAction::Undo));
        assert_eq!(
            available_actions(&progress, &[false, true], None),
            [OperationAction::Retry, OperationAction::Skip, OperationAction::Undo, OperationAction::FinishManually]
        );
    }

    #[test]
    fn waiting_step_starts_on_confirmation_or_can_be_rolled_back() {
        let waiting = [(0, K::Started), (0, K::Succeeded), (1, K::Paused)];
        let progress = replay(2, &waiting).expect("legal");
        assert_eq!(
            (progress.state, progress.state.is_unfinished(), progress.state.is_active()),
            (O::Waiting, true, false)
        );
        assert_eq!(
            available_actions(&progress, &[], Some(1)),
            [OperationAction::Proceed, OperationAction::Undo, OperationAction::FinishManually]
        );
        assert_eq!(
            available_actions(&progress, &[], Some(0)),
            [OperationAction::Proceed, OperationAction::FinishManually]
        );
        let rollback = [(1, K::UndoRequested), (0, K::UndoStarted), (0, K::UndoFinished)];
        assert_eq!(
            replay(2, &[&waiting[..], &rollback].concat()).expect("legal").state,
            O::RolledBack,
            "the waiting step needs no rollback"
        );
        assert_eq!(
            replay(2, &[&waiting[..], &[(1, K::FinishedManually)]].concat()).expect("legal").state,
            O::FinishedManually
        );
        // After a crash between the confirmation and the start, the step counts as started and needs no second
        // confirmation.
        let confirmed = [&waiting[..], &[(1, K::Proceeded)]].concat();
        assert!(replay(2, &[&confirmed[..], &[(1, K::Paused)]].concat()).is_err());
        assert_eq!(replay(2, &confirmed).expect("legal").steps[1], StepState::Running);
        let end = [(1, K::Started), (1, K::Succeeded)];
        assert_eq!(replay(2, &[&confirmed[..], &end].concat()).expect("legal").state, O::Done);
        let failed = [(1, K::Started), (1, K::Failed), (1, K::Retried)];
        let progress = replay(2, &[&confirmed[..], &failed].concat()).expect("legal");
        assert_eq!((progress.state, progress.steps[1]), (O::Running, StepState::Failed));
    }

    #[test]
    fn restoring_a_console_backup_pauses_unfinished_operations() {
        let waiting =
            replay(2, &[(0, K::Started), (0, K::Succeeded), (1, K::Paused), (1, K::Restored)]).expect("legal");
        assert_eq!(
            (waiting.state, waiting.steps[1]),
            (O::Stuck, StepState::Waiting),
            "a retry still requires the confirmation"
        );
        let interrupted = replay(2, &[(0, K::Started), (0, K::Restored)]).expect("legal");
        assert_eq!((interrupted.state, interrupted.steps[0]), (O::Stuck, StepState::Stopped));
        assert_eq!(
            available_actions(&interrupted, &[], None),
            [OperationAction::Retry, OperationAction::Undo, OperationAction::FinishManually]
        );
        let rolling_back = [(0, K::Started), (0, K::Failed), (0, K::UndoRequested), (0, K::Restored)];
        let rolling_back = replay(2, &rolling_back).expect("legal");
        assert_eq!((rolling_back.state, rolling_back.steps[0]), (O::Stuck, StepState::UndoFailed));
        let mut retried = rolling_back;
        retried.apply(0, K::Retried).expect("legal");
        assert_eq!(retried.state, O::Undoing, "the retry continues the rollback");
    }

    fn any_kind() -> impl Strategy<Value = K> {
        prop::sample::select(vec![
            K::Started,
            K::Succeeded,
            K::Failed,
            K::Paused,
            K::Proceeded,
            K::Skipped,
            K::CancelRequested,
            K::Cancelled,
            K::Retried,
            K::UndoRequested,
            K::UndoStarted,
            K::UndoFinished,
            K::UndoFailed,
            K::Restored,
            K::FinishedManually,
        ])
    }

    proptest! {
        #[test]
        fn state_machine_invariants_hold_for_any_log(
            entries in prop::collection::vec((0usize..3, any_kind()), 0..60)
        ) {
            let mut progress = Progress::new(3);
            for (step, kind) in entries {
                prop_assert_eq!(K::parse(kind.as_str()), Some(kind));
                let before = progress.clone();
                let result = progress.apply(step, kind);
                if !before.state.is_unfinished() {
                    prop_assert!(result.is_err());
                }
                if before.state == O::Waiting && result.is_ok() {
                    prop_assert!(matches!(kind, K::Proceeded | K::UndoRequested | K::Restored | K::FinishedManually));
                }
                if result.is_err() {
                    prop_assert_eq!(&before, &progress);
                }
                prop_assert_eq!(O::parse(progress.state.as_str()), Some(progress.state));
                if progress.state == O::Done {
                    prop_assert!(progress.next_step().is_none());
                }
                let mut restored = progress.clone();
                let restore_result = restored.apply(progress.current_step(), K::Restored);
                prop_assert_eq!(restore_result.is_ok(), progress.state.is_unfinished(), "{:?}", &progress);
                prop_assert!(restore_result.is_err() || restored.state == O::Stuck);
            }
        }
    }
}
