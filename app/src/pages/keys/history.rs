//! What a key was. Invariant: it is said where history ends, because etcd forgets what is older than its last compaction; putting
//! a version back is a change like any other, only if the key is still as the newest line shows it, also where that says it was deleted.

use super::{
    detail::{Opened, too_late},
    value,
};
use crate::{
    components::{
        button::{Button, Look},
        dialog::open_while,
        diff::diff_view,
        key_difference::diff_words,
        problem::ProblemBox,
        sure::Sure,
        table::{Cell, Column, DataTable, Row, RowAction},
        task::Task,
    },
    data::{Boxed, memo},
    error::AppError,
    format, rpc,
};
use leptos::prelude::*;
use quorate_domain::{
    Action,
    keys::{DiffQuery, EditOutcome, HistoryPage, HistoryQuery, KeyChange, RestoreKey, ValueDiff},
    wide::Wide,
};

/// Changes that one question asks for.
const PAGE: u32 = 50;

static COLUMNS: [Column; 5] = [
    Column::number("Revision"),
    Column::text("Change"),
    Column::number("Size"),
    Column::text("Preview"),
    Column::actions(),
];

/// The tab.
pub(super) fn tab(opened: Opened) -> AnyView {
    let history = RwSignal::new(None::<HistoryPage>);
    // What takes a minute keeps nothing else waiting.
    let (task, looking) = (Task::new(), Task::new());
    let ask = move |before: Option<Wide>, patient: bool| {
        let task = if patient { looking } else { task };
        task.run(move || async move {
            let query = HistoryQuery { key: opened.name(), before, limit: PAGE, reveal: opened.revealed(), patient };
            let page = rpc::keys::key_history(opened.browser.cluster(), query).await?;
            if let Some(gone) = says_gone(&page).filter(|_| before.is_none()) {
                hear(opened, gone);
            }
            let _ = history.try_update(|known| match known {
                Some(known) if before.is_some() => extend(known, before, page),
                known => *known = Some(page),
            });
            Ok(())
        });
    };
    Effect::new(move |_| {
        opened.browser.changes.track();
        opened.reveal.track();
        ask(None, false);
    });
    let (compared, restoring) = (RwSignal::new(None::<Wide>), RwSignal::new(None::<Wide>));
    let restore = Task::new();
    let write = opened.may(Action::WriteKeys);
    let masked = memo(move || opened.view.with(|view| view.as_ref().is_some_and(|view| view.masked)));
    let newest = move || history.with_untracked(|page| page.as_ref().map_or_else(|| opened.seen(), newest));
    let rows = memo(move || {
        history.with(|page| {
            page.as_ref().map_or_else(Vec::new, |page| page.changes.iter().map(|c| row(c, write)).collect())
        })
    });
    let act = Callback::new(move |(revision, action): (String, &'static str)| {
        let revision = revision.parse().ok().map(Wide);
        match action {
            "restore" => restoring.set(revision),
            _ => compared.set(revision),
        }
    });
    let older = memo(move || history.with(|page| page.as_ref().and_then(|page| page.next)));
    let more = Callback::new(move |()| ask(older.get_untracked(), false));
    let untold = memo(move || history.with(|page| page.as_ref().and_then(|page| page.untold)));
    let further = Callback::new(move |()| ask(untold.get_untracked(), true));
    let ends = memo(move || history.with(|page| page.as_ref().and_then(end_words)));
    view! {
        <ProblemBox problem=task.problem/>
        <ProblemBox problem=looking.problem/>
        <ProblemBox problem=restore.problem/>
        {move || masked.get().then(|| value::mask(opened))}
        {confirm(opened, newest, restoring, restore)}
        {move || compared.get().map(|revision| compare(opened, revision, compared))}
        <DataTable caption="History" columns=&COLUMNS rows=rows on_action=act/>
        <p class="muted">{move || ends.get()}</p>
        {move || older.get().is_some().then(|| view! { <Button label="Older" look=Look::Bare busy=task.busy on_press=more/> })}
        {move || untold.get().is_some().then(|| view! { <Button label="Load older history" busy=looking.busy on_press=further/> })}
    }
    .into_any()
}

/// Whether the newest change took the key away; none where no change is known, which says nothing of the key.
fn says_gone(page: &HistoryPage) -> Option<bool> {
    page.changes.first().map(|newest| newest.deleted)
}

/// The page may show what was there before somebody deleted it, or nothing of a key that was made since.
fn hear(opened: Opened, gone: bool) {
    let before = opened.gone.try_get_untracked();
    let _ = opened.gone.try_set(gone);
    if before == Some(true) && !gone {
        opened.read();
    }
}

/// Adds what was before a revision, unless the page begins anew and ends elsewhere by now.
fn extend(known: &mut HistoryPage, before: Option<Wide>, older: HistoryPage) {
    if before != known.next && before != known.untold {
        return;
    }
    known.changes.extend(older.changes);
    known.next = older.next;
    known.untold = older.untold;
    known.compacted = older.compacted;
}

/// Where history ends, for now or for good.
fn end_words(page: &HistoryPage) -> Option<String> {
    if let Some(revision) = page.untold {
        let revision = format::count(revision.0);
        return Some(format!(
            "Timed out reading the history before rev {revision}. Loading older history may take a minute."
        ));
    }
    let compacted = page.compacted.0;
    (page.next.is_none() && compacted > 0)
        .then(|| format!("Older changes may be unavailable: etcd was compacted at rev {}.", format::count(compacted)))
}

fn row(change: &KeyChange, write: bool) -> Row {
    let what =
        if change.deleted { "deleted".to_owned() } else { format!("version {}", format::count(change.meta.version.0)) };
    let mut actions = Vec::new();
    if !change.deleted {
        actions.push(RowAction { id: "compare", label: "Compare" });
        actions.extend(write.then_some(RowAction { id: "restore", label: "Restore…" }));
    }
    let size = change.meta.size.filter(|_| !change.deleted);
    Row {
        key: change.revision.to_string(),
        cells: vec![
            Cell::count(change.revision.0),
            Cell::Text(what),
            size.map_or(Cell::Empty, |size| Cell::Number { value: size.0, text: format::bytes(size.0) }),
            if change.deleted { Cell::Empty } else { beginning(&change.text) },
            Cell::Actions(actions),
        ],
    }
}

/// Some of a value, on one line.
pub(super) fn first_words(text: &str) -> String {
    let line: String = text.chars().take(60).map(|c| if c.is_control() { ' ' } else { c }).collect();
    if text.chars().nth(60).is_some() { format!("{line}…") } else { line }
}

fn beginning(text: &str) -> Cell {
    if text.is_empty() { Cell::Empty } else { Cell::Mono(first_words(text)) }
}

fn compare(opened: Opened, revision: Wide, open: RwSignal<Option<Wide>>) -> AnyView {
    let diff = RwSignal::new(None::<ValueDiff>);
    let task = Task::new();
    task.run(move || async move {
        let query = DiffQuery { key: opened.name(), from: revision, to: None, reveal: opened.revealed() };
        let difference = rpc::keys::value_diff(opened.browser.cluster(), query).await?;
        let _ = diff.try_set(Some(difference));
        Ok(())
    });
    let close = Callback::new(move |()| open.set(None));
    let shown = move || {
        diff.with(|diff| {
            let diff = diff.as_ref()?;
            Some(view! { <p class="muted">{diff_words(diff)}</p> {diff_view(&diff.lines)} })
        })
    };
    view! {
        <section class="key-compare" aria-label="Comparison">
            <div class="panel-head">
                <h3>{format!("Changes since rev {}", format::count(revision.0))}</h3>
                <Button label="Close" look=Look::Bare on_press=close/>
            </div>
            <ProblemBox problem=task.problem/>
            {move || shown()}
        </section>
    }
    .boxed()
}

/// The revision that a change must still find; 0 where the last change took the key away.
fn newest(page: &HistoryPage) -> Wide {
    page.changes.first().filter(|change| !change.deleted).map_or(Wide(0), |change| change.revision)
}

/// Makes the key what it was at `revision`, if it is still as it was at `seen`.
pub(super) async fn restore(opened: Opened, revision: Wide, seen: Wide) -> Result<EditOutcome, AppError> {
    let key = opened.name();
    let restore = RestoreKey { key: key.clone(), revision, seen };
    let answer = rpc::keys::restore_key(opened.browser.cluster(), restore).await?;
    if answer.outcome == EditOutcome::Done {
        let words = format!("Restored {key} to its value at rev {}.", format::count(revision.0));
        opened.done(&key, words, &answer);
    }
    Ok(answer.outcome)
}

fn confirm(
    opened: Opened,
    newest: impl Fn() -> Wide + Copy + Send + Sync + 'static,
    restoring: RwSignal<Option<Wide>>,
    task: Task,
) -> AnyView {
    let open = open_while(restoring);
    let go = Callback::new(move |()| {
        let Some(revision) = restoring.get_untracked() else { return };
        let seen = newest();
        task.run(move || async move {
            let key = opened.name();
            let outcome = restore(opened, revision, seen).await?;
            let _ = open.try_set(false);
            match outcome {
                EditOutcome::Done => Ok(()),
                EditOutcome::Lost => {
                    opened.browser.changed(&key);
                    Err(too_late("it was not restored", "Review the history and retry."))
                }
            }
        });
    });
    let title = Signal::derive(move || {
        let revision = restoring.get().map(|revision| format::count(revision.0));
        format!("Restore the value from rev {}?", revision.unwrap_or_default())
    });
    view! {
        <Sure open=open title=title yes="Restore" look=Look::Primary task=task on_yes=go>
            <p>"The console keeps the current value for a limited time so that you can undo the restore."</p>
        </Sure>
    }
    .into_any()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    fn page(changes: Vec<KeyChange>) -> HistoryPage {
        HistoryPage { changes, next: None, untold: None, compacted: Wide(0) }
    }

    #[test]
    fn a_deletion_is_in_the_list_and_cannot_be_restored() {
        let mut change = sample::key_change("/a", 7);
        let actions = |change: &KeyChange, write| match row(change, write).cells.pop() {
            Some(Cell::Actions(actions)) => actions.len(),
            other => panic!("{other:?}"),
        };
        assert_eq!((actions(&change, true), actions(&change, false)), (2, 1));
        change.deleted = true;
        assert_eq!(actions(&change, true), 0);
        assert_eq!(row(&change, true).cells[1], Cell::Text("deleted".into()));
    }

    #[test]
    fn what_is_restored_replaces_what_the_newest_line_shows() {
        let (mut last, first) = (sample::key_change("/a", 9), sample::key_change("/a", 7));
        let page = |last| page(vec![last, first.clone()]);
        assert_eq!(newest(&page(last.clone())), Wide(9));
        last.deleted = true;
        assert_eq!(newest(&page(last)), Wide(0), "a key that is gone is made anew");
    }

    #[test]
    fn the_end_of_history_is_told_once_all_is_there() {
        let mut page = HistoryPage { compacted: Wide(100), ..page(Vec::new()) };
        assert!(end_words(&page).is_some_and(|words| words.contains("rev 100")));
        page.next = Some(Wide(120));
        assert_eq!(end_words(&page), None);
        (page.next, page.compacted) = (None, Wide(0));
        assert_eq!(end_words(&page), None);
    }

    #[test]
    fn what_was_not_told_in_time_is_not_called_compacted() {
        let mut late = HistoryPage { untold: Some(Wide(7)), compacted: Wide(3), ..page(Vec::new()) };
        assert!(end_words(&late).is_some_and(|words| words.contains("before rev 7") && !words.contains("compacted")));
        extend(&mut late, Some(Wide(9)), page(vec![sample::key_change("/a", 8)]));
        assert_eq!(late.changes.len(), 0, "the page began anew since that was asked");
        extend(&mut late, Some(Wide(7)), page(vec![sample::key_change("/a", 5)]));
        assert_eq!((late.untold, late.changes.len()), (None, 1));
    }

    #[test]
    fn a_history_without_changes_says_nothing_of_whether_the_key_is_there() {
        assert_eq!(says_gone(&page(Vec::new())), None);
        let mut change = sample::key_change("/a", 7);
        assert_eq!(says_gone(&page(vec![change.clone()])), Some(false));
        change.deleted = true;
        assert_eq!(says_gone(&page(vec![change])), Some(true));
    }

    #[test]
    fn a_beginning_is_one_line() {
        assert_eq!(first_words("a\nb"), "a b");
    }
}
