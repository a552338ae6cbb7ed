//! Opens a snapshot for browsing and shows the progress and errors.
//!
//! A snapshot is opened only from the browser, never during server-side rendering. Polling stops when the page is
//! unmounted. A snapshot that was closed in the meantime is reported and not reopened automatically.

use crate::clock::sleep;
use crate::components::RequestTask;
use crate::components::display::ProblemBox;
use crate::components::forms::{Button, ButtonVariant};
use crate::data::BoxedView;
use crate::error::AppError;
use crate::{format, rpc};
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::backups::snapshots::{OpenedSnapshot, OpeningPhase};
use quorate_domain::{Problem, ProblemKind, SnapshotId};
use std::time::Duration;

const PROGRESS_POLL_INTERVAL: Duration = Duration::from_millis(500);
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(20);

#[derive(Clone, Copy)]
pub(crate) struct SnapshotOpener {
    snapshot: StoredValue<SnapshotId>,
    status: RwSignal<Option<OpenedSnapshot>>,
    task: RequestTask,
}

impl SnapshotOpener {
    pub(crate) fn new(snapshot: SnapshotId) -> Self {
        Self { snapshot: StoredValue::new(snapshot), status: RwSignal::new(None), task: RequestTask::new() }
    }

    /// Opens the snapshot once the page runs in the browser, then calls `on_open`.
    pub(crate) fn open_on_mount(self, on_open: Callback<OpenedSnapshot>) {
        Effect::new(move |previous_run: Option<()>| {
            if previous_run.is_none() {
                self.open(on_open);
            }
        });
    }

    /// Opens the snapshot, then calls `on_open`.
    pub(crate) fn open(self, on_open: Callback<OpenedSnapshot>) {
        self.task.run(move || async move {
            if let Some(opened) = open_and_wait(self.snapshot.get_value(), self.status).await? {
                on_open.try_run(opened);
            }
            Ok(())
        });
    }

    /// Polls an opened snapshot so that the server keeps it open. Calls `on_closed` once if the snapshot is closed
    /// anyway.
    pub(crate) fn keep_alive(self, opened: OpenedSnapshot, on_closed: Callback<()>) {
        spawn_local(async move {
            loop {
                sleep(KEEP_ALIVE_INTERVAL).await;
                if self.status.try_with_untracked(|_| ()).is_none() {
                    return;
                }
                let result = rpc::opened_snapshots::opened_snapshot(opened.id.clone()).await;
                if result.is_err_and(|AppError(problem)| problem.kind == ProblemKind::NotFound) {
                    let closed = Problem::new(ProblemKind::NotFound, "The snapshot is no longer open");
                    let _ = self.task.problem.try_set(Some(closed));
                    on_closed.try_run(());
                    return;
                }
            }
        });
    }

    /// Renders the progress, or the error and a Retry button.
    pub(crate) fn view(self, on_open: Callback<OpenedSnapshot>) -> AnyView {
        let message = move || self.status.with(phase_message);
        let bar = move || {
            let (transferred, max) =
                self.status.with(|status| status.as_ref().map_or((0, 0), |status| (status.bytes.0, status.expected.0)));
            let phase = self.status.with(|status| status.as_ref().map(|status| status.phase));
            match phase {
                Some(OpeningPhase::Fetching) if max > 0 => view! {
                    <progress aria-label="Transfer progress" value=transferred.min(max).to_string() max=max.to_string()></progress>
                }
                .into_any(),
                Some(OpeningPhase::Failed) => ().into_any(),
                _ => view! { <progress aria-label="Opening"></progress> }.into_any(),
            }
        };
        let retry = Callback::new(move |()| self.open(on_open));
        let content = move || {
            if self.task.problem.with(Option::is_some) {
                view! { <Button label="Retry" variant=ButtonVariant::Primary busy=self.task.busy on_press=retry/> }
                    .into_any()
            } else {
                bar()
            }
        };
        view! {
            <div class="opening">
                <p role="status">{move || message()}</p>
                <ProblemBox problem=self.task.problem/>
                {move || content()}
            </div>
        }
        .boxed()
    }
}

/// Opens a snapshot and waits until it is ready, publishing progress to `status`. Returns `None` if the page was
/// unmounted.
pub(crate) async fn open_and_wait(
    id: SnapshotId,
    status: RwSignal<Option<OpenedSnapshot>>,
) -> Result<Option<OpenedSnapshot>, AppError> {
    let mut current = rpc::opened_snapshots::open_snapshot(id).await?;
    loop {
        if status.try_set(Some(current.clone())).is_some() {
            return Ok(None);
        }
        match current.phase {
            OpeningPhase::Open => return Ok(Some(current)),
            OpeningPhase::Failed => return Err(open_error(&current).into()),
            OpeningPhase::Fetching | OpeningPhase::Restoring => {}
        }
        sleep(PROGRESS_POLL_INTERVAL).await;
        current = rpc::opened_snapshots::opened_snapshot(current.id).await?;
    }
}

fn open_error(status: &OpenedSnapshot) -> Problem {
    Problem::new(ProblemKind::Conflict, format!("Cannot open snapshot {}", status.name))
        .with_detail(status.problem.clone())
}

fn phase_message(status: &Option<OpenedSnapshot>) -> String {
    let Some(status) = status else { return "Opening the snapshot…".into() };
    match status.phase {
        OpeningPhase::Fetching if status.bytes.0 == 0 => {
            "Transferring the etcd binaries and the snapshot to the console host…".into()
        }
        OpeningPhase::Fetching => format!(
            "Transferring the snapshot to the console host: {} of {}",
            format::bytes(status.bytes.0),
            format::bytes(status.expected.0.max(status.bytes.0))
        ),
        OpeningPhase::Restoring => "Restoring the snapshot into a temporary etcd…".into(),
        OpeningPhase::Open => "Snapshot opened".into(),
        OpeningPhase::Failed => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::json_u64::JsonU64;

    #[test]
    fn status_message_describes_each_phase_of_opening_a_snapshot() {
        let mut status = sample::opened_snapshot();
        assert!(phase_message(&None).starts_with("Opening"));
        (status.phase, status.bytes, status.expected) = (OpeningPhase::Fetching, JsonU64(1 << 20), JsonU64(3 << 20));
        assert!(phase_message(&Some(status.clone())).ends_with("1 MiB of 3 MiB"));
        status.phase = OpeningPhase::Restoring;
        assert!(phase_message(&Some(status.clone())).contains("temporary etcd"));
        (status.phase, status.problem) = (OpeningPhase::Failed, "the disk is full".into());
        let problem = open_error(&status);
        assert!(problem.title.contains(&status.name) && problem.detail == "the disk is full");
    }
}
