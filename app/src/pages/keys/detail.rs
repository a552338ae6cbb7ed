//! The chosen key: four ways to look at it, and what can be done with it. Invariant: whoever may not read this key's value sees name and
//! numbers, and who may instead, and the console is not asked for it; a tab asks when it is opened and not before.

use super::{
    all_members,
    browser::{KeyBrowser, LastChange},
    delete_key, deleted_key,
    editor::{self, ValueDraft},
    facts::{facts, title},
    history, key_watch, move_key, value,
};
use crate::{
    clock::Clock,
    components::{
        badge::{Tone, badge},
        button::{Button, ButtonVariant},
        icon::Icon,
        problem::ProblemBox,
        task::Task,
    },
    data::{Boxed, memo},
    error::AppError,
    rpc,
};
use leptos::prelude::*;
use quorate_domain::{
    Action, Problem, ProblemKind, Timestamp,
    json_u64::JsonU64,
    keys::{EditResult, Key, KeyMeta, KeyPage, KeyQuery, ValueFormat, ValueQuery, ValueView},
};

/// What is shown of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyTab {
    Value,
    History,
    Watch,
    AllMembers,
}

impl KeyTab {
    const ALL: [(KeyTab, &'static str); 4] = [
        (KeyTab::Value, "Value"),
        (KeyTab::History, "History"),
        (KeyTab::Watch, "Watch"),
        (KeyTab::AllMembers, "All members"),
    ];

    /// Whether it says anything of a snapshot, which never changes and has no members.
    fn applies_to_snapshots(self) -> bool {
        matches!(self, Self::Value | Self::History)
    }
}

/// A key that is open.
#[derive(Clone, Copy)]
pub(super) struct SelectedKey {
    pub(super) browser: KeyBrowser,
    pub(super) key: StoredValue<Key>,
    pub(super) tab: RwSignal<KeyTab>,
    /// Its value as it was read last.
    pub(super) view: RwSignal<Option<ValueView>>,
    /// What the list said of it last, for whoever may not read its value.
    listed_meta: RwSignal<Option<KeyMeta>>,
    /// It was not there when it was read last.
    pub(super) is_missing: RwSignal<bool>,
    /// When that was.
    read_at: RwSignal<Timestamp>,
    pub(super) form: RwSignal<Option<ValueFormat>>,
    pub(super) load_all: RwSignal<bool>,
    pub(super) reveal: RwSignal<bool>,
    pub(super) task: Task,
    /// What is typed over it.
    pub(super) draft: RwSignal<Option<ValueDraft>>,
    clock: Clock,
}

impl SelectedKey {
    /// The key.
    pub(super) fn name(self) -> Key {
        self.key.get_value()
    }

    /// Whether somebody asked to see what is masked; false once the page is gone.
    pub(super) fn revealed(self) -> bool {
        self.reveal.try_get_untracked().unwrap_or_default()
    }

    /// Whether the page still shows it. An answer may come once another key or page is open: nothing of this one can be read then, and
    /// the other one must stay open.
    pub(super) fn is_shown(self) -> bool {
        self.key.try_with_value(|key| self.browser.is_selected(key)) == Some(true)
    }

    /// Whether `action` may be done with it.
    pub(super) fn may(self, action: Action) -> bool {
        self.key.with_value(|key| self.browser.permissions.may(action, key))
    }

    /// Reads the value as it is to be shown now, where it may be read: asking for another one would be a denial in the audit trail.
    pub(super) fn reload(self) {
        if !self.may(Action::ReadValues) {
            // Whoever deletes it must have seen it.
            if self.may(Action::DeleteKeys) {
                self.load_metadata();
            }
            return;
        }
        let query = ValueQuery {
            key: self.name(),
            revision: None,
            // Decodes Kubernetes objects. A value that has no YAML form gets the detected one.
            form: self.form.get_untracked().or(Some(ValueFormat::Yaml)),
            all: self.load_all.get_untracked(),
            reveal: self.reveal.get_untracked(),
        };
        self.task.run(move || {
            let query = query.clone();
            async move {
                let response = rpc::keys::value(self.browser.cluster(), query).await;
                // The page may show another key by now.
                let missing = matches!(&response, Err(AppError(problem)) if is_missing(problem));
                if self.is_missing.try_set(missing).is_some() || missing {
                    return Ok(());
                }
                let (view, now) = (response?, self.clock);
                let _ = self.read_at.try_set(untrack(move || now.now()));
                let _ = self.view.try_set(Some(view));
                Ok(())
            }
        });
    }

    /// Asks the list for it: a search or a link may have led to a key that no row shows.
    fn load_metadata(self) {
        let key = self.name();
        self.task.run(move || {
            let key = key.clone();
            async move {
                let page = rpc::keys::keys_page(self.browser.cluster(), single_key_query(key.clone())).await?;
                let meta = entry_of(page, &key);
                let missing = meta.is_none();
                // The page may show another key by now.
                if self.listed_meta.try_set(meta).is_none() && missing {
                    return Err(AppError(Problem::new(ProblemKind::NotFound, "Key not found")));
                }
                Ok(())
            }
        });
    }

    /// What is known of it: from its value, or from the list.
    pub(super) fn meta(self) -> Option<KeyMeta> {
        let from_value = self.view.with(|view| view.as_ref().map(|view| view.meta.clone()));
        let row = || self.browser.tree.with(|tree| self.key.with_value(|key| tree.entry(key)?.meta.clone()));
        from_value.or_else(|| row().into_iter().chain(self.listed_meta.get()).max_by_key(|meta| meta.mod_revision))
    }

    /// The revision that a change must still find; 0 for a key that is gone.
    pub(super) fn expected_revision(self) -> JsonU64 {
        let exists = !self.is_missing.get_untracked();
        let current_meta = untrack(move || self.meta()).filter(|_| exists);
        current_meta.map_or(JsonU64(0), |meta| meta.mod_revision)
    }

    /// After a change of `key` that was done: reads it again, everywhere. What is typed over it stays: its save finds the change.
    pub(super) fn on_edited(self, key: &Key, message: String, response: &EditResult) {
        let message = if response.note.is_empty() { message } else { format!("{message} {}", response.note) };
        let browser = self.browser;
        browser.last_change.set(Some(LastChange { message, undo: response.undo.clone(), key: key.clone() }));
        browser.on_key_changed(key);
    }

    /// Seconds until the lease ends, now.
    pub(super) fn ttl(self) -> Option<i64> {
        let ttl = self.view.with(|view| view.as_ref()?.ttl)?;
        Some(remaining_ttl(ttl, self.read_at.get(), self.clock.now()))
    }
}

/// The seconds that are left at `now` of those that a lease had when it was read; never less than none.
fn remaining_ttl(ttl: i64, read_at: Timestamp, now: Timestamp) -> i64 {
    let elapsed = i64::try_from(now.since(read_at) / 1000).unwrap_or(i64::MAX);
    ttl.saturating_sub(elapsed).max(0)
}

/// Whether it is the key that is not there. Of a cluster that nobody knows and a snapshot that was closed nothing is said at the key.
pub(super) fn is_missing(problem: &Problem) -> bool {
    problem.kind == ProblemKind::NotFound && problem.message_for("key").is_some()
}

/// The question for a list that begins with `key`, if it is there.
fn single_key_query(key: Key) -> KeyQuery {
    KeyQuery { prefix: key, separator: Key::default(), after: None, revision: None, limit: 1, descending: false }
}

/// What a list says of `key`; none where it does not have it.
fn entry_of(page: KeyPage, key: &Key) -> Option<KeyMeta> {
    page.entries.into_iter().find(|entry| entry.name == *key)?.meta
}

/// The chosen key.
pub(super) fn detail(browser: KeyBrowser, key: Key) -> AnyView {
    let selected = SelectedKey {
        browser,
        key: StoredValue::new(key.clone()),
        tab: RwSignal::new(KeyTab::Value),
        view: RwSignal::new(None),
        listed_meta: RwSignal::new(None),
        is_missing: RwSignal::new(false),
        read_at: RwSignal::new(Timestamp(0)),
        form: RwSignal::new(None),
        load_all: RwSignal::new(false),
        reveal: RwSignal::new(false),
        task: Task::new(),
        draft: RwSignal::new(None),
        clock: Clock::get(),
    };
    let readable = selected.may(Action::ReadValues);
    Effect::new(move |_| {
        browser.edit_count.track();
        // What was deleted or renamed here is shown no more, and not asked for.
        if browser
            .selected_key
            .with_untracked(|selected_key| selected.key.with_value(|key| selected_key.as_ref() == Some(key)))
        {
            selected.reload();
        }
    });
    // Somebody else deleted it or made it anew: the list beside it shows that, too.
    Effect::new(move |was_missing: Option<bool>| {
        let missing = selected.is_missing.get();
        if was_missing.is_some_and(|was_missing| was_missing != missing) {
            browser.reload_around(&selected.name());
        }
        missing
    });
    Effect::new(move |_| {
        browser.unsaved.set(selected.draft.with(|draft| draft.as_ref().is_some_and(ValueDraft::is_modified)))
    });
    let tab = selected.tab;
    let body = move || match tab.get() {
        _ if !readable => no_read_permission(selected),
        KeyTab::Value => value_tab(selected),
        KeyTab::History => history::tab(selected),
        KeyTab::Watch => key_watch::tab(selected),
        KeyTab::AllMembers => all_members::tab(selected),
    };
    // What is typed over a key that is gone says so itself, once it is saved.
    let missing = memo(move || selected.is_missing.get() && selected.draft.with(Option::is_none));
    let back = Callback::new(move |()| browser.select(None));
    view! {
        <div class="key-back"><Button label="← All keys" variant=ButtonVariant::Bare on_press=back/></div>
        {title(key)}
        {facts(selected)}
        {move || missing.get().then(|| deleted_key::deleted_key_banner(selected))}
        {readable.then(|| tabs(tab, browser))}
        <div class="key-body">{move || body()}</div>
    }
    .boxed()
}

fn no_read_permission(selected: SelectedKey) -> AnyView {
    let permissions = selected.browser.permissions;
    let explanation = if permissions.has_key_rules() {
        format!("{}. Ask an admin for access to this key.", permissions.denial_message(Action::ReadValues))
    } else {
        "Your role can list keys but cannot read values. Reading values requires the operator or admin role, \
         unless a key rule says otherwise. Ask an admin for access."
            .to_owned()
    };
    view! {
        <div class="note tone-info">
            {Icon::Info.view()}
            <div>
                <p class="note-title">"No permission to read this value"</p>
                <p>{explanation}</p>
            </div>
        </div>
        <ProblemBox problem=selected.task.problem/>
        {selected.may(Action::DeleteKeys).then(|| actions(selected))}
    }
    .boxed()
}

fn tabs(tab: RwSignal<KeyTab>, browser: KeyBrowser) -> AnyView {
    let button = move |(target, label): (KeyTab, &'static str)| {
        let is_active = move || tab.get() == target;
        // Leaving the value does not lose what was typed there: the draft belongs to the key.
        view! {
            <button
                type="button"
                class="tab"
                aria-current=move || is_active().then_some("true")
                on:click=move |_| tab.set(target)
            >
                {label}
            </button>
        }
        .boxed()
    };
    let is_snapshot = browser.snapshot().is_some();
    let unsaved = move || browser.unsaved.get().then(|| badge(Tone::Risk, "unsaved".into()));
    view! {
        <div class="tabs key-tabs" role="group" aria-label="Key views">
            {KeyTab::ALL.into_iter().filter(|(tab, _)| !is_snapshot || tab.applies_to_snapshots()).map(button).collect_view()}
            <span>{move || unsaved()}</span>
        </div>
    }
    .boxed()
}

fn value_tab(selected: SelectedKey) -> AnyView {
    let is_loaded = memo(move || selected.view.with(Option::is_some));
    let editing = memo(move || selected.draft.with(Option::is_some));
    let missing = memo(move || selected.is_missing.get());
    let content = move || match (is_loaded.get(), editing.get()) {
        (true, true) => editor::editor(selected),
        // What there is to say and to do is said above.
        _ if missing.get() => ().into_any(),
        (true, false) => view! { {value::value(selected)} {actions(selected)} }.into_any(),
        (false, _) if selected.task.problem.with(Option::is_some) => ().into_any(),
        (false, _) => view! { <p class="muted" aria-busy="true">"Loading…"</p> }.boxed(),
    };
    view! {
        <ProblemBox problem=selected.task.problem/>
        {move || content()}
    }
    .boxed()
}

/// Edit, rename or copy, delete, as far as each may be done with this key.
fn actions(selected: SelectedKey) -> AnyView {
    let readable = selected.may(Action::ReadValues);
    let masked = memo(move || selected.view.with(|view| view.as_ref().is_some_and(|view| view.masked)));
    let deleting = RwSignal::new(false);
    let moving = RwSignal::new(false);
    let task = Task::new();
    let edit = Callback::new(move |()| editor::start_editing(selected, task));
    let refresh = Callback::new(move |()| selected.reload());
    let edit_button = (readable && selected.may(Action::WriteKeys)).then(
        || view! { <Button label="Edit" variant=ButtonVariant::Primary busy=task.busy disabled=masked on_press=edit/> },
    );
    // The copy may have a name that may be written where this one may not.
    let copy = (readable && selected.browser.permissions.can_write)
        .then(|| view! { <Button label="Rename or copy" on_press=Callback::new(move |()| moving.set(true))/> });
    let refresh =
        view! { <Button label="Refresh" variant=ButtonVariant::Bare busy=selected.task.busy on_press=refresh/> };
    let has_no_metadata = memo(move || selected.meta().is_none());
    let delete = selected.may(Action::DeleteKeys).then(|| {
        let confirm = Callback::new(move |()| deleting.set(true));
        view! { <Button label="Delete" variant=ButtonVariant::Danger disabled=has_no_metadata on_press=confirm/> }
    });
    let restore = selected.browser.snapshot().map(|_| {
        let restore = Callback::new(move |()| selected.browser.restoring.set(Some((selected.name(), true))));
        view! { <Button label="Restore this key…" variant=ButtonVariant::Primary on_press=restore/> }
    });
    view! {
        <div class="form-actions key-actions">
            {restore}
            {edit_button}
            {copy}
            {delete}
            {refresh}
        </div>
        <ProblemBox problem=task.problem/>
        {delete_key::dialog(selected, deleting, task)}
        {move_key::dialog(selected, moving)}
    }
    .boxed()
}

/// Somebody else was faster.
pub(super) fn conflict_error(consequence: &str, advice: &str) -> AppError {
    let title = format!("The key was modified concurrently: {consequence}");
    AppError(Problem::new(ProblemKind::Conflict, title).with_detail(advice))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn remaining_ttl_counts_down_from_the_read_time() {
        let remaining = |ttl, now| remaining_ttl(ttl, Timestamp(10_000), Timestamp(now));
        assert_eq!((remaining(27, 10_999), remaining(27, 12_500), remaining(27, 99_000)), (27, 25, 0));
        assert_eq!(remaining(27, 5000), 27, "two clocks give it no more");
        assert_eq!(remaining(-1, 10_000), 0, "it has ended");
    }

    #[test]
    fn only_a_not_found_error_on_the_key_field_means_missing() {
        let missing = Problem { kind: ProblemKind::NotFound, ..Problem::field("key", "There is no key /a") };
        assert!(is_missing(&missing));
        assert!(!is_missing(&Problem::new(ProblemKind::NotFound, "There is no cluster c-1")));
        assert!(!is_missing(&Problem::field("key", "Give the key")));
    }

    #[test]
    fn single_key_query_matches_only_the_exact_name() {
        let key = Key::raw("/a/b");
        let query = single_key_query(key.clone());
        assert_eq!((&query.prefix, query.limit), (&key, 1));
        assert!(query.separator.is_empty(), "no folder hides it");
        let revision_in = |names: &[&str]| {
            let entries = names.iter().map(|name| sample::key_entry(name)).collect();
            entry_of(sample::key_page(entries, None), &key).map(|meta| meta.mod_revision)
        };
        assert_eq!(revision_in(&["/a/b"]), Some(JsonU64(5)));
        assert_eq!(revision_in(&["/a/b2"]), None, "it went, and what comes next is another one");
    }
}
