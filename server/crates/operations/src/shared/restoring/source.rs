//! Opens the newest good data for a plan that names no snapshot, and reports a source that had to be skipped.

use super::load_snapshot;
use crate::error::PlanError;
use crate::plan::{Plan, Warning};
use crate::planner::Planner;
use quorate_domain::ClusterId;
use quorate_domain::backups::good_data::{GoodData, GoodSource};
use quorate_domain::backups::snapshots::{Snapshot, SnapshotOrigin};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::acceptance::OLDER_DATA;
use quorate_domain::plural::pluralize;
use quorate_rules::backups::good_data::{Catalog, LOG_OMISSIONS};
use serde_json::Value;
use std::time::Duration;
use tokio::time::Instant;

const MAX_ATTEMPTS: usize = 5;
/// Storage that takes this long to refuse one snapshot is not asked for another.
const HUNG_STORAGE: Duration = Duration::from_secs(10);

/// The result of a search through the good backups.
#[derive(Default)]
pub(crate) struct Search {
    /// `None` if no backup could be opened.
    pub snapshot: Option<Snapshot>,
    /// The newest source that could not be opened, and why.
    skipped: Option<(GoodSource, String)>,
}

pub(crate) async fn catalog(planner: &Planner, cluster: &ClusterId) -> Result<Catalog, PlanError> {
    let catalog = planner.snapshots.catalog(cluster).await;
    catalog.map_err(|error| PlanError::field("snapshot", format!("Cannot list the backups: {error}")))
}

/// Opens the first of the `candidates` that can be read. A revision of the log becomes a snapshot.
pub(crate) async fn newest(
    planner: &Planner,
    cluster: &ClusterId,
    candidates: &(dyn Fn(&Catalog) -> Vec<GoodSource> + Sync),
) -> Result<Search, PlanError> {
    let key = |source: &GoodSource| (source.snapshot.id.clone(), source.timeline.is_some(), source.revision);
    let (mut search, mut failed, mut hung) = (Search::default(), Vec::new(), Vec::new());

    for _ in 0..MAX_ATTEMPTS {
        // A failed build excludes the damaged segment, which leaves a shorter log.
        let sources = candidates(&catalog(planner, cluster).await?);
        if let Some(newest) = sources.first().filter(|_| search.skipped.is_none()) {
            search.skipped = newest.problem.clone().map(|problem| (newest.clone(), problem));
        }
        let is_untried = |source: &GoodSource| !failed.contains(&key(source)) && !hung.contains(&source.snapshot.vault);
        let Some(source) = sources.into_iter().find(|source| source.problem.is_none() && is_untried(source)) else {
            break;
        };

        let started = Instant::now();
        match open(planner, cluster, &source).await? {
            Ok(snapshot) => return Ok(Search { snapshot: Some(snapshot), ..search }),
            Err(reason) => {
                failed.push(key(&source));
                if source.timeline.is_none() && started.elapsed() > HUNG_STORAGE {
                    hung.push(source.snapshot.vault.clone());
                }
                search.skipped.get_or_insert((source, reason));
            }
        }
    }
    Ok(search)
}

async fn open(
    planner: &Planner,
    cluster: &ClusterId,
    source: &GoodSource,
) -> Result<Result<Snapshot, String>, PlanError> {
    let id = match &source.timeline {
        None => source.snapshot.id.clone(),
        Some(timeline) => match planner.snapshots.recorded_snapshot(cluster, timeline, source.revision).await {
            Ok(id) => id,
            Err(error) => return Ok(Err(error.to_string())),
        },
    };
    let snapshot = load_snapshot(planner, &id).await?;
    Ok(snapshot.unusable_reason().map_or(Ok(snapshot), Err))
}

impl Search {
    /// The snapshot, for a kind that has no other source. `field` is the parameter that can name another.
    pub fn require_snapshot(&mut self, field: &str) -> Result<Snapshot, PlanError> {
        self.snapshot.take().ok_or_else(|| self.no_source(field, "The cluster has no good backup"))
    }

    /// The error for a plan without any source. `message` applies if no source was skipped.
    pub fn no_source(&self, field: &str, message: &str) -> PlanError {
        let cause = self.skipped.as_ref().map(|(source, reason)| format!("Cannot use {}: {reason}", source.name()));
        let cause = cause.as_deref().unwrap_or(message).trim_end_matches('.');
        PlanError::field(field, format!("{cause}. Select or upload a snapshot"))
    }

    /// Reports the cost of a skipped source in `plan`, whose own source reaches at most revision `reached`.
    ///
    /// Until the cost is accepted, the plan keeps the `requested` parameters. The completed ones name the older source,
    /// so that planning them again would fail no check.
    pub fn report(&self, plan: &mut Plan, reached: Option<JsonU64>, requested: Value) {
        let Some((source, reason)) = &self.skipped else { return };
        let (newest, reached) = (source.revision, reached.map_or(1, |revision| revision.0));
        if newest == reached {
            return;
        }

        let cost = match newest.checked_sub(reached) {
            Some(lost) => format!("reaches revision {reached}, and loses {}", pluralize(lost, "revision")),
            None => "has another history".to_owned(),
        };
        let message = format!(
            "revision {newest} of {} is unavailable: {}. The next source {cost}",
            source.name(),
            reason.trim_end_matches('.')
        );
        if requested[OLDER_DATA.parameter] == true {
            plan.warnings.push(Warning::Accepted(format!("The {message}.")));
        } else {
            plan.checks.push(OLDER_DATA.failure("", message, "Fix the cause, and plan again"));
            plan.params = requested;
        }
    }
}

/// After a loss, the revisions of the snapshot and of the cluster belong to two histories.
pub(crate) fn loss_warnings(snapshot: &Snapshot, good: &GoodData) -> Vec<Warning> {
    if !good.is_before_loss || snapshot.after_loss {
        return Vec::new();
    }
    let newer = good.sources.first().filter(|newest| Some(JsonU64(newest.revision)) > snapshot.revision);
    let newer =
        newer.map(|newest| format!("Revision {} of {} is newer than this snapshot.", newest.revision, newest.name()));
    let since = "Everything written since the loss of data is discarded.".to_owned();
    [since].into_iter().chain(newer).map(Warning::Declared).collect()
}

/// Says what a snapshot that was built from the log lacks.
pub(crate) fn log_note(snapshot: &Snapshot) -> Option<String> {
    matches!(snapshot.origin, SnapshotOrigin::PointInTime { .. }).then(|| LOG_OMISSIONS.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::operations::plan::Verdict;
    use serde_json::json;

    fn reported(reached: u64, requested: Value) -> Plan {
        let catalog = Catalog { snapshots: vec![crate::shared::restoring::tests::sample()], ..Catalog::default() };
        let skipped = Some((catalog.good_data().sources.remove(0), "the file is missing".to_owned()));
        let mut plan = Plan { checks: Vec::new(), warnings: Vec::new(), ..crate::plan::tests::sample() };
        Search { snapshot: None, skipped }.report(&mut plan, Some(JsonU64(reached)), requested);
        plan
    }

    #[test]
    fn skipped_source_fails_a_check_with_its_cost_until_that_is_accepted() {
        let failed = reported(952, json!({"snapshot": null}));
        let check = &failed.checks[0];
        assert_eq!((check.name.as_str(), check.verdict), ("newest_data", Verdict::Fail));
        assert!(
            check
                .message
                .ends_with("the file is missing. The next source reaches revision 952, and loses 48 revisions")
        );
        assert_eq!(failed.params, json!({"snapshot": null}), "planning again must not bypass the check");

        let accepted = reported(952, json!({"accept_older_data": true}));
        assert!(accepted.checks.is_empty() && accepted.warning_texts()[0].contains("loses 48 revisions"));
        assert!(reported(1000, json!({})).checks.is_empty(), "the next source has the same data");
    }
}
