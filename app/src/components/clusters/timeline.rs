//! A timeline of cluster or host events, newest first. The icon is decorative; the text and time carry the meaning.

use super::revert_previews::revert_button;
use crate::components::display::{Tone, time};
use crate::components::keyed;
use crate::data::BoxedView;
use crate::{format, routes};
use leptos::prelude::*;
use quorate_domain::Timestamp;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotOrigin, SnapshotState};
use quorate_domain::clusters::{ClusterEvent, ClusterEventKind};
use quorate_domain::monitoring::findings::RevertPreview;
use quorate_domain::operations::{OperationState, OperationSummary};
use serde::{Deserialize, Serialize};

/// The maximum number of entries in a cluster's timeline.
pub(crate) const MAX_ENTRIES: u32 = 200;

/// An event, an operation or a snapshot in a cluster's timeline.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TimelineEntry {
    /// The ID of the operation or the snapshot, or the sequence number of the event.
    pub(crate) id: String,
    at: Timestamp,
    /// Identifies the newer of two versions of an entry. A response can arrive after a newer live message.
    updated_at: Timestamp,
    status: EntryStatus,
    text: String,
    href: Option<String>,
    detail: String,
    /// The ID of the operation that planned this event.
    #[serde(skip)]
    planned_by: Option<String>,
    /// The time and text of the events that are folded into this operation.
    #[serde(skip)]
    folded: Vec<(Timestamp, String)>,
    /// The page that reverts the change that this event reports.
    #[serde(skip)]
    revert_href: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum EntryStatus {
    Event(ClusterEventKind),
    Operation(OperationState),
    OperationWithProblem,
    Snapshot(SnapshotState),
}

impl TimelineEntry {
    pub(crate) fn event(event: &ClusterEvent) -> Self {
        Self {
            // Padded, so that events with the same time sort by their sequence number.
            id: format!("{:020}", event.seq),
            at: event.at,
            updated_at: event.at,
            status: EntryStatus::Event(event.kind),
            text: event.text.clone(),
            href: None,
            detail: String::new(),
            planned_by: event.operation.as_ref().map(ToString::to_string),
            folded: Vec::new(),
            revert_href: None,
        }
    }

    pub fn operation(operation: &OperationSummary) -> Self {
        Self {
            id: operation.id.to_string(),
            at: operation.started_at,
            updated_at: operation.updated_at,
            status: match operation.has_problem() {
                true => EntryStatus::OperationWithProblem,
                false => EntryStatus::Operation(operation.state),
            },
            text: operation.title.clone(),
            href: Some(routes::operation(&operation.id)),
            detail: format!("{} · {}", operation.state_label(), operation.actor),
            planned_by: None,
            folded: Vec::new(),
            revert_href: None,
        }
    }

    pub fn snapshot(snapshot: &Snapshot) -> Self {
        // The actor of an operation's snapshot is that operation's ID.
        let is_of_operation = matches!(snapshot.origin, SnapshotOrigin::Operation { .. });
        let actor = if is_of_operation { "by an operation" } else { snapshot.actor.as_str() };
        let summary = format!("{} · {actor}", format::bytes(snapshot.bytes.0));
        let (text, detail) = match (snapshot.state, &snapshot.origin) {
            (SnapshotState::Taking, _) => ("Snapshot in progress", actor.to_owned()),
            (SnapshotState::Failed, _) => ("Snapshot failed", snapshot.problem.clone()),
            (SnapshotState::Good, SnapshotOrigin::Upload) => ("Snapshot uploaded", summary),
            (SnapshotState::Good, SnapshotOrigin::PointInTime { .. }) => ("Snapshot built", summary),
            (SnapshotState::Good, _) => ("Snapshot taken", summary),
        };
        // A snapshot has no modification time. Add 1 ms once it has ended, so that the final state counts as newer.
        let has_ended = snapshot.state != SnapshotState::Taking;
        Self {
            id: snapshot.id.to_string(),
            at: snapshot.at,
            updated_at: snapshot.at.plus_millis(i64::from(has_ended)),
            status: EntryStatus::Snapshot(snapshot.state),
            text: text.to_owned(),
            href: Some(routes::snapshot(&snapshot.id)),
            detail,
            planned_by: None,
            folded: Vec::new(),
            revert_href: None,
        }
    }

    fn tone(&self) -> Tone {
        match self.status {
            EntryStatus::Event(_) if self.planned_by.is_some() => Tone::Quiet,
            EntryStatus::Event(kind) => tone(kind),
            EntryStatus::Operation(state) => state.into(),
            EntryStatus::Snapshot(SnapshotState::Taking) => Tone::Busy,
            EntryStatus::Snapshot(SnapshotState::Good) => Tone::Ok,
            EntryStatus::OperationWithProblem | EntryStatus::Snapshot(SnapshotState::Failed) => Tone::Bad,
        }
    }
}

/// Returns the severity of an event.
pub(crate) fn tone(kind: ClusterEventKind) -> Tone {
    use ClusterEventKind as K;
    match kind {
        K::QuorumLost | K::LeaderLost => Tone::Bad,
        K::MemberLost | K::MemberIsolated | K::AlarmRaised => Tone::Risk,
        K::MemberBack | K::MemberRejoined | K::AlarmCleared | K::QuorumBack => Tone::Ok,
        K::LeaderChanged | K::MemberAdded | K::MemberRemoved | K::MemberPromoted | K::RuleChanged => Tone::Info,
        K::MemberChanged => Tone::Quiet,
    }
}

/// Returns the latest `limit` entries, newest first.
pub fn newest_entries(mut entries: Vec<TimelineEntry>, limit: u32) -> Vec<TimelineEntry> {
    entries.sort_by(|a, b| (b.at, &b.id).cmp(&(a.at, &a.id)));
    entries.truncate(limit as usize);
    entries
}

/// Adds `new` to `entries`, replacing their older versions. Keeps at most `MAX_ENTRIES`.
pub(crate) fn upsert_entries(entries: &mut Vec<TimelineEntry>, new: Vec<TimelineEntry>) {
    for entry in new {
        match entries.iter().position(|known| known.id == entry.id) {
            Some(index) if entries[index].updated_at <= entry.updated_at => entries[index] = entry,
            Some(_) => {}
            None => entries.push(entry),
        }
    }
    *entries = newest_entries(std::mem::take(entries), MAX_ENTRIES);
}

/// Links the latest event about each change that can be reverted, unless an operation made that change. `entries` are
/// ordered newest first, and `review_path` takes the names of members.
pub(crate) fn link_revert_previews(
    entries: &mut [TimelineEntry],
    all: &[RevertPreview],
    review_path: impl Fn(&[String]) -> String,
) {
    for preview in all {
        let is_about_it = |entry: &&mut TimelineEntry| {
            entry.status == EntryStatus::Event(ClusterEventKind::MemberChanged)
                && entry.text.split([' ', ',']).any(|word| word == preview.member)
                && preview.files.iter().any(|file| entry.text.contains(file))
        };
        if let Some(entry) = entries.iter_mut().find(is_about_it).filter(|entry| entry.planned_by.is_none()) {
            entry.revert_href = Some(review_path(&preview.members_with_same_change(all)));
        }
    }
}

/// Moves planned events into their operation. An event stays if its operation is on a later page or in another cluster.
pub(crate) fn fold_planned(mut entries: Vec<TimelineEntry>) -> Vec<TimelineEntry> {
    for index in (0..entries.len()).rev() {
        let Some(id) = &entries[index].planned_by else { continue };
        if let Some(operation) = entries.iter().position(|entry| entry.id == *id) {
            let event = (entries[index].at, entries[index].text.clone());
            entries[operation].folded.insert(0, event);
            entries.remove(index);
        }
    }
    entries
}

pub(crate) fn entry_list(entries: Memo<Vec<TimelineEntry>>) -> AnyView {
    let empty_note = move || entries.with(Vec::is_empty).then_some("No events since monitoring started.");
    let render_key = |entry: &TimelineEntry| {
        format!("{} {} {} {} {:?}", entry.id, entry.text, entry.detail, entry.folded.len(), entry.revert_href)
    };
    view! {
        <ol class="timeline" tabindex="0" aria-label="Events, newest first">
            {keyed(move || fold_planned(entries.get()), render_key, entry_item)}
        </ol>
        <p class="muted">{move || empty_note()}</p>
    }
    .boxed()
}

fn entry_item(entry: &TimelineEntry) -> AnyView {
    let (text, detail) = (entry.text.clone(), entry.detail.clone());
    let content = match entry.href.clone() {
        Some(href) => {
            view! { <a href=href>{text}</a> <span class="cell-note">{detail}</span> {folded_events(&entry.folded)} }
                .boxed()
        }
        None if entry.planned_by.is_some() => format!("Planned: {text}").into_any(),
        None => match entry.revert_href.clone() {
            Some(href) => view! { <p>{text}</p>{revert_button(href)} }.boxed(),
            None => text.into_any(),
        },
    };
    timeline_item(entry.tone(), content, entry.at)
}

fn folded_events(events: &[(Timestamp, String)]) -> AnyView {
    if events.is_empty() {
        return ().into_any();
    }
    let summary = format::plural(events.len(), "planned event");
    let items: Vec<AnyView> =
        events.iter().map(|(at, text)| timeline_item(Tone::Quiet, text.clone().into_any(), *at)).collect();
    view! { <details class="timeline-folded"><summary>{summary}</summary><ol>{items}</ol></details> }.boxed()
}

pub(crate) fn timeline_item(tone: Tone, text: AnyView, at: Timestamp) -> AnyView {
    view! {
        <li class="timeline-event">
            <span class=format!("badge {}", tone.class())>{tone.icon().view()}</span>
            <div class="timeline-text">{text}</div>
            <span class="timeline-at">{time::ago(at)}</span>
        </li>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::ClusterId;

    fn event(seq: i64, at: i64) -> TimelineEntry {
        let (cluster, kind) = (ClusterId::from_random([1; 10]), ClusterEventKind::MemberLost);
        TimelineEntry::event(&ClusterEvent {
            seq,
            cluster,
            at: Timestamp(at),
            kind,
            text: format!("event {seq}"),
            operation: None,
        })
    }

    fn operation(state: OperationState, updated_at: i64) -> TimelineEntry {
        let (title, started_at, updated_at) = ("Install demo".to_owned(), Timestamp(1), Timestamp(updated_at));
        let summary = OperationSummary { reason: String::new(), ..sample::operation(1) };
        TimelineEntry::operation(&OperationSummary { title, state, started_at, updated_at, ..summary })
    }

    fn snapshot(state: SnapshotState) -> TimelineEntry {
        TimelineEntry::snapshot(&Snapshot { state, at: Timestamp(5), ..sample::snapshot() })
    }

    #[test]
    fn events_operations_and_snapshots_are_merged_by_time_without_duplicates() {
        let mut entries = vec![event(9, 7), operation(OperationState::Done, 20)];
        upsert_entries(&mut entries, vec![event(9, 7), snapshot(SnapshotState::Good), event(10, 7), event(8, 3)]);
        let texts: Vec<&str> = entries.iter().map(|entry| entry.text.as_str()).collect();
        assert_eq!(texts, ["event 10", "event 9", "Snapshot taken", "event 8", "Install demo"]);
        assert_eq!(newest_entries(entries, 1), [event(10, 7)]);
    }

    #[test]
    fn planned_events_are_folded_and_other_failures_stay_warnings() {
        let restart = operation(OperationState::Done, 20);
        let planned = |seq, id: &str| TimelineEntry { planned_by: Some(id.into()), ..event(seq, seq) };
        let entries = fold_planned(vec![
            planned(5, "op-other"),
            planned(4, &restart.id),
            event(3, 3),
            planned(2, &restart.id),
            restart,
        ]);
        assert_eq!(entries.iter().map(TimelineEntry::tone).collect::<Vec<_>>(), [Tone::Quiet, Tone::Risk, Tone::Ok]);
        assert_eq!(entries[2].folded.iter().map(|(_, text)| text.as_str()).collect::<Vec<_>>(), ["event 4", "event 2"]);
    }

    #[test]
    fn only_the_latest_event_about_a_members_file_offers_its_revert() {
        let change = |seq, text: &str| TimelineEntry {
            status: EntryStatus::Event(ClusterEventKind::MemberChanged),
            text: text.into(),
            ..event(seq, seq)
        };
        let mut entries = [
            TimelineEntry {
                planned_by: Some("op-1".into()),
                ..change(5, "db2, settings: max-wals is new in /etc/etcd.env")
            },
            change(4, "db10, settings: log-level changed in /etc/etcd.env"),
            change(3, "db1, firewall: a rule is new"),
            change(2, "db1 and db2, settings: enable-v2 is gone in /etc/etcd.env"),
            change(1, "db1, settings: log-level is new in /etc/etcd.env"),
        ];
        let preview = |member: &str, setting: &str| RevertPreview {
            member: member.into(),
            files: vec!["/etc/etcd.env".into()],
            settings: vec![setting.into()],
            ..RevertPreview::default()
        };

        link_revert_previews(&mut entries, &[preview("db1", "enable-v2"), preview("db2", "max-wals")], |all| {
            all.concat()
        });
        assert_eq!(entries.map(|entry| entry.revert_href), [None, None, None, Some("db1".to_owned()), None]);
    }

    #[test]
    fn late_response_does_not_revert_finished_timeline_entries_to_running() {
        let running = vec![snapshot(SnapshotState::Taking), operation(OperationState::Running, 2)];
        let ended = vec![snapshot(SnapshotState::Failed), operation(OperationState::Done, 3)];
        let mut entries = running.clone();
        upsert_entries(&mut entries, ended.clone());
        upsert_entries(&mut entries, running);
        assert_eq!(entries, ended);
    }

    #[test]
    fn every_timeline_entry_type_is_decoded_from_json() {
        let entries = vec![event(1, 1), operation(OperationState::Stuck, 2), snapshot(SnapshotState::Good)];
        let value = serde_json::to_value(&entries).expect("JSON");
        assert_eq!(serde_json::from_value::<Vec<TimelineEntry>>(value).ok(), Some(entries));
    }
}
