//! The Space page of a cluster or a snapshot: what fills the database, and what is growing.
//!
//! The URL selects the result and the table. Controls only change the URL, and the page then loads what it names.

mod location;
mod sources;
mod summary;
mod table;

use super::permissions::KeyPermissions;
use super::snapshot_keys::snapshot_head;
use crate::components::display::{Note, ProblemBox, Tone, empty_state};
use crate::components::forms::{Button, ButtonVariant};
use crate::components::manual::manual_link;
use crate::components::{RequestTask, load};
use crate::data::{BoxedView, memo};
use crate::error::AppError;
use crate::live::LiveStore;
use crate::navigate::Navigator;
use crate::pages::cluster::cluster_tab;
use crate::pages::load_by_path_id;
use crate::session::Session;
use crate::{format, routes, rpc};
use leptos::prelude::*;
use leptos_router::hooks::use_location;
use location::SpaceLocation;
use quorate_domain::keys::Key;
use quorate_domain::keys::space::{SpaceProgress, SpaceReport, SpaceView};
use quorate_domain::live::LiveMessage;
use quorate_domain::{Action, ClusterId, SnapshotId};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const MANUAL_SECTION: &str = "space#the-space-page";

#[component]
pub(crate) fn ClusterSpace() -> AnyView {
    let search = use_location().search;
    let data = load_by_path_id("cluster", move |id: ClusterId| {
        let request = search.with_untracked(|query| SpaceLocation::parse(query)).request(&Subject::Cluster(id.clone()));
        async move { Ok((rpc::clusters::cluster(id).await?, rpc::space::get_space(request).await)) }
    });
    load(data, |(cluster, space)| {
        cluster_tab(cluster, |id, live_view| {
            let live_bytes = memo(move || live_view.with(|view| view.database_sizes().0));
            page(Subject::Cluster(id.clone()), Some(&id), Some(live_bytes), space)
        })
    })
}

#[component]
pub(crate) fn SnapshotSpace() -> AnyView {
    let search = use_location().search;
    let data = load_by_path_id("snapshot", move |id: SnapshotId| {
        let request =
            search.with_untracked(|query| SpaceLocation::parse(query)).request(&Subject::Snapshot(id.clone()));
        async move { Ok((rpc::snapshots::snapshot(id).await?, rpc::space::get_space(request).await)) }
    });
    load(data, |(snapshot, space)| {
        let content = page(Subject::Snapshot(snapshot.id.clone()), snapshot.cluster.as_ref(), None, space);
        view! { {snapshot_head("Space in ", &snapshot)}{content} }.boxed()
    })
}

/// The database that the page describes.
#[derive(Clone, Debug, PartialEq)]
enum Subject {
    Cluster(ClusterId),
    Snapshot(SnapshotId),
}

impl Subject {
    fn path(&self) -> String {
        match self {
            Self::Cluster(id) => routes::cluster_space(id),
            Self::Snapshot(id) => routes::snapshot_space(id),
        }
    }

    fn key_browser_path(&self) -> String {
        match self {
            Self::Cluster(id) => routes::cluster_keys(id),
            Self::Snapshot(id) => routes::snapshot_keys(id),
        }
    }
}

#[derive(Clone, Copy)]
struct SpacePage {
    subject: StoredValue<Subject>,
    is_cluster: bool,
    /// Whether the user may open the subject in the key browser.
    can_browse: bool,
    /// The present size of a cluster's database; 0 if no member responds.
    live_bytes: Option<Memo<u64>>,
    location: Memo<SpaceLocation>,
    space: RwSignal<Option<SpaceView>>,
    task: RequestTask,
    navigator: Navigator,
}

impl SpacePage {
    fn with_report<T>(self, read: impl FnOnce(&SpaceView, &SpaceReport) -> T) -> Option<T> {
        self.space.with(|space| {
            let space = space.as_ref()?;
            Some(read(space, space.report.as_ref()?))
        })
    }

    fn progress(self) -> Option<SpaceProgress> {
        self.space.with(|space| space.as_ref()?.progress)
    }

    fn url(self, location: &SpaceLocation) -> String {
        self.subject.with_value(|subject| location.url(subject))
    }

    /// Changes the location without a new history entry.
    fn replace(self, change: impl FnOnce(&mut SpaceLocation)) {
        let Some(mut location) = self.location.try_get_untracked() else { return };
        change(&mut location);
        self.navigator.replace(self.url(&location));
    }

    fn reload(self) {
        let Some((location, subject)) = self.location.try_get_untracked().zip(self.subject.try_get_value()) else {
            return;
        };
        let request = location.request(&subject);
        self.task.load(self.space, move || rpc::space::get_space(request));
    }

    /// Reloads when the URL names another table, while an analysis runs, and when a snapshot brings a new result.
    fn keep_current(self) {
        let request = memo(move || self.subject.with_value(|subject| self.location.get().request(subject)));
        Effect::new(move |previous_run: Option<()>| {
            request.with(|_| ());
            if previous_run.is_some() {
                untrack(|| self.reload());
            }
        });

        let is_running = memo(move || self.progress().is_some());
        let poll = move || {
            if self.task.busy.try_get_untracked() == Some(false) && self.task.problem.with_untracked(Option::is_none) {
                self.reload();
            }
        };
        Effect::new(move |_| {
            if is_running.get()
                && let Ok(timer) = set_interval_with_handle(poll, POLL_INTERVAL)
            {
                on_cleanup(move || timer.clear());
            }
        });

        let subject = self.subject.get_value();
        let apply = move |message: LiveMessage| {
            let LiveMessage::Snapshot { snapshot } = message else { return };
            let is_related = match &subject {
                Subject::Cluster(id) => snapshot.cluster.as_ref() == Some(id),
                Subject::Snapshot(id) => snapshot.id == *id,
            };
            if is_related && snapshot.is_good() {
                self.reload();
            }
        };
        LiveStore::get().keep_current(move || self.reload(), apply);
    }
}

/// `cluster` is the cluster whose roles and key rules apply.
fn page(
    subject: Subject,
    cluster: Option<&ClusterId>,
    live_bytes: Option<Memo<u64>>,
    first: Result<SpaceView, AppError>,
) -> AnyView {
    let (search, is_cluster) = (use_location().search, matches!(subject, Subject::Cluster(_)));
    let page = SpacePage {
        subject: StoredValue::new(subject),
        is_cluster,
        can_browse: is_cluster || Session::get().can_in(cluster, Action::ReadSnapshots),
        live_bytes,
        location: memo(move || search.with(|query| SpaceLocation::parse(query))),
        space: RwSignal::new(None),
        task: RequestTask::new(),
        navigator: Navigator::get(),
    };
    match first {
        Ok(space) => page.space.set(Some(space)),
        Err(AppError(problem)) => page.task.problem.set(Some(problem)),
    }
    page.keep_current();

    let can_analyze = cluster.is_none_or(|id| KeyPermissions::for_cluster(id).may(Action::ViewKeys, &Key::default()));
    let (analysis, has_report) = (RequestTask::new(), memo(move || page.with_report(|_, _| ()).is_some()));
    let button = move || {
        let has_report = has_report.get();
        let variant = if has_report { ButtonVariant::Plain } else { ButtonVariant::Primary };
        // The result of a snapshot never changes.
        (can_analyze && (is_cluster || !has_report)).then(|| analyze_button(page, analysis, variant))
    };
    let content = move || {
        let has_report = has_report.get();
        untrack(|| match has_report {
            true => view! { {summary::panel(page)}{table::panel(page)} }.boxed(),
            false => no_result(page, can_analyze),
        })
    };
    view! {
        <div class="space-tools">
            {sources::selectors(page)}
            <div class="page-actions">{manual_link(MANUAL_SECTION)}{move || button()}</div>
        </div>
        <ProblemBox problem=page.task.problem/>
        <ProblemBox problem=analysis.problem/>
        {analysis_status(page)}
        {move || content()}
    }
    .boxed()
}

fn analyze_button(page: SpacePage, task: RequestTask, variant: ButtonVariant) -> AnyView {
    let analyze = task.callback(move || async move {
        let Some(subject) = page.subject.try_get_value() else { return Ok(()) };
        rpc::space::analyze_space(SpaceLocation::default().request(&subject)).await?;
        // The new result is the newest, so stop showing an older one.
        if page.location.try_with_untracked(|location| location.snapshot.is_some()) == Some(true) {
            page.replace(|location| location.snapshot = None);
        }
        page.reload();
        Ok(())
    });
    let busy = Signal::derive(move || task.busy.get() || page.progress().is_some());
    view! { <Button label="Analyze now" variant=variant busy=busy on_press=analyze/> }.into_any()
}

/// The progress of the running analysis, or else the error of the last one.
fn analysis_status(page: SpacePage) -> AnyView {
    let status = memo(move || page.space.with(|space| space.as_ref().map(|s| (s.progress, s.problem.clone()))));
    let content = move || match status.get()? {
        (Some(progress), _) => Some(progress_view(progress)),
        (None, problem) if problem.is_empty() => None,
        (None, problem) => {
            Some(view! { <Note tone=Tone::Bad title="The last analysis failed"><p>{problem}</p></Note> }.into_any())
        }
    };
    view! { <div role="status">{move || content()}</div> }.boxed()
}

fn progress_view(progress: SpaceProgress) -> AnyView {
    let (done, total) = (progress.done_bytes.0.min(progress.total_bytes.0), progress.total_bytes.0);
    let text = match total {
        0 => "Starting the analysis".to_owned(),
        _ => format!("Analyzing: {} of {}", format::bytes(done), format::bytes(total)),
    };
    let (value, max) = (done.to_string(), total.max(1).to_string());
    view! { <div class="opening"><p>{text}</p><progress aria-label="Bytes analyzed" value=value max=max></progress></div> }
        .boxed()
}

fn no_result(page: SpacePage, can_analyze: bool) -> AnyView {
    let text = match (can_analyze, page.is_cluster) {
        (false, _) => "Ask a user who can list all keys to start an analysis.",
        (true, true) => {
            "An analysis reads the database from a follower if there is one, and stores no snapshot. It also works \
             during a NOSPACE alarm."
        }
        (true, false) => "An analysis reads the snapshot from backup storage. It does not contact the cluster.",
    };
    let is_idle = memo(move || page.space.with(Option::is_some) && page.progress().is_none());
    // A link can name a snapshot that has been deleted since.
    let names_result = memo(move || page.location.with(|at| at.snapshot.is_some() || at.since.is_some()));
    let reset = move || {
        let href = page.url(&SpaceLocation::default());
        view! { <p><a href=href>"Show the newest result"</a></p> }.boxed()
    };
    view! {
        {move || is_idle.get().then(|| empty_state("Not analyzed yet", text))}
        {move || names_result.get().then(reset)}
    }
    .into_any()
}
