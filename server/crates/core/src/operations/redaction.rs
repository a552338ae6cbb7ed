//! Redacts key names from plans for users whose key rules hide them. Only plans name keys; titles, logs and output have
//! counts only.

use crate::keys::{KeyPlace, places};
use quorate_domain::{Action, Rights, plan::PlanView};

/// Takes out of a plan on keys what they are called, unless `rights` let all of them be seen.
pub(crate) fn redact(rights: &Rights, plan: &mut PlanView) {
    let Some(places) = places(&plan.kind, &plan.params) else { return };
    let sees = |place: &KeyPlace| rights.allows_key(Action::ViewKeys, &place.cluster, place.prefix.as_bytes());
    // Parameters that do not say where the keys lie may be about any.
    let all = if places.is_empty() { !rights.ruled() } else { places.iter().all(sees) };
    if all {
        return;
    }
    let cluster = plan.params.get("cluster").cloned().unwrap_or_default();
    plan.params = serde_json::json!({ "cluster": cluster });
    for step in &mut plan.steps {
        // One of them may be a cluster that is not seen.
        step.targets.clear();
        step.effects.clear();
        step.undo.clear();
    }
    plan.checks.clear();
    plan.notes.clear();
    plan.runbook = "# The runbook is hidden because your key rules restrict which keys you can see\n".into();
    plan.warnings = vec!["The affected keys are hidden because your key rules restrict which keys you can see.".into()];
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::{
        ClusterId, ClusterRole, Role, RoleIn,
        keys::{Key, KeyRule},
        plan::{Check, EffectView, OperationClass, PlanStep, Verdict},
    };
    use serde_json::{Value, json};

    fn cluster(n: u8) -> ClusterId {
        ClusterId::from_random([n; 10])
    }

    fn plan(kind: &str, params: Value) -> PlanView {
        let effect = EffectView::Etcd { call: "del each key of the keys that start with /pay/".into() };
        PlanView {
            kind: kind.into(),
            title: "orders: delete keys".into(),
            digest: "d".into(),
            params,
            steps: vec![PlanStep {
                index: 0,
                key: "delete".into(),
                title: "Delete".into(),
                targets: vec!["orders".into()],
                effects: vec![effect.clone()],
                undo: vec![effect],
                skippable: false,
                waits: None,
            }],
            checks: vec![Check::new("sample", "", Verdict::Pass, "1 of the 1:\n/pay/roll", "")],
            warnings: vec!["Deletes 1 of the keys that start with /pay/".into()],
            notes: vec!["Deletes 1 of the keys that start with /pay/".into()],
            point_of_no_return: None,
            expected_seconds: 1,
            runbook: "echo /pay/".into(),
            class: OperationClass::Guarded,
            confirm: None,
            second_person: false,
        }
    }

    /// Whether somebody who is narrowed to `/app/` still reads all of it.
    fn open(kind: &str, params: Value) -> bool {
        let rule = KeyRule { cluster: None, prefix: Key::raw("/app/"), read: true, write: true, delete: true };
        let rights = Rights { key_rules: vec![rule], ..Rights::of(Role::Operator) };
        let whole = plan(kind, params);
        let (mut seen, mut all) = (whole.clone(), whole.clone());
        redact(&Rights::of(Role::Viewer), &mut all);
        assert_eq!(all, whole, "a viewer without rules sees all names");
        redact(&rights, &mut seen);
        let text = serde_json::to_string(&seen).expect("json");
        assert_eq!(seen == whole, text.contains("/pay/"), "all or nothing: {text}");
        seen == whole
    }

    #[test]
    fn names_of_keys_are_for_whoever_may_see_all_of_them() {
        let (one, two) = (cluster(1), cluster(2));
        assert!(open("delete_keys", json!({"cluster": one, "prefix": "/app/x/", "revision": "7"})));
        assert!(!open("delete_keys", json!({"cluster": one, "prefix": "/pay/"})));
        assert!(!open("delete_keys", json!({"cluster": one, "prefix": ""})), "all keys are more than one's own");
        let copy = |from, to| json!({"cluster": one, "from": two, "prefix": from, "to_prefix": to, "mode": "skip"});
        assert!(open("copy_keys", copy("/app/", "/app/b/")));
        assert!(!open("copy_keys", copy("/app/", "/pay/")) && !open("copy_keys", copy("/pay/", "/app/")));
        let import =
            |prefix: Value| json!({"cluster": one, "file": "kf-aaaaaaaaaaaaaaaa", "mode": "skip", "prefix": prefix});
        assert!(open("import_keys", import(json!("/app/a"))));
        assert!(!open("import_keys", import(json!("/"))) && !open("import_keys", import(Value::Null)));
        assert!(!open("delete_keys", json!({})), "what cannot be read may be about any key");
        let hidden = RoleIn { cluster: two.clone(), role: ClusterRole::None };
        let mut elsewhere = plan("copy_keys", copy("/pay/", "/pay/"));
        redact(&Rights { clusters: vec![hidden], ..Rights::of(Role::Admin) }, &mut elsewhere);
        let told = serde_json::to_string(&elsewhere).expect("json");
        assert!(
            !told.contains(two.as_str()) && !told.contains("/pay/"),
            "its keys come from a cluster that is not seen: {told}"
        );
        assert!(open("rolling_restart", json!({"cluster": one})), "others name no keys");
    }
}
