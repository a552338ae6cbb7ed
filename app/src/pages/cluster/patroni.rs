//! The Patroni panel: the PostgreSQL clusters that store their state in this etcd cluster, and their nodes.
//!
//! The browser requests the data after the page has loaded, so that rendering never waits for etcd.

use crate::components::display::{Cell, Column, DataTable, Row, Tone, time};
use crate::data::{BoxedView, memo, refresh_signal};
use crate::rpc;
use crate::session::Session;
use leptos::prelude::*;
use quorate_domain::ClusterId;
use quorate_domain::clusters::patroni::{KnownPatroni, PatroniCluster, PatroniNode};
use std::time::Duration;

const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

const SCOPE_COLUMNS: [Column; 7] = [
    Column::text("Scope"),
    Column::text("Primary"),
    Column::text("TTL"),
    Column::text("Retry timeout"),
    Column::text("Failsafe mode"),
    Column::text("Failover"),
    Column::text("Namespace"),
];

const NODE_COLUMNS: [Column; 7] = [
    Column::text("Node"),
    Column::text("Scope"),
    Column::text("Role"),
    Column::text("State"),
    Column::number("Lag"),
    Column::number("Replay lag"),
    Column::text("Version"),
];

/// Renders the panel, or nothing if no scopes were found.
pub(crate) fn panel(id: StoredValue<ClusterId>) -> AnyView {
    let known = RwSignal::new(None::<KnownPatroni>);
    let clusters = memo(move || known.get().map(|known| known.clusters).unwrap_or_default());
    let has_scopes = memo(move || clusters.with(|clusters| !clusters.is_empty()));
    let refresh = move || refresh_signal(known, rpc::clusters::patroni(id.get_value()), Some);
    Effect::new(move |_| {
        refresh();
        let poll = move || {
            if has_scopes.get_untracked() && !document().hidden() {
                refresh();
            }
        };
        if let Ok(timer) = set_interval_with_handle(poll, REFRESH_INTERVAL) {
            on_cleanup(move || timer.clear());
        }
    });

    let has_key_rules = Session::get().rights().is_some_and(|rights| id.with_value(|id| rights.has_key_rules_in(id)));
    let content = move || tables(known, clusters, has_key_rules);
    view! { {move || has_scopes.get().then(content)} }.into_any()
}

fn tables(known: RwSignal<Option<KnownPatroni>>, clusters: Memo<Vec<PatroniCluster>>, has_key_rules: bool) -> AnyView {
    let scopes = memo(move || clusters.with(|clusters| clusters.iter().map(scope_row).collect::<Vec<_>>()));
    let nodes = memo(move || clusters.with(|clusters| clusters.iter().flat_map(node_rows).collect::<Vec<_>>()));
    let has_nodes = memo(move || nodes.with(|nodes| !nodes.is_empty()));
    let node_table = move || view! { <DataTable caption="Patroni nodes" columns=&NODE_COLUMNS rows=nodes/> }.boxed();
    let age = move || known.with(|known| known.as_ref().map(|known| known.read_at)).map(time::ago);
    view! {
        <section class="panel" aria-label="Patroni">
            <h2>"Patroni"</h2>
            <p class="muted">"These PostgreSQL clusters store their state in this cluster. Last read: "{move || age()}</p>
            {has_key_rules.then(|| view! { <p class="muted">"Your key rules can hide other Patroni clusters."</p> })}
            <DataTable caption="Patroni scopes" columns=&SCOPE_COLUMNS rows=scopes/>
            {move || has_nodes.get().then(node_table)}
        </section>
    }
    .boxed()
}

fn scope_row(cluster: &PatroniCluster) -> Row {
    let scope = &cluster.scope;
    let seconds = |n: u32| Cell::Number { value: n.into(), text: format!("{n} s") };
    let placeholder = if scope.initialized { "no leader key" } else { "not initialized" };
    let failover = match scope.leader {
        _ if scope.paused => Cell::badge(Tone::Risk, "Paused"),
        None => Cell::Empty,
        Some(_) if cluster.has_failover_candidate() => Cell::badge(Tone::Ok, "Replica available"),
        Some(_) => Cell::badge(Tone::Risk, "No replica"),
    };
    Row {
        key: scope.prefix(),
        cells: vec![
            Cell::Text(scope.name()),
            scope.leader.clone().map_or(Cell::Muted(placeholder.into()), Cell::Text),
            seconds(scope.ttl),
            seconds(scope.retry_timeout),
            Cell::Text(if scope.failsafe_mode { "on" } else { "off" }.into()),
            failover,
            if scope.uses_v2_api {
                Cell::TextNote { text: scope.namespace.clone(), note: "v2 API".into() }
            } else {
                Cell::Text(scope.namespace.clone())
            },
        ],
    }
}

fn node_rows(cluster: &PatroniCluster) -> Vec<Row> {
    let row = |node: &PatroniNode| {
        let state = if node.state.is_empty() { "unknown" } else { node.state.as_str() };
        let notes = [
            (node.pending_restart, "pending restart"),
            (node.nofailover, "nofailover"),
            (node.exceeds_lag_limit, "lag above the failover limit"),
        ];
        let note = Vec::from_iter(notes.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| note)).join(", ");
        Row {
            key: format!("{}{}", cluster.scope.prefix(), node.name),
            cells: vec![
                if note.is_empty() {
                    Cell::Text(node.name.clone())
                } else {
                    Cell::TextNote { text: node.name.clone(), note }
                },
                Cell::Text(cluster.scope.name()),
                Cell::Text(node.role.to_string()),
                Cell::badge(if node.works() { Tone::Ok } else { Tone::Risk }, state),
                node.lag_bytes.map_or(Cell::Empty, Cell::bytes),
                node.replay_lag_bytes.map_or(Cell::Empty, Cell::bytes),
                node.version.map_or(Cell::Empty, |version| Cell::Text(version.to_string())),
            ],
        }
    };
    cluster.nodes.iter().map(row).collect()
}
