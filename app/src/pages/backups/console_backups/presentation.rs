//! Status messages, table rows and storage warnings for console backups. The domain crate decides whether a backup is
//! overdue.

use crate::components::display::{Cell, Row, Tone};
use crate::format;
use crate::pages::backups::vaults::location_text;
use quorate_domain::Timestamp;
use quorate_domain::backups::console_backup::{ConsoleBackup, ConsoleBackupHealth};
use quorate_domain::backups::snapshots::{SnapshotState, Vault, VaultLocation};

/// Returns the status messages, most severe first.
pub(super) fn status_messages(health: &ConsoleBackupHealth, now: Timestamp) -> Vec<(Tone, String)> {
    let mut messages = Vec::new();
    let last = match health.last_good {
        Some(at) => format!("last good backup {}", format::ago(now.since(at))),
        None => "no good backup exists".to_owned(),
    };
    let overdue = health.overdue_since(now);
    if let Some(due) = overdue {
        let due = format::ago(now.since(due));
        messages.push((Tone::Bad, format!("Console backup overdue: due {due}, {last}")));
    }
    if !health.problem.is_empty() {
        messages.push((Tone::Bad, format!("The latest console backup failed: {}", health.problem)));
    }
    match (health.last_good, overdue) {
        (Some(at), None) => {
            messages.push((Tone::Ok, format!("Last console backup {}", format::ago(now.since(at)))));
        }
        (None, None) => messages.push((Tone::Risk, "The console has never been backed up".to_owned())),
        (_, Some(_)) => {}
    }
    if !health.scheduled {
        messages.push((
            Tone::Risk,
            "Console backups are not scheduled: if the console machine is lost, the console's data is lost".to_owned(),
        ));
    }
    messages
}

pub(super) fn row(backup: &ConsoleBackup, vaults: &[Vault]) -> Row {
    let state = match backup.state {
        SnapshotState::Taking => Cell::badge(Tone::Busy, "in progress"),
        SnapshotState::Good if !backup.problem.is_empty() => Cell::badge(Tone::Risk, "archived"),
        SnapshotState::Good => Cell::badge(Tone::Ok, "good"),
        SnapshotState::Failed => Cell::badge(Tone::Bad, format!("failed: {}", backup.problem)),
    };
    let vault = backup.vault.as_ref().and_then(|id| vaults.iter().find(|vault| vault.id == *id));
    let location = match (vault, &backup.vault) {
        (Some(vault), _) => Cell::Text(format!("storage {}", vault.name)),
        (None, Some(_)) => Cell::Empty,
        (None, None) => Cell::Muted("command line".into()),
    };
    let size = if backup.state == SnapshotState::Good { Cell::bytes(backup.bytes.0) } else { Cell::Empty };
    Row {
        key: backup.id.to_string(),
        cells: vec![
            Cell::Ago(backup.at),
            state,
            location,
            Cell::Mono(backup.name.clone()),
            size,
            Cell::Text(backup.actor.clone()),
        ],
    }
}

/// Warns if backups in this backup storage could be unusable after the console machine is lost. Returns an empty string
/// if there is no such risk.
pub(super) fn storage_warning(vault: &Vault) -> String {
    if let VaultLocation::Local { .. } = vault.location {
        return format!(
            "{} is a directory on the console machine. If the machine is lost, these backups are lost too. Use remote \
             storage, or copy the directory to another machine.",
            location_text(&vault.location)
        );
    }
    match &vault.recipient {
        Some(_) => {
            "This storage is encrypted. Keep its age identity in a separate place: the console's copy is inside \
         the encrypted backup."
                .into()
        }
        None => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::ConsoleBackupId;
    use quorate_domain::json_u64::JsonU64;

    const HOUR: i64 = 3_600_000;
    const NOW: Timestamp = Timestamp(100 * HOUR);

    #[test]
    fn reports_overdue_failed_and_missing_console_backups() {
        let mut health = ConsoleBackupHealth {
            last_good: Some(Timestamp(70 * HOUR)),
            due: vec![Timestamp(94 * HOUR)],
            problem: "the bucket is full".into(),
            scheduled: true,
        };
        let messages = status_messages(&health, NOW);
        assert_eq!(messages[0].1, "Console backup overdue: due 6 h ago, last good backup 1 d ago");
        assert_eq!(messages[1].1, "The latest console backup failed: the bucket is full");
        assert!(messages.iter().all(|(tone, _)| *tone == Tone::Bad), "{messages:?}");
        (health.last_good, health.problem) = (Some(Timestamp(95 * HOUR)), String::new());
        assert_eq!(status_messages(&health, NOW), [(Tone::Ok, "Last console backup 5 h ago".to_owned())]);
        let never = status_messages(&ConsoleBackupHealth::default(), NOW);
        assert_eq!(never.len(), 2);
        assert!(never.iter().all(|(tone, _)| *tone == Tone::Risk), "{never:?}");
    }

    #[test]
    fn warns_if_console_backup_storage_is_local_or_encrypted() {
        let mut vault = sample::vault();
        vault.location = VaultLocation::Local { directory: "/srv/vault".into() };
        assert!(storage_warning(&vault).starts_with("/srv/vault is a directory on the console machine"));
        vault.location = VaultLocation::S3 {
            endpoint: String::new(),
            region: String::new(),
            bucket: "b".into(),
            prefix: String::new(),
            access_key_id: "k".into(),
            credentials: Default::default(),
            ca_certificate: String::new(),
            checksums: false,
        };
        vault.recipient = None;
        assert_eq!(storage_warning(&vault), "");
        vault.recipient = Some("age1x".into());
        assert!(storage_warning(&vault).contains("age identity"));
    }

    #[test]
    fn row_shows_the_location_and_failure_reason() {
        let mut backup = ConsoleBackup {
            id: ConsoleBackupId::from_random([1; 10]),
            vault: Some(sample::vault().id),
            name: "console-x.db".into(),
            state: SnapshotState::Good,
            at: NOW,
            actor: "console".into(),
            is_after_change: false,
            bytes: JsonU64(2048),
            sha256: "00".into(),
            encrypted: false,
            problem: String::new(),
        };
        let cell_texts = |backup: &ConsoleBackup| {
            row(backup, &[sample::vault()]).cells.iter().map(Cell::search_text).collect::<Vec<_>>()
        };
        assert_eq!(cell_texts(&backup)[1..5], ["good", "storage local", "console-x.db", "2 KiB"]);
        (backup.state, backup.problem, backup.vault) = (SnapshotState::Failed, "full".into(), None);
        assert_eq!(cell_texts(&backup)[1..5], ["failed: full", "command line", "console-x.db", ""]);
    }
}
