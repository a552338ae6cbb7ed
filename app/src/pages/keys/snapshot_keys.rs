//! The read-only key browser for an opened snapshot. A banner states that this is a snapshot, when it was taken and
//! when it closes.

use super::browser;
use super::browser::KeyBrowser;
use super::browser_view::browser_view;
use super::location::BrowserLocation;
use crate::components::display::{Note, ProblemBox, Tone, time};
use crate::components::forms::{Button, ButtonVariant, link_button};
use crate::components::keys::snapshot_opener::SnapshotOpener;
use crate::components::{RequestTask, load};
use crate::data::BoxedView;
use crate::error::AppError;
use crate::navigate::Navigator;
use crate::pages::{browser_tab_title, load_by_path_id};
use crate::{format, routes, rpc};
use leptos::prelude::*;
use leptos::task::spawn_local;
use leptos_router::hooks::use_location;
use quorate_domain::Problem;
use quorate_domain::backups::snapshots::{OpenedSnapshot, Snapshot};
use quorate_domain::keys::{Key, KeyPage};

/// The opened snapshot and its first page of keys.
type LoadedSnapshot = (OpenedSnapshot, Result<KeyPage, Problem>);

#[component]
pub(crate) fn SnapshotKeys() -> AnyView {
    let search = use_location().search;
    let data = load_by_path_id("snapshot", rpc::snapshots::snapshot);
    load(data, move |snapshot| page(&snapshot, BrowserLocation::current(search)))
}

fn page(snapshot: &Snapshot, location: BrowserLocation) -> AnyView {
    let (opener, loaded) = (SnapshotOpener::new(snapshot.id.clone()), RwSignal::new(None::<LoadedSnapshot>));
    let closed = RwSignal::new(false);
    let initial_location = StoredValue::new(location);
    let on_opened = Callback::new(move |opened: OpenedSnapshot| {
        spawn_local(async move {
            let Some(query) =
                initial_location.try_with_value(|location| browser::query(Key::default(), location, None))
            else {
                return;
            };
            let first_page = rpc::keys::keys_page(opened.id.clone(), query).await.map_err(|AppError(problem)| problem);
            let _ = closed.try_set(false);
            opener.keep_alive(opened.clone(), Callback::new(move |()| _ = closed.try_set(true)));
            let _ = loaded.try_set(Some((opened, first_page)));
        });
    });
    opener.open_on_mount(on_opened);
    let reopen = Callback::new(move |()| {
        loaded.set(None);
        opener.open(on_opened);
    });
    let content = move || match loaded.get() {
        None => opener.view(on_opened),
        Some((opened, first_page)) => {
            let (banner, location) = (banner(&opened, closed, reopen), initial_location.get_value());
            view! {
                {banner}
                {browser_view(KeyBrowser::for_snapshot(opened, location, first_page))}
            }
            .into_any()
        }
    };
    view! { {snapshot_head("Keys in ", snapshot)}{move || content()} }.boxed()
}

/// The heading of a page about a snapshot's contents: `lead` and the snapshot's name, above its summary.
pub(super) fn snapshot_head(lead: &'static str, snapshot: &Snapshot) -> AnyView {
    let (title, name) = (format!("{lead}{}", snapshot.name), snapshot.name.clone());
    let back = link_button(ButtonVariant::Plain, routes::snapshot(&snapshot.id), "Snapshot details");
    view! {
        {browser_tab_title(move || title.clone())}
        <header class="page-head">
            <h1 class="snapshot-name">{lead}<bdi>{name}</bdi></h1>
            <div class="page-actions">{back}</div>
        </header>
        {snapshot_summary(snapshot)}
    }
    .boxed()
}

/// The snapshot's cluster, age and revision.
fn snapshot_summary(snapshot: &Snapshot) -> AnyView {
    let cluster = match &snapshot.cluster {
        Some(id) => view! { <a href=routes::cluster(id)>{snapshot.cluster_name.clone()}</a> }.into_any(),
        None => snapshot.cluster_name.clone().into_any(),
    };
    let revision = snapshot.revision.map(|revision| format!(" · rev {}", format::count(revision.0)));
    view! { <p class="muted snapshot-of">"Snapshot of "{cluster}" · taken "{time::ago(snapshot.at)}{revision}</p> }
        .boxed()
}

/// Explains that the keys are from a snapshot and when it closes, or that it has been closed.
fn banner(opened: &OpenedSnapshot, closed: RwSignal<bool>, reopen: Callback<()>) -> AnyView {
    let (id, snapshot) = (opened.id.clone(), opened.snapshot.clone());
    let (task, navigator) = (RequestTask::new(), Navigator::get());
    let close = task.callback(move || async move {
        rpc::opened_snapshots::close_snapshot(id).await?;
        navigator.go(routes::snapshot(&snapshot));
        Ok(())
    });
    let content = move || {
        if closed.get() {
            view! {
                <Note tone=Tone::Risk title="Snapshot closed">
                    <p>"A user closed the snapshot, or the console restarted. Reopen it to continue browsing."</p>
                    <Button label="Reopen snapshot" on_press=reopen/>
                </Note>
            }
            .boxed()
        } else {
            view! {
                <Note tone=Tone::Info title="You are viewing a snapshot, not the live cluster">
                    <p>"The keys are read-only. The snapshot closes ten minutes after you leave this page."</p>
                    <Button label="Close snapshot" busy=task.busy on_press=close/>
                    <ProblemBox problem=task.problem/>
                </Note>
            }
            .boxed()
        }
    };
    view! { <div role="status">{move || content()}</div> }.boxed()
}
