//! Redacts key names from the plans of bulk key operations, for users whose key rules hide them. Only the plans of these
//! operations name keys; their titles, logs and output have counts only.

use crate::keys::{KeyLocation, key_locations};
use quorate_domain::operations::plan::{EffectView, PlanView};
use quorate_domain::{Action, Rights};

/// Removes key names from a plan, unless `rights` allow seeing all affected keys.
pub(crate) fn redact(rights: &Rights, plan: &mut PlanView) {
    let Some(ranges) = key_locations(&plan.kind, &plan.params) else { return };
    let is_visible = |range: &KeyLocation| rights.allows_key(Action::ViewKeys, &range.cluster, range.prefix.as_bytes());
    // Parameters without a key range could affect any key.
    let all_visible = if ranges.is_empty() { !rights.has_key_rules() } else { ranges.iter().all(is_visible) };
    if all_visible {
        return;
    }
    let cluster = plan.params.get("cluster").cloned().unwrap_or_default();
    plan.params = serde_json::json!({ "cluster": cluster });
    for step in &mut plan.steps {
        // A target may be a hidden cluster.
        step.targets.clear();
        step.effects.clear();
        // A step without rollback actions would read as one that cannot be rolled back.
        if !step.undo.is_empty() {
            step.undo = vec![EffectView::Etcd { call: "# hidden by your key rules".into() }];
        }
    }
    plan.checks.clear();
    plan.notes.clear();
    plan.runbook = "# The runbook is hidden because your key rules restrict which keys you can see\n".into();
    plan.warnings = vec!["The affected keys are hidden because your key rules restrict which keys you can see.".into()];
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::keys::{Key, KeyRule};
    use quorate_domain::operations::plan::{Check, EffectView, OperationClass, PlanStep, Verdict};
    use quorate_domain::{ClusterId, ClusterRole, Role, RoleAssignment};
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
                confirmation: None,
            }],
            checks: vec![Check::new("sample", "", Verdict::Pass, "1 of the 1:\n/pay/roll", "")],
            warnings: vec!["Deletes 1 of the keys that start with /pay/".into()],
            notes: vec!["Deletes 1 of the keys that start with /pay/".into()],
            point_of_no_return: None,
            expected_seconds: 1,
            runbook: "echo /pay/".into(),
            class: OperationClass::Guarded,
            confirm: None,
            needs_approval: false,
        }
    }

    /// Returns whether a user who is restricted to `/app/` sees the plan unredacted.
    fn is_unredacted(kind: &str, params: Value) -> bool {
        let rule = KeyRule { cluster: None, prefix: Key::raw("/app/"), read: true, write: true, delete: true };
        let rights = Rights { key_rules: vec![rule], ..Rights::from_role(Role::Operator) };
        let original = plan(kind, params);
        let (mut restricted, mut unrestricted) = (original.clone(), original.clone());
        redact(&Rights::from_role(Role::Viewer), &mut unrestricted);
        assert_eq!(unrestricted, original, "a viewer without rules sees all names");
        redact(&rights, &mut restricted);
        let text = serde_json::to_string(&restricted).expect("json");
        assert_eq!(restricted == original, text.contains("/pay/"), "all or nothing: {text}");
        restricted == original
    }

    #[test]
    fn plan_is_redacted_unless_the_user_may_see_every_affected_key() {
        let (target, source) = (cluster(1), cluster(2));
        assert!(is_unredacted("delete_keys", json!({"cluster": target, "prefix": "/app/x/", "revision": "7"})));
        assert!(!is_unredacted("delete_keys", json!({"cluster": target, "prefix": "/pay/"})));
        assert!(
            !is_unredacted("delete_keys", json!({"cluster": target, "prefix": ""})),
            "an empty prefix includes hidden keys"
        );
        let undo =
            |prefix: &str| json!({"cluster": target, "from_revision": "5", "to_revision": "7", "prefix": prefix});
        assert!(is_unredacted("undo_changes", undo("/app/x/")) && !is_unredacted("undo_changes", undo("/pay/")));
        let copy =
            |from, to| json!({"cluster": target, "from": source, "prefix": from, "to_prefix": to, "mode": "skip"});
        assert!(is_unredacted("copy_keys", copy("/app/", "/app/b/")));
        assert!(
            !is_unredacted("copy_keys", copy("/app/", "/pay/")) && !is_unredacted("copy_keys", copy("/pay/", "/app/"))
        );
        let import =
            |prefix: Value| json!({"cluster": target, "file": "kf-aaaaaaaaaaaaaaaa", "mode": "skip", "prefix": prefix});
        assert!(is_unredacted("import_keys", import(json!("/app/a"))));
        assert!(
            !is_unredacted("import_keys", import(json!("/"))) && !is_unredacted("import_keys", import(Value::Null))
        );
        assert!(!is_unredacted("delete_keys", json!({})), "invalid parameters may affect any key");
        let hidden = RoleAssignment { cluster: source.clone(), role: ClusterRole::None };
        let mut from_hidden = plan("copy_keys", copy("/pay/", "/pay/"));
        redact(&Rights { clusters: vec![hidden], ..Rights::from_role(Role::Admin) }, &mut from_hidden);
        let json = serde_json::to_string(&from_hidden).expect("json");
        assert!(!json.contains(source.as_str()) && !json.contains("/pay/"), "the source cluster is hidden: {json}");
        assert!(is_unredacted("rolling_restart", json!({"cluster": target})), "other operation kinds name no keys");
    }
}
