//! The cluster map. Members come from the live view. The browser requests the links after the page has loaded, so that
//! rendering never waits for etcd.

mod drawing;

use crate::clock::{Clock, sleep};
use crate::components::display::{Tone, badge, text_note, time, titled_panel};
use crate::data::{Boxed, memo};
use crate::live::{ClusterSignal, Live};
use crate::rpc;
use drawing::{BOX_HEIGHT, BOX_WIDTH, Drawing, Edge, Node, fit};
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::ClusterId;
use quorate_domain::clusters::MemberView;
use quorate_domain::clusters::links::ClusterLinks;
use std::time::Duration;

const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// Links that are older than this are drawn as unknown.
const MAX_AGE_MILLIS: u64 = 20_000;

pub(super) fn panel(cluster: ClusterSignal) -> AnyView {
    let id = cluster.with_untracked(|view| view.id.clone());
    let (reading, clock, live) = (RwSignal::new(None::<ClusterLinks>), Clock::get(), Live::get());
    Effect::new(move |_| spawn_local(refresh(id.clone(), live, reading)));
    let drawn = memo(move || {
        let (latest, now) = (reading.get(), clock.now());
        let fresh = latest.as_ref().filter(|latest| now.since(latest.taken_at) <= MAX_AGE_MILLIS);
        let links = fresh.map(|fresh| fresh.links.as_slice()).unwrap_or_default();
        let zone = |member: &MemberView| latest.as_ref()?.members.iter().find(|m| m.id == member.id)?.zone.clone();
        cluster.with(|view| Drawing::new(view, links, zone))
    });
    let warning = memo(move || reading.with(|latest| zone_warning(&latest.as_ref()?.critical_zones)));
    let age = move || {
        let taken_at = reading.with(|latest| latest.as_ref().map(|latest| latest.taken_at));
        taken_at.map(|at| view! { <span>"Links read "{time::ago(at)}</span> }.boxed())
    };
    let content = view! {
        {move || warning.get().map(|text| text_note(Tone::Risk, text))}
        {move || figure(&drawn.get())}
        <p class="muted map-age">{age}</p>
    };
    titled_panel("Cluster map", content)
}

async fn refresh(id: ClusterId, live: Live, reading: RwSignal<Option<ClusterLinks>>) {
    // The first request does not wait for the event stream to connect.
    let mut first = true;
    while reading.try_with_untracked(|_| ()).is_some() {
        if (first || !(live.is_offline() || document().hidden()))
            && let Ok(links) = rpc::clusters::cluster_links(id.clone()).await
        {
            let _ = reading.try_set(Some(links));
        }
        first = false;
        sleep(REFRESH_INTERVAL).await;
    }
}

fn zone_warning(zones: &[String]) -> Option<String> {
    (!zones.is_empty()).then(|| {
        format!(
            "The cluster loses quorum if zone {} fails. Spread the voters so that each zone has fewer than half of them.",
            zones.join(" or ")
        )
    })
}

fn figure(drawn: &Drawing) -> AnyView {
    // Later shapes cover earlier ones.
    let mut shapes: Vec<AnyView> = drawn.edges.iter().map(edge_line).collect();
    shapes.extend(drawn.edges.iter().filter_map(edge_label));
    shapes.extend(drawn.nodes.iter().map(node_box));
    let items: Vec<AnyView> = drawn.edges.iter().map(edge_item).collect();
    let list =
        (!items.is_empty()).then(|| view! { <ul class="map-links" aria-label="Peer links">{items}</ul> }.boxed());
    let (view_box, description) = (drawn.view_box(), drawn.description());
    view! {
        <div class="map">
            <svg class="map-drawing" viewBox=view_box role="img" aria-label=description>{shapes}</svg>
            {list}
        </div>
    }
    .boxed()
}

fn edge_line(edge: &Edge) -> AnyView {
    let [(x1, y1), (x2, y2)] = edge.ends;
    shape(format!("map-link {}", edge.tone.class()), format!("M{x1} {y1}L{x2} {y2}"))
}

fn edge_label(edge: &Edge) -> Option<AnyView> {
    let content = edge.rtt.clone().unwrap_or_else(|| edge.status.to_owned());
    Some(caption(format!("map-label {}", edge.tone.class()), edge.label_at?, content))
}

fn edge_item(edge: &Edge) -> AnyView {
    let status = edge.rtt.as_ref().map_or_else(|| edge.status.to_owned(), |rtt| format!("{}, {rtt}", edge.status));
    let (names, status) = (format!("{} ", edge.title), badge(edge.tone, status));
    view! { <li><span>{names}</span>{status}</li> }.boxed()
}

fn node_box(node: &Node) -> AnyView {
    let (x, y) = node.at;
    let (left, top, tone) = (x - BOX_WIDTH / 2, y - BOX_HEIGHT / 2, node.tone.class());
    let first_row = if node.zone.is_some() { y - 15 } else { y - 8 };
    let mut parts = vec![
        shape(format!("map-member {tone}"), format!("M{left} {top}h{BOX_WIDTH}v{BOX_HEIGHT}h-{BOX_WIDTH}z")),
        caption("map-name".to_owned(), (x, first_row), fit(&node.name)),
        caption(tone.to_owned(), (x, first_row + 15), node.status.to_owned()),
    ];
    parts.extend(node.zone.as_ref().map(|zone| caption("map-zone".to_owned(), (x, first_row + 30), fit(zone))));
    parts.into_any()
}

fn shape(classes: String, outline: String) -> AnyView {
    view! { <path class=classes d=outline></path> }.boxed()
}

fn caption(classes: String, at: (i32, i32), content: String) -> AnyView {
    let (left, top) = (at.0.to_string(), at.1.to_string());
    view! { <text class=classes x=left y=top>{content}</text> }.boxed()
}
