//! The cluster map. Members come from the live view. The browser requests the peer links after the page has loaded, so
//! that rendering never waits for etcd.

mod drawing;

use crate::clock::{Clock, sleep};
use crate::components::display::{Tone, badge, text_note, time, titled_panel};
use crate::data::{BoxedView, memo};
use crate::live::{ClusterSignal, LiveStore};
use crate::rpc;
use drawing::{BOX_HEIGHT, BOX_WIDTH, Drawing, Edge, Node, shorten_label};
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::ClusterId;
use quorate_domain::clusters::MemberView;
use quorate_domain::clusters::links::ClusterLinks;
use std::time::Duration;

const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// The age after which peer link data is stale, so that the links are drawn as unknown.
const MAX_LINK_AGE_MILLIS: u64 = 20_000;

pub(super) fn panel(cluster: ClusterSignal) -> AnyView {
    let id = cluster.with_untracked(|view| view.id.clone());
    let (latest_links, clock, live) = (RwSignal::new(None::<ClusterLinks>), Clock::get(), LiveStore::get());
    Effect::new(move |_| spawn_local(poll_links(id.clone(), live, latest_links)));
    let map_drawing = memo(move || {
        let (latest, now) = (latest_links.get(), clock.now());
        let fresh = latest.as_ref().filter(|latest| now.since(latest.taken_at) <= MAX_LINK_AGE_MILLIS);
        let links = fresh.map(|fresh| fresh.links.as_slice()).unwrap_or_default();
        let zone = |member: &MemberView| latest.as_ref()?.members.iter().find(|m| m.id == member.id)?.zone.clone();
        cluster.with(|view| Drawing::new(view, live.is_closed_for_restore(view), links, zone))
    });
    let warning = memo(move || latest_links.with(|latest| zone_warning(&latest.as_ref()?.critical_zones)));
    let age = move || {
        let taken_at = latest_links.with(|latest| latest.as_ref().map(|latest| latest.taken_at));
        taken_at.map(|at| view! { <span>"Links read "{time::ago(at)}</span> }.boxed())
    };
    let content = view! {
        {move || warning.get().map(|text| text_note(Tone::Risk, text))}
        {move || map_figure(&map_drawing.get())}
        <p class="muted map-age">{age}</p>
    };
    titled_panel("Cluster map", content)
}

async fn poll_links(id: ClusterId, live: LiveStore, latest_links: RwSignal<Option<ClusterLinks>>) {
    // The first request does not wait for the event stream to connect.
    let mut first = true;
    while latest_links.try_with_untracked(|_| ()).is_some() {
        if (first || !(live.is_offline() || document().hidden()))
            && let Ok(links) = rpc::clusters::cluster_links(id.clone()).await
        {
            let _ = latest_links.try_set(Some(links));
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

fn map_figure(map_drawing: &Drawing) -> AnyView {
    // Later shapes cover earlier ones.
    let mut shapes: Vec<AnyView> = map_drawing.edges.iter().map(edge_line).collect();
    shapes.extend(map_drawing.edges.iter().filter_map(edge_label));
    shapes.extend(map_drawing.nodes.iter().map(node_box));
    let items: Vec<AnyView> = map_drawing.edges.iter().map(edge_item).collect();
    // Screen readers cannot read the drawing's labels, and a large cluster has none.
    let class = if map_drawing.edges.iter().all(|edge| edge.label_at.is_some()) { "sr-only" } else { "map-links" };
    let list = (!items.is_empty()).then(|| view! { <ul class=class aria-label="Peer links">{items}</ul> }.boxed());
    let (view_box, description) = (map_drawing.view_box(), map_drawing.description());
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
    svg_shape(format!("map-link {}", edge.tone.class()), format!("M{x1} {y1}L{x2} {y2}"))
}

fn edge_label(edge: &Edge) -> Option<AnyView> {
    let content = edge.rtt.clone().filter(|_| edge.tone == Tone::Ok).unwrap_or_else(|| edge.status.to_owned());
    Some(svg_text(format!("map-label {}", edge.tone.class()), edge.label_at?, content))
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
        svg_shape(format!("map-member {tone}"), format!("M{left} {top}h{BOX_WIDTH}v{BOX_HEIGHT}h-{BOX_WIDTH}z")),
        svg_text("map-name".to_owned(), (x, first_row), shorten_label(&node.name)),
        svg_text(tone.to_owned(), (x, first_row + 15), node.status.to_owned()),
    ];
    parts.extend(
        node.zone.as_ref().map(|zone| svg_text("map-zone".to_owned(), (x, first_row + 30), shorten_label(zone))),
    );
    parts.into_any()
}

fn svg_shape(classes: String, outline: String) -> AnyView {
    view! { <path class=classes d=outline></path> }.boxed()
}

fn svg_text(classes: String, at: (i32, i32), content: String) -> AnyView {
    let (left, top) = (at.0.to_string(), at.1.to_string());
    view! { <text class=classes x=left y=top>{content}</text> }.boxed()
}
