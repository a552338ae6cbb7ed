//! Sample values for this crate's unit tests.

use quorate_domain::backups::snapshots::{
    ContentSummary, NewSchedule, OpenedSnapshot, OpeningPhase, Retention, Schedule, Snapshot, SnapshotOrigin, Vault,
};
use quorate_domain::clusters::fleet::{ClusterNotes, Maintenance};
use quorate_domain::clusters::journal::{JournalLine, LineLevel, MemberJournal};
use quorate_domain::clusters::quorum::Tolerance;
use quorate_domain::clusters::{ClusterView, MemberRole, MemberStatus, MemberView, Reachability};
use quorate_domain::diff::{DiffChange, DiffLine};
use quorate_domain::etcd::version::Version;
use quorate_domain::hosts::{Contact, HostSummary, Trust};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{
    IndexState, Key, KeyChange, KeyEntry, KeyFile, KeyMeta, KeyPage, Source, ValueFormat, ValueView,
};
use quorate_domain::operations::OperationSummary;
use quorate_domain::operations::approval::ApprovalRequest;
use quorate_domain::operations::host_task::HostTask;
use quorate_domain::operations::plan::{Check, EffectView, OperationClass, PlanStep, PlanView, Verdict};
use quorate_domain::{
    ApprovalId, ClusterId, HostId, KeyFileId, MemberId, OperationId, ScheduleId, Timestamp, UserId, VaultId,
};

/// A verified snapshot of the cluster `demo`.
pub(crate) fn snapshot() -> Snapshot {
    Snapshot {
        cluster: Some(ClusterId::from_random([1; 10])),
        name: "20261123-181702-demo-etcd-backup.db".into(),
        origin: SnapshotOrigin::Operation { operation: OperationId::from_random([2; 10]) },
        member: "lab2".into(),
        etcd_cluster: "cafe".into(),
        version: Some(Version::new(3, 5, 16)),
        revision: Some(JsonU64(u64::MAX)),
        bytes: JsonU64(8224),
        expected: JsonU64(8224),
        sha256: "ab".repeat(32),
        content: Some(ContentSummary { keys: JsonU64(3), digest: "cd".repeat(32) }),
        protected: true,
        ..quorate_domain::fixtures::snapshot()
    }
}

/// The sample snapshot, opened for browsing.
pub(crate) fn opened_snapshot() -> OpenedSnapshot {
    let source = snapshot();
    OpenedSnapshot {
        id: ClusterId::from_random([8; 10]),
        snapshot: source.id,
        name: source.name,
        cluster: source.cluster,
        cluster_name: source.cluster_name,
        phase: OpeningPhase::Open,
        bytes: source.bytes,
        expected: source.expected,
        revision: source.revision,
        problem: String::new(),
        at: Timestamp(5),
        actor: "anna".into(),
        until: Timestamp(600_005),
    }
}

/// Encrypted local backup storage without a stored age identity.
pub(crate) fn vault() -> Vault {
    Vault {
        id: VaultId::from_random([5; 10]),
        name: "local".into(),
        budget: Some(JsonU64(10 << 30)),
        used: JsonU64(8224),
        snapshots: 1,
        recipient: Some("age1example".into()),
        at: Timestamp(0),
        ..quorate_domain::fixtures::vault()
    }
}

/// An enabled schedule that runs every six hours, without drills.
pub(crate) fn schedule() -> Schedule {
    Schedule {
        id: ScheduleId::from_random([6; 10]),
        cluster: ClusterId::from_random([1; 10]),
        settings: NewSchedule {
            vault: VaultId::from_random([5; 10]),
            cron: "0 */6 * * *".into(),
            time_zone: "Europe/Berlin".into(),
            jitter_seconds: 60,
            retention: Retention::default(),
            drill_cron: String::new(),
            drill_host: None,
            enabled: true,
        },
        at: Timestamp(0),
        next_at: Some(Timestamp(21_600_000)),
        last_at: None,
        next_drill_at: None,
        drills_disabled: false,
    }
}

/// The metadata of a key that was written once, at revision 5.
pub(crate) fn key_meta() -> KeyMeta {
    let revision = JsonU64(5);
    KeyMeta {
        create_revision: revision,
        mod_revision: revision,
        version: JsonU64(1),
        lease: None,
        size: Some(JsonU64(10)),
        changed_at: None,
    }
}

/// An uploaded key export.
pub(crate) fn key_file() -> KeyFile {
    KeyFile {
        id: KeyFileId::from_random([1; 10]),
        cluster: ClusterId::from_random([1; 10]),
        name: "keys.ndjson".into(),
        bytes: JsonU64(2048),
        keys: JsonU64(3),
        at: Timestamp(0),
        actor: "anna".into(),
        origin: "uploaded".into(),
        until: Timestamp(1),
        parsed: None,
    }
}

pub(crate) fn key_entry(name: &str) -> KeyEntry {
    KeyEntry { name: Key::raw(name), meta: Some(key_meta()), keys: None }
}

pub(crate) fn key_folder(name: &str, keys: u64) -> KeyEntry {
    KeyEntry { name: Key::raw(name), meta: None, keys: Some(JsonU64(keys)) }
}

/// A page of keys at revision 9.
pub(crate) fn key_page(entries: Vec<KeyEntry>, next: Option<&str>) -> KeyPage {
    KeyPage {
        source: Source::Index,
        revision: JsonU64(9),
        keys: Some(JsonU64(entries.len() as u64)),
        entries,
        next: next.map(Key::raw),
        note: String::new(),
        index: IndexState::default(),
    }
}

pub(crate) fn key_value(name: &str, text: &str) -> ValueView {
    ValueView {
        forms: vec![ValueFormat::Text, ValueFormat::Hex, ValueFormat::Base64],
        text: text.into(),
        masked: false,
        is_text: true,
        ..ValueView::masked(Key::raw(name), key_meta(), JsonU64(9))
    }
}

pub(crate) fn key_change(name: &str, revision: u64) -> KeyChange {
    KeyChange {
        key: Key::raw(name),
        revision: JsonU64(revision),
        deleted: false,
        meta: key_meta(),
        text: format!("value {revision}"),
        before: None,
    }
}

/// A cluster with `voters` members, of which the first `healthy` are reachable.
pub(crate) fn view(name: &str, voters: u8, healthy: u8) -> ClusterView {
    ClusterView {
        id: ClusterId::from_random([name.len() as u8; 10]),
        name: name.into(),
        seq: 7.into(),
        taken_at: Timestamp(1_700_000_000_000),
        members: (1..=voters).map(|n| member(n, n <= healthy)).collect(),
        leader: (healthy * 2 > voters).then_some(MemberId(1)),
        tolerance: Tolerance::new(voters.into(), healthy.into()),
        quota: Some((2 << 30).into()),
        notes: Default::default(),
        ..quorate_domain::fixtures::cluster_view()
    }
}

/// A label and a one-hour maintenance window that starts at `now`.
pub(crate) fn notes(now: Timestamp) -> ClusterNotes {
    let maintenance = Maintenance {
        from: now,
        until: now.plus_millis(3_600_000),
        reason: "disks".into(),
        actor: "anna".into(),
        user: UserId::from_random([1; 10]),
    };
    ClusterNotes { labels: vec!["env=prod".into()], maintenance: Some(maintenance), ..ClusterNotes::default() }
}

/// A pending cleanup after the removal of the third of three members.
pub(crate) fn host_task() -> HostTask {
    HostTask { created_at: Timestamp(1_700_000_000_000), ..quorate_domain::fixtures::host_task() }
}

fn member(n: u8, reachable: bool) -> MemberView {
    let since = Timestamp(1_700_000_000_000);
    MemberView {
        id: MemberId(n.into()),
        name: format!("lab{n}"),
        role: MemberRole::Voter,
        peer_urls: vec![format!("http://10.77.0.1{n}:2380")],
        client_urls: vec![format!("http://10.77.0.1{n}:2379")],
        host: None,
        reachability: if reachable {
            Reachability::Answering
        } else {
            Reachability::Unreachable { since, reason: "no answer in 1 s".into() }
        },
        status: Some(MemberStatus {
            db_size: (18 << 20).into(),
            db_size_in_use: (9 << 20).into(),
            raft_term: 19.into(),
            raft_index: 1923.into(),
            raft_applied: 1923.into(),
            revision: 19_204.into(),
            answer_micros: 2500,
            ..quorate_domain::fixtures::member_status()
        }),
        last_seen: Some(since),
        verdict: Default::default(),
        unit: None,
    }
}

/// A journal of `member` with one line at each timestamp.
pub(crate) fn journal(member: &str, at: &[i64]) -> MemberJournal {
    let line = |at: &i64| JournalLine {
        at: Timestamp(*at),
        level: LineLevel::Warn,
        text: format!("{member} at {at}"),
        fields: "took=1.2s".into(),
        explanation: None,
    };
    MemberJournal {
        member: member.into(),
        host: Some(HostId::from_random([3; 10])),
        lines: at.iter().map(line).collect(),
        cursor: None,
        problem: None,
    }
}

/// A trusted host without facts.
pub(crate) fn host(n: u8) -> HostSummary {
    HostSummary {
        id: HostId::from_random([n; 10]),
        name: format!("lab{n}"),
        address: format!("10.77.0.1{n}"),
        trust: Trust::Trusted { keys: Vec::new(), ca: None },
        contact: Contact::Ok { at: Timestamp(0) },
        ..quorate_domain::fixtures::host()
    }
}

/// A running install operation.
pub(crate) fn operation(n: u8) -> OperationSummary {
    OperationSummary {
        id: OperationId::from_random([n; 10]),
        updated_at: Timestamp(10),
        steps_done: 1,
        current: "start etcd".into(),
        reason: "lab2 does not answer".into(),
        ..quorate_domain::fixtures::operation()
    }
}

/// A plan with two steps. The second is skippable.
pub(crate) fn plan() -> PlanView {
    let step = |index, skippable| PlanStep {
        index,
        key: format!("s{index}"),
        title: "Write files".into(),
        targets: vec!["lab1".into()],
        effects: vec![
            EffectView::Run { host: "lab1".into(), command: "true".into(), unless: String::new() },
            EffectView::PutFile {
                host: "lab1".into(),
                path: "/etc/x".into(),
                ownership: "root:root 0644".into(),
                diff: vec![DiffLine { change: DiffChange::Added, text: "x".into() }],
            },
        ],
        undo: Vec::new(),
        skippable,
        confirmation: None,
    };
    let check = Check {
        name: "arch".into(),
        subject: "lab1".into(),
        verdict: Verdict::Warn,
        message: "x86_64".into(),
        advice: "Look".into(),
    };
    PlanView {
        kind: "install_cluster".into(),
        title: "Install demo".into(),
        digest: "7f3a".into(),
        params: serde_json::json!({"name": "demo", "members": [{"host": "h-1"}]}),
        steps: vec![step(0, false), step(1, true)],
        checks: vec![check],
        warnings: vec!["Plain http".into()],
        notes: Vec::new(),
        point_of_no_return: Some(1),
        rollback_harm: None,
        expected_seconds: 6,
        runbook: "#!/bin/bash\n".into(),
        class: OperationClass::Dangerous,
        confirm: None,
        needs_approval: false,
    }
}

/// A pending approval request.
pub(crate) fn approval() -> ApprovalRequest {
    ApprovalRequest {
        id: ApprovalId::from_random([8; 10]),
        expires_at: Timestamp(86_401_000),
        ..quorate_domain::fixtures::approval_request()
    }
}
