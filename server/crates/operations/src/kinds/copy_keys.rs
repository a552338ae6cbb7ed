//! The keys of another place, in the same cluster or another one, are written here. They are taken at one revision into a
//! sealed file first; from then on it is an import.

use super::import_keys::{forecast, forecast_at, put_steps};
use crate::{
    bulk::{self, Below, Forecast, Origin},
    context::Planner,
    effect::{ClusterTarget, FileOf, KeysCall},
    error::PlanError,
    membership::record,
    plan::Plan,
};
use quorate_domain::{
    cluster::ClusterRecord,
    keys::{CopyKeysParams, ImportMode},
    operation::OperationKind,
    plan::{Check, Verdict},
    wide::Wide,
};

const KIND: OperationKind = OperationKind::CopyKeys;

/// What was found: in the source, and what the copies would do.
struct Found {
    source: Below,
    told: Result<Forecast, String>,
}

pub(super) async fn plan(planner: &Planner, mut params: CopyKeysParams) -> Result<Plan, PlanError> {
    check(&params)?;
    let to = record(planner, &params.cluster).await?;
    let from = planner.inventory.cluster(&params.from).await?;
    let from = from.ok_or_else(|| PlanError::field("from", format!("Cluster {} not found", params.from)))?;
    let source = ClusterTarget::from(&from);
    let revision = params.revision.map(|revision| revision.0);
    let looked = planner.look_below(&source, &params.prefix, revision, false).await;
    let found = match looked {
        Ok(below) => {
            let range = Origin::Range(source, params.prefix.clone(), below.revision, params.target().clone());
            let told = forecast_at(planner, &ClusterTarget::from(&to), &range, params.mode, &mut params.seen).await;
            Ok(Found { source: below, told })
        }
        Err(why) => Err(why),
    };
    compose(&to, &from, params, found)
}

fn check(params: &CopyKeysParams) -> Result<(), PlanError> {
    if params.mode == ImportMode::OnlyIfUnchanged {
        let why = "Source and destination revisions cannot be compared. Choose to skip or overwrite existing keys";
        return Err(PlanError::field("mode", why));
    }
    if params.cluster == params.from && params.target() == &params.prefix {
        return Err(PlanError::field("to_prefix", "Source and destination are the same. Choose another prefix"));
    }
    Ok(())
}

fn compose(
    to: &ClusterRecord,
    from: &ClusterRecord,
    mut params: CopyKeysParams,
    found: Result<Found, String>,
) -> Result<Plan, PlanError> {
    let (source, told) = match found {
        Ok(Found { source, told }) => (source, told),
        Err(why) => (Below::default(), Err(why)),
    };
    params.revision = params.revision.or(Some(Wide(source.revision)));
    let take = KeysCall::Take {
        prefix: params.prefix.clone(),
        renamed: Some(params.target().clone()),
        revision: params.revision.unwrap_or_default(),
        into: FileOf::Taken,
        why: "taken by copy_keys".into(),
    };
    let (target, mode) = (ClusterTarget::from(to), params.mode);
    let of_params = serde_json::to_value(&params).map_err(|e| PlanError::Shape(e.to_string()))?;
    // Titles are for whoever sees this cluster, and may not see the other one.
    let title = format!("{}: copy keys", to.name);
    let mut plan = bulk::plan(KIND, to, title, of_params);
    plan.steps =
        vec![bulk::step("take", "Save the source keys to an encrypted file", &ClusterTarget::from(from), take, None)];
    plan.steps.extend(put_steps(KIND, &target, FileOf::Taken, mode, params.seen));
    let answer = format!("{} in {}; {}", bulk::what(source.keys, &params.prefix), from.name, source.weight());
    plan.checks.push(Check::new("source", &from.name, Verdict::Pass, answer, ""));
    forecast(&mut plan, told);
    Ok(plan)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::membership::sample;
    use quorate_domain::{ClusterId, keys::Key};

    fn params(mode: ImportMode, to: Option<&str>) -> CopyKeysParams {
        let cluster = ClusterId::from_random([9; 10]);
        let (from, to_prefix) = (cluster.clone(), to.map(Key::raw));
        CopyKeysParams { cluster, from, prefix: Key::raw("/a/"), to_prefix, mode, revision: None, seen: Some(Wide(9)) }
    }

    /// Two keys are copied within a cluster.
    pub(crate) fn sample_plan() -> Plan {
        let record = sample::scene(3, &[]).record;
        let told = Ok(Forecast { records: 2, looked: 2, adds: 2, ..Forecast::default() });
        let found = Found { source: Below { revision: 7, keys: 2, ..Below::default() }, told };
        let params = params(ImportMode::Skip, Some("/b/"));
        compose(&record, &record, params, Ok(found)).expect("a plan")
    }

    #[test]
    fn what_is_copied_is_taken_at_one_revision_first() {
        let plan = sample_plan();
        assert_eq!((&plan.params["revision"], plan.steps.len()), (&serde_json::json!("7"), 3));
        assert!(plan.startable());
        let record = sample::scene(3, &[]).record;
        let silent = compose(&record, &record, params(ImportMode::Skip, None), Err("silence".into()));
        assert!(!silent.expect("a plan").startable());
    }

    #[test]
    fn copies_onto_themselves_and_by_strange_revisions_are_refused() {
        assert!(check(&params(ImportMode::Skip, Some("/b/"))).is_ok());
        assert!(check(&params(ImportMode::Skip, None)).is_err());
        assert!(check(&params(ImportMode::Overwrite, Some("/a/"))).is_err());
        assert!(check(&params(ImportMode::OnlyIfUnchanged, Some("/b/"))).is_err());
    }
}
