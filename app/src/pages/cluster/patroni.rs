//! The Patroni panel: the PostgreSQL clusters that store their state in this etcd cluster.
//!
//! The browser requests the data after the page has loaded, so that rendering never waits for etcd.

use crate::components::display::{Cell, Column, DataTable, Row};
use crate::data::{BoxedView, memo, refresh_signal};
use crate::rpc;
use leptos::prelude::*;
use quorate_domain::ClusterId;
use quorate_domain::clusters::patroni::PatroniScope;
use std::convert::identity;

const COLUMNS: [Column; 6] = [
    Column::text("Scope"),
    Column::text("Primary"),
    Column::text("TTL"),
    Column::text("Retry timeout"),
    Column::text("Failsafe mode"),
    Column::text("Namespace"),
];

/// Renders the panel, or nothing if no scopes were found.
pub(super) fn panel(id: ClusterId) -> AnyView {
    let patroni_scopes = RwSignal::new(Vec::<PatroniScope>::new());
    Effect::new(move |_| refresh_signal(patroni_scopes, rpc::clusters::patroni(id.clone()), identity));
    let rows = memo(move || patroni_scopes.with(|scopes| scopes.iter().map(row).collect::<Vec<_>>()));
    let has_scopes = memo(move || patroni_scopes.with(|scopes| !scopes.is_empty()));
    let view = move || {
        has_scopes.get().then(|| {
            view! {
                <section class="panel" aria-label="Patroni">
                    <h2>"Patroni"</h2>
                    <p class="muted">"These PostgreSQL clusters store their leader key in this cluster. A plan warns you if it \
                     could interrupt writes for longer than their timeouts."</p>
                    <DataTable caption="Patroni scopes" columns=&COLUMNS rows=rows/>
                </section>
            }
            .boxed()
        })
    };
    view! { {move || view()} }.into_any()
}

fn row(scope: &PatroniScope) -> Row {
    let seconds = |n: u32| Cell::Number { value: n.into(), text: format!("{n} s") };
    let placeholder = if scope.initialized { "no leader key" } else { "not initialized" };
    Row {
        key: format!("{}{}", scope.namespace, scope.name()),
        cells: vec![
            Cell::Text(scope.name()),
            scope.leader.clone().map_or(Cell::Muted(placeholder.into()), Cell::Text),
            seconds(scope.ttl),
            seconds(scope.retry_timeout),
            Cell::Text(if scope.failsafe_mode { "on" } else { "off" }.into()),
            Cell::Text(scope.namespace.clone()),
        ],
    }
}
