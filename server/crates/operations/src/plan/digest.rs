//! The digest of a plan. It covers the kind, parameters, effects, rollback actions and check verdicts, but no
//! measurement and no title or message, so that rewording does not invalidate a review.

use super::{LEGACY_STAGED_SUFFIX, Plan, Step};
use crate::effect::{Condition, Effect};
use crate::render;
use crate::steps::{HOST_DIR, LEGACY_HOST_DIR};
use quorate_domain::operations::plan::{Confirmation, DiffChange, EffectView, PlanStep, PlanView, Verdict};
use quorate_domain::redaction::REMOVED_RUNBOOK;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

impl Plan {
    /// The plan's SHA-256 digest in hex. It omits hidden values, or a viewer could test guesses of a password against it.
    pub fn digest(&self) -> String {
        let mut steps = self.steps_without_wording();
        quorate_store::redact_plan_files(&mut steps);
        self.digest_with_steps(&steps)
    }

    fn steps_without_wording(&self) -> Value {
        let mut steps = self.steps_without_later_additions();
        for step in &mut steps {
            step.title.clear();
            step.confirmation =
                step.confirmation.take().map(|_| Confirmation { label: String::new(), prompt: String::new() });
            guard_messages(step).for_each(String::clear);
        }
        json!(steps)
    }

    /// Whether this is the plan that was reviewed as `reviewed` and had the digest `digest`.
    pub fn matches_review(&self, digest: &str, reviewed: &PlanView) -> bool {
        if self.digest() == digest || self.digest_of_0_1_0(&reviewed.steps) == digest {
            return true;
        }
        if reviewed.digest == digest && self.is_covered_by(reviewed) {
            return true;
        }

        // Releases up to 0.3.0 hashed the complete files, or files with other placeholders. The latter digest cannot
        // be calculated again, so the plan is compared with what the reviewer saw.
        reviewed.runbook == REMOVED_RUNBOOK
            && (self.digest_with_steps(&self.steps_without_wording()) == digest
                || reviewed_content(&render::plan_view(self)) == reviewed_content(reviewed))
    }

    /// The digest as release 0.1.0 calculated it. That release also hashed titles and messages, which are taken from
    /// `reviewed`.
    fn digest_of_0_1_0(&self, reviewed: &[PlanStep]) -> String {
        let mut steps = self.steps_without_later_additions();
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

    /// The steps without their roles, their `WouldRestart` guards and the record of a restore's source. These change no
    /// host, and plans reviewed in earlier releases lack them.
    fn steps_without_later_additions(&self) -> Vec<Step> {
        let mut steps = self.steps.clone();
        steps.iter_mut().for_each(|step| step.role = None);
        for lane in steps.iter_mut().flat_map(|step| &mut step.lanes) {
            lane.actions.retain(|action| {
                !matches!(action.effect, Effect::Guard { condition: Condition::WouldRestart { .. }, .. })
            });
            for action in &mut lane.actions {
                if let Effect::UpdateCluster(update) = &mut action.effect {
                    update.restored = None;
                }
            }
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

/// What a review shows, without wording and without the way in which a release writes hidden values.
fn reviewed_content(view: &PlanView) -> Value {
    let comparable = |effect: &EffectView| match effect {
        EffectView::Run { command, .. } if command.contains(LEGACY_STAGED_SUFFIX) => None,
        EffectView::Record { description } => Some(json!(description.split("; otherwise: ").next())),
        EffectView::PutFile { host, path, ownership, diff } => {
            let changed = diff.iter().filter(|line| line.change != DiffChange::Same);
            Some(json!([host, path.trim_end_matches(LEGACY_STAGED_SUFFIX), ownership, Vec::from_iter(changed)]))
        }
        other => Some(json!(other)),
    };
    let effects = |effects: &[EffectView]| effects.iter().filter_map(comparable).collect::<Vec<_>>();
    let steps: Vec<_> =
        view.steps.iter().map(|step| (&step.key, effects(&step.effects), effects(&step.undo))).collect();

    let unpassed = view.checks.iter().filter(|check| check.verdict != Verdict::Pass);
    let verdicts: Vec<_> = unpassed.map(|check| (&check.name, &check.subject, check.verdict)).collect();
    json!([view.kind, view.params, steps, verdicts, view.point_of_no_return])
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
    use crate::steps::files::{self, Ownership};

    fn reworded_plan(mut plan: Plan) -> Plan {
        for step in &mut plan.steps {
            step.title.push('!');
            step.confirmation.iter_mut().for_each(|confirmation| confirmation.prompt.push('!'));
            guard_messages(step).for_each(|message| message.push('!'));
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
    fn plan_reviewed_with_a_staged_file_matches_only_the_same_change() {
        let mut released = plan_that_writes("/e.quorate-edit", "a", "<hidden>");
        released.steps[0].lanes[0].undo.push(Run::new(["rm", "-f", "/e.quorate-edit"]).into());
        let review = PlanView { runbook: REMOVED_RUNBOOK.into(), ..render::plan_view(&released) };

        assert!(plan_that_writes("/e", "a", "one").matches_review(&review.digest, &review));
        assert!(!plan_that_writes("/e", "b", "one").matches_review(&review.digest, &review));
    }

    #[test]
    fn wording_does_not_change_the_digest() {
        assert_eq!(reworded_plan(sample_plan()).digest(), sample_plan().digest());
    }

    #[test]
    fn plan_reviewed_in_0_1_0_still_matches_after_rewording_but_not_with_new_effects() {
        let released = sample_plan();
        let steps = json!(released.steps_without_later_additions())
            .to_string()
            .replace("/var/lib/quorate-host", "/var/lib/quorate");
        let steps = steps.replace(r#""update_cluster":{"members""#, r#""record_members":{"members""#);
        let steps = steps.replace(r#""update_cluster":{"token""#, r#""record_token":{"token""#);
        let digest = released.digest_with_steps(&serde_json::from_str(&steps).expect("JSON"));
        let review = render::plan_view(&released);
        let mut plan = reworded_plan(released);
        assert!(plan.matches_review(&digest, &review));
        plan.steps[0].lanes[0].actions.push(Run::new(["true"]).into());
        assert!(!plan.matches_review(&digest, &review));
    }
}
