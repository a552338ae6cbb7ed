//! The stored state and the findings of a recorder, which writes a cluster's revisions to its continuous backup.

use quorate_domain::Severity;
use quorate_domain::backups::continuous::RestoreWindow;
use quorate_domain::ids::{SnapshotId, TimelineId};
use quorate_domain::monitoring::findings::{Finding, FindingCode};
use quorate_domain::time::Timestamp;
use serde::{Deserialize, Serialize};

const LAG_WARNING_MILLIS: u64 = 60_000;
const LAG_CRITICAL_MILLIS: u64 = 15 * 60_000;
/// How long the finding about a gap in the log is shown. The finding expires because a gap cannot be repaired.
const GAP_FINDING_TTL_MILLIS: u64 = 24 * 3_600_000;
const MAX_ENDED_TIMELINES: usize = 32;

/// The last recorded revision of a continuous backup's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecorderPosition {
    pub timeline: TimelineId,
    /// etcd's cluster ID in hex.
    pub etcd_cluster: String,
    pub revision: u64,
    /// The digest of the revision; empty if etcd has sent no events for it.
    pub digest: Vec<u8>,
    /// The last time at which this revision was confirmed to be the cluster's current revision.
    pub at: Timestamp,
}

/// The last position of a timeline that is no longer recorded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimelineEnd {
    pub timeline: TimelineId,
    pub revision: u64,
    pub at: Timestamp,
    /// Whether the next timeline cannot use the same revision numbers: etcd had compacted the revision, as after a gap
    /// or a revision bump, or only the backup storage changed.
    pub compacted: bool,
}

/// The revisions between `after` and `before` were not recorded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogGap {
    pub after: u64,
    pub before: u64,
    pub found_at: Timestamp,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RecorderState {
    pub position: Option<RecorderPosition>,
    /// Whether `position` is in a previous backup storage. A timeline stays in one storage, so it cannot continue.
    pub storage_changed: bool,
    /// The latest timelines that have ended, oldest first.
    pub ended: Vec<TimelineEnd>,
    /// The latest gap.
    pub gap: Option<LogGap>,
    /// etcd's auth revision before the newest base snapshot.
    pub auth_revision: Option<u64>,
    /// A digest of the users, roles and permissions at that revision.
    pub auth_digest: Option<String>,
    /// The last base snapshot that was compared with the log.
    pub compared_base: Option<SnapshotId>,
    pub verified_at: Option<Timestamp>,
    pub verification_problem: String,
}

impl RecorderState {
    /// Sets the position, and ends the current timeline if `next` is not on it. See [`TimelineEnd::compacted`].
    pub fn set_position(&mut self, next: Option<RecorderPosition>, compacted: bool) {
        if let Some(RecorderPosition { timeline, revision, at, .. }) = self.position.take() {
            self.ended.push(TimelineEnd { timeline, revision, at, compacted });
        }
        self.ended.retain(|end| next.as_ref().is_none_or(|next| next.timeline != end.timeline));
        if self.ended.len() > MAX_ENDED_TIMELINES {
            self.ended.remove(0);
        }
        (self.position, self.storage_changed) = (next, false);
    }

    /// Extends each window to the last time at which its last revision was current. An idle cluster writes no segments
    /// that would show this time.
    pub fn extend_windows(&self, windows: &mut [RestoreWindow], synced_at: Option<Timestamp>) {
        let current =
            self.position.iter().map(|end| (&end.timeline, end.revision, end.at.max(synced_at.unwrap_or(end.at))));
        for (timeline, revision, at) in
            self.ended.iter().map(|end| (&end.timeline, end.revision, end.at)).chain(current)
        {
            if let Some(window) = windows.iter_mut().rfind(|window| window.timeline == *timeline)
                && window.to_revision.0 >= revision
            {
                window.to_time = window.to_time.max(at);
            }
        }
    }

    /// The last revision that was recorded on `timeline`, and when it was last current.
    pub fn end_of(&self, timeline: &TimelineId) -> Option<(u64, Timestamp)> {
        let current = self.position.iter().filter(|end| end.timeline == *timeline).map(|end| (end.revision, end.at));
        let ended = self.ended.iter().filter(|end| end.timeline == *timeline).map(|end| (end.revision, end.at));
        current.chain(ended).next()
    }

    /// Whether a later timeline may use the revision numbers of `timeline` for other changes.
    pub fn has_ambiguous_revisions(&self, timeline: &TimelineId, windows: &[RestoreWindow]) -> bool {
        if self.position.as_ref().is_some_and(|position| position.timeline == *timeline) {
            return false;
        }
        match self.ended.iter().position(|end| end.timeline == *timeline) {
            Some(index) => self.ended[index..].iter().any(|end| !end.compacted),
            // A rebuilt catalog has no record of why a timeline ended.
            None => windows.last().is_some_and(|window| window.timeline != *timeline),
        }
    }

    /// Returns the findings of an enabled recorder. All writes before `synced_at` are stored, and `problem` is the
    /// recorder's last error.
    pub fn findings(&self, synced_at: Timestamp, problem: &str, now: Timestamp) -> Vec<Finding> {
        let mut findings = Vec::new();
        if now.since(synced_at) > LAG_WARNING_MILLIS {
            let severity =
                if now.since(synced_at) > LAG_CRITICAL_MILLIS { Severity::Critical } else { Severity::Warning };
            let evidence = format!("Writes since {} are not in backup storage. {problem}", synced_at.to_utc_text());
            findings.push(Finding::new(FindingCode::ContinuousBackupLag, severity, evidence.trim_end()));
        }
        if let Some(LogGap { after, before, found_at }) = &self.gap
            && now.since(*found_at) < GAP_FINDING_TTL_MILLIS
        {
            let evidence = format!(
                "The log has no revisions between {after} and {before}. While recording was interrupted, the cluster \
                 was restored or etcd compacted its history. Recording resumed at {}.",
                found_at.to_utc_text()
            );
            findings.push(Finding::new(FindingCode::ContinuousBackupGap, Severity::Warning, evidence));
        }
        if !self.verification_problem.is_empty() {
            let evidence = self.verification_problem.as_str();
            findings.push(Finding::new(FindingCode::ContinuousBackupInvalid, Severity::Critical, evidence));
        }
        findings
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::json_u64::JsonU64;

    fn timeline(n: u8) -> TimelineId {
        TimelineId::from_random([n; 10])
    }

    fn position(n: u8, at: i64) -> RecorderPosition {
        let (etcd_cluster, digest) = (String::new(), Vec::new());
        RecorderPosition { timeline: timeline(n), etcd_cluster, revision: 5, digest, at: Timestamp(at) }
    }

    fn window(n: u8, to: u64) -> RestoreWindow {
        let (from_time, to_time) = (Timestamp(0), Timestamp(0));
        RestoreWindow { timeline: timeline(n), from_revision: JsonU64(1), to_revision: JsonU64(to), from_time, to_time }
    }

    #[test]
    fn revision_numbers_can_repeat_after_a_restore_but_not_after_a_compaction_gap() {
        let windows = [1, 2, 3, 4].map(|n| window(n, 5));
        let ambiguous =
            |state: &RecorderState| [1, 2, 3, 4].map(|n| state.has_ambiguous_revisions(&timeline(n), &windows));
        let mut state = RecorderState::default();
        assert_eq!(ambiguous(&state), [true, true, true, false]);
        for (n, compacted) in [(1, false), (2, true), (3, false), (4, true), (4, false)] {
            state.set_position(Some(position(n, 0)), compacted);
        }
        assert_eq!(ambiguous(&state), [true, true, false, false]);
    }

    #[test]
    fn idle_time_extends_only_the_restore_window_with_the_latest_revision() {
        let mut state = RecorderState::default();
        for (n, at) in [(1, 10), (2, 20), (3, 30)] {
            state.set_position(Some(position(n, at)), false);
        }
        let mut windows = [window(1, 5), window(2, 4), window(3, 5)];
        state.extend_windows(&mut windows, Some(Timestamp(35)));
        assert_eq!(windows.map(|window| window.to_time.0), [10, 0, 35]);
    }

    #[test]
    fn backup_lag_warning_becomes_critical_and_gap_warning_expires_over_time() {
        let gap = Some(LogGap { after: 5, before: 9, found_at: Timestamp(0) });
        let state = RecorderState { gap, ..RecorderState::default() };
        let findings_at = |seconds: i64| -> Vec<(FindingCode, Severity)> {
            let findings = state.findings(Timestamp(0), "", Timestamp(seconds * 1000));
            findings.iter().map(|finding| (finding.code, finding.severity)).collect()
        };
        let gap = (FindingCode::ContinuousBackupGap, Severity::Warning);
        assert_eq!(findings_at(60), [gap]);
        assert_eq!(findings_at(61), [(FindingCode::ContinuousBackupLag, Severity::Warning), gap]);
        assert_eq!(findings_at(86_400), [(FindingCode::ContinuousBackupLag, Severity::Critical)]);
    }
}
