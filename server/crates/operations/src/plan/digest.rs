//! The digest of a plan. It covers the kind, parameters, step roles, effects, rollback actions and check verdicts, but no
//! measurement and no title or message, so that rewording does not invalidate a review.

use super::{Plan, Step};
use crate::plan::effect::{Condition, Effect, SnapshotWork};
use quorate_domain::operations::plan::{Confirmation, Verdict};
use quorate_domain::redaction::redact_setting;
use serde_json::json;
use sha2::{Digest, Sha256};

impl Plan {
    /// The plan's SHA-256 digest in hex. It omits hidden values, or a viewer could test guesses of a password against it.
    pub fn digest(&self) -> String {
        let mut steps = self.steps.clone();
        steps.iter_mut().for_each(clear_wording_and_measurements);
        let mut steps = json!(steps);
        quorate_store::redact_plan_files(&mut steps);

        // Passed checks need no user decision, so they are left out: a new passed check must not change the digest.
        let unpassed = self.checks.iter().filter(|check| check.verdict != Verdict::Pass);
        let verdicts: Vec<_> = unpassed.map(|check| (&check.name, &check.subject, check.verdict)).collect();
        let reviewed = json!({
            "kind": self.kind,
            "kind_version": self.kind_version,
            "params": self.params,
            "hosts": self.hosts,
            "logins": self.logins,
            "steps": steps,
            "verdicts": verdicts,
            "point_of_no_return": self.point_of_no_return,
            "confirm": self.confirm,
        });
        hex::encode(Sha256::digest(reviewed.to_string().as_bytes()))
    }
}

fn clear_wording_and_measurements(step: &mut Step) {
    step.title.clear();
    step.confirmation = step.confirmation.take().map(|_| Confirmation { label: String::new(), prompt: String::new() });
    for action in step.lanes.iter_mut().flat_map(|lane| lane.actions.iter_mut().chain(&mut lane.undo)) {
        if let Effect::Snapshot(SnapshotWork::RaiseRaftIndex { index, .. }) = &mut action.effect {
            // It rises with the time and with each write.
            index.0 = 0;
        }
        let Effect::Guard { condition, otherwise } = &mut action.effect else { continue };
        otherwise.clear();
        if let Condition::NoNewerData { source, .. } = condition {
            // The survivor's WAL can grow during the review.
            *source = None;
        }
        if let Condition::WouldRestart { files, change, .. } = condition {
            // The list is empty if the host's inspection timed out, and only the runbook reads it.
            files.clear();
            for (name, value) in &mut change.settings {
                *value = value.as_deref().map(|value| redact_setting(name, value));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::quorum_recovery::tests::sample_plan;
    use crate::plan::StepRole;
    use crate::plan::effect::StartChange;
    use crate::plan::steps::files::{self, Ownership};
    use quorate_domain::ClusterId;

    fn reworded_plan(mut plan: Plan) -> Plan {
        plan.rollback_harm = Some("A rollback deletes 1 claim.".into());
        for step in &mut plan.steps {
            step.title.push('!');
            step.confirmation.iter_mut().for_each(|confirmation| confirmation.prompt.push('!'));
            for action in step.lanes.iter_mut().flat_map(|lane| &mut lane.actions) {
                if let Effect::Guard { otherwise, .. } = &mut action.effect {
                    otherwise.push('!');
                }
            }
        }
        plan
    }

    fn plan_that_writes(path: &str, name: &str, password: &str) -> Plan {
        let text = format!("ETCD_NAME={name}\nDSN={password}\n");
        let mut plan = crate::plan::tests::sample();
        plan.steps[0].lanes[0].actions = files::put(path, &Ownership::new("a", "a", 0o600), &text, None, "tok").actions;
        plan
    }

    #[test]
    fn digest_covers_settings_but_cannot_confirm_a_guessed_password() {
        let digest = plan_that_writes("/e", "a", "one").digest();
        assert_eq!(plan_that_writes("/e", "a", "two").digest(), digest);
        assert_ne!(plan_that_writes("/e", "b", "one").digest(), digest);
    }

    #[test]
    fn wording_does_not_change_the_digest() {
        assert_eq!(reworded_plan(sample_plan()).digest(), sample_plan().digest());
    }

    #[test]
    fn digest_covers_roles_and_restart_guards_but_no_password_in_a_guard() {
        let plain = crate::plan::tests::sample();
        let mut with_role = plain.clone();
        with_role.steps[0].role = Some(StepRole::Hold);
        assert_ne!(with_role.digest(), plain.digest());

        let guarded = |name: &str, value: &str| {
            let change = StartChange { settings: [(name.to_owned(), Some(value.to_owned()))].into(), binary: None };
            let mut plan = plain.clone();
            plan.steps[0].lanes[0].actions.push(change.guard(&ClusterId::from_random([1; 10]), "lab1"));
            plan.digest()
        };
        assert_ne!(guarded("snapshot-count", "1"), plain.digest());
        assert_ne!(guarded("snapshot-count", "1"), guarded("snapshot-count", "2"));
        assert_eq!(guarded("discovery-password", "one"), guarded("discovery-password", "two"));
    }
}
