//! The members table: each member's state, database size, lag and latency. `member_details` shows the other fields.

use super::actions::member_change_blocked_reason;
use crate::components::clusters::fleet_rows::closed_cell;
use crate::components::display::{Cell, Column, Row, RowAction, Tone};
use crate::format;
use quorate_domain::clusters::verdict::VerdictState;
use quorate_domain::clusters::{ClusterView, MemberRole, MemberView, Reachability, alarms};

pub(super) const COLUMNS: [Column; 9] = [
    Column::text("Name"),
    Column::text("State"),
    Column::text("Role"),
    Column::text("Version"),
    Column::number("DB / in use"),
    Column::number("Lag"),
    Column::number("Latency"),
    Column::text("Service"),
    Column::actions(),
];

/// The ID of the button that opens a member's dialog.
const DETAILS_ACTION_ID: &str = "details";

/// The ID of the Remove button in a row.
pub(super) const REMOVE_ACTION_ID: &str = "remove";

/// One row per member, in the view's order, with the buttons that the user may use. The Remove button is shown only
/// while the cluster has quorum.
pub(super) fn rows(view: &ClusterView, is_closed: bool, may_change: bool, may_remove: bool) -> Vec<Row> {
    let mut buttons =
        vec![RowAction { id: DETAILS_ACTION_ID, label: if may_change { "Actions…" } else { "Details" } }];
    if may_remove && member_change_blocked_reason(view).is_none() {
        buttons.push(RowAction { id: REMOVE_ACTION_ID, label: "Remove" });
    }
    view.members.iter().map(|member| row(view, member, is_closed, buttons.clone())).collect()
}

fn row(view: &ClusterView, member: &MemberView, is_closed: bool, buttons: Vec<RowAction>) -> Row {
    let status = member.status.as_ref();
    // A non-breaking space keeps a size on the same line as its unit.
    let size = |bytes: u64| format::bytes(bytes).replace(' ', "\u{a0}");
    Row {
        key: member.id.to_string(),
        cells: vec![
            name_cell(view, member),
            if is_closed { closed_cell() } else { state_cell(view, member) },
            Cell::Text(match member.role {
                MemberRole::Voter => "voter".into(),
                MemberRole::Learner => "learner".into(),
            }),
            status.map_or(Cell::Empty, |s| Cell::text_or_dash(s.version.clone())),
            status.map_or(Cell::Empty, |s| Cell::Number {
                value: s.db_size.0,
                text: format!("{}\u{a0}/ {}", size(s.db_size.0), size(s.db_size_in_use.0)),
            }),
            view.lag(member).map_or(Cell::Empty, Cell::count),
            latency_cell(member),
            if is_closed { Cell::Empty } else { systemd_unit_cell(member) },
            Cell::Actions(buttons),
        ],
    }
}

fn name_cell(view: &ClusterView, member: &MemberView) -> Cell {
    let name = if member.name.is_empty() { "(not started)".to_owned() } else { member.name.clone() };
    if view.leader == Some(member.id) { Cell::Leader(name) } else { Cell::Text(name) }
}

/// The latency of the member's last response. Empty for an unreachable member.
fn latency_cell(member: &MemberView) -> Cell {
    match (&member.reachability, &member.status) {
        (Reachability::Answering, Some(s)) => {
            Cell::Number { value: s.answer_micros.into(), text: format::latency(s.answer_micros) }
        }
        _ => Cell::Empty,
    }
}

fn state_cell(view: &ClusterView, member: &MemberView) -> Cell {
    let short_time = |time| {
        let (time, now) = (format::time(time), format::time(view.taken_at));
        // Show the date only if it is not today.
        if time[..10] == now[..10] { time[11..].to_owned() } else { time }
    };
    if let Some(maintenance) = &member.verdict.maintenance {
        return Cell::badge(
            Tone::Info,
            format!("In maintenance since {}, by {}", short_time(maintenance.since), maintenance.owner),
        );
    }

    let status = member.status.as_ref();
    match &member.reachability {
        _ if member.is_working_unreachable() => Cell::badge(Tone::Risk, member.verdict.message()),
        Reachability::Unreachable { since, reason, .. } => {
            let since_text = short_time(*since);
            let verdict = match member.verdict.state {
                VerdictState::Away => "Away. ",
                VerdictState::Broken => "Down. ",
                VerdictState::Lost => "Lost. ",
                VerdictState::Working | VerdictState::WorkingUnreachable | VerdictState::Unknown => "",
            };
            Cell::badge(Tone::Bad, format!("{verdict}Unreachable since {since_text}: {reason}"))
        }
        Reachability::Answering => match status {
            Some(s) if s.leader.is_none() => Cell::badge(Tone::Risk, "No leader"),
            Some(s) if !s.errors.is_empty() => Cell::badge(Tone::Risk, describe_errors(&s.errors)),
            _ if member.verdict.data_differs => Cell::badge(Tone::Bad, "Data differs"),
            _ => Cell::badge(Tone::Ok, "Healthy"),
        },
    }
}

/// A member's `Status.errors`, with each type of alarm named once. Every member reports the alarms of all members.
fn describe_errors(errors: &[String]) -> String {
    let mut texts: Vec<String> = Vec::new();
    for error in errors {
        let alarm = alarms(std::slice::from_ref(error)).pop();
        let text = alarm.map_or_else(|| error.clone(), |alarm| format!("{} alarm", alarm.name));
        if !texts.contains(&text) {
            texts.push(text);
        }
    }
    texts.join(", ")
}

fn systemd_unit_cell(member: &MemberView) -> Cell {
    let Some(unit) = &member.unit else { return Cell::Empty };
    // A systemd unit state that was read before the member became unreachable is stale, so never show it as healthy.
    if matches!(&member.reachability, Reachability::Unreachable { since, .. } if unit.taken_at <= *since) {
        return Cell::Muted(format!("was {}", unit.active));
    }
    let tone = match unit.active.as_str() {
        "active" => Tone::Ok,
        "activating" | "reloading" | "deactivating" => Tone::Busy,
        _ => Tone::Bad,
    };
    let not_enabled_note = if unit.enabled { "" } else { ", not enabled" };
    Cell::Badge {
        tone: if unit.enabled { tone } else { tone.max(Tone::Risk) },
        text: format!("{}{not_enabled_note}", unit.active),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::Timestamp;
    use quorate_domain::clusters::UnitState;

    #[test]
    fn member_errors_list_each_alarm_once_and_keep_other_errors() {
        let errors = ["memberID:1 alarm:NOSPACE ", "memberID:2 alarm:NOSPACE ", "etcdserver: odd"].map(String::from);
        assert_eq!(describe_errors(&errors), "NOSPACE alarm, etcdserver: odd");
    }

    #[test]
    fn viewer_gets_every_column_and_only_the_details_button() {
        for row in rows(&sample::view("demo", 3, 2), false, false, false) {
            assert_eq!(row.cells.len(), COLUMNS.len());
            assert_eq!(
                row.cells.last(),
                Some(&Cell::Actions(vec![RowAction { id: DETAILS_ACTION_ID, label: "Details" }]))
            );
        }
    }

    #[test]
    fn remove_button_requires_permission_and_quorum() {
        let has_remove = |healthy, may_remove| {
            let rows = rows(&sample::view("demo", 3, healthy), false, true, may_remove);
            matches!(rows[0].cells.last(), Some(Cell::Actions(buttons)) if buttons.iter().any(|b| b.id == REMOVE_ACTION_ID))
        };
        assert_eq!([has_remove(3, true), has_remove(3, false), has_remove(1, true)], [true, false, false]);
    }

    #[test]
    fn unreachable_member_shows_its_last_status_and_failure_time() {
        let rows = rows(&sample::view("demo", 3, 2), false, false, false);
        let Cell::Badge { tone, text } = &rows[2].cells[1] else { panic!("a badge") };
        assert_eq!(*tone, Tone::Bad);
        let Reachability::Unreachable { reason, .. } = sample::view("demo", 3, 2).members.remove(2).reachability else {
            panic!("an unreachable member")
        };
        assert_eq!(*text, format!("Unreachable since 22:13:20 UTC: {reason}"));
        assert_eq!(rows[2].cells[6], Cell::Empty);
        assert!(matches!(rows[2].cells[4], Cell::Number { value: 18_874_368, .. }), "DB size from the last response");
        assert_eq!(rows[2].cells[5], Cell::Empty, "an unreachable member has no lag");
    }

    #[test]
    fn stale_unit_state_of_an_unreachable_member_is_not_shown_as_healthy() {
        let mut member = sample::view("demo", 3, 2).members.remove(2);
        let Reachability::Unreachable { since, .. } = member.reachability.clone() else {
            panic!("an unreachable member")
        };
        let active = |taken_at| Some(UnitState { active: "active".into(), enabled: true, taken_at });
        member.unit = active(since);
        assert_eq!(systemd_unit_cell(&member), Cell::Muted("was active".into()));
        member.unit = active(since.plus_millis(1));
        assert_eq!(
            systemd_unit_cell(&member),
            Cell::badge(Tone::Ok, "active"),
            "the unit state was read after the failure"
        );
    }

    #[test]
    fn unit_that_is_not_enabled_at_boot_shows_a_warning() {
        let mut member = sample::view("demo", 3, 3).members.remove(0);
        member.unit = Some(UnitState { active: "active".into(), enabled: false, taken_at: Timestamp(0) });
        assert_eq!(systemd_unit_cell(&member), Cell::badge(Tone::Risk, "active, not enabled"));
    }
}
