//! Deletes all keys with a prefix, after a backup to an encrypted file. Keys written after the review are not deleted.

use crate::error::{CallError, PlanError};
use crate::plan::effect::{ClusterTarget, KeyFileRef, KeysCall};
use crate::plan::{Plan, Warning};
use crate::planner::Planner;
use crate::shared::bulk::{self, PrefixScan};
use crate::shared::membership::load_record;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::DeleteKeysParams;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::acceptance::KUBERNETES_STATE;

const KIND: OperationKind = OperationKind::DeleteKeys;

pub(super) async fn plan(planner: &Planner, params: DeleteKeysParams) -> Result<Plan, PlanError> {
    let record = load_record(planner, &params.cluster).await?;
    let target = ClusterTarget::from(&record);
    let revision = params.revision.map(|revision| revision.0);
    // Only unchanged keys are deleted, so the plan stays valid if the revision is compacted before a second user
    // approves it.
    let scan = planner.scan_prefix(&target, &params.prefix, revision, true).await;
    let (keys, revision) = scan.as_ref().map_or((0, None), |scan| (scan.keys, Some(JsonU64(scan.revision))));
    let mut plan = build_plan(&record, params, scan)?;
    planner.confirm_if_most_keys(&mut plan, &record, keys, revision).await;
    Ok(plan)
}

fn build_plan(
    record: &ClusterRecord,
    mut params: DeleteKeysParams,
    scan: Result<PrefixScan, CallError>,
) -> Result<Plan, PlanError> {
    let (checks, keys) = match &scan {
        Ok(scan) => {
            params.revision = Some(JsonU64(scan.revision));
            (scan.checks(), scan.keys)
        }
        Err(reason) => (vec![bulk::scan_failed_check(reason)], 0),
    };
    let (target, prefix) = (ClusterTarget::from(record), params.prefix.clone());
    let revision = params.revision.unwrap_or_default();
    let params = serde_json::to_value(&params)?;
    // The title omits the prefix, because it goes to the audit log, where key names may have to be redacted.
    let mut plan = bulk::plan(KIND, record, format!("{}: delete keys", record.name), params);
    let backup = KeysCall::Export {
        prefix: prefix.clone(),
        renamed: None,
        revision,
        into: KeyFileRef::Backup,
        purpose: "before delete_keys".into(),
    };
    let delete = KeysCall::Delete { prefix: prefix.clone() };
    plan.steps = vec![
        bulk::step("keep", "Back up the keys and values to an encrypted file", &target, backup, None),
        bulk::step(
            "delete",
            "Delete the keys that are unchanged since the backup",
            &target,
            delete,
            Some(KeysCall::Restore),
        ),
    ];
    plan.checks = checks;
    let delete_all_warning = format!(
        "This deletes EVERY key in {}. Applications that use the cluster lose all their stored state.",
        record.name
    );
    plan.warnings = prefix.is_empty().then_some(Warning::Declared(delete_all_warning)).into_iter().collect();
    plan.warnings.push(Warning::Declared(format!(
        "Deletes {}. Keys written after revision {revision} are not deleted.",
        bulk::describe_keys(keys, &prefix)
    )));
    if let Ok(scan) = scan {
        plan.warnings.extend(scan.has_kubernetes_keys.then(bulk::kubernetes_warning));
        plan.checks.extend(scan.has_all_kubernetes_keys.then(|| {
            KUBERNETES_STATE.failure("", "this deletes every object of a Kubernetes cluster", "Choose a longer prefix")
        }));
    }
    plan.notes
        .push("The backup is kept with the cluster's key files for 7 days. Import it to restore the keys.".into());
    plan.expected_seconds = bulk::estimated_seconds(keys);
    plan.confirm = prefix.is_empty().then(|| record.name.clone());
    Ok(plan)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::shared::membership::sample;
    use quorate_domain::keys::Key;
    use quorate_domain::operations::plan::Verdict;

    fn plan_with(prefix: &str, scan: Result<PrefixScan, CallError>) -> Plan {
        let record = sample::context(3, &[]).record;
        let params = DeleteKeysParams { cluster: record.id.clone(), prefix: Key::raw(prefix), revision: None };
        super::build_plan(&record, params, scan).expect("a plan")
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_with("/app/", Ok(PrefixScan { revision: 9, keys: 2, scanned: 2, ..PrefixScan::default() }))
    }

    #[test]
    fn delete_uses_the_reviewed_revision_and_backs_up_first() {
        let plan = sample_plan();
        assert_eq!(plan.params["revision"], "9");
        let keys: Vec<&str> = plan.steps.iter().map(|step| step.key.as_str()).collect();
        assert_eq!(keys, ["keep", "delete"]);
        assert_eq!(plan.steps[1].lanes[0].undo.len(), 1);
        assert_eq!((plan.point_of_no_return, plan.confirm), (None, None));
        assert!(!plan.title.contains("/app/"), "the title goes to the audit log");
    }

    #[test]
    fn deleting_all_keys_needs_confirmation_and_a_failed_scan_blocks_the_plan() {
        let scan = PrefixScan { revision: 9, keys: 2, scanned: 2, ..PrefixScan::default() };
        let all = plan_with("", Ok(scan));
        assert_eq!(all.confirm.as_deref(), Some("demo"));
        assert!(all.warning_texts()[0].contains("EVERY key in demo"), "{:?}", all.warnings);
        let unreachable = plan_with("/app/", Err("no member answers".into()));
        assert!(!unreachable.can_start() && unreachable.checks[0].verdict == Verdict::Fail);
        assert!(!plan_with("/app/", Ok(PrefixScan::default())).can_start(), "there is nothing to delete");
    }
}
