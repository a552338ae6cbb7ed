//! The last hour of a cluster as small charts. Invariant: the first picture comes with the page; the numbers are read again while the
//! page is live.

use crate::{
    clock::pause,
    components::{
        keyed::keyed,
        spark::{Spark, sparks},
    },
    data::Boxed,
    live::Live,
    rpc,
};
use leptos::{prelude::*, task::spawn_local};
use quorate_domain::{ClusterId, trend::Trend};
use std::time::Duration;

/// How often latencies are new.
const AGAIN: Duration = Duration::from_secs(30);

/// The panel.
pub(super) fn panel(id: ClusterId, trend: &Trend) -> AnyView {
    let shown = RwSignal::new(sparks(trend));
    let live = Live::get();
    Effect::new(move |first: Option<()>| {
        if first.is_none() {
            spawn_local(follow(id.clone(), live, shown));
        }
    });
    let one = |spark: &Spark| {
        view! { <li><span class="trend-title">{spark.title}</span>{spark.view()}<span class="trend-words">{spark.words.clone()}</span></li> }
            .boxed()
    };
    let key = |spark: &Spark| format!("{spark:?}");
    let none = move || shown.with(Vec::is_empty);
    view! {
        <section class="panel" aria-label="Last hour">
            <h2>"Last hour"</h2>
            <ul class="trends">{keyed(move || shown.get(), key, one)}</ul>
            <p class="muted">{move || none().then_some("No data yet. Charts need two samples, taken 30 seconds apart.")}</p>
        </section>
    }
    .boxed()
}

async fn follow(id: ClusterId, live: Live, shown: RwSignal<Vec<Spark>>) {
    loop {
        pause(AGAIN).await;
        if shown.try_with_untracked(|_| ()).is_none() {
            return;
        }
        if live.quiet() {
            continue;
        }
        if let Ok(trend) = rpc::fleet::cluster_trend(id.clone()).await {
            let _ = shown.try_set(sparks(&trend));
        }
    }
}
