//! The cluster's name and health, above a wizard, a plan or an operation.

use super::fleet_rows;
use crate::clock::Clock;
use crate::data::{BoxedView, memo};
use crate::live::LiveStore;
use crate::routes;
use leptos::prelude::*;
use quorate_domain::ClusterId;

/// Empty until the event stream has sent the cluster.
pub(crate) fn cluster_context(id: Memo<Option<ClusterId>>) -> AnyView {
    let (live, clock) = (LiveStore::get(), Clock::get());
    let view = move || live.cluster(&id.get()?);
    let link = memo(move || Some(view()?.with(|view| (routes::cluster(&view.id), view.name.clone()))));
    let health = memo(move || Some(view()?.with(|view| fleet_rows::live_health_cell(live, view, clock.now()))));

    let line = move || {
        let link = move || link.get().map(|(href, name)| view! { <a href=href>{name}</a> }.boxed());
        view! { <div class="cluster-context">{move || link()}{move || health.get().map(|cell| cell.view())}</div> }
            .boxed()
    };
    view! { {move || id.with(Option::is_some).then(line)} }.into_any()
}
