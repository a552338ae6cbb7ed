//! The digest of a plan. It covers the kind, parameters, effects, rollback actions and check verdicts, but no
//! measurement and no title or message, so that rewording does not invalidate a review.

use super::{Plan, Step};
use crate::effect::{Condition, Effect};
use crate::steps::{HOST_DIR, LEGACY_HOST_DIR};
use quorate_domain::operations::plan::{Confirmation, EffectView, PlanStep, Verdict};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

impl Plan {
    /// The plan's SHA-256 digest in hex.
    pub fn digest(&self) -> String {
        let mut steps = self.steps_without_restart_guards();
        for step in &mut steps {
            step.title.clear();
            step.confirmation =
                step.confirmation.take().map(|_| Confirmation { label: String::new(), prompt: String::new() });
            guard_messages(step).for_each(String::clear);
        }
        self.digest_with_steps(&json!(steps))
    }

    /// Whether this is the plan that was reviewed as `reviewed` and had the digest `digest`.
    pub fn matches_review(&self, digest: &str, reviewed: &[PlanStep]) -> bool {
        self.digest() == digest || self.digest_of_0_1_0(reviewed) == digest
    }

    /// The digest as release 0.1.0 calculated it. That release also hashed titles and messages, which are taken from
    /// `reviewed`.
    fn digest_of_0_1_0(&self, reviewed: &[PlanStep]) -> String {
        let mut steps = self.steps_without_restart_guards();
        for (step, reviewed) in steps.iter_mut().zip(reviewed) {
            step.title.clone_from(&reviewed.title);
            step.confirmation =
                step.confirmation.take().map(|confirmation| reviewed.confirmation.clone().unwrap_or(confirmation));
            let stored = reviewed.effects.iter().chain(&reviewed.undo).filter_map(|effect| match effect {
                EffectView::Record { description: record_text } => Some(record_text.split_once("; otherwise: ")?.1),
                _ => None,
            });
            guard_messages(step).zip(stored).for_each(|(message, stored)| stored.clone_into(message));
        }
        let mut steps = json!(steps);
        convert_to_0_1_0(&mut steps);
        self.digest_with_steps(&steps)
    }

    /// The steps without their `WouldRestart` guards. These guards change nothing, and plans reviewed in earlier
    /// releases lack them.
    fn steps_without_restart_guards(&self) -> Vec<Step> {
        let mut steps = self.steps.clone();
        for lane in steps.iter_mut().flat_map(|step| &mut step.lanes) {
            lane.actions.retain(|action| {
                !matches!(action.effect, Effect::Guard { condition: Condition::WouldRestart { .. }, .. })
            });
        }
        steps
    }

    fn digest_with_steps(&self, steps: &Value) -> String {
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

/// The messages of a step's guards, in the order of the review page: the actions of all lanes, then their rollback
/// actions.
fn guard_messages(step: &mut Step) -> impl Iterator<Item = &mut String> {
    let (actions, undo): (Vec<_>, Vec<_>) =
        step.lanes.iter_mut().map(|lane| (&mut lane.actions, &mut lane.undo)).unzip();
    actions.into_iter().chain(undo).flatten().filter_map(|action| match &mut action.effect {
        Effect::Guard { otherwise, .. } => Some(otherwise),
        _ => None,
    })
}

/// Converts serialized steps to the 0.1.0 format: `{"update_cluster": {"token": …}}` becomes `{"record_token":
/// {"token": …}}`, and host paths use `LEGACY_HOST_DIR`.
fn convert_to_0_1_0(value: &mut Value) {
    match value {
        Value::String(text) => *text = text.replace(HOST_DIR, LEGACY_HOST_DIR),
        Value::Array(items) => items.iter_mut().for_each(convert_to_0_1_0),
        Value::Object(fields) => match fields.remove("update_cluster") {
            Some(update) => {
                let property = update.as_object().and_then(|update| update.keys().next().cloned());
                fields.insert(format!("record_{}", property.unwrap_or_default()), update);
            }
            None => fields.values_mut().for_each(convert_to_0_1_0),
        },
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::effect::Run;
    use crate::kinds::quorum_recovery::tests::sample_plan;
    use crate::render;

    fn reworded_plan(mut plan: Plan) -> Plan {
        for step in &mut plan.steps {
            step.title.push('!');
            step.confirmation.iter_mut().for_each(|confirmation| confirmation.prompt.push('!'));
            guard_messages(step).for_each(|message| message.push('!'));
        }
        plan
    }

    #[test]
    fn wording_does_not_change_the_digest() {
        assert_eq!(reworded_plan(sample_plan()).digest(), sample_plan().digest());
    }

    #[test]
    fn plan_reviewed_in_0_1_0_still_matches_after_rewording_but_not_with_new_effects() {
        let released = sample_plan();
        let steps = json!(released.steps).to_string().replace("/var/lib/quorate-host", "/var/lib/quorate");
        let steps = steps.replace(r#""update_cluster":{"members""#, r#""record_members":{"members""#);
        let steps = steps.replace(r#""update_cluster":{"token""#, r#""record_token":{"token""#);
        let digest = released.digest_with_steps(&serde_json::from_str(&steps).expect("JSON"));
        let review = render::plan_view(&released).steps;
        let mut plan = reworded_plan(released);
        assert!(plan.matches_review(&digest, &review));
        plan.steps[0].lanes[0].actions.push(Run::new(["true"]).into());
        assert!(!plan.matches_review(&digest, &review));
    }
}
