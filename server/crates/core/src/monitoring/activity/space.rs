//! Finds out what fills a database that is near its quota. `rules::monitoring::analysis` decides when.

use super::{Entry, Monitoring};
use crate::error::CoreError;
use quorate_domain::clusters::ClusterView;
use quorate_domain::keys::space::SpacePart;
use quorate_domain::monitoring::activity::{SpaceHolder, SpaceUse};
use quorate_domain::{ClusterId, Problem};
use quorate_rules::monitoring::analysis::{Attempt, DatabaseState};
use quorate_rules::monitoring::findings::is_near_quota;
use quorate_space::{Analysis, Measure};
use std::sync::Arc;
use tokio::task::JoinHandle;
use tokio::time::Instant;

#[derive(Default)]
pub(super) struct AnalysisState {
    task: Option<JoinHandle<()>>,
    /// With the time of its end.
    last: Option<(Attempt, Instant)>,
}

impl Entry {
    /// Keeps the result for the findings about compaction, and the time for the limit on analyses.
    fn end_quota_incident(&mut self) {
        let Some((attempt, _)) = &mut self.analysis.last else { return };
        if std::mem::take(attempt).state == DatabaseState::default() {
            return;
        }
        let result = Arc::make_mut(&mut self.result);
        result.space_error = None;
        if let Some(space) = &mut result.space {
            space.is_past = true;
        }
    }

    fn record_analysis(&mut self, state: DatabaseState, outcome: Result<SpaceUse, CoreError>) {
        self.analysis.last = Some((Attempt { state, has_failed: outcome.is_err() }, Instant::now()));
        let result = Arc::make_mut(&mut self.result);
        match outcome {
            Ok(space) => {
                result.space = Some(space.following(result.space.as_ref()));
                result.space_error = None;
            }
            Err(error) => result.space_error = Some(Problem::from(error).title),
        }
    }
}

#[quorate_macros::boxed_futures]
impl Monitoring {
    pub(super) fn analyze_if_due(&self, entry: &mut Entry, view: &ClusterView) {
        let Some(state) = DatabaseState::of(view) else { return };
        if !is_near_quota(view, entry.thresholds.quota_warning_percent) {
            return entry.end_quota_incident();
        }
        let is_running = entry.analysis.task.as_ref().is_some_and(|task| !task.is_finished());
        if is_running || entry.analysis.last.is_some_and(|(last, at)| !state.needs_analysis(last, at.elapsed())) {
            return;
        }

        let (service, id) = (self.clone(), view.id.clone());
        let quota = view.quota.map_or(state.bytes, |quota| quota.0);
        entry.analysis.task = Some(tokio::spawn(async move {
            let Some(outcome) = service.stop.run_until_cancelled(service.space_use(&id, quota)).await else { return };
            service.investigations().entry(&id).record_analysis(state, outcome);
        }));
    }

    async fn space_use(&self, id: &ClusterId, quota: u64) -> Result<SpaceUse, CoreError> {
        let (measured_at, analysis) = self.operations.current_analysis(id).await?;
        let older = self.backups.recent_analyses(id).await.ok().flatten().and_then(|(_, _, older)| older);
        Ok(SpaceUse {
            measured_at,
            database_bytes: analysis.database.file_bytes.0,
            reclaimed_bytes: analysis.database.reclaimed_bytes.0,
            most_current: holder(&analysis, Measure::Current),
            most_history: holder(&analysis, Measure::History),
            most_growth: older.and_then(|(at, older)| Some((holder(&analysis, Measure::Growth(&older))?, at))),
            is_compacted_by_client: analysis.database.is_kubernetes,
            quota,
            has_refilled: false,
            is_past: false,
        })
    }
}

fn holder(analysis: &Analysis, measure: Measure<'_>) -> Option<SpaceHolder> {
    let culprit = analysis.culprit(measure).filter(|culprit| culprit.bytes > 0 && !culprit.prefix.is_empty())?;
    let part = match (culprit.is_key, &culprit.namespace, &culprit.resource) {
        (true, _, _) => SpacePart::Key,
        (false, Some(_), _) => SpacePart::Namespace,
        (false, None, Some(_)) => SpacePart::Resource,
        (false, None, None) => SpacePart::Folder,
    };
    Some(SpaceHolder { part, prefix: culprit.prefix, bytes: culprit.bytes, query: culprit.query })
}
