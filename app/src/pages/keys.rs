//! The key browser of a cluster.
//!
//! The server renders the first level of keys. A value is loaded only when its key is selected. The logic for rows,
//! links, scrolling and merging is kept in plain structs, apart from the views.

mod browser;
mod browser_view;
mod compare;
mod compare_snapshot;
mod detail;
mod input;
mod leases;
mod location;
mod permissions;
mod restore_from_snapshot;
mod rows;
mod scan_progress;
mod search;
mod snapshot_keys;
mod space;
mod toolbar;
mod tree;
mod undo;
mod value_editor;

pub(crate) use compare::CompareKeys;
pub(crate) use compare_snapshot::CompareSnapshot;
pub(crate) use input::{KEY_HINT, parse_prefix, parse_revision};
pub(crate) use leases::Leases;
pub(crate) use snapshot_keys::SnapshotKeys;
pub(crate) use space::{ClusterSpace, SnapshotSpace};
pub(crate) use toolbar::saved_files::file_size_text;

use crate::components::display::{Tone, text_note};
use crate::components::load;
use crate::data::{PageData, memo};
use crate::error::AppError;
use crate::pages::cluster::{CurrentOperation, cluster_tab};
use crate::pages::{not_found_error, path_id};
use crate::rpc;
use browser::KeyBrowser;
use browser_view::browser_view;
use leptos::prelude::*;
use leptos_router::hooks::use_location;
use location::BrowserLocation;
use permissions::KeyPermissions;
use quorate_domain::ClusterId;
use quorate_domain::keys::Key;

const CLOSED_NOTE: &str = "Read-only. These are the keys that clients get when you open the cluster.";

#[component]
pub(crate) fn Keys() -> AnyView {
    let search = use_location().search;
    let data = PageData::keyed(path_id(), move |id| {
        let query = browser::query(Key::default(), &BrowserLocation::current(search), None);
        async move {
            let id: ClusterId = id.parse().map_err(|_| not_found_error("cluster"))?;
            let page = rpc::clusters::cluster(id.clone()).await?;
            // Render the page even if the cluster is unreachable.
            Ok((page, rpc::keys::keys_page(id, query).await))
        }
    });
    load(data, move |(page, first_page)| {
        cluster_tab(page, |id, _| {
            let operation = expect_context::<CurrentOperation>().0;
            let waits = memo(move || {
                operation.with(|pending| pending.as_ref().is_some_and(|pending| pending.summary.waits_to_open()))
            });
            let is_closed = waits.get_untracked();
            // Other data is behind the page when the wait begins or ends.
            Effect::new(move |_| (waits.get() != is_closed).then(|| data.refetch()));

            let permissions =
                if is_closed { KeyPermissions::for_closed_cluster(&id) } else { KeyPermissions::for_cluster(&id) };
            let location = BrowserLocation::current(search);
            let first_page = first_page.map_err(|AppError(problem)| problem);
            let note = is_closed.then(|| text_note(Tone::Info, CLOSED_NOTE));
            view! { {note}{browser_view(KeyBrowser::new(id, permissions, location, first_page))} }.into_any()
        })
    })
}
