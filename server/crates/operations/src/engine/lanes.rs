//! Runs the lanes of one step, forward or backward. Invariant: every lane ends before the step does, so that no lane works
//! unseen; whether somebody cancelled is asked of the log, which survives this process, and of nothing else.

use super::{Engine, output, step_index};
use crate::{
    effect::LaneLocation,
    error::OperationError,
    executor::{CancelCheck, LaneWork, OutputSink, StepContext},
    plan::Lane,
};
use futures::{FutureExt, future::join_all};
use quorate_domain::{OperationId, operation::OperationState};
use quorate_store::{NewOutput, OperationRow};
use std::{fmt, sync::Arc};

/// Why a step did not come to its end.
pub(super) enum StepError {
    /// Lanes failed; in words.
    Failed(String),
    /// Somebody cancelled, and it could stop halfway.
    Cancelled,
}

impl fmt::Display for StepError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed(message) => f.write_str(message),
            Self::Cancelled => OperationError::Cancelled.fmt(f),
        }
    }
}

impl Engine {
    /// Runs all lanes of a step in parallel.
    ///
    /// # Errors
    /// What failed, of every lane; `Cancelled` when nothing did, and not all was done.
    pub(super) async fn run_lanes<'a>(
        &self,
        row: &OperationRow,
        step: usize,
        lanes: &'a [Lane],
        select_work: impl Fn(&'a Lane) -> LaneWork<'a>,
    ) -> Result<(), StepError> {
        let writer = output::OutputWriter::start(self.0.store.clone(), self.0.events.clone(), row.id.clone());
        let inventory = self.0.planner.inventory.clone();
        let sender = writer.sender();
        let sink: OutputSink = Arc::new(move |host, text, progress| {
            // The writer ends after the lanes; a line that comes later has no reader and may go.
            let _ = sender.send(NewOutput {
                step: step_index(step),
                host: host.to_owned(),
                text,
                progress,
                at: inventory.now(),
            });
        });
        let cancelled = self.cancel_check(&row.id);
        let task =
            StepContext { operation: row.id.clone(), cluster: row.cluster.clone(), step, output: sink, cancelled };
        let (executor, task_ref) = (&self.0.executor, &task);
        let results = join_all(lanes.iter().map(|lane| {
            let work = select_work(lane);
            async move {
                let error = match executor.run(task_ref, &lane.location, work).await {
                    Err(error) if !matches!(error, OperationError::Cancelled) => error,
                    result => return result,
                };
                executor.diagnose(task_ref, &lane.location, &lane.diagnose).await;
                if !lane.rolls_back || !work.undoes.is_empty() {
                    return Err(error);
                }
                let outcome = match executor.run(task_ref, &lane.location, LaneWork::rollback(lane)).await {
                    Ok(()) => "The step was rolled back".to_owned(),
                    Err(error) => format!("The step could not be rolled back: {error}"),
                };
                Err(OperationError::Verify(format!("{error}. {outcome}")))
            }
        }))
        .await;
        drop(task);
        writer.finish().await;
        let (mut failed, mut cancelled) = (Vec::new(), false);
        for (lane, result) in lanes.iter().zip(results) {
            match result {
                Ok(()) => {}
                Err(OperationError::Cancelled) => cancelled = true,
                Err(error) => failed.push(with_location(&lane.location, &error)),
            }
        }
        match (failed.is_empty(), cancelled) {
            (true, false) => Ok(()),
            (true, true) => Err(StepError::Cancelled),
            (false, _) => Err(StepError::Failed(failed.join("\n"))),
        }
    }

    /// Asks the store, so that it does not matter who wrote the wish, and when. An undo is never cancelled.
    fn cancel_check(&self, id: &OperationId) -> CancelCheck {
        let (store, id) = (self.0.store.clone(), id.clone());
        Arc::new(move || {
            let (store, id) = (store.clone(), id.clone());
            async move {
                match store.operation_state(&id).await {
                    Ok(state) => state == Some(OperationState::Cancelling),
                    Err(error) => {
                        tracing::warn!(operation = %id, %error, "cannot check for a cancellation request");
                        false
                    }
                }
            }
            .boxed()
        })
    }
}

/// The error with the place in front, unless it names it already.
fn with_location(location: &LaneLocation, error: &OperationError) -> String {
    let text = error.to_string();
    if text.starts_with(location.name()) { text } else { format!("{}: {text}", location.name()) }
}
