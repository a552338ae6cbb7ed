//! Compares a plan with the version that the user reviewed.

use super::plan_view;
use crate::plan::{Plan, StepRole};
use quorate_domain::operations::plan::{Check, PlanStep, PlanView, Verdict};
use std::collections::BTreeSet;

const MAX_CHANGES: usize = 5;

impl Plan {
    /// Whether the review still applies: at most, warnings have disappeared. Some come and go with a host's load.
    /// A snapshot's content check may also have ended, which adds a step that only reads.
    pub fn is_covered_by(&self, reviewed: &PlanView) -> bool {
        let mut comparable = Self { checks: reviewed.checks.clone(), ..self.clone() };
        if let Some(index) = self.steps_with(StepRole::VerifyContent).next()
            && reviewed.steps.iter().all(|step| step.key != self.steps[index].key)
        {
            comparable.steps.remove(index);
            comparable.point_of_no_return =
                self.point_of_no_return.map(|point| point - u32::from(point as usize > index));
        }

        reviewed.can_start() && self.new_objections(reviewed).next().is_none() && comparable.digest() == reviewed.digest
    }

    /// Describes the most important differences in at least one sentence.
    pub fn changes_since(&self, reviewed: &PlanView) -> Vec<String> {
        let describe = |Check { name, subject, verdict, message, .. }: &Check| {
            let verb = if *verdict == Verdict::Fail { "fails" } else { "warns" };
            format!("The check “{}” now {verb}: {}.", format!("{name} {subject}").trim(), message.trim_end_matches('.'))
        };
        let mut changes: Vec<String> = self.new_objections(reviewed).map(describe).collect();

        let objects = [&self.params, &reviewed.params].into_iter().filter_map(|params| params.as_object());
        let names: BTreeSet<&String> = objects.flat_map(|object| object.keys()).collect();
        let differing = names.into_iter().filter(|name| self.params[name] != reviewed.params[name]);
        changes.extend(differing.map(|name| format!("The parameter {name} differs.")));

        changes.extend(step_changes(&reviewed.steps, &plan_view(self).steps));
        if changes.is_empty() {
            let rest = if reviewed.can_start() {
                "A timeout, an address or a login differs."
            } else {
                "A failed check now passes."
            };
            changes.push(rest.into());
        }
        changes.truncate(MAX_CHANGES);
        changes
    }

    fn new_objections(&self, reviewed: &PlanView) -> impl Iterator<Item = &Check> {
        let is_known = |new: &Check| {
            reviewed
                .checks
                .iter()
                .any(|old| (&old.name, &old.subject, old.verdict) == (&new.name, &new.subject, new.verdict))
        };
        self.checks.iter().filter(move |check| check.verdict != Verdict::Pass && !is_known(check))
    }
}

fn step_changes(before: &[PlanStep], after: &[PlanStep]) -> Vec<String> {
    let describe = |step: &PlanStep, change: &str| format!("The step “{}” {change}.", step.title);
    let removed = before.iter().filter(|old| after.iter().all(|new| new.key != old.key));
    let changed = after.iter().filter_map(|new| match before.iter().find(|old| old.key == new.key) {
        None => Some(describe(new, "is new")),
        Some(old) if (&old.effects, &old.undo) != (&new.effects, &new.undo) => {
            Some(describe(new, "has other commands or files"))
        }
        Some(old) => (before.len() == after.len() && old.index != new.index).then(|| describe(new, "has moved")),
    });
    removed.map(|old| describe(old, "is no longer needed")).chain(changed).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::restore_new::tests::sample_plan;
    use quorate_domain::operations::plan::CheckKind;

    #[test]
    fn review_covers_a_plan_with_fewer_warnings_and_nothing_else() {
        let calm = Plan { checks: Vec::new(), ..sample_plan() };
        let busy =
            Plan { checks: vec![Check::new(CheckKind::Clock, "db1", Verdict::Warn, "2 s ahead", "")], ..calm.clone() };
        assert!(calm.is_covered_by(&plan_view(&busy)));

        assert!(!busy.is_covered_by(&plan_view(&calm)));
        assert_eq!(busy.changes_since(&plan_view(&calm)), ["The check “clock db1” now warns: 2 s ahead."]);

        let mut shorter = calm.clone();
        let title = shorter.steps.pop().unwrap().title;
        assert!(!shorter.is_covered_by(&plan_view(&busy)));
        assert_eq!(shorter.changes_since(&plan_view(&calm)), [format!("The step “{title}” is no longer needed.")]);
    }
}
