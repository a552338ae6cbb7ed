//! Findings about the disk of the console's data directory, and about the work that stops without space on it.

use super::{Finding, FindingCode as Code, Severity};
use quorate_domain::backups::snapshots::BackupHealth;
use quorate_domain::operations::OperationKind;
use quorate_domain::plural::format_bytes;
use std::cmp::Reverse;
use std::collections::BTreeMap;

const MIB: u64 = 1 << 20;
/// Twice the space that the verification of a small snapshot needs.
const MIN_WARNING_BYTES: u64 = 512 * MIB;
/// A tenth of a large disk is still plenty.
const MAX_WARNING_BYTES: u64 = 10 * 1024 * MIB;
const MAX_LISTED: usize = 5;

#[derive(Clone, Debug, Default)]
pub struct ConsoleDisk {
    pub free: u64,
    pub total: u64,
    /// The free space below which only the database is written.
    pub headroom: u64,
    /// The sizes of the console's files on this disk, by description.
    pub usage: BTreeMap<String, u64>,
    pub was_full_at_start: bool,
}

impl ConsoleDisk {
    pub fn is_low(&self) -> bool {
        self.total > 0 && self.free < (self.total / 10).clamp(MIN_WARNING_BYTES, MAX_WARNING_BYTES)
    }

    pub fn finding(&self) -> Option<Finding> {
        if !self.is_low() {
            let evidence = "The console started on a full disk and locked its database. Commands such as quorate backup \
                            cannot open the database until you restart the console.";
            return self
                .was_full_at_start
                .then(|| Finding::new(Code::ConsoleRestartNeeded, Severity::Warning, evidence));
        }

        let evidence = format!(
            "The disk of the data directory has {} of {} free. In use: {}. Below {}, the console stores no backups on this disk.",
            format_bytes(self.free),
            format_bytes(self.total),
            self.largest_uses().join(", "),
            format_bytes(self.headroom),
        );
        // The console's own files stop just above the headroom, which must be critical too.
        let severity = if self.free < 2 * self.headroom { Severity::Critical } else { Severity::Warning };
        Some(Finding::new(Code::ConsoleDiskLow, severity, evidence).with_fix_needing_input(OperationKind::CleanUp))
    }

    fn largest_uses(&self) -> Vec<String> {
        let others = self.total.saturating_sub(self.free).saturating_sub(self.usage.values().sum());
        let mut uses: Vec<(&str, u64)> = self.usage.iter().map(|(name, bytes)| (name.as_str(), *bytes)).collect();
        uses.push(("other programs and the file system", others));
        uses.retain(|(_, bytes)| *bytes >= MIB);
        uses.sort_by_key(|(_, bytes)| Reverse(*bytes));
        uses.iter().take(MAX_LISTED).map(|(name, bytes)| format!("{} by {name}", format_bytes(*bytes))).collect()
    }
}

pub fn unverified_snapshot_finding(health: &BackupHealth) -> Option<Finding> {
    let problem = health.verification_problem.trim_end_matches('.');
    (!problem.is_empty()).then(|| {
        Finding::new(
            Code::SnapshotUnverified,
            Severity::Warning,
            format!("{problem}. The console retries automatically."),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::Timestamp;
    use quorate_domain::backups::snapshots::{BackupFacts, Snapshot};

    fn disk(free_mib: u64, total_gib: u64) -> ConsoleDisk {
        ConsoleDisk { free: free_mib * MIB, total: total_gib << 30, headroom: 64 * MIB, ..ConsoleDisk::default() }
    }

    #[test]
    fn severity_follows_the_free_space_and_the_size_of_the_disk() {
        let (warning, critical) = (Some(Severity::Warning), Some(Severity::Critical));
        for (free_mib, total_gib, expected) in [
            (30_000, 252, None),
            (10_240, 252, None),
            (10_239, 252, warning),
            (2048, 20, None),
            (2047, 20, warning),
            (512, 1, None),
            (511, 1, warning),
            (128, 20, warning),
            (127, 20, critical),
            (0, 0, None),
        ] {
            let severity = disk(free_mib, total_gib).finding().map(|finding| finding.severity);
            assert_eq!(severity, expected, "{free_mib} MiB of {total_gib} GiB");
        }
    }

    #[test]
    fn evidence_names_the_largest_uses_first() {
        let usage = [("the database", 24 * MIB), ("vault", 700 * MIB), ("temporary files", 10)];
        let usage = usage.map(|(name, bytes)| (name.to_owned(), bytes)).into();
        let finding = ConsoleDisk { usage, ..disk(200, 1) }.finding().unwrap();
        let expected = "700 MiB by vault, 99 MiB by other programs and the file system, 24 MiB by the database.";
        assert!(finding.evidence.contains(expected), "{}", finding.evidence);
        assert!(finding.offers(OperationKind::CleanUp));
    }

    #[test]
    fn restart_is_advised_only_after_space_is_free() {
        let code = |free| ConsoleDisk { was_full_at_start: true, ..disk(free, 1) }.finding().unwrap().code;
        assert_eq!([code(0), code(900)], [Code::ConsoleDiskLow, Code::ConsoleRestartNeeded]);
    }

    #[test]
    fn failed_verification_is_reported_but_a_pending_one_is_not() {
        let finding = |problem: &str| {
            let good =
                Some(Snapshot { content: None, problem: problem.into(), ..quorate_domain::fixtures::snapshot() });
            let facts = BackupFacts { good, ..BackupFacts::default() };
            unverified_snapshot_finding(&BackupHealth::new(&facts, |_, _| None, Timestamp(0)))
        };
        assert_eq!(finding(""), None);
        assert_eq!(finding("No space").unwrap().evidence, "No space. The console retries automatically.");
    }
}
