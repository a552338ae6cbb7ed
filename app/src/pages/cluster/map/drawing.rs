//! The content and geometry of the cluster map. Members are placed clockwise on an ellipse around the origin.

use crate::components::display::Tone;
use crate::format;
use quorate_domain::clusters::links::{PeerLink, PeerLinkState};
use quorate_domain::clusters::{ClusterView, MemberRole, MemberView, Reachability};
use std::f32::consts::TAU;

pub(super) const BOX_WIDTH: i32 = 100;
pub(super) const BOX_HEIGHT: i32 = 52;
const RADIUS_X: f32 = 150.0;
const RADIUS_Y: f32 = 125.0;
/// The maximum number of members for which links are labelled. With more members, the labels would overlap. A list
/// beside the map then replaces them.
const MAX_LABELLED_MEMBERS: usize = 5;
/// The number of characters that fit in a member's box.
const MAX_LABEL_CHARS: usize = 13;

type Point = (i32, i32);

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Drawing {
    pub nodes: Vec<Node>,
    pub edges: Vec<Edge>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Node {
    pub at: Point,
    pub name: String,
    pub status: &'static str,
    pub tone: Tone,
    pub zone: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Edge {
    pub ends: [Point; 2],
    /// The names of both members.
    pub title: String,
    pub tone: Tone,
    pub status: &'static str,
    pub rtt: Option<String>,
    pub label_at: Option<Point>,
}

impl Drawing {
    /// A pair of members that is missing from `links` is drawn as unknown.
    pub fn new(
        view: &ClusterView,
        is_closed: bool,
        links: &[PeerLink],
        zone: impl Fn(&MemberView) -> Option<String>,
    ) -> Self {
        let count = view.members.len();
        let node = |(index, member): (usize, &MemberView)| {
            let (tone, status) = if is_closed { (Tone::Info, "Closed") } else { member_status(view, member) };
            let name = if member.name.is_empty() { member.id.to_string() } else { member.name.clone() };
            Node { at: position(index, count), name, status, tone, zone: zone(member) }
        };
        let nodes: Vec<Node> = view.members.iter().enumerate().map(node).collect();
        let mut edges = Vec::new();
        for (i, from) in nodes.iter().enumerate() {
            for (j, to) in nodes.iter().enumerate().skip(i + 1) {
                let ids = [view.members[i].id, view.members[j].id];
                let link = links.iter().find(|link| ids.contains(&link.from) && ids.contains(&link.to));
                // The links are read less often than the view, so they can predate a member's failure.
                let has_failed_end = view.members[i].poll_failed() || view.members[j].poll_failed();
                let link = link.filter(|link| !(has_failed_end && link.state == PeerLinkState::Up));
                let (tone, status) = match link.map(|link| link.state) {
                    Some(PeerLinkState::Up) => (Tone::Ok, "Up"),
                    Some(PeerLinkState::Down) => (Tone::Bad, "Down"),
                    Some(PeerLinkState::Unknown) | None => (Tone::Quiet, "Unknown"),
                };
                // With four members, the two diagonal links cross at their midpoints, so move their labels off centre.
                let percent = if count == 4 && j == i + 2 { 35 } else { 50 };
                let interpolate = |a: i32, b: i32| a + (b - a) * percent / 100;
                let label_at = (interpolate(from.at.0, to.at.0), interpolate(from.at.1, to.at.1));
                edges.push(Edge {
                    ends: [from.at, to.at],
                    title: format!("{} – {}", from.name, to.name),
                    tone,
                    status,
                    rtt: link.and_then(|link| link.rtt_micros).map(format::latency),
                    label_at: (count <= MAX_LABELLED_MEMBERS).then_some(label_at),
                });
            }
        }
        Self { nodes, edges }
    }

    /// The SVG `viewBox`. Its width is constant, so that text has the same size in every cluster.
    pub fn view_box(&self) -> String {
        let node_y_positions = || self.nodes.iter().map(|node| node.at.1);
        let (top, bottom) = (node_y_positions().min().unwrap_or(0), node_y_positions().max().unwrap_or(0));
        let half_width = RADIUS_X as i32 + BOX_WIDTH / 2 + 2;
        format!("{} {} {} {}", -half_width, top - BOX_HEIGHT / 2 - 2, 2 * half_width, bottom - top + BOX_HEIGHT + 4)
    }

    /// Describes the members for screen readers. The peer links are omitted, because they have their own list.
    pub fn description(&self) -> String {
        let describe = |node: &Node| match &node.zone {
            Some(zone) => format!("{}: {}, zone {zone}", node.name, node.status),
            None => format!("{}: {}", node.name, node.status),
        };
        self.nodes.iter().map(describe).collect::<Vec<_>>().join("; ")
    }
}

fn member_status(view: &ClusterView, member: &MemberView) -> (Tone, &'static str) {
    if member.verdict.maintenance.is_some() {
        (Tone::Quiet, "Maintenance")
    } else if member.is_working_unreachable() {
        (Tone::Risk, "Working")
    } else if member.poll_failed() {
        (Tone::Bad, "Unreachable")
    } else if member.reachability != Reachability::Answering {
        (Tone::Quiet, "Unknown")
    } else if !member.is_healthy() {
        (Tone::Risk, "No leader")
    } else if view.leader == Some(member.id) {
        (Tone::Info, "Leader")
    } else if member.role == MemberRole::Learner {
        (Tone::Ok, "Learner")
    } else {
        (Tone::Ok, "Follower")
    }
}

fn position(index: usize, count: usize) -> Point {
    match count {
        1 => (0, 0),
        2 => (if index == 0 { -120 } else { 120 }, 0),
        _ => {
            let (sin, cos) = (TAU * index as f32 / count as f32).sin_cos();
            ((RADIUS_X * sin).round() as i32, (-RADIUS_Y * cos).round() as i32)
        }
    }
}

/// Shortens a text in the middle, because names often differ only at the end.
pub(super) fn shorten_label(text: &str) -> String {
    let (length, half) = (text.chars().count(), MAX_LABEL_CHARS / 2);
    if length <= MAX_LABEL_CHARS {
        return text.to_owned();
    }
    text.chars().take(half).chain(['…']).chain(text.chars().skip(length - half)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::MemberId;

    #[test]
    fn member_boxes_do_not_overlap_and_peer_links_without_data_have_unknown_status() {
        for count in 1..=7 {
            let Drawing { nodes, edges } = Drawing::new(&sample::view("demo", count, count), false, &[], |_| None);
            assert_eq!(edges.len(), nodes.len() * (nodes.len() - 1) / 2);
            for Edge { ends: [a, b], status, .. } in edges {
                assert!((a.0 - b.0).abs() > BOX_WIDTH || (a.1 - b.1).abs() > BOX_HEIGHT, "{count}: {a:?} {b:?}");
                assert_eq!(status, "Unknown");
            }
        }
    }

    #[test]
    fn link_to_an_unreachable_member_is_not_shown_as_up() {
        let link = |to| PeerLink { from: MemberId(1), to: MemberId(to), state: PeerLinkState::Up, rtt_micros: Some(1) };
        let Drawing { edges, .. } = Drawing::new(&sample::view("demo", 3, 2), false, &[link(2), link(3)], |_| None);
        assert_eq!([edges[0].status, edges[1].status], ["Up", "Unknown"]);
    }

    #[test]
    fn truncates_long_labels_in_the_middle() {
        assert_eq!(
            [shorten_label("eu-central-1a"), shorten_label("etcd-production-01")],
            ["eu-central-1a", "etcd-p…ion-01"]
        );
    }
}
