//! The Activity tab. The console samples the cluster only while this page keeps requesting samples.

use super::load_cluster_tab;
use crate::clock::sleep;
use crate::components::display::{Cell, Column, DataTable, Row, Tone, text_note, time, titled_panel};
use crate::components::forms::Button;
use crate::components::manual::manual_link;
use crate::data::{BoxedView, memo};
use crate::live::ClusterSignal;
use crate::rpc;
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::ClusterId;
use quorate_domain::monitoring::activity::{Activity, ActivityTable, Figure};
use std::sync::LazyLock;
use std::time::Duration;

const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

static COLUMNS: LazyLock<[Vec<Column>; 6]> = LazyLock::new(|| {
    ActivityTable::ALL.map(|table| {
        let names = table.names.iter().copied().map(Column::text);
        names.chain(table.figures.iter().copied().map(Column::number)).collect()
    })
});

#[derive(Clone, Copy, Default)]
struct State {
    latest: RwSignal<Option<Activity>>,
    problems: RwSignal<Vec<String>>,
    paused: RwSignal<bool>,
}

#[component]
pub(crate) fn ActivityTab() -> AnyView {
    load_cluster_tab(content)
}

fn content(cluster: ClusterSignal) -> AnyView {
    let id = cluster.with_untracked(|view| view.id.clone());
    let state = State::default();
    Effect::new(move |_| spawn_local(poll(id.clone(), state)));

    let age = move || match state.latest.with(|latest| latest.as_ref().map(|activity| activity.taken_at)) {
        Some(at) => view! { "Sampled "{time::ago(at)} }.boxed(),
        None => "Sampling…".into_any(),
    };
    let problems = memo(move || state.problems.get());
    let notes = move || problems.get().into_iter().map(|problem| text_note(Tone::Risk, problem)).collect_view();
    let label = Signal::derive(move || if state.paused.get() { "Resume" } else { "Pause" }.to_owned());
    let toggle = Callback::new(move |()| state.paused.update(|paused| *paused = !*paused));

    let [clients, prefixes, keys, requests, members, processes] = std::array::from_fn(|index| panel(index, state));
    view! {
        <div class="activity">
            <div class="panel-head">
                <p class="muted">{move || age()}</p>
                <div class="page-actions">{manual_link("activity")}<Button label=label on_press=toggle/></div>
            </div>
            {move || notes()}
            {members}
            {clients}
            <div class="columns">{prefixes}{keys}</div>
            {requests}
            {processes}
        </div>
    }
    .boxed()
}

async fn poll(id: ClusterId, state: State) {
    while let Some(paused) = state.paused.try_get_untracked() {
        if !paused && !document().hidden() {
            match rpc::findings::activity_sample(id.clone()).await {
                Ok(activity) => {
                    state.problems.try_set(activity.problems());
                    state.latest.try_set(Some(activity));
                }
                Err(error) => _ = state.problems.try_set(vec![error.0.title]),
            }
        }
        sleep(REFRESH_INTERVAL).await;
    }
}

fn panel(index: usize, state: State) -> AnyView {
    let ActivityTable { title, empty, rows, .. } = ActivityTable::ALL[index];
    let rows =
        memo(move || state.latest.with(|latest| latest.iter().flat_map(rows).enumerate().map(row).collect::<Vec<_>>()));
    let is_empty = move || state.latest.with(Option::is_some) && rows.with(Vec::is_empty);
    let content = view! {
        <div hidden=move || rows.with(Vec::is_empty)><DataTable caption=title columns=&COLUMNS[index] rows=rows/></div>
        {move || is_empty().then(|| view! { <p class="muted">{empty}</p> }.boxed())}
    };
    titled_panel(title, content)
}

fn row((rank, (names, figures)): (usize, (Vec<String>, Vec<Figure>))) -> Row {
    let figure = |figure: Figure| {
        figure.map_or(Cell::Empty, |(value, text)| Cell::Number { value: (value * 10.0) as u64, text })
    };
    let cells = names.into_iter().map(Cell::text_or_dash).chain(figures.into_iter().map(figure));
    Row { key: rank.to_string(), cells: cells.collect() }
}
