//! The keys of a kept file are written. What was there before is kept in another sealed file first.

use crate::{
    bulk::{self, Forecast, Origin},
    context::Planner,
    effect::{ClusterTarget, FileOf, KeysCall},
    error::PlanError,
    membership::record,
    plan::{Plan, Step},
};
use quorate_domain::{
    cluster::ClusterRecord,
    keys::{ImportKeysParams, ImportMode},
    operation::OperationKind,
    plan::{Check, Verdict},
    wide::Wide,
};

const KIND: OperationKind = OperationKind::ImportKeys;

pub(super) async fn plan(planner: &Planner, mut params: ImportKeysParams) -> Result<Plan, PlanError> {
    let record = record(planner, &params.cluster).await?;
    let kept = planner.inventory.key_file(&params.file).await.map_err(|why| PlanError::field("file", why))?;
    let Some(kept) = kept.filter(|kept| kept.file.cluster == params.cluster) else {
        let why = format!("File {} not found for this cluster", params.file);
        return Err(PlanError::field("file", why));
    };
    params.prefix = Some(kept.prefix);
    let target = ClusterTarget::from(&record);
    let file = Origin::File(params.file.clone());
    let told = forecast_at(planner, &target, &file, params.mode, &mut params.revision).await;
    let mut plan = compose(&record, &params, told)?;
    if let Some(report) = kept.file.parsed {
        plan.checks.push(Check::new("format", "", Verdict::Pass, report.summary(), ""));
        plan.warnings.splice(..0, report.warnings.into_iter().map(|warning| warning.message));
    }
    Ok(plan)
}

fn compose(
    record: &ClusterRecord,
    params: &ImportKeysParams,
    told: Result<Forecast, String>,
) -> Result<Plan, PlanError> {
    let target = ClusterTarget::from(record);
    let file = FileOf::Kept(params.file.clone());
    let of_params = serde_json::to_value(params).map_err(|e| PlanError::Shape(e.to_string()))?;
    let mut plan = bulk::plan(KIND, record, format!("{}: import keys", record.name), of_params);
    plan.steps = put_steps(KIND, &target, file, params.mode, params.revision);
    forecast(&mut plan, told);
    Ok(plan)
}

/// What a put would do to `target` as it was at `revision`; as it is now if none is told, and then that one is.
pub(super) async fn forecast_at(
    planner: &Planner,
    target: &ClusterTarget,
    from: &Origin,
    mode: ImportMode,
    revision: &mut Option<Wide>,
) -> Result<Forecast, String> {
    let at = match *revision {
        Some(revision) => revision,
        None => Wide(planner.revision(target).await?),
    };
    *revision = Some(at);
    planner.forecast(target, from, mode, Some(at.0)).await
}

/// What is there under the keys of `file` is kept, then they are written.
pub(super) fn put_steps(
    kind: OperationKind,
    target: &ClusterTarget,
    file: FileOf,
    mode: ImportMode,
    revision: Option<Wide>,
) -> Vec<Step> {
    let keep = KeysCall::Keep { file: file.clone(), why: format!("before {}", kind.name()) };
    let put = KeysCall::Put { file: file.clone(), mode, revision };
    vec![
        bulk::step("keep", "Back up the current values to an encrypted file", target, keep, None),
        bulk::step("put", "Write the keys", target, put, Some(KeysCall::PutBack { file })),
    ]
}

/// Tells what the put would do.
pub(super) fn forecast(plan: &mut Plan, told: Result<Forecast, String>) {
    match told {
        Ok(told) => {
            plan.checks.extend(told.checks());
            plan.warnings.extend(told.kubernetes.then(bulk::kubernetes_warning));
            plan.expected_seconds = bulk::seconds(told.records * 2);
        }
        Err(why) => plan.checks.push(bulk::not_seen(&why)),
    }
    plan.notes.push("New keys are created without a lease. Overwritten keys keep their lease.".into());
    plan.notes.push("A backup of the current values is kept with the cluster's key files for 7 days.".into());
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::membership::sample;
    use quorate_domain::{KeyFileId, keys::Key};

    fn compose(told: Result<Forecast, String>) -> Plan {
        let record = sample::scene(3, &[]).record;
        let (cluster, file) = (record.id.clone(), KeyFileId::from_random([3; 10]));
        let params = ImportKeysParams {
            cluster,
            file,
            mode: ImportMode::Overwrite,
            revision: Some(Wide(9)),
            prefix: Some(Key::raw("/a/")),
        };
        super::compose(&record, &params, told).expect("a plan")
    }

    /// Two keys come in.
    pub(crate) fn sample_plan() -> Plan {
        compose(Ok(Forecast { records: 2, looked: 2, adds: 1, changes: 1, ..Forecast::default() }))
    }

    #[test]
    fn an_import_that_may_replace_a_prefix_is_told_from_one_that_only_adds() {
        let replacing = |mode: &str| {
            let mut params = sample_plan().params;
            params["mode"] = mode.into();
            KIND.params(&params).expect("parameters").destroys_keys()
        };
        assert!(replacing("overwrite") && replacing("only_if_unchanged") && !replacing("skip"));
    }

    #[test]
    fn what_was_there_is_kept_before_it_is_replaced() {
        let plan = sample_plan();
        let keys: Vec<&str> = plan.steps.iter().map(|step| step.key.as_str()).collect();
        assert_eq!(keys, ["keep", "put"]);
        assert_eq!((plan.steps[1].lanes[0].undo.len(), plan.startable()), (1, true));
        assert!(!compose(Err("no member answers".into())).startable());
    }

    #[test]
    fn a_record_that_etcd_would_refuse_keeps_the_import_from_starting() {
        let unfit = Some("line 17: the key is empty".into());
        let told = Forecast { records: 2, looked: 2, adds: 2, unfit, ..Forecast::default() };
        let plan = compose(Ok(told));
        assert!(!plan.startable() && plan.checks.iter().any(|check| check.answer.contains("line 17")));
    }
}
