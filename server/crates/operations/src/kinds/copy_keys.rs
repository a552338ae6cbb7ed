//! Copies keys from another prefix or cluster. The keys are first exported at one revision to an encrypted file, which
//! is then imported.

use super::import_keys::{add_forecast, forecast_at_revision, put_steps};
use crate::error::{CallError, PlanError};
use crate::plan::Plan;
use crate::plan::effect::{ClusterTarget, KeyFileRef, KeysCall};
use crate::planner::Planner;
use crate::shared::bulk::{self, ImportForecast, PrefixScan, RecordOrigin};
use crate::shared::membership::load_record;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{CopyKeysParams, ImportMode, Key};
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};

const KIND: OperationKind = OperationKind::CopyKeys;

struct CopyPreview {
    source: PrefixScan,
    forecast: Result<ImportForecast, CallError>,
}

pub(super) async fn plan(planner: &Planner, mut params: CopyKeysParams) -> Result<Plan, PlanError> {
    validate(&params)?;
    let to = load_record(planner, &params.cluster).await?;
    let from = planner.clusters.cluster(&params.from).await?;
    let from = from.ok_or_else(|| PlanError::field("from", format!("Cluster {} not found", params.from)))?;
    let source = ClusterTarget::from(&from);
    let revision = params.revision.map(|revision| revision.0);
    let scan_result = planner.scan_prefix(&source, &params.prefix, revision, false).await;
    let preview = match scan_result {
        Ok(scan) if params.destination_prefix().is_empty() && scan.sample.first() == Some(&params.prefix) => {
            let message = "The source prefix is itself a key, and stripping it would leave an empty key. Enter a \
                           destination prefix, or change the source prefix";
            return Err(PlanError::field("to_prefix", message));
        }
        Ok(scan) => {
            let range =
                RecordOrigin::Range(source, params.prefix.clone(), scan.revision, params.destination_prefix().clone());
            let forecast = forecast_at_revision(
                planner,
                &ClusterTarget::from(&to),
                &range,
                params.mode,
                params.allow_permanent,
                &mut params.destination_revision,
            )
            .await;
            Ok(CopyPreview { source: scan, forecast })
        }
        Err(reason) => Err(reason),
    };

    let forecast = preview.as_ref().ok().and_then(|preview| preview.forecast.as_ref().ok());
    let overwrites = forecast.map_or(0, |forecast| forecast.max_overwrites(params.mode));
    let revision = params.destination_revision;
    let mut plan = build_plan(&to, &from, params, preview)?;
    planner.confirm_if_most_keys(&mut plan, &to, overwrites, revision).await;
    Ok(plan)
}

fn validate(params: &CopyKeysParams) -> Result<(), PlanError> {
    if params.mode == ImportMode::OnlyIfUnchanged {
        let message = "Source and destination revisions cannot be compared. Choose to skip or overwrite existing keys";
        return Err(PlanError::field("mode", message));
    }
    if params.cluster == params.from && params.destination_prefix() == &params.prefix {
        return Err(PlanError::field("to_prefix", "Source and destination are the same. Choose another prefix"));
    }
    Ok(())
}

fn build_plan(
    to: &ClusterRecord,
    from: &ClusterRecord,
    mut params: CopyKeysParams,
    preview: Result<CopyPreview, CallError>,
) -> Result<Plan, PlanError> {
    let (source, forecast) = match preview {
        Ok(CopyPreview { source, forecast }) => (source, forecast),
        Err(reason) => (PrefixScan::default(), Err(reason)),
    };
    // etcd would read revision 0 as the latest, which can differ from the reviewed one.
    let revision = params.revision.filter(|revision| revision.0 > 0).unwrap_or(JsonU64(source.revision));
    params.revision = Some(revision);
    let export = KeysCall::Export {
        prefix: params.prefix.clone(),
        renamed: Some(params.destination_prefix().clone()),
        revision,
        into: KeyFileRef::Copied,
        purpose: "taken by copy_keys".into(),
    };
    let (target, mode) = (ClusterTarget::from(to), params.mode);
    let params_json = serde_json::to_value(&params)?;
    // The title omits the source, because users of this cluster may have no access to it.
    let title = format!("{}: copy keys", to.name);
    let mut plan = bulk::plan(KIND, to, title, params_json);
    plan.steps =
        vec![bulk::step("take", "Save the source keys to an encrypted file", &ClusterTarget::from(from), export, None)];
    plan.steps.extend(put_steps(
        KIND,
        &target,
        KeyFileRef::Copied,
        mode,
        params.allow_permanent,
        params.destination_revision,
        forecast.as_ref().ok(),
    ));
    let message =
        format!("{} in {}; {}", bulk::describe_keys(source.keys, &params.prefix), from.name, source.size_summary());
    plan.checks.push(Check::new(CheckKind::Source, &from.name, Verdict::Pass, message, ""));
    plan.notes.push(format!("Source: {}.", describe_location(from, &params.prefix)));
    plan.notes.push(format!("Destination: {}.", describe_location(to, params.destination_prefix())));
    plan.notes.extend((revision.0 > 0).then(|| format!("The keys are copied as they were at revision {revision}.")));
    add_forecast(&mut plan, forecast);
    Ok(plan)
}

fn describe_location(cluster: &ClusterRecord, prefix: &Key) -> String {
    match prefix.is_empty() {
        true => format!("{}, with no prefix", cluster.name),
        false => format!("prefix {} in {}", prefix.label(), cluster.name),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::shared::membership::sample;
    use quorate_domain::ClusterId;

    fn params(mode: ImportMode, to: Option<&str>) -> CopyKeysParams {
        let cluster = ClusterId::from_random([9; 10]);
        let (from, to_prefix) = (cluster.clone(), to.map(Key::raw));
        CopyKeysParams {
            cluster,
            from,
            prefix: Key::raw("/a/"),
            to_prefix,
            mode,
            allow_permanent: false,
            revision: None,
            destination_revision: Some(JsonU64(9)),
        }
    }

    pub(crate) fn sample_plan() -> Plan {
        let record = sample::context(3, &[]).record;
        let forecast = Ok(ImportForecast { records: 2, scanned: 2, adds: 2, ..ImportForecast::default() });
        let preview = CopyPreview { source: PrefixScan { revision: 7, keys: 2, ..PrefixScan::default() }, forecast };
        let params = params(ImportMode::Skip, Some("/b/"));
        build_plan(&record, &record, params, Ok(preview)).expect("a plan")
    }

    #[test]
    fn copy_first_exports_the_keys_at_one_revision() {
        let plan = sample_plan();
        assert_eq!((&plan.params["revision"], plan.steps.len()), (&serde_json::json!("7"), 3));
        assert!(plan.can_start());
        assert_eq!(plan.notes[..2], ["Source: prefix /a/ in demo.", "Destination: prefix /b/ in demo."]);
        assert_eq!(plan.notes[2], "The keys are copied as they were at revision 7.");
        let record = sample::context(3, &[]).record;
        let unreachable = build_plan(&record, &record, params(ImportMode::Skip, None), Err("silence".into()));
        assert!(!unreachable.expect("a plan").can_start());
    }

    #[test]
    fn copy_is_rejected_if_the_target_is_the_source_or_the_mode_is_only_if_unchanged() {
        assert!(validate(&params(ImportMode::Skip, Some("/b/"))).is_ok());
        assert!(validate(&params(ImportMode::Skip, None)).is_err());
        assert!(validate(&params(ImportMode::Overwrite, Some("/a/"))).is_err());
        assert!(validate(&params(ImportMode::OnlyIfUnchanged, Some("/b/"))).is_err());
    }
}
