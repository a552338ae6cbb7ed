//! The table of a cluster's snapshot schedules. Users who cannot manage snapshots see it read-only. The editor is in
//! `schedule_form`.

use super::cron;
use super::schedule_form::{self, ScheduleFormTarget};
use crate::components::RequestTask;
use crate::components::display::{Cell, Column, DataTable, Row, RowAction, Tone, panel_head, table_or_empty};
use crate::components::forms::{Button, ConfirmDialog};
use crate::components::layout::{Toasts, dialog_open_signal};
use crate::data::{BoxedView, memo};
use crate::rpc;
use crate::session::Session;
use leptos::prelude::*;
use quorate_domain::backups::snapshots::{Retention, Schedule, Vault};
use quorate_domain::{Action, ClusterId};

const COLUMNS: [Column; 8] = [
    Column::text("Schedule"),
    Column::text("State"),
    Column::text("Next run"),
    Column::text("Last run"),
    Column::text("Retention"),
    Column::text("Storage"),
    Column::text("Drills"),
    Column::actions(),
];

/// Describes a retention policy, such as `the newest 5, 24 hourly, 7 daily`.
pub(super) fn describe_retention(retention: &Retention) -> String {
    let Retention { last, hourly, daily, weekly, monthly, max_age_days } = *retention;
    let mut parts: Vec<String> = [(hourly, "hourly"), (daily, "daily"), (weekly, "weekly"), (monthly, "monthly")]
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, period)| format!("{count} {period}"))
        .collect();
    parts.insert(0, if last > 1 { format!("the newest {last}") } else { "the newest".to_owned() });
    let age = max_age_days.map_or_else(String::new, |days| format!("; none older than {days} d"));
    format!("{}{age}", parts.join(", "))
}

fn row(schedule: &Schedule, vaults: &[Vault], can_manage: bool) -> Row {
    let spec = &schedule.settings;
    let state = if spec.enabled { Cell::badge(Tone::Ok, "on") } else { Cell::badge(Tone::Quiet, "off") };
    let drills = match (spec.drill_cron.trim(), schedule.next_drill_at) {
        ("", _) => Cell::Muted("never".into()),
        _ if schedule.drills_disabled => Cell::badge(Tone::Risk, "off: the storage has no age identity"),
        (expression, _) if spec.drill_host.is_some() => {
            Cell::Text(format!("{}, on a host", cron::describe(expression)))
        }
        (expression, _) => Cell::Text(cron::describe(expression)),
    };
    let button = |id, label| RowAction { id, label };
    let buttons = if can_manage {
        Cell::Actions(vec![button("change", "Edit…"), button("drop", "Delete…")])
    } else {
        Cell::Empty
    };
    let vault = vaults.iter().find(|vault| vault.id == spec.vault);
    Row {
        key: schedule.id.to_string(),
        cells: vec![
            Cell::Text(format!("{} ({})", cron::describe(&spec.cron), spec.time_zone)),
            state,
            schedule.next_at.map_or(Cell::Empty, Cell::Until),
            schedule.last_at.map_or(Cell::Muted("never".into()), Cell::Ago),
            Cell::Text(describe_retention(&spec.retention)),
            vault.map_or(Cell::Empty, |vault| Cell::Text(vault.name.clone())),
            drills,
            buttons,
        ],
    }
}

pub(crate) fn panel(
    cluster: &ClusterId,
    schedules: RwSignal<Vec<Schedule>>,
    vaults: RwSignal<Vec<Vault>>,
    on_change: Callback<()>,
) -> AnyView {
    let can_manage = Session::get().can_in(Some(cluster), Action::ManageSnapshots);
    let cluster = StoredValue::new(cluster.clone());
    let (editing, deleting) = (RwSignal::new(None::<ScheduleFormTarget>), RwSignal::new(None::<Schedule>));
    let rows = memo(move || {
        vaults.with(|vaults| {
            schedules.with(|schedules| schedules.iter().map(|s| row(s, vaults, can_manage)).collect::<Vec<_>>())
        })
    });
    let on_action = Callback::new(move |(key, action): (String, &'static str)| {
        let schedule = schedules.with_untracked(|schedules| schedules.iter().find(|s| s.id.as_str() == key).cloned());
        let Some(schedule) = schedule else { return };
        if action == "change" {
            editing.set(Some(ScheduleFormTarget(Some(schedule))))
        } else {
            deleting.set(Some(schedule))
        }
    });
    let add = can_manage.then(|| {
        let on_press = Callback::new(move |()| editing.set(Some(ScheduleFormTarget(None))));
        view! { <Button label="Add a schedule" on_press=on_press/> }.into_any()
    });
    let empty = (
        "No schedules",
        "Without a schedule, snapshots are only taken manually and there is no alarm for missing backups.",
    );
    let table = table_or_empty(rows, empty, move || {
        view! { <DataTable caption="Schedules" columns=&COLUMNS rows=rows on_action=on_action/> }.into_any()
    });
    let on_saved = Callback::new(move |stored: Schedule| {
        let _ =
            schedules.try_update(|schedules| match schedules.iter_mut().find(|existing| existing.id == stored.id) {
                Some(existing) => *existing = stored,
                None => schedules.push(stored),
            });
        on_change.try_run(());
    });
    view! {
        <section class="panel" aria-label="Schedules">
            {panel_head("Schedules", add)}
            {table}
        </section>
        {schedule_form::dialog(cluster, vaults, editing, on_saved)}
        {delete_dialog(cluster, deleting, schedules, on_change)}
    }
    .boxed()
}

fn delete_dialog(
    cluster: StoredValue<ClusterId>,
    deleting: RwSignal<Option<Schedule>>,
    schedules: RwSignal<Vec<Schedule>>,
    on_change: Callback<()>,
) -> AnyView {
    let (open, task, toasts) = (dialog_open_signal(deleting), RequestTask::new(), Toasts::get());
    let delete = task.callback_for_selected(deleting, move |schedule| async move {
        rpc::snapshots::delete_schedule(cluster.get_value(), schedule.id.clone()).await?;
        let _ = schedules.try_update(|schedules| schedules.retain(|existing| existing.id != schedule.id));
        toasts.show("The schedule was deleted. Its snapshots are kept");
        let _ = deleting.try_set(None);
        on_change.try_run(());
        Ok(())
    });
    view! {
        <ConfirmDialog open=open title="Delete this schedule?" confirm_label="Delete" task=task on_confirm=delete>
            <p>"Its existing snapshots are kept, and retention no longer applies to them."</p>
        </ConfirmDialog>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::Timestamp;

    #[test]
    fn schedule_row_shows_frequency_retention_and_drills() {
        let mut schedule = sample::schedule();
        let cell_texts = |schedule: &Schedule| {
            let row = row(schedule, &[sample::vault()], true);
            row.cells.iter().map(Cell::search_text).collect::<Vec<_>>()
        };
        let cells = cell_texts(&schedule);
        assert_eq!(cells.len(), COLUMNS.len());
        assert_eq!(cells[..2], ["Every 6 hours (Europe/Berlin)", "on"]);
        assert_eq!(cells[3..7], ["never", "the newest 5, 24 hourly, 7 daily, 4 weekly, 6 monthly", "local", "never"]);
        schedule.settings.enabled = false;
        schedule.settings.drill_cron = "0 4 * * 0".into();
        schedule.last_at = Some(Timestamp(0));
        let cells = cell_texts(&schedule);
        assert_eq!((cells[1].as_str(), cells[6].as_str()), ("off", "Every Sunday at 04:00"));
        assert!(cells[3].starts_with("1970-01-01"));
        schedule.drills_disabled = true;
        assert!(cell_texts(&schedule)[6].starts_with("off: the storage has no age identity"));
    }

    #[test]
    fn retention_text_lists_the_rules_or_only_the_newest_snapshot() {
        let no_rules = Retention { last: 0, hourly: 0, daily: 0, weekly: 0, monthly: 0, max_age_days: None };
        assert_eq!(describe_retention(&no_rules), "the newest", "the newest snapshot is always kept");
        assert_eq!(
            describe_retention(&Retention { last: 3, max_age_days: Some(30), ..no_rules }),
            "the newest 3; none older than 30 d"
        );
    }
}
