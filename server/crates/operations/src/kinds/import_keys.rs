//! Imports the keys of a stored file, after backing up the existing values to an encrypted file.

use crate::error::{CallError, PlanError};
use crate::plan::effect::{ClusterTarget, KeyFileRef, KeysCall};
use crate::plan::{Plan, Step};
use crate::planner::Planner;
use crate::shared::bulk::{self, ImportForecast, RecordOrigin};
use crate::shared::membership::load_record;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{ImportKeysParams, ImportMode};
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_keys::bulk::ImportRules;

const KIND: OperationKind = OperationKind::ImportKeys;

pub(super) async fn plan(planner: &Planner, mut params: ImportKeysParams) -> Result<Plan, PlanError> {
    let record = load_record(planner, &params.cluster).await?;
    let stored = planner.key_files.key_file(&params.file).await.map_err(|message| PlanError::field("file", message))?;
    let Some(stored) = stored.filter(|stored| stored.file.cluster == params.cluster) else {
        let message = format!("File {} not found for this cluster", params.file);
        return Err(PlanError::field("file", message));
    };
    params.prefix = Some(stored.prefix);
    let target = ClusterTarget::from(&record);
    let file = RecordOrigin::File(params.file.clone());
    let forecast =
        forecast_at_revision(planner, &target, &file, params.mode, params.allow_permanent, &mut params.revision).await;
    let overwrites = forecast.as_ref().map_or(0, |forecast| forecast.max_overwrites(params.mode));
    let mut plan = build_plan(&record, &params, forecast)?;
    planner.confirm_if_most_keys(&mut plan, &record, overwrites, params.revision).await;
    if let Some(report) = stored.file.parsed {
        plan.checks.push(Check::new(CheckKind::Format, "", Verdict::Pass, report.summary(), ""));
        plan.warnings
            .splice(..0, report.warnings.into_iter().map(|warning| crate::plan::Warning::Risk(warning.message)));
    }
    Ok(plan)
}

fn build_plan(
    record: &ClusterRecord,
    params: &ImportKeysParams,
    forecast: Result<ImportForecast, CallError>,
) -> Result<Plan, PlanError> {
    let target = ClusterTarget::from(record);
    let file = KeyFileRef::Stored(params.file.clone());
    let params_json = serde_json::to_value(params)?;
    let mut plan = bulk::plan(KIND, record, format!("{}: import keys", record.name), params_json);
    plan.steps =
        put_steps(KIND, &target, file, params.mode, params.allow_permanent, params.revision, forecast.as_ref().ok());
    add_forecast(&mut plan, forecast);
    Ok(plan)
}

/// Forecasts the import against `revision`. If that is `None`, uses the current revision and stores it in `revision`.
pub(super) async fn forecast_at_revision(
    planner: &Planner,
    target: &ClusterTarget,
    origin: &RecordOrigin,
    mode: ImportMode,
    allow_permanent: bool,
    revision: &mut Option<JsonU64>,
) -> Result<ImportForecast, CallError> {
    let pinned = match *revision {
        Some(revision) => revision,
        None => JsonU64(planner.revision(target).await?),
    };
    *revision = Some(pinned);
    planner.forecast(target, origin, ImportRules { mode, revision: Some(pinned.0), allow_permanent }).await
}

/// The steps that back up the existing keys and then write `file`.
pub(super) fn put_steps(
    kind: OperationKind,
    target: &ClusterTarget,
    file: KeyFileRef,
    mode: ImportMode,
    allow_permanent: bool,
    revision: Option<JsonU64>,
    forecast: Option<&ImportForecast>,
) -> Vec<Step> {
    let atomic = forecast.is_some_and(|forecast| forecast.split_reason.is_none());
    let is_rollback_atomic = forecast.is_some_and(|forecast| forecast.rollback_split_reason.is_none());
    let backup = KeysCall::BackUp { file: file.clone(), purpose: format!("before {}", kind.name()) };
    let put = KeysCall::Put { file: file.clone(), mode, revision, allow_permanent, atomic };
    let put = put.guarded(forecast.map(|forecast| forecast.kubernetes.as_slice()).unwrap_or_default());
    vec![
        bulk::step("keep", "Back up the current values to an encrypted file", target, backup, None),
        bulk::step("put", "Write the keys", target, put, Some(KeysCall::UndoPut { file, atomic: is_rollback_atomic })),
    ]
}

pub(super) fn add_forecast(plan: &mut Plan, forecast: Result<ImportForecast, CallError>) {
    match forecast {
        Ok(forecast) => {
            plan.checks.extend(forecast.checks());
            plan.warnings.extend(forecast.has_kubernetes_keys.then(bulk::kubernetes_warning));
            plan.notes.push(forecast.transaction_note());
            plan.expected_seconds = bulk::estimated_seconds(forecast.records * 2);
        }
        Err(reason) => plan.checks.push(bulk::scan_failed_check(&reason)),
    }
    plan.notes.push(
        "New keys are attached to their original lease if it exists. Overwritten keys keep their current lease.".into(),
    );
    plan.notes.push("A backup of the current values is kept with the cluster's key files for 7 days.".into());
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::shared::membership::sample;
    use quorate_domain::KeyFileId;
    use quorate_domain::keys::Key;

    fn plan_for(forecast: Result<ImportForecast, CallError>) -> Plan {
        let record = sample::context(3, &[]).record;
        let (cluster, file) = (record.id.clone(), KeyFileId::from_random([3; 10]));
        let params = ImportKeysParams {
            cluster,
            file,
            mode: ImportMode::Overwrite,
            allow_permanent: false,
            revision: Some(JsonU64(9)),
            prefix: Some(Key::raw("/a/")),
        };
        super::build_plan(&record, &params, forecast).expect("a plan")
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_for(Ok(ImportForecast { records: 2, scanned: 2, adds: 1, changes: 1, ..ImportForecast::default() }))
    }

    #[test]
    fn only_overwriting_import_modes_are_destructive() {
        let mode_destroys_keys = |mode: &str| {
            let mut params = sample_plan().params;
            params["mode"] = mode.into();
            KIND.params(&params).expect("parameters").destroys_keys()
        };
        assert!(
            mode_destroys_keys("overwrite") && mode_destroys_keys("only_if_unchanged") && !mode_destroys_keys("skip")
        );
    }

    #[test]
    fn import_backs_up_existing_values_first() {
        let plan = sample_plan();
        let keys: Vec<&str> = plan.steps.iter().map(|step| step.key.as_str()).collect();
        assert_eq!(keys, ["keep", "put"]);
        assert_eq!((plan.steps[1].lanes[0].undo.len(), plan.can_start()), (1, true));
        assert!(!plan_for(Err("no member answers".into())).can_start());
    }

    #[test]
    fn digest_covers_whether_the_import_is_one_transaction() {
        let reason = Some("200 writes exceed the cluster's --max-txn-ops".to_owned());
        let forecast = ImportForecast { records: 2, scanned: 2, adds: 2, ..ImportForecast::default() };
        let split = ImportForecast { split_reason: reason.clone(), rollback_split_reason: reason, ..forecast.clone() };
        assert_ne!(plan_for(Ok(forecast)).digest(), plan_for(Ok(split)).digest());
    }

    #[test]
    fn invalid_record_blocks_the_import() {
        let invalid = Some("line 17: the key is empty".into());
        let forecast = ImportForecast { records: 2, scanned: 2, adds: 2, invalid, ..ImportForecast::default() };
        let plan = plan_for(Ok(forecast));
        assert!(!plan.can_start() && plan.checks.iter().any(|check| check.message.contains("line 17")));
    }
}
