//! Decides whether a recovered cluster may open although an excluded member's host has responded during the recovery.
//!
//! Only the member's data at the time of the opening can clear it, because a write can follow any earlier response.

use quorate_domain::backups::snapshots::{LogPosition, RecoverySource, SurvivingData, Survivor};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::time::Timestamp;
use serde::{Deserialize, Serialize};

/// The end of the Raft log that a recovery keeps. Revisions would miss changes to users, leases and v2 keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceLog {
    pub etcd_cluster: String,
    pub last: LogPosition,
}

impl SourceLog {
    /// `data` is on the source's host. `None` if the source is not known to reach the end of that WAL.
    pub fn of(source: &RecoverySource, data: &SurvivingData) -> Option<Self> {
        let last = data.last?;
        let has_all_entries = match source {
            RecoverySource::Survivor { .. } => true,
            RecoverySource::Database { .. } => data.consistent_index >= Some(last.index),
            RecoverySource::Snapshot { .. } | RecoverySource::Log => false,
        };
        (has_all_entries && !data.etcd_cluster.is_empty())
            .then(|| Self { etcd_cluster: data.etcd_cluster.clone(), last })
    }
}

/// An excluded member whose host has responded during the recovery.
pub struct ReturnedMember<'a> {
    pub responded_at: Timestamp,
    /// The highest revision that its etcd has reported, or 0.
    pub reported_revision: JsonU64,
    /// The result of reading its host now.
    pub state: &'a Survivor,
}

impl ReturnedMember<'_> {
    /// Why the member can have writes that the recovery source lacks; `None` if its data shows that it has none.
    pub fn objection(&self, source: Option<&SourceLog>, source_revision: JsonU64) -> Option<String> {
        let state = self.state;
        let finding = match &state.data {
            Some(data) => compare(data, source)?,
            None if !state.is_reachable() || !state.problem.is_empty() => {
                format!("its data cannot be read: {}", state.problem)
            }
            None if !state.moved_data_path.is_empty() => format!("its data was moved to {}", state.moved_data_path),
            None if self.reported_revision > source_revision => "its data directory is now empty".to_owned(),
            None => return None,
        };

        let stored_revision = state.data.as_ref().and_then(|data| data.revision).unwrap_or_default();
        let revisions = match self.reported_revision.max(stored_revision) {
            revision if revision > source_revision => {
                format!(". It has reached revision {revision}, and the recovery source {source_revision}")
            }
            _ => String::new(),
        };
        Some(format!("{} responded at {}, and {finding}{revisions}", state.member, self.responded_at.to_utc_text()))
    }
}

fn compare(data: &SurvivingData, source: Option<&SourceLog>) -> Option<String> {
    let Some(last) = data.last.filter(|_| data.is_usable()) else { return Some("its data is damaged".to_owned()) };
    let Some(source) = source.filter(|source| source.etcd_cluster == data.etcd_cluster) else {
        return Some("its WAL cannot be compared with the recovery source".to_owned());
    };

    // Raft's order: entries of an earlier term beyond the source's log were never committed.
    (last > source.last || data.known_commit_index() > Some(source.last.index)).then(|| {
        format!(
            "its WAL ends at index {} in term {}, but that of the recovery source at index {} in term {}",
            last.index, last.term, source.last.index, source.last.term
        )
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::member;
    use super::*;
    use quorate_domain::backups::snapshots::{SurvivorState, WalState};
    use quorate_domain::ids::{HostId, SnapshotId};

    /// The source's WAL ends at index 100 in term 4, and its database is at revision 518.
    fn source_log(source: &RecoverySource, applied: u64) -> Option<SourceLog> {
        SourceLog::of(source, &member(1, SurvivorState::Running, Some((4, 100, 98, applied))).data.unwrap())
    }

    fn objection(state: &Survivor, reported_revision: u64) -> Option<String> {
        let source = source_log(&RecoverySource::Survivor { host: HostId::from_random([1; 10]) }, 98);
        let member =
            ReturnedMember { responded_at: Timestamp(0), reported_revision: JsonU64(reported_revision), state };
        member.objection(source.as_ref(), JsonU64(518))
    }

    fn with_log(position: (u64, u64, u64, u64)) -> Survivor {
        member(2, SurvivorState::Running, Some(position))
    }

    #[test]
    fn returned_host_that_is_gone_again_pauses_although_its_etcd_was_never_polled() {
        let gone = Survivor { problem: "no route to host".into(), ..member(2, SurvivorState::Unreachable, None) };
        let reason = "m2 responded at 1970-01-01 00:00:00 UTC, and its data cannot be read: no route to host";
        assert_eq!(objection(&gone, 0).as_deref(), Some(reason));
        assert_eq!(objection(&gone, 518).as_deref(), Some(reason), "writes can have followed the last poll");
        assert!(objection(&gone, 569).unwrap().ends_with("reached revision 569, and the recovery source 518"));
    }

    #[test]
    fn returned_member_is_cleared_only_by_a_log_that_the_source_contains() {
        let cases = [
            ("same log", (4, 100, 100, 100), true),
            ("shorter log", (4, 90, 90, 90), true),
            ("uncommitted entries of a former leader", (3, 120, 95, 95), true),
            ("one entry that only the WAL has", (4, 101, 98, 98), false),
            ("later term", (5, 99, 98, 98), false),
            ("database ahead of its WAL", (4, 90, 90, 150), false),
        ];
        for (name, position, is_cleared) in cases {
            assert_eq!(objection(&with_log(position), 0).is_none(), is_cleared, "{name}");
        }
        assert_eq!(objection(&with_log((4, 100, 100, 100)), 520), None, "the source's WAL has these revisions");
    }

    #[test]
    fn returned_member_with_damaged_or_unrelated_data_pauses() {
        let changes: [fn(&mut SurvivingData); 3] = [
            |data| data.log_end = WalState::Damaged,
            |data| data.db_problem = "invalid database".into(),
            |data| data.etcd_cluster = "beef".into(),
        ];
        for change in changes {
            let mut state = with_log((4, 90, 90, 90));
            change(state.data.as_mut().unwrap());
            assert!(objection(&state, 0).is_some(), "{state:?}");
        }
    }

    #[test]
    fn returned_host_without_data_is_cleared_unless_the_data_can_be_elsewhere() {
        let empty = member(2, SurvivorState::Stopped, None);
        assert_eq!(objection(&empty, 518), None);

        assert!(objection(&empty, 519).is_some());
        assert!(objection(&Survivor { problem: "/data is not mounted".into(), ..empty.clone() }, 0).is_some());
        assert!(objection(&Survivor { moved_data_path: "/data/aside-1".into(), ..empty }, 0).is_some());
    }

    #[test]
    fn source_without_the_whole_wal_clears_no_returned_member() {
        let database = RecoverySource::Database { host: HostId::from_random([1; 10]) };
        assert!(source_log(&database, 100).is_some());
        assert_eq!(source_log(&database, 99), None);
        assert_eq!(source_log(&RecoverySource::Snapshot { snapshot: SnapshotId::from_random([1; 10]) }, 100), None);

        let state = &with_log((4, 90, 90, 90));
        let member = ReturnedMember { responded_at: Timestamp(0), reported_revision: JsonU64(0), state };
        assert!(member.objection(None, JsonU64(518)).is_some());
    }
}
