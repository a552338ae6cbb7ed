//! The rows of the cluster list. A stale view is never shown as healthy, and a silenced alarm keeps its message.

use crate::components::display::{Cell, Column, Row, Tone};
use crate::live::{LiveStore, StreamState, stale_since};
use crate::{format, routes, sorting};
use quorate_domain::clusters::fleet::MaintenancePhase;
use quorate_domain::clusters::{ClusterView, HealthLevel, HealthReason};
use quorate_domain::{Severity, Timestamp};

pub(crate) const COLUMNS: [Column; 9] = [
    Column::text("Name"),
    Column::text("Health"),
    Column::text("Leader"),
    Column::text("Version"),
    Column::number("DB / quota"),
    Column::number("Revision"),
    Column::text("Backup"),
    Column::text("Operation"),
    Column::number("Updated"),
];

pub(crate) const HEALTH_COLUMN: usize = 1;

/// The state of a cluster or member that a restore keeps closed to clients.
pub(crate) fn closed_cell() -> Cell {
    Cell::badge(Tone::Risk, "Closed for restore")
}

/// The health as a page's header shows it.
pub(crate) fn live_health_cell(live: LiveStore, view: &ClusterView, now: Timestamp) -> Cell {
    match stale_since(view.taken_at, now, view.tick_millis).filter(|_| live.state() != StreamState::Off) {
        None if live.is_closed_for_restore(view) => closed_cell(),
        stale => health_cell(view, stale, now),
    }
}

/// The tone of a cluster's health badge. An unfenced host (one that a quorum recovery excluded, but on which etcd can
/// still start) is as severe as lost quorum, because clients may read stale data from that host.
fn health_tone(view: &ClusterView) -> Tone {
    let (reason, loss) = (view.health_reason(), view.loss.as_ref().map(|loss| loss.severity));
    match loss {
        _ if !view.unfenced.is_empty() || reason == HealthReason::Unreachable => Tone::Bad,
        Some(Severity::Critical) => Tone::Bad,
        _ => view.health().level.into(),
    }
}

/// The health badge. Stale views and silenced alarms are labelled as such and use a neutral tone.
pub(crate) fn health_cell(view: &ClusterView, stale_since: Option<Timestamp>, now: Timestamp) -> Cell {
    let text = view.health().text;
    if let Some(since) = stale_since {
        return Cell::Badge { tone: Tone::Quiet, text: format!("Stale since {}: {text}", format::time(since)) };
    }
    if view.health().level > HealthLevel::Unknown && view.is_health_silenced(now) {
        return Cell::badge(Tone::Quiet, format!("Silenced: {text}"));
    }
    Cell::Badge { tone: health_tone(view), text }
}

/// The members' etcd versions, newest first. There are several during an upgrade.
pub(crate) fn versions_text(view: &ClusterView) -> String {
    let mut versions_text: Vec<&str> =
        view.members.iter().filter_map(|m| m.status.as_ref()).map(|s| s.version.as_str()).collect();
    versions_text.sort_by(|a, b| sorting::natural_cmp(b, a));
    versions_text.dedup();
    versions_text.join(", ")
}

/// The highest revision that any member reported.
pub(crate) fn revision(view: &ClusterView) -> Option<u64> {
    view.members.iter().filter_map(|m| m.status.as_ref()).map(|s| s.revision.0).max()
}

fn db_size_cell(view: &ClusterView) -> Cell {
    let size = view.members.iter().filter_map(|m| m.status.as_ref()).map(|s| s.db_size.0).max();
    match (size, view.quota) {
        (Some(value), Some(quota)) => {
            let text = format!("{} / {}", format::bytes(value), format::bytes(quota.0));
            Cell::Meter { value, max: quota.0, text }
        }
        (Some(value), None) => Cell::bytes(value),
        (None, _) => Cell::Empty,
    }
}

/// The cluster's name with its labels and maintenance window.
fn name_cell(view: &ClusterView, now: Timestamp) -> Cell {
    let state = view.notes.maintenance.as_ref().and_then(|m| match m.phase(now) {
        MaintenancePhase::Active => Some(format!("maintenance window, {} left", format::age(m.until.since(now)))),
        MaintenancePhase::Planned => Some(format!("maintenance window {}", format::until(m.from.since(now)))),
        MaintenancePhase::Ended => None,
    });
    let (href, text) = (routes::cluster(&view.id), view.name.clone());
    Cell::AnnotatedLink { href, text, note: String::new(), state, labels: view.notes.labels.clone() }
}

pub(crate) fn row(view: &ClusterView, stale_since: Option<Timestamp>, now: Timestamp, backup: Cell) -> Row {
    let operation = view
        .operation
        .as_ref()
        .map_or(Cell::Empty, |id| Cell::Link { href: routes::operation(id), text: "in progress".into() });
    Row {
        key: view.id.to_string(),
        cells: vec![
            name_cell(view, now),
            health_cell(view, stale_since, now),
            view.leader_member().map_or(Cell::Empty, |m| Cell::Leader(m.name.clone())),
            Cell::text_or_dash(versions_text(view)),
            db_size_cell(view),
            revision(view).map_or(Cell::Empty, Cell::count),
            backup,
            operation,
            Cell::Age(view.taken_at),
        ],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    const NOW: Timestamp = Timestamp(1_700_000_000_000);

    #[test]
    fn cluster_with_stale_status_is_not_shown_as_healthy() {
        let view = sample::view("demo", 3, 3);
        let Cell::Badge { tone, text } = health_cell(&view, Some(view.taken_at), NOW) else { panic!("a badge") };
        assert_eq!(tone, Tone::Quiet);
        assert!(text.starts_with("Stale since 2023-11-14"), "{text}");
    }

    #[test]
    fn maintenance_window_does_not_silence_an_unfenced_host() {
        let view =
            ClusterView { unfenced: vec!["lab2".into()], notes: sample::notes(NOW), ..sample::view("rescued", 1, 1) };
        let text = "Not fenced: lab2; 1 of 1 voters, can lose 0".to_owned();
        assert_eq!(health_cell(&view, None, NOW), Cell::Badge { tone: Tone::Bad, text });
    }

    #[test]
    fn shows_both_versions_newest_first_during_an_upgrade() {
        for (version, expected) in
            [("3.5.30", "3.5.30, 3.5.16"), ("3.5.9", "3.5.16, 3.5.9"), ("3.10.0", "3.10.0, 3.5.16")]
        {
            let mut view = sample::view("demo", 3, 3);
            if let Some(status) = view.members[0].status.as_mut() {
                status.version = version.into();
            }
            assert_eq!(versions_text(&view), expected);
        }
    }

    #[test]
    fn maintenance_window_marks_the_health_badge_as_silenced_only_for_an_unhealthy_cluster() {
        let mut view = sample::view("demo", 3, 2);
        view.notes = sample::notes(NOW);
        let Cell::Badge { tone, text } = health_cell(&view, None, NOW) else { panic!("a badge") };
        assert_eq!(
            (tone, text.as_str()),
            (Tone::Quiet, "Silenced: At risk: 2 of 3 voters, one more failure stops writes")
        );
        let healthy = ClusterView { notes: view.notes.clone(), ..sample::view("demo", 3, 3) };
        assert!(matches!(health_cell(&healthy, None, NOW), Cell::Badge { tone: Tone::Ok, .. }));
        let Cell::AnnotatedLink { state, labels, .. } = name_cell(&view, NOW) else { panic!("a name") };
        assert_eq!(
            (state.as_deref(), labels.as_slice()),
            (Some("maintenance window, 1 h left"), &["env=prod".to_owned()][..])
        );
    }
}
