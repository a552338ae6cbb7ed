//! The Metrics tab. `public/charts.js` draws the charts from the JSON in the `<metric-charts>` element.

use super::cluster_tab;
use crate::clock::sleep;
use crate::components::clusters::timeline::timeline_item;
use crate::components::display::Tone;
use crate::components::{keyed, load};
use crate::data::{Boxed, PageData, memo};
use crate::live::Live;
use crate::pages::{not_found_error, path_id};
use crate::rpc::fleet::Charts;
use crate::{routes, rpc};
use leptos::prelude::*;
use leptos::task::spawn_local;
use leptos_router::hooks::use_query_map;
use quorate_domain::ClusterId;
use quorate_domain::monitoring::history::{MetricMark, MetricRange};
use std::time::Duration;

/// The value of `?range=` and the label of each range.
const RANGES: [(MetricRange, &str, &str); 5] = [
    (MetricRange::Hour, "1h", "1 hour"),
    (MetricRange::SixHours, "6h", "6 hours"),
    (MetricRange::Day, "24h", "24 hours"),
    (MetricRange::Week, "7d", "7 days"),
    (MetricRange::Month, "30d", "30 days"),
];

const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

#[component]
pub(crate) fn Metrics() -> AnyView {
    let (id, query) = (path_id(), use_query_map());
    let key = memo(move || format!("{} {}", id.get(), query.with(|query| query.get("range")).unwrap_or_default()));
    let data = PageData::keyed(key, |key| async move {
        let (id, range) = key.split_once(' ').unwrap_or_default();
        let id: ClusterId = id.parse().map_err(|_| not_found_error("cluster"))?;
        let range = RANGES.iter().find(|(_, name, _)| *name == range).map_or(MetricRange::Hour, |entry| entry.0);
        Ok((rpc::clusters::cluster(id.clone()).await?, range, rpc::fleet::cluster_charts(id, range).await?))
    });
    load(data, |(page, range, charts)| cluster_tab(page, |id, _| content(id, range, charts)))
}

fn content(id: ClusterId, range: MetricRange, charts: Charts) -> AnyView {
    let link = |(other, name, label): (MetricRange, &str, &'static str)| {
        let href = format!("{}?range={name}", routes::cluster_metrics(&id));
        view! { <li><a class="label" href=href aria-current={(other == range).then_some("true")}>{label}</a></li> }
            .boxed()
    };
    let links = RANGES.into_iter().map(link).collect_view();
    let view_key = format!("{id} {}", range.resolution().1);
    let (charts, live) = (RwSignal::new(charts), Live::get());
    Effect::new(move |_| {
        load_script();
        spawn_local(poll_charts(id.clone(), range, live, charts));
    });
    let json = move || charts.with(|charts| charts.json.clone());
    let marks = move || charts.with(|charts| charts.marks.clone());
    let empty_message =
        move || charts.with(|charts| charts.marks.is_empty()).then_some("No elections or operations in this range.");
    view! {
        <div class="chart-bar">
            <ul class="labels" aria-label="Time range">{links}</ul>
            <p class="muted">"Times are in UTC. Dashed vertical lines mark elections; solid ones mark operations."</p>
        </div>
        <metric-charts data-history={move || json()} data-view=view_key></metric-charts>
        <section class="panel" aria-label="Elections and operations">
            <h2>"Elections and operations"</h2>
            <ol class="timeline" tabindex="0" aria-label="Events, newest first">
                {keyed(marks, |mark| format!("{} {}", mark.at.0, mark.text), annotation_item)}
            </ol>
            <p class="muted">{move || empty_message()}</p>
        </section>
    }
    .boxed()
}

fn annotation_item(mark: &MetricMark) -> AnyView {
    let text = match &mark.operation {
        Some(id) => view! { <a href=routes::operation(id)>{mark.text.clone()}</a> }.boxed(),
        None => mark.text.clone().into_any(),
    };
    timeline_item(Tone::Info, text, mark.at)
}

/// Loads `charts.js`, which only this page needs. Repeated calls are harmless, because a browser evaluates a module
/// only once.
fn load_script() {
    let (Ok(script), Some(body)) = (document().create_element("script"), document().body()) else { return };
    let _ = script.set_attribute("type", "module").and(script.set_attribute("src", "/charts.js"));
    let _ = body.append_child(&script);
    script.remove();
}

async fn poll_charts(id: ClusterId, range: MetricRange, live: Live, charts: RwSignal<Charts>) {
    loop {
        sleep(REFRESH_INTERVAL).await;
        if charts.try_with_untracked(|_| ()).is_none() {
            return;
        }
        if !live.is_offline()
            && let Ok(updated) = rpc::fleet::cluster_charts(id.clone(), range).await
        {
            let _ = charts.try_set(updated);
        }
    }
}
