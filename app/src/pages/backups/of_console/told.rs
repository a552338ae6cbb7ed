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
        Some(at) => format!("the last good one is of {}", format::ago(now.since(at))),
        None => "there is no good one".to_owned(),
    };
    let overdue = health.overdue_since(now);
    if let Some(due) = overdue {
        let due = format::ago(now.since(due));
        all.push((Tone::Bad, format!("Copy of the console's database overdue: due {due}, {last}")));
    }
    if !health.problem.is_empty() {
        all.push((Tone::Bad, format!("The newest copy of the console's database failed: {}", health.problem)));
    }
    match (health.last_good, overdue) {
        (Some(at), None) => {
            all.push((Tone::Ok, format!("Console's database last copied {}", format::ago(now.since(at)))));
        }
        (None, None) => all.push((Tone::Risk, "The console's own database was never copied".to_owned())),
        (_, Some(_)) => {}
    }
    if !health.scheduled {
        all.push((
            Tone::Risk,
            "It is not copied automatically: if this machine is lost, what the console knows is lost".to_owned(),
        ));
    }
    all
}

/// A copy in the table.
pub(super) fn row(copy: &ConsoleBackup, vaults: &[Vault]) -> Row {
    let state = match copy.state {
        SnapshotState::Taking => Cell::Badge { tone: Tone::Busy, text: "being made".into() },
        SnapshotState::Good => Cell::Badge { tone: Tone::Ok, text: "good".into() },
        SnapshotState::Failed => Cell::Badge { tone: Tone::Bad, text: format!("failed: {}", copy.problem) },
    };
    let vault = copy.vault.as_ref().and_then(|id| vaults.iter().find(|vault| vault.id == *id));
    let place = match (vault, &copy.vault) {
        (Some(vault), _) => Cell::Text(format!("vault {}", vault.name)),
        (None, Some(_)) => Cell::Empty,
        (None, None) => Cell::Muted("by the command line".into()),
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
            "{} is a folder of this machine: if the machine is lost, so are these copies. Take a vault elsewhere, or copy that folder away.",
            place_words(&vault.place)
        );
    }
    match &vault.recipient {
        Some(_) => "This vault encrypts: keep its age identity elsewhere, too. The console's own copy of it is in what is encrypted.".into(),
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
        assert_eq!(told[0].1, "Copy of the console's database overdue: due 6 h ago, the last good one is of 1 d ago");
        assert_eq!(told[1].1, "The newest copy of the console's database failed: the bucket is full");
        assert!(told.iter().all(|(tone, _)| *tone == Tone::Bad), "{told:?}");
        (health.last_good, health.problem) = (Some(Timestamp(95 * HOUR)), String::new());
        assert_eq!(words(&health, NOW), [(Tone::Ok, "Console's database last copied 5 h ago".to_owned())]);
        let never = words(&ConsoleBackupHealth::default(), NOW);
        assert_eq!(never.len(), 2);
        assert!(never.iter().all(|(tone, _)| *tone == Tone::Risk), "{never:?}");
    }

    #[test]
    fn a_vault_that_burns_with_the_console_is_warned_of() {
        let mut vault = sample::vault();
        vault.place = VaultPlace::Local { directory: "/srv/vault".into() };
        assert!(warning(&vault).starts_with("/srv/vault is a folder of this machine"));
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
        assert_eq!(shown(&copy)[1..5], ["good", "vault local", "console-x.db", "2 KiB"]);
        (copy.state, copy.problem, copy.vault) = (SnapshotState::Failed, "full".into(), None);
        assert_eq!(shown(&copy)[1..5], ["failed: full", "by the command line", "console-x.db", ""]);
    }
}
