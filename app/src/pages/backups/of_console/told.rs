//! How copies of the console's database are told. Invariant: pure; the domain says what is overdue, here is only how it is said, and what a
//! vault means for a console whose machine is lost.

use crate::{
    components::{
        badge::Tone,
        table::{Cell, Row},
    },
    format,
    pages::backups::vaults::place_words,
};
use quorate_domain::{
    Timestamp,
    console_backup::{ConsoleBackup, ConsoleBackupHealth},
    snapshots::{SnapshotState, Vault, VaultPlace},
};

/// How copies stand, worst first.
pub(super) fn words(health: &ConsoleBackupHealth, now: Timestamp) -> Vec<(Tone, String)> {
    let mut all = Vec::new();
    let last = match health.last_good {
        Some(at) => format!("last good backup {}", format::ago(now.since(at))),
        None => "no good backup exists".to_owned(),
    };
    let overdue = health.overdue_since(now);
    if let Some(due) = overdue {
        let due = format::ago(now.since(due));
        all.push((Tone::Bad, format!("Console backup overdue: due {due}, {last}")));
    }
    if !health.problem.is_empty() {
        all.push((Tone::Bad, format!("The latest console backup failed: {}", health.problem)));
    }
    match (health.last_good, overdue) {
        (Some(at), None) => {
            all.push((Tone::Ok, format!("Last console backup {}", format::ago(now.since(at)))));
        }
        (None, None) => all.push((Tone::Risk, "The console has never been backed up".to_owned())),
        (_, Some(_)) => {}
    }
    if !health.scheduled {
        all.push((
            Tone::Risk,
            "Console backups are not scheduled: if the console machine is lost, the console's data is lost".to_owned(),
        ));
    }
    all
}

/// A copy in the table.
pub(super) fn row(copy: &ConsoleBackup, vaults: &[Vault]) -> Row {
    let state = match copy.state {
        SnapshotState::Taking => Cell::Badge { tone: Tone::Busy, text: "in progress".into() },
        SnapshotState::Good => Cell::Badge { tone: Tone::Ok, text: "good".into() },
        SnapshotState::Failed => Cell::Badge { tone: Tone::Bad, text: format!("failed: {}", copy.problem) },
    };
    let vault = copy.vault.as_ref().and_then(|id| vaults.iter().find(|vault| vault.id == *id));
    let place = match (vault, &copy.vault) {
        (Some(vault), _) => Cell::Text(format!("storage {}", vault.name)),
        (None, Some(_)) => Cell::Empty,
        (None, None) => Cell::Muted("command line".into()),
    };
    let size = if copy.state == SnapshotState::Good {
        Cell::Number { value: copy.bytes.0, text: format::bytes(copy.bytes.0) }
    } else {
        Cell::Empty
    };
    Row {
        key: copy.id.to_string(),
        cells: vec![
            Cell::Ago(copy.at),
            state,
            place,
            Cell::Mono(copy.name.clone()),
            size,
            Cell::Text(copy.actor.clone()),
        ],
    }
}

/// What the choice of a vault means for a console whose machine is lost; empty if all is well.
pub(super) fn warning(vault: &Vault) -> String {
    if let VaultPlace::Local { .. } = vault.place {
        return format!(
            "{} is a directory on the console machine. If the machine is lost, these backups are lost too. Use remote \
             storage, or copy the directory to another machine.",
            place_words(&vault.place)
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
    use quorate_domain::{ConsoleBackupId, wide::Wide};

    const HOUR: i64 = 3_600_000;
    const NOW: Timestamp = Timestamp(100 * HOUR);

    #[test]
    fn what_is_overdue_or_failed_comes_first_and_none_at_all_is_said() {
        let mut health = ConsoleBackupHealth {
            last_good: Some(Timestamp(70 * HOUR)),
            due: vec![Timestamp(94 * HOUR)],
            problem: "the bucket is full".into(),
            scheduled: true,
        };
        let told = words(&health, NOW);
        assert_eq!(told[0].1, "Console backup overdue: due 6 h ago, last good backup 1 d ago");
        assert_eq!(told[1].1, "The latest console backup failed: the bucket is full");
        assert!(told.iter().all(|(tone, _)| *tone == Tone::Bad), "{told:?}");
        (health.last_good, health.problem) = (Some(Timestamp(95 * HOUR)), String::new());
        assert_eq!(words(&health, NOW), [(Tone::Ok, "Last console backup 5 h ago".to_owned())]);
        let never = words(&ConsoleBackupHealth::default(), NOW);
        assert_eq!(never.len(), 2);
        assert!(never.iter().all(|(tone, _)| *tone == Tone::Risk), "{never:?}");
    }

    #[test]
    fn a_vault_that_burns_with_the_console_is_warned_of() {
        let mut vault = sample::vault();
        vault.place = VaultPlace::Local { directory: "/srv/vault".into() };
        assert!(warning(&vault).starts_with("/srv/vault is a directory on the console machine"));
        vault.place = VaultPlace::S3 {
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
        assert_eq!(warning(&vault), "");
        vault.recipient = Some("age1x".into());
        assert!(warning(&vault).contains("age identity"));
    }

    #[test]
    fn a_copy_says_where_it_is_and_why_it_failed() {
        let mut copy = ConsoleBackup {
            id: ConsoleBackupId::from_random([1; 10]),
            vault: Some(sample::vault().id),
            name: "console-x.db".into(),
            state: SnapshotState::Good,
            at: NOW,
            actor: "console".into(),
            bytes: Wide(2048),
            sha256: "00".into(),
            encrypted: false,
            problem: String::new(),
        };
        let shown = |copy: &ConsoleBackup| {
            row(copy, &[sample::vault()]).cells.iter().map(Cell::search_text).collect::<Vec<_>>()
        };
        assert_eq!(shown(&copy)[1..5], ["good", "storage local", "console-x.db", "2 KiB"]);
        (copy.state, copy.problem, copy.vault) = (SnapshotState::Failed, "full".into(), None);
        assert_eq!(shown(&copy)[1..5], ["failed: full", "command line", "console-x.db", ""]);
    }
}
