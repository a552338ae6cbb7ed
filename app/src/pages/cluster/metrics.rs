//! The Metrics tab. `public/charts.js` draws the charts from the JSON in the `<metric-charts>` element.

use super::cluster_tab;
use crate::clock::sleep;
use crate::components::clusters::timeline::timeline_item;
use crate::components::display::{Tone, time};
use crate::components::{keyed, load};
use crate::data::{BoxedView, PageData, load_script, memo};
use crate::live::LiveStore;
use crate::pages::{not_found_error, path_id};
use crate::rpc::fleet::Charts;
use crate::{routes, rpc, zone};
use leptos::prelude::*;
use leptos::task::spawn_local;
use leptos_router::hooks::use_query_map;
use quorate_domain::monitoring::history::{MetricMark, MetricRange, MetricWindow};
use quorate_domain::{ClusterId, Timestamp};
use std::time::Duration;

/// The value of `?range=` and the label of each range.
const RANGES: [(MetricRange, &str, &str); 6] = [
    (MetricRange::QuarterHour, "15m", "15 minutes"),
    (MetricRange::Hour, "1h", "1 hour"),
    (MetricRange::SixHours, "6h", "6 hours"),
    (MetricRange::Day, "24h", "24 hours"),
    (MetricRange::Week, "7d", "7 days"),
    (MetricRange::Month, "30d", "30 days"),
];

const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// The label of each zoom link, and how far it moves the start and the end, in quarters of the visible period. The
/// links replace dragging for keyboard and touch users.
const ZOOM_LINKS: [(&str, i64, i64); 4] =
    [("Zoom in", 1, -1), ("Zoom out", -2, 2), ("Earlier", -2, -2), ("Later", 2, 2)];

/// The period that `?from=` and `?to=` select within a range.
type Zoom = Option<(Timestamp, Timestamp)>;

#[component]
pub(crate) fn Metrics() -> AnyView {
    let (id, query) = (path_id(), use_query_map());
    let key = memo(move || {
        let param = |name: &str| query.with(|query| query.get(name)).unwrap_or_default();
        [id.get(), param("range"), param("from"), param("to")].join(" ")
    });
    let data = PageData::keyed(key, |key| async move {
        let (id, range, zoom) = parse_page_params(&key).ok_or_else(|| not_found_error("cluster"))?;
        let page = rpc::clusters::cluster(id.clone()).await?;
        Ok((page, range, zoom, rpc::fleet::cluster_charts(id, range, zoom).await?))
    });
    load(data, |(page, range, zoom, charts)| cluster_tab(page, |id, _| content(id, range, zoom, charts)))
}

/// Parses the cluster ID, range, start and end. An invalid range or period is ignored.
fn parse_page_params(key: &str) -> Option<(ClusterId, MetricRange, Zoom)> {
    let mut parts = key.split(' ');
    let (id, name) = (parts.next()?.parse::<ClusterId>().ok()?, parts.next()?);
    let range = RANGES.iter().find(|entry| entry.1 == name).map_or(MetricRange::Hour, |entry| entry.0);
    let mut next_time = || parts.next()?.parse::<i64>().ok().map(Timestamp);
    let (from, to) = (next_time(), next_time());
    Some((id, range, from.zip(to)))
}

fn content(id: ClusterId, range: MetricRange, zoom: Zoom, charts: Charts) -> AnyView {
    let link = |(other, name, label): (MetricRange, &str, &'static str)| {
        let href = format!("{}?range={name}", routes::cluster_metrics(&id));
        let current = other == range && zoom.is_none();
        view! { <li><a class="label" href=href aria-current={current.then_some("true")}>{label}</a></li> }.boxed()
    };
    let links = RANGES.into_iter().map(link).collect_view();
    let range_name = RANGES.iter().find(|entry| entry.0 == range).map_or("", |entry| entry.1);
    let range_url = format!("{}?range={range_name}", routes::cluster_metrics(&id));
    let (charts, live) = (RwSignal::new(charts), LiveStore::get());
    let visible_window = memo(move || charts.with(|charts| charts.window));
    let zoom_links =
        ZOOM_LINKS.into_iter().map(|entry| zoom_link(range_url.clone(), visible_window, entry)).collect_view();
    let zoom_note = zoom.map(|_| zoom_reset_note(range_url.clone(), visible_window));
    Effect::new(move |_| {
        load_script("/charts.js");
        spawn_local(poll_charts(id.clone(), range, zoom, live, charts));
    });
    let zone_name = move || if zone::is_local() { "the browser's time zone" } else { "UTC" };
    let json = move || charts.with(|charts| charts.json.clone());
    let marks = move || charts.with(|charts| charts.marks.clone());
    let empty_message = move || charts.with(|charts| charts.marks.is_empty()).then_some("No events in this range.");
    view! {
        <div class="chart-bar">
            <ul class="labels" aria-label="Time range">{links}</ul>
            <ul class="labels" aria-label="Zoom">{zoom_links}</ul>
            <p class="muted">
                "Drag to zoom. Times are in "{move || zone_name()}"."
            </p>
        </div>
        {zoom_note}
        <metric-charts data-history={move || json()} data-local={move || zone::is_local().to_string()}></metric-charts>
        <section class="panel" aria-label="Elections, operations and changes">
            <h2>"Elections, operations and changes"</h2>
            <ol class="timeline" tabindex="0" aria-label="Events, newest first">
                {keyed(marks, |mark| format!("{} {}", mark.at.0, mark.text), annotation_item)}
            </ol>
            <p class="muted">{move || empty_message()}</p>
        </section>
    }
    .boxed()
}

fn zoom_link(
    range_url: String,
    visible_window: Memo<MetricWindow>,
    (label, start, end): (&'static str, i64, i64),
) -> AnyView {
    let href = move || {
        let (from, to) = (visible_window.get().from.0, visible_window.get().until().0);
        let quarter = (to - from) / 4;
        format!("{range_url}&from={}&to={}", from + start * quarter, to + end * quarter)
    };
    view! { <li><a class="label" href={move || href()} data-noscroll="">{label}</a></li> }.boxed()
}

/// Shows the zoomed period, and the link back to the whole range.
fn zoom_reset_note(range_url: String, visible_window: Memo<MetricWindow>) -> AnyView {
    view! {
        <p class="chart-zoom">
            <span>{move || time::absolute(visible_window.get().from)}" to "{move || time::absolute(visible_window.get().until())}</span>
            <a class="button" href=range_url data-noscroll="">"Reset zoom"</a>
        </p>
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

async fn poll_charts(id: ClusterId, range: MetricRange, zoom: Zoom, live: LiveStore, charts: RwSignal<Charts>) {
    loop {
        sleep(REFRESH_INTERVAL).await;
        if charts.try_with_untracked(|_| ()).is_none() {
            return;
        }
        if !live.is_offline()
            && let Ok(updated) = rpc::fleet::cluster_charts(id.clone(), range, zoom).await
        {
            let _ = charts.try_set(updated);
        }
    }
}
