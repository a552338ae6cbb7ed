//! A timeline of cluster or host events, newest first. The icon is decorative; the text and time carry the meaning.

use crate::components::display::{Tone, time};
use crate::components::keyed;
use crate::data::Boxed;
use leptos::prelude::*;
use quorate_domain::Timestamp;
use quorate_domain::clusters::{ClusterEvent, ClusterEventKind};

/// Returns the severity of an event.
pub(crate) fn tone(kind: ClusterEventKind) -> Tone {
    use ClusterEventKind as K;
    match kind {
        K::QuorumLost | K::LeaderLost => Tone::Bad,
        K::MemberLost | K::AlarmRaised => Tone::Risk,
        K::MemberBack | K::AlarmCleared | K::QuorumBack => Tone::Ok,
        K::LeaderChanged | K::MemberAdded | K::MemberRemoved | K::MemberPromoted | K::RuleChanged => Tone::Info,
    }
}

/// Inserts `event` into `events` (newest first) unless it is already present. Keeps at most `limit` events.
pub(crate) fn merge(events: &mut Vec<ClusterEvent>, event: ClusterEvent, limit: usize) {
    if events.iter().any(|existing| existing.seq == event.seq) {
        return;
    }
    let index = events.iter().position(|existing| existing.seq < event.seq).unwrap_or(events.len());
    events.insert(index, event);
    events.truncate(limit);
}

#[component]
pub(crate) fn Timeline(#[prop(into)] events: Signal<Vec<ClusterEvent>>) -> AnyView {
    let empty_note = move || events.with(Vec::is_empty).then_some("No events since monitoring started.");
    view! {
        <ol class="timeline" tabindex="0" aria-label="Events, newest first">
            {keyed(move || events.get(), |event| event.seq.to_string(), event_item)}
        </ol>
        <p class="muted">{move || empty_note()}</p>
    }
    .boxed()
}

fn event_item(event: &ClusterEvent) -> AnyView {
    timeline_item(tone(event.kind), event.text.clone().into_any(), event.at)
}

pub(crate) fn timeline_item(tone: Tone, text: AnyView, at: Timestamp) -> AnyView {
    view! {
        <li class="timeline-event">
            <span class=format!("badge {}", tone.class())>{tone.icon().view()}</span>
            <span class="timeline-text">{text}</span>
            <span class="timeline-at">{time::ago(at)}</span>
        </li>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::ClusterId;

    fn event(seq: i64) -> ClusterEvent {
        let cluster = ClusterId::from_random([1; 10]);
        ClusterEvent { seq, cluster, at: Timestamp(seq), kind: ClusterEventKind::MemberLost, text: String::new() }
    }

    #[test]
    fn merge_skips_duplicates_and_orders_late_events() {
        let mut events = vec![event(5), event(3)];
        for seq in [5, 4, 9] {
            merge(&mut events, event(seq), 3);
        }
        assert_eq!(events.iter().map(|e| e.seq).collect::<Vec<_>>(), [9, 5, 4]);
    }
}
