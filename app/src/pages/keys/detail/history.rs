//! The History tab of a key.
//!
//! The tab shows where the history ends, because etcd discards revisions before the last compaction. Restoring a
//! version is a conditional write: the key must still match the newest row, even if that row is a deletion.

use super::expired_lease::expired_lease_note;
use super::selected_key::{SelectedKey, conflict_error};
use super::value;
use crate::components::RequestTask;
use crate::components::display::diff::diff_view;
use crate::components::display::{Cell, Column, DataTable, ProblemBox, Row, RowAction};
use crate::components::forms::{Button, ButtonVariant, ConfirmDialog};
use crate::components::keys::key_difference::describe_diff;
use crate::components::layout::dialog_open_signal;
use crate::data::{BoxedView, memo};
use crate::error::AppError;
use crate::{format, rpc};
use leptos::prelude::*;
use quorate_domain::Action;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{DiffQuery, EditOutcome, HistoryPage, HistoryQuery, KeyChange, RestoreKey, ValueDiff};

/// The number of changes per request.
const PAGE_SIZE: u32 = 50;

static COLUMNS: [Column; 5] = [
    Column::number("Revision"),
    Column::text("Change"),
    Column::number("Size"),
    Column::text("Preview"),
    Column::actions(),
];

pub(crate) fn tab(selected: SelectedKey) -> AnyView {
    let history = RwSignal::new(None::<HistoryPage>);
    // A history request with an extended timeout runs in its own task, so that it does not block other history
    // requests.
    let (task, long_timeout_task) = (RequestTask::new(), RequestTask::new());
    let load = move |before: Option<JsonU64>, long_timeout: bool| {
        let task = if long_timeout { long_timeout_task } else { task };
        task.reload(move || async move {
            let query = HistoryQuery {
                key: selected.name(),
                before,
                limit: PAGE_SIZE,
                reveal: selected.revealed(),
                long_timeout,
            };
            let page = rpc::keys::key_history(selected.browser.cluster(), query).await?;
            if let Some(deleted) = newest_change_is_deletion(&page).filter(|_| before.is_none()) {
                update_is_missing(selected, deleted);
            }
            let _ = history.try_update(|loaded| match loaded {
                Some(loaded) if before.is_some() => append_older_changes(loaded, before, page),
                loaded => *loaded = Some(page),
            });
            Ok(())
        });
    };
    Effect::new(move |_| {
        selected.browser.edit_count.track();
        selected.reveal.track();
        load(None, false);
    });
    let (compared_revision, revision_to_restore) = (RwSignal::new(None::<JsonU64>), RwSignal::new(None::<JsonU64>));
    let restore = RequestTask::new();
    let can_write = selected.may(Action::WriteKeys);
    let masked = memo(move || selected.view.with(|view| view.as_ref().is_some_and(|view| view.masked)));
    let current_revision = move || {
        history.with_untracked(|page| {
            page.as_ref().map_or_else(|| selected.expected_revision(), expected_revision_for_restore)
        })
    };
    let rows = memo(move || {
        history.with(|page| {
            page.as_ref().map_or_else(Vec::new, |page| page.changes.iter().map(|c| row(c, can_write)).collect())
        })
    });
    let on_action = Callback::new(move |(revision, action): (String, &'static str)| {
        let revision = revision.parse().ok().map(JsonU64);
        match action {
            "restore" => revision_to_restore.set(revision),
            _ => compared_revision.set(revision),
        }
    });
    let next_page = memo(move || history.with(|page| page.as_ref().and_then(|page| page.next)));
    let load_older = Callback::new(move |()| load(next_page.get_untracked(), false));
    let timed_out_revision = memo(move || history.with(|page| page.as_ref().and_then(|page| page.timed_out_before)));
    let retry_with_long_timeout = Callback::new(move |()| load(timed_out_revision.get_untracked(), true));
    let end_note = memo(move || history.with(|page| page.as_ref().and_then(history_end_message)));
    view! {
        <ProblemBox problem=task.problem/>
        <ProblemBox problem=long_timeout_task.problem/>
        <ProblemBox problem=restore.problem/>
        {move || masked.get().then(|| value::masked_note(selected))}
        {restore_dialog(selected, current_revision, revision_to_restore, restore)}
        {move || compared_revision.get().map(|revision| comparison_section(selected, revision, compared_revision))}
        <DataTable caption="History" columns=&COLUMNS rows=rows on_action=on_action/>
        <p class="muted">{move || end_note.get()}</p>
        {move || next_page.get().is_some().then(|| view! { <Button label="Older" variant=ButtonVariant::Bare busy=task.busy on_press=load_older/> })}
        {move || timed_out_revision.get().is_some().then(|| view! { <Button label="Load older history" busy=long_timeout_task.busy on_press=retry_with_long_timeout/> })}
    }
    .into_any()
}

/// Whether the newest change is a deletion. `None` if the history is empty, which does not show whether the key exists.
fn newest_change_is_deletion(page: &HistoryPage) -> Option<bool> {
    page.changes.first().map(|newest| newest.deleted)
}

/// Updates `is_missing` from the history, because the key may have been deleted or recreated since its value was
/// loaded.
fn update_is_missing(selected: SelectedKey, deleted: bool) {
    let was_missing = selected.is_missing.try_get_untracked();
    let _ = selected.is_missing.try_set(deleted);
    if was_missing == Some(true) && !deleted {
        selected.reload();
    }
}

/// Appends older changes, unless the history was reloaded and no longer ends at `before`.
fn append_older_changes(loaded: &mut HistoryPage, before: Option<JsonU64>, older: HistoryPage) {
    if before != loaded.next && before != loaded.timed_out_before {
        return;
    }
    loaded.changes.extend(older.changes);
    loaded.next = older.next;
    loaded.timed_out_before = older.timed_out_before;
    loaded.compacted = older.compacted;
}

/// Explains why the history ends: a timeout or compaction.
fn history_end_message(page: &HistoryPage) -> Option<String> {
    if let Some(revision) = page.timed_out_before {
        let revision = format::count(revision.0);
        return Some(format!(
            "Timed out reading the history before rev {revision}. Loading older history may take a minute."
        ));
    }
    let compacted = page.compacted.0;
    (page.next.is_none() && compacted > 0)
        .then(|| format!("Older changes may be unavailable: etcd was compacted at rev {}.", format::count(compacted)))
}

fn row(change: &KeyChange, can_write: bool) -> Row {
    let description =
        if change.deleted { "deleted".to_owned() } else { format!("version {}", format::count(change.meta.version.0)) };
    let mut actions = Vec::new();
    if !change.deleted {
        actions.push(RowAction { id: "compare", label: "Compare" });
        actions.extend(can_write.then_some(RowAction { id: "restore", label: "Restore…" }));
    }
    let size = change.meta.size.filter(|_| !change.deleted);
    Row {
        key: change.revision.to_string(),
        cells: vec![
            Cell::count(change.revision.0),
            Cell::Text(description),
            size.map_or(Cell::Empty, |size| Cell::bytes(size.0)),
            if change.deleted { Cell::Empty } else { preview_cell(&change.text) },
            Cell::Actions(actions),
        ],
    }
}

/// The first 60 characters of a value, on one line.
pub(crate) fn preview(text: &str) -> String {
    let line: String = text.chars().take(60).map(|c| if c.is_control() { ' ' } else { c }).collect();
    if text.chars().nth(60).is_some() { format!("{line}…") } else { line }
}

fn preview_cell(text: &str) -> Cell {
    if text.is_empty() { Cell::Empty } else { Cell::Mono(preview(text)) }
}

fn comparison_section(selected: SelectedKey, revision: JsonU64, open: RwSignal<Option<JsonU64>>) -> AnyView {
    let diff = RwSignal::new(None::<ValueDiff>);
    let task = RequestTask::new();
    task.run(move || async move {
        let query = DiffQuery { key: selected.name(), from: revision, to: None, reveal: selected.revealed() };
        let difference = rpc::keys::value_diff(selected.browser.cluster(), query).await?;
        let _ = diff.try_set(Some(difference));
        Ok(())
    });
    let close = Callback::new(move |()| open.set(None));
    let content = move || {
        diff.with(|diff| {
            let diff = diff.as_ref()?;
            Some(view! { <p class="muted">{describe_diff(diff)}</p> {diff_view(&diff.lines)} })
        })
    };
    view! {
        <section class="key-compare" aria-label="Comparison">
            <div class="panel-head">
                <h3>{format!("Changes since rev {}", format::count(revision.0))}</h3>
                <Button label="Close" variant=ButtonVariant::Bare on_press=close/>
            </div>
            <ProblemBox problem=task.problem/>
            {move || content()}
        </section>
    }
    .boxed()
}

/// The mod revision that a restore must match, or 0 if the newest change is a deletion.
fn expected_revision_for_restore(page: &HistoryPage) -> JsonU64 {
    page.changes.first().filter(|change| !change.deleted).map_or(JsonU64(0), |change| change.revision)
}

/// Restores the key to its value at `revision`, if its mod revision is still `expected_revision`.
pub(crate) async fn restore(
    selected: SelectedKey,
    revision: JsonU64,
    expected_revision: JsonU64,
    allow_permanent: bool,
) -> Result<EditOutcome, AppError> {
    let key = selected.name();
    let restore = RestoreKey { key: key.clone(), revision, expected_revision, allow_permanent };
    let response = rpc::keys::restore_key(selected.browser.cluster(), restore).await?;
    if response.outcome == EditOutcome::Done {
        let message = format!("Restored {key} to its value at rev {}.", format::count(revision.0));
        selected.on_edited(&key, message, &response);
    }
    Ok(response.outcome)
}

fn restore_dialog(
    selected: SelectedKey,
    current_revision: impl Fn() -> JsonU64 + Copy + Send + Sync + 'static,
    revision_to_restore: RwSignal<Option<JsonU64>>,
    task: RequestTask,
) -> AnyView {
    let open = dialog_open_signal(revision_to_restore);
    let run = move |allow_permanent: bool| {
        let Some(revision) = revision_to_restore.get_untracked() else { return };
        let expected_revision = current_revision();
        task.run(move || async move {
            let key = selected.name();
            let outcome = restore(selected, revision, expected_revision, allow_permanent).await?;
            let _ = open.try_set(false);
            match outcome {
                EditOutcome::Done => Ok(()),
                EditOutcome::Conflict => {
                    selected.browser.on_key_changed(&key);
                    Err(conflict_error("it was not restored", "Review the history and retry."))
                }
            }
        });
    };
    let (on_confirm, without_lease) = (Callback::new(move |()| run(false)), Callback::new(move |()| run(true)));
    let title = Signal::derive(move || {
        let revision = revision_to_restore.get().map(|revision| format::count(revision.0));
        format!("Restore the value from rev {}?", revision.unwrap_or_default())
    });
    view! {
        <ConfirmDialog open=open title=title confirm_label="Restore" variant=ButtonVariant::Primary task=task on_confirm=on_confirm>
            <p>"The console keeps the current value for a limited time so that you can undo the restore."</p>
            {expired_lease_note(task.field_error("allow_permanent"), without_lease)}
        </ConfirmDialog>
    }
    .into_any()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    fn page(changes: Vec<KeyChange>) -> HistoryPage {
        HistoryPage { changes, next: None, timed_out_before: None, compacted: JsonU64(0) }
    }

    #[test]
    fn deletion_row_has_no_restore_action() {
        let mut change = sample::key_change("/a", 7);
        let actions = |change: &KeyChange, can_write| match row(change, can_write).cells.pop() {
            Some(Cell::Actions(actions)) => actions.len(),
            other => panic!("{other:?}"),
        };
        assert_eq!((actions(&change, true), actions(&change, false)), (2, 1));
        change.deleted = true;
        assert_eq!(actions(&change, true), 0);
        assert_eq!(row(&change, true).cells[1], Cell::Text("deleted".into()));
    }

    #[test]
    fn restoring_a_version_expects_the_current_mod_revision_or_zero_if_the_key_is_deleted() {
        let (mut last, first) = (sample::key_change("/a", 9), sample::key_change("/a", 7));
        let page = |last| page(vec![last, first.clone()]);
        assert_eq!(expected_revision_for_restore(&page(last.clone())), JsonU64(9));
        last.deleted = true;
        assert_eq!(expected_revision_for_restore(&page(last)), JsonU64(0), "a deleted key is recreated");
    }

    #[test]
    fn compaction_note_appears_only_after_the_last_page() {
        let mut page = HistoryPage { compacted: JsonU64(100), ..page(Vec::new()) };
        assert!(history_end_message(&page).is_some_and(|message| message.contains("rev 100")));
        page.next = Some(JsonU64(120));
        assert_eq!(history_end_message(&page), None);
        (page.next, page.compacted) = (None, JsonU64(0));
        assert_eq!(history_end_message(&page), None);
    }

    #[test]
    fn timeout_is_not_reported_as_compaction() {
        let mut timed_out =
            HistoryPage { timed_out_before: Some(JsonU64(7)), compacted: JsonU64(3), ..page(Vec::new()) };
        assert!(
            history_end_message(&timed_out)
                .is_some_and(|message| message.contains("before rev 7") && !message.contains("compacted"))
        );
        append_older_changes(&mut timed_out, Some(JsonU64(9)), page(vec![sample::key_change("/a", 8)]));
        assert_eq!(timed_out.changes.len(), 0, "a response from before the reload is discarded");
        append_older_changes(&mut timed_out, Some(JsonU64(7)), page(vec![sample::key_change("/a", 5)]));
        assert_eq!((timed_out.timed_out_before, timed_out.changes.len()), (None, 1));
    }

    #[test]
    fn empty_history_does_not_imply_deletion() {
        assert_eq!(newest_change_is_deletion(&page(Vec::new())), None);
        let mut change = sample::key_change("/a", 7);
        assert_eq!(newest_change_is_deletion(&page(vec![change.clone()])), Some(false));
        change.deleted = true;
        assert_eq!(newest_change_is_deletion(&page(vec![change])), Some(true));
    }

    #[test]
    fn value_preview_replaces_newlines_with_spaces() {
        assert_eq!(preview("a\nb"), "a b");
    }
}
