//! Findings about the console itself.

use super::{Finding, FindingCode as Code, Severity};
use crate::backups::protection::{Asset, Unprotected};
use quorate_domain::backups::console_backup::ConsoleBackupHealth;
use quorate_domain::notifications::Channel;

/// Every user sees this finding, so it omits the error, which can contain email addresses and server names.
pub fn failing_channel_finding(channel: &Channel) -> Option<Finding> {
    let evidence = format!("Deliveries have failed since {}.", channel.failing_since?.to_utc_text());
    Some(
        Finding::new(Code::ChannelFailing, Severity::Warning, evidence)
            .with_subject(channel.name.as_str())
            .with_advice("An admin can read the error and test the channel under Settings → Notifications."),
    )
}

pub fn failed_console_backup_finding(health: &ConsoleBackupHealth) -> Option<Finding> {
    if health.problem.is_empty() {
        return None;
    }
    let last = match health.last_good {
        Some(at) => format!("The last good backup is from {}.", at.to_utc_text()),
        None => "No good backup exists.".to_owned(),
    };
    let evidence = format!("The latest console backup failed: {}. {last}", health.problem.trim_end_matches('.'));
    Some(Finding::new(Code::ConsoleBackupFailed, Severity::Warning, evidence))
}

pub fn unprotected_console_finding(unprotected: &Unprotected) -> Option<Finding> {
    if unprotected.0.is_empty() {
        return None;
    }
    let lost = unprotected.descriptions().join(", ");
    let mut finding = Finding::new(
        Code::ConsoleUnprotected,
        Severity::Advice,
        format!("Losing the console's disk would lose {lost}."),
    )
    .with_advice("Back up the console to storage on another machine.");
    if unprotected.0.contains_key(&Asset::CaKey) {
        finding.severity = Severity::Warning;
        finding.explain("Without its CA key, every client of a cluster needs new certificates.");
    }
    Some(finding)
}

pub fn unsaved_key_finding(storage: &str) -> Finding {
    let problem = "Only the console has the key of this backup storage, so its loss would make the backups unreadable.";
    Finding::new(Code::BackupKeyUnsaved, Severity::Warning, problem)
        .with_subject(storage)
        .with_advice("Choose Save keys on the Backups page, and keep the keys on another machine.")
}

pub fn unsaved_master_key_finding() -> Finding {
    let problem = "Nobody has confirmed a copy of the master key. Without it, no console backup can be restored.";
    Finding::new(Code::BackupKeyUnsaved, Severity::Warning, problem)
        .with_subject("master.key")
        .with_advice("Copy master.key to another machine, and choose Mark as saved on the Backups page.")
}

pub fn unused_host_finding(host: &str, error: &str) -> Finding {
    let problem = format!("The console can no longer use the host {host}: {}.", error.trim_end_matches('.'));
    Finding::new(Code::HostLoginFailed, Severity::Warning, problem)
        .with_subject(host)
        .with_advice("Restore the console's access and choose Check now on the host's page, or remove the host.")
}

pub fn unavailable_storage_finding(name: &str, problem: &str) -> Finding {
    let evidence = format!("Its backups cannot be restored. {}.", problem.trim_end_matches('.'));
    Finding::new(Code::StorageUnavailable, Severity::Warning, evidence).with_subject(name)
}

pub fn console_behind_finding(changes: &[String]) -> Option<Finding> {
    let (first, others) = changes.split_first()?;
    let mut finding = Finding::new(
        Code::ConsoleBehind,
        Severity::Warning,
        format!("The console was restored from a backup. {first}"),
    );
    others.iter().for_each(|change| finding.add_sentence(change));
    Some(
        finding.with_advice(
            "Retention, certificate renewal and scheduled defragmentation wait until you accept the changes.",
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::Timestamp;
    use quorate_domain::ids::ChannelId;
    use quorate_domain::notifications::{ChannelKind, ChannelSettings};

    #[test]
    fn finding_for_a_failing_notification_channel_omits_the_delivery_error_text() {
        let mut channel = Channel {
            id: ChannelId::from_random([1; 10]),
            name: "ops".into(),
            kind: ChannelKind::Smtp,
            settings: ChannelSettings::default(),
            pending: 3,
            last_delivered_at: None,
            failing_since: None,
            last_error: String::new(),
        };
        assert_eq!(failing_channel_finding(&channel), None);
        channel.failing_since = Some(Timestamp(0));
        channel.last_error = "The SMTP server rejected anna@example.net".into();
        let finding = failing_channel_finding(&channel).expect("finding");
        assert_eq!(finding.title(), "Notification channel failing: ops");
        assert!(!finding.evidence.contains("anna"), "{}", finding.evidence);
    }

    #[test]
    fn a_failed_console_backup_is_reported_with_its_error() {
        assert_eq!(failed_console_backup_finding(&ConsoleBackupHealth::default()), None);
        let health = ConsoleBackupHealth { problem: "Disk full.".into(), ..ConsoleBackupHealth::default() };
        let finding = failed_console_backup_finding(&health).expect("finding");
        assert_eq!(finding.evidence, "The latest console backup failed: Disk full. No good backup exists.");
    }
}
