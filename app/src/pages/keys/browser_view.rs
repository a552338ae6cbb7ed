//! The layout of the key browser, for a cluster or an opened snapshot.

use super::browser::{KeyBrowser, LastChange, NavigationTarget};
use super::detail::{self, key_watch};
use super::location::Selection;
use super::toolbar::bulk_menu::BulkMenu;
use super::tree::{NavAction, NavKey, Row, RowKind, Tree};
use super::undo::Undo;
use super::{restore_from_snapshot, rows, search, toolbar};
use crate::components::display::{Icon, ProblemBox, empty_state};
use crate::components::forms::{Button, ButtonVariant, ConfirmDialog};
use crate::components::layout::dialog_open_signal;
use crate::data::{BoxedView, memo};
use crate::live::LiveStore;
use crate::navigate::Navigator;
use leptos::prelude::*;
use std::sync::Arc;

pub(super) fn browser_view(browser: KeyBrowser) -> AnyView {
    let live = LiveStore::get();
    let reconnected = move || {
        // The list may be outdated after the tab was hidden or the console restarted.
        if live.was_interrupted() {
            browser.reload();
        }
    };
    live.subscribe(reconnected, drop);
    crate::data::retry_on_recovery(browser.problem, move || browser.reload());
    let (search, bulk_menu) = (search::SearchState::new(browser), BulkMenu::new(browser));
    let detail_pane = move || browser.selected_key.get().map(|key| detail::detail(browser, key));
    // Memoized, so that each new page of hits does not recreate the result list.
    let searching = memo(move || search.is_active());
    let list_pane = move || if searching.get() { search.results_view() } else { tree_view(browser, bulk_menu) };
    let has_selection = memo(move || browser.selected_key.with(Option::is_some));
    let watching = memo(move || bulk_menu.watching.with(Option::is_some));
    let placeholder = move || (!has_selection.get() && !watching.get()).then(|| no_selection_view(browser, bulk_menu));
    // The watch is hidden, not unmounted, while a key is selected, so that it keeps its events.
    let watch_pane =
        move || bulk_menu.watching.get().map(|folder| key_watch::folder_watch(browser, bulk_menu.watching, folder));
    let back = Callback::new(move |()| {
        browser.select(bulk_menu.watching.get_untracked().map(Selection::folder).unwrap_or_default());
    });
    let back = move || {
        let back = || view! { <div class="watch-back"><Button label="← Changes" variant=ButtonVariant::Bare on_press=back/></div> };
        (has_selection.get() && watching.get()).then(back)
    };
    view! {
        {toolbar::toolbar(browser, search, bulk_menu)}
        <div class="keys" class:keys-one=move || has_selection.get() || watching.get()>
            <section class="panel keys-list" aria-label="Key list">
                <ProblemBox problem=browser.problem/>
                {move || list_pane()}
                {toolbar::footer(browser)}
            </section>
            <section class="panel keys-detail" class:keys-watched=move || watching.get() aria-label="Selected key">
                {move || placeholder()}
                <div hidden=move || has_selection.get()>{move || watch_pane()}</div>
                {move || back()}
                {move || detail_pane()}
            </section>
        </div>
        {unsaved_changes_dialog(browser)}
        {last_change_bar(browser)}
        {browser.snapshot().map(|opened| restore_from_snapshot::dialog(browser.keys_to_restore, opened, Signal::stored(None)))}
    }
    .boxed()
}

fn no_selection_view(browser: KeyBrowser, bulk_menu: BulkMenu) -> AnyView {
    view! {
        <p class="muted" hidden=move || !browser.current_folder().is_empty()>"Select a key or a folder. Use the arrow keys to move, Enter to select and Esc to deselect."</p>
        {bulk_menu.folder_card()}
    }
    .boxed()
}

fn tree_view(browser: KeyBrowser, bulk_menu: BulkMenu) -> AnyView {
    let tree = browser.tree;
    let empty = move || {
        let is_empty = tree.with(|tree| tree.len() == 0) && browser.problem.with(Option::is_none);
        is_empty.then(|| empty_state("No keys", "There are no keys, or none that you have permission to view."))
    };
    let has_rows = memo(move || tree.with(|tree| tree.len() > 0));
    let source = rows::RowSource {
        viewport: browser.viewport,
        count: Signal::derive(move || tree.with(Tree::len)),
        rows: Arc::new(move |range| tree.with(|tree| tree.rows(range))),
        selection: memo(move || browser.selection()).into(),
    };
    let handlers = rows::ListHandlers {
        on_click: Callback::new(move |index| {
            browser.active_row.set(index);
            activate_row(browser, index);
        }),
        on_key: Callback::new(move |(index, key_press): (usize, NavKey)| {
            match tree.with_untracked(|tree| tree.navigate(index, key_press)) {
                NavAction::Focus(index) => browser.active_row.set(index),
                NavAction::Open(_) | NavAction::Close(_) if key_press == NavKey::Enter => activate_row(browser, index),
                NavAction::Open(folder) => browser.open(&folder),
                NavAction::Close(folder) => browser.close(&folder),
                NavAction::Select(key) => browser.select(Selection::Key(key)),
                NavAction::Deselect => browser.select(Selection::AllKeys),
                NavAction::Stay => {}
            }
        }),
        on_rendered: Callback::new(move |rows: Vec<Row>| {
            rows.iter().filter(|row| row.kind == RowKind::More).for_each(|row| browser.load_more(&row.name));
        }),
    };
    view! {
        {move || empty()}
        {move || has_rows.get().then(|| rows::list("Keys", source.clone(), browser.active_row, handlers))}
        {bulk_menu.scan.view()}
    }
    .boxed()
}

fn activate_row(browser: KeyBrowser, index: usize) {
    let Some(row) = browser.tree.with_untracked(|tree| tree.row(index)) else { return };
    if matches!(row.kind, RowKind::Folder(_)) {
        browser.select(Selection::folder(row.name.clone()));
    }
    match &row.kind {
        RowKind::Folder(true) => browser.close(&row.name),
        RowKind::Folder(false) => browser.open(&row.name),
        RowKind::Key => browser.select(Selection::Key(row.name.clone())),
        RowKind::More => browser.load_more(&row.name),
        RowKind::Failed(_) => browser.retry(&row.name),
        RowKind::Loading | RowKind::Empty => {}
    }
}

/// Asks for confirmation before navigation discards unsaved changes.
fn unsaved_changes_dialog(browser: KeyBrowser) -> AnyView {
    let (open, navigator) = (dialog_open_signal(browser.pending_navigation), Navigator::get());
    let confirm = Callback::new(move |path| browser.pending_navigation.set(Some(NavigationTarget::Page(path))));
    navigator.guard(browser.unsaved, confirm, Callback::new(move |()| browser.url()));
    let discard = Callback::new(move |()| match browser.pending_navigation.get_untracked() {
        Some(NavigationTarget::Selection(selection)) => browser.force_select(selection),
        Some(NavigationTarget::Page(path)) => {
            browser.unsaved.set(false);
            browser.pending_navigation.set(None);
            navigator.go(path);
        }
        None => {}
    });
    view! {
        <ConfirmDialog open=open title="Unsaved changes" confirm_label="Discard changes" cancel_label="Keep editing" on_confirm=discard>
            <p>"Your changes will be lost if you open another key, folder or page."</p>
        </ConfirmDialog>
    }
    .boxed()
}

/// Shows the last change with an Undo button. The bar stays until the next change, so there is no time pressure.
fn last_change_bar(browser: KeyBrowser) -> AnyView {
    let undo = Undo::new(browser, None);
    let on_undo = Callback::new(move |()| {
        if let Some(LastChange { undo: Some(id), key, .. }) = browser.last_change.get_untracked() {
            undo.run(id, key, false);
        }
    });
    let close = Callback::new(move |()| browser.last_change.set(None));
    let bar = move || {
        browser.last_change.get().map(|change| {
            let button =
                change.undo.is_some().then(|| view! { <Button label="Undo" busy=undo.task.busy on_press=on_undo/> });
            view! {
                <div class="keys-done">
                    {Icon::Ok.view()}
                    <p>{change.message}</p>
                    {button}
                    <Button label="Close" variant=ButtonVariant::Bare on_press=close/>
                    {undo.problem_view()}
                </div>
            }
            .boxed()
        })
    };
    view! { <div role="status" class="keys-done-slot">{move || bar()}</div> }.boxed()
}
