//! The table of surviving members, most recent data first. If a member's data is unreadable, the table shows the
//! reason.

use crate::components::display::{Cell, Column, Row, Tone};
use crate::{format, routes};
use quorate_domain::backups::snapshots::{SurvivingData, Survivor, SurvivorState, SurvivorSummary, WalState};
use quorate_domain::json_u64::JsonU64;

pub(super) const COLUMNS: [Column; 7] = [
    Column::text("Member"),
    Column::text("State"),
    Column::text("Last WAL entry"),
    Column::number("Commit index"),
    Column::number("Applied index"),
    Column::number("Revision"),
    Column::number("Size"),
];

/// Returns one row per member, with the most recent data first.
pub(super) fn rows(report: &SurvivorSummary) -> Vec<Row> {
    report.members.iter().map(|member| row(member, report.restart_advice.is_none())).collect()
}

/// `quorum_lost` means that no majority is running or can be restarted.
fn row(member: &Survivor, quorum_lost: bool) -> Row {
    let name = match &member.host {
        Some(host) if member.host_name != member.member => {
            Cell::LinkNote { href: routes::host(host), text: member.member.clone(), note: member.host_name.clone() }
        }
        Some(host) => Cell::Link { href: routes::host(host), text: member.member.clone() },
        None => Cell::Text(member.member.clone()),
    };
    let (tone, text) = member_status(member, quorum_lost);
    let data = member.data.as_ref();
    let number = |value: Option<JsonU64>| value.map_or(Cell::Empty, |value| Cell::count(value.0));
    Row {
        key: member.member.clone(),
        cells: vec![
            name,
            Cell::Badge { tone, text },
            data.map_or(Cell::Empty, |data| Cell::text_or_dash(last_wal_entry(data))),
            number(data.and_then(SurvivingData::known_commit_index)),
            number(data.and_then(|data| data.consistent_index)),
            number(data.and_then(|data| data.revision)),
            data.map_or(Cell::Empty, |r| Cell::bytes(r.bytes.0)),
        ],
    }
}

/// Returns a member's status, including any problems with its data.
fn member_status(member: &Survivor, quorum_lost: bool) -> (Tone, String) {
    let (tone, label) = match member.state {
        SurvivorState::Running if quorum_lost => (Tone::Ok, "Running, no quorum"),
        SurvivorState::Running => (Tone::Ok, "Running"),
        SurvivorState::Stopped => (Tone::Risk, "Stopped: can be started"),
        SurvivorState::Failed => (Tone::Bad, "Failed"),
        SurvivorState::Absent => (Tone::Bad, "No etcd unit"),
        SurvivorState::Unreachable => (Tone::Bad, "Host unreachable"),
        SurvivorState::Unknown => (Tone::Bad, "Host not registered"),
        SurvivorState::Held => (Tone::Risk, "Blocked by an unfinished operation"),
    };
    let data = member.data.as_ref();
    let read_error = member.read_error().map(|reason| format!("cannot read data: {reason}"));
    let moved_note = (!member.moved_data_path.is_empty()).then(|| format!("data moved to {}", member.moved_data_path));
    let parts = [
        read_error.as_deref().unwrap_or(&member.problem),
        moved_note.as_deref().unwrap_or_default(),
        data.map_or("", |data| data.log_problem.as_str()),
        data.map_or("", |data| data.db_problem.as_str()),
    ];
    let problems: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    match problems.is_empty() {
        true => (tone, label.to_owned()),
        false => (tone.max(Tone::Risk), format!("{label}: {}", problems.join("; "))),
    }
}

/// Describes the last WAL entry, such as `term 5, index 300`, and any truncation or corruption.
fn last_wal_entry(data: &SurvivingData) -> String {
    let position = data.last.map_or_else(
        || "none".to_owned(),
        |last| format!("term {}, index {}", format::count(last.term.0), format::count(last.index.0)),
    );
    match data.log_end {
        WalState::Intact => position,
        WalState::PartialRecord => format!("{position}; truncated after this entry"),
        WalState::Damaged => format!("{position}; corrupt"),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use quorate_domain::HostId;
    use quorate_domain::backups::snapshots::LogPosition;

    /// A member with readable data, unless its host is unreachable.
    pub(in crate::wizards::rescue_cluster) fn survivor(n: u8, survivor_state: SurvivorState) -> Survivor {
        let data = (survivor_state != SurvivorState::Unreachable).then(|| SurvivingData {
            last: Some(LogPosition { term: JsonU64(5), index: JsonU64(1300) }),
            commit: Some(JsonU64(1290)),
            log_end: WalState::Intact,
            log_problem: String::new(),
            consistent_index: Some(JsonU64(1280)),
            revision: Some(JsonU64(700)),
            etcd_cluster: "cafe".into(),
            db_problem: String::new(),
            alarms: Vec::new(),
            db_bytes: JsonU64(1),
            bytes: JsonU64(2048),
            wal_commit: None,
        });
        Survivor {
            member: format!("lab{n}"),
            host: Some(HostId::from_random([n; 10])),
            host_name: format!("lab{n}"),
            state: survivor_state,
            data,
            problem: String::new(),
            moved_data_path: String::new(),
            unmounted: String::new(),
            unfenced: matches!(survivor_state, SurvivorState::Unreachable | SurvivorState::Unknown),
        }
    }

    #[test]
    fn surviving_member_status_reports_missing_quorum_and_wal_corruption() {
        let mut member = survivor(1, SurvivorState::Running);
        assert_eq!(member_status(&member, true), (Tone::Ok, "Running, no quorum".to_owned()));
        assert_eq!(member_status(&member, false).1, "Running", "no suffix while the cluster has quorum");
        let data = member.data.as_mut().expect("member has data");
        assert_eq!(last_wal_entry(data).replace('\u{202f}', " "), "term 5, index 1 300");
        (data.log_end, data.log_problem) = (WalState::Damaged, "a checksum is wrong".into());
        assert!(last_wal_entry(data).ends_with("corrupt"));
        assert_eq!(member_status(&member, true), (Tone::Risk, "Running, no quorum: a checksum is wrong".to_owned()));
    }

    #[test]
    fn distinguishes_unreadable_data_from_missing_data() {
        let mut member = Survivor { data: None, ..survivor(1, SurvivorState::Failed) };
        assert_eq!(member_status(&member, true), (Tone::Bad, "Failed".to_owned()));
        member.problem = "Input/output error".into();
        let expected = "Failed: cannot read data: Input/output error";
        assert_eq!(member_status(&member, true), (Tone::Bad, expected.to_owned()));
        let moved_path = "/var/lib/etcd/aside-tok/member".to_owned();
        let blocked = Survivor { moved_data_path: moved_path, data: None, ..survivor(1, SurvivorState::Held) };
        assert!(
            member_status(&blocked, true)
                .1
                .ends_with("unfinished operation: data moved to /var/lib/etcd/aside-tok/member")
        );
    }
}
