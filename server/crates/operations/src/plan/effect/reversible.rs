//! Actions with their rollback.

use super::{Action, Condition, Run};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReversibleActions {
    pub actions: Vec<Action>,
    pub undo: Vec<Action>,
}

impl ReversibleActions {
    /// Appends `next`. The rollback runs in reverse order.
    #[must_use]
    pub fn then(mut self, next: ReversibleActions) -> ReversibleActions {
        self.actions.extend(next.actions);
        let mut undo = next.undo;
        undo.append(&mut self.undo);
        self.undo = undo;
        self
    }

    pub fn run_unless(run: Run, condition: Condition) -> ReversibleActions {
        ReversibleActions { actions: vec![Action::from(run).unless(condition)], undo: Vec::new() }
    }

    pub fn run(run: Run) -> ReversibleActions {
        ReversibleActions { actions: vec![run.into()], undo: Vec::new() }
    }
}
