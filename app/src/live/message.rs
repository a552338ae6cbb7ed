//! Decodes stream messages.

use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::clusters::journal::MemberJournal;
use quorate_domain::clusters::{ClusterEvent, ClusterView, delta};
use quorate_domain::keys::KeyWatchEvents;
use quorate_domain::live::LiveMessage;
use quorate_domain::operations::approval::ApprovalRequest;
use quorate_domain::operations::bulk_hosts::BulkCheckProgress;
use quorate_domain::operations::{LogEntry, OperationSummary, OutputLine, StepState};
use quorate_domain::{ClusterId, HostId, OperationId, SnapshotId};
use serde::Deserialize;

/// The fields of all messages. serde would compile a second decoder for every type inside the tagged enum.
#[derive(Deserialize)]
struct FlatMessage {
    version: Option<String>,
    view: Option<Box<ClusterView>>,
    cluster: Option<ClusterId>,
    event: Option<ClusterEvent>,
    summary: Option<OperationSummary>,
    steps: Option<Vec<StepState>>,
    entry: Option<LogEntry>,
    operation: Option<OperationId>,
    lines: Option<Vec<OutputLine>>,
    journal: Option<MemberJournal>,
    news: Option<KeyWatchEvents>,
    request: Option<ApprovalRequest>,
    host: Option<HostId>,
    sweep: Option<BulkCheckProgress>,
    snapshot: Option<Box<Snapshot>>,
    count: Option<u32>,
    reason: Option<String>,
}

/// `snapshot_gone` has only an ID in its field `snapshot`.
#[derive(Deserialize)]
struct SnapshotGone {
    snapshot: SnapshotId,
}

impl FlatMessage {
    fn into_message(self, event: &str) -> Option<LiveMessage> {
        use LiveMessage as M;
        Some(match event {
            "hello" => M::Hello { version: self.version? },
            "cluster" => M::Cluster { view: self.view? },
            "cluster_gone" => M::ClusterGone { cluster: self.cluster? },
            "cluster_event" => M::ClusterEvent { event: self.event? },
            "operation" => M::Operation { summary: self.summary?, steps: self.steps?, entry: self.entry },
            "output" => M::Output { operation: self.operation?, lines: self.lines? },
            "journal" => M::Journal { cluster: self.cluster?, journal: self.journal? },
            "keys" => M::Keys { cluster: self.cluster?, news: self.news? },
            "approval" => M::Approval { request: self.request? },
            "host_changed" => M::HostChanged { host: self.host? },
            "host_sweep" => M::HostSweep { sweep: self.sweep? },
            "snapshot" => M::Snapshot { snapshot: self.snapshot? },
            "console_backups" => M::ConsoleBackups,
            "findings" => M::Findings,
            "alert_count" => M::AlertCount { count: self.count? },
            "goodbye" => M::Goodbye { reason: self.reason? },
            _ => return None,
        })
    }
}

/// Turns the events of one stream into messages. It keeps the last view of each cluster, which deltas refer to.
#[derive(Default)]
pub(super) struct Decoder(Vec<ClusterView>);

impl Decoder {
    pub(super) fn decode(&mut self, event: &str, text: &str) -> Option<LiveMessage> {
        if event == "delta" {
            let id = delta::cluster(text)?;
            let view = self.0.iter_mut().find(|view| view.id == id)?;
            delta::apply(view, text);
            return Some(LiveMessage::Cluster { view: Box::new(view.clone()) });
        }
        if event == "snapshot_gone" {
            let SnapshotGone { snapshot } = serde_json::from_str(text).ok()?;
            return Some(LiveMessage::SnapshotGone { snapshot });
        }
        let message = serde_json::from_str::<FlatMessage>(text).ok()?.into_message(event)?;
        if let LiveMessage::Cluster { view } = &message {
            self.0.retain(|existing| existing.id != view.id);
            self.0.push((**view).clone());
        }
        Some(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::Timestamp;
    use quorate_domain::clusters::ClusterEventKind;
    use quorate_domain::json_u64::JsonU64;
    use quorate_domain::keys::{Key, KeyChange, KeyMeta};
    use quorate_domain::operations::LogKind;

    fn key_changes() -> KeyWatchEvents {
        let (create_revision, mod_revision, version) = (JsonU64(2), JsonU64(u64::MAX), JsonU64(3));
        let meta =
            KeyMeta { create_revision, mod_revision, version, lease: None, size: Some(JsonU64(1)), changed_at: None };
        let change = KeyChange {
            key: Key(b"/a/\0\xff".to_vec()),
            revision: mod_revision,
            deleted: false,
            meta,
            text: "1".into(),
            before: None,
        };
        let (missed, problem) = ("3 changes came at once".into(), String::new());
        KeyWatchEvents { prefix: Key::raw("/a/"), changes: vec![change], revision: mod_revision, missed, problem }
    }

    fn sample_messages() -> Vec<LiveMessage> {
        let (cluster, operation) = (ClusterId::from_random([1; 10]), OperationId::from_random([2; 10]));
        let entry = LogEntry { seq: 1, at: Timestamp(5), step: 0, kind: LogKind::Started, detail: String::new() };
        let event = |cluster| ClusterEvent {
            seq: 3,
            cluster,
            at: Timestamp(5),
            kind: ClusterEventKind::LeaderChanged,
            text: "lab2 leads".into(),
            operation: None,
        };
        let line = OutputLine {
            progress: None,
            seq: 9,
            at: Timestamp(5),
            step: 1,
            host: "lab1".into(),
            text: "active".into(),
        };
        let operation_message = |entry| LiveMessage::Operation {
            summary: sample::operation(1),
            steps: vec![StepState::Done, StepState::Running],
            entry,
        };
        vec![
            LiveMessage::Hello { version: "0.1.0".into() },
            LiveMessage::Cluster { view: Box::new(sample::view("demo", 3, 2)) },
            LiveMessage::ClusterGone { cluster: cluster.clone() },
            LiveMessage::ClusterEvent { event: event(cluster) },
            operation_message(Some(entry)),
            operation_message(None),
            LiveMessage::Output { operation, lines: vec![line] },
            LiveMessage::Journal { cluster: ClusterId::from_random([1; 10]), journal: sample::journal("lab1", &[5]) },
            LiveMessage::Keys { cluster: ClusterId::from_random([1; 10]), news: key_changes() },
            LiveMessage::Approval { request: sample::approval() },
            LiveMessage::HostChanged { host: HostId::from_random([3; 10]) },
            LiveMessage::HostSweep { sweep: BulkCheckProgress { done: 4, total: 100, failed: 1, running: true } },
            LiveMessage::Snapshot { snapshot: Box::new(sample::snapshot()) },
            LiveMessage::SnapshotGone { snapshot: SnapshotId::from_random([4; 10]) },
            LiveMessage::ConsoleBackups,
            LiveMessage::Findings,
            LiveMessage::AlertCount { count: 2 },
            LiveMessage::Goodbye { reason: "logged out".into() },
        ]
    }

    #[test]
    fn decoding_a_delta_yields_the_updated_cluster_view() {
        let old = sample::view("demo", 3, 3);
        let mut new = old.clone();
        (new.seq, new.taken_at) = (JsonU64(old.seq.0 + 1), old.taken_at.plus_millis(1000));
        let status = new.members[1].status.as_mut().expect("a status");
        (status.answer_micros, status.revision) = (1, JsonU64(u64::MAX));
        let text = delta::encode(&old, &new).expect("only numbers changed");
        assert!(text.len() < 80, "{text}");

        let mut decoder = Decoder::default();
        assert_eq!(decoder.decode("delta", &text), None, "a delta needs an earlier view");
        let full = serde_json::to_string(&LiveMessage::Cluster { view: Box::new(old) }).expect("json");
        decoder.decode("cluster", &full).expect("a view");
        assert_eq!(decoder.decode("delta", &text), Some(LiveMessage::Cluster { view: Box::new(new) }));
    }

    #[test]
    fn leader_health_or_membership_change_has_no_delta_encoding() {
        let old = sample::view("demo", 3, 3);
        assert_eq!(delta::encode(&old, &ClusterView { leader: None, ..old.clone() }), None);
        assert_eq!(delta::encode(&old, &sample::view("demo", 3, 2)), None);
        assert_eq!(delta::encode(&old, &sample::view("demo", 5, 5)), None);
    }

    #[test]
    fn every_message_type_is_in_the_list_of_sse_event_names() {
        for message in sample_messages() {
            let value = serde_json::to_value(&message).expect("json");
            let name = value["type"].as_str().expect("a name");
            assert!(crate::live::stream::SSE_EVENT_NAMES.contains(&name), "{name}");
        }
    }

    #[test]
    fn decodes_every_message_and_ignores_unknown_types() {
        let parse = |event: &str, text: &str| Decoder::default().decode(event, text);
        for message in sample_messages() {
            let value = serde_json::to_value(&message).expect("json");
            assert_eq!(parse(value["type"].as_str().expect("a name"), &value.to_string()), Some(message));
        }
        assert_eq!(parse("from_the_future", "{\"type\":\"from_the_future\"}"), None);
        assert_eq!(parse("findings", "nonsense"), None);
    }
}
