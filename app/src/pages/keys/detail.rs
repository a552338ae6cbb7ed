//! The chosen key: four ways to look at it, and what can be done with it. Invariant: whoever may not read this key's value sees name and
//! numbers, and who may instead, and the console is not asked for it; a tab asks when it is opened and not before.

use super::{
    browser::{Browser, Done},
    delete_key,
    editor::{self, Draft},
    everywhere,
    facts::{facts, title},
    follow, gone, history, move_key, value,
};
use crate::{
    clock::Clock,
    components::{
        badge::{Tone, badge},
        button::{Button, Look},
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
    keys::{EditAnswer, Form, Key, KeyMeta, KeyPage, KeyQuery, ValueQuery, ValueView},
    wide::Wide,
};

/// What is shown of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tab {
    Value,
    History,
    Watch,
    Everywhere,
}

impl Tab {
    const ALL: [(Tab, &'static str); 4] =
        [(Tab::Value, "Value"), (Tab::History, "History"), (Tab::Watch, "Watch"), (Tab::Everywhere, "All members")];

    /// Whether it says anything of a snapshot, which never changes and has no members.
    fn of_snapshots(self) -> bool {
        matches!(self, Self::Value | Self::History)
    }
}

/// A key that is open.
#[derive(Clone, Copy)]
pub(super) struct Opened {
    pub(super) browser: Browser,
    pub(super) key: StoredValue<Key>,
    pub(super) tab: RwSignal<Tab>,
    /// Its value as it was read last.
    pub(super) view: RwSignal<Option<ValueView>>,
    /// What the list said of it last, for whoever may not read its value.
    listed: RwSignal<Option<KeyMeta>>,
    /// It was not there when it was read last.
    pub(super) gone: RwSignal<bool>,
    /// When that was.
    read_at: RwSignal<Timestamp>,
    pub(super) form: RwSignal<Option<Form>>,
    pub(super) all: RwSignal<bool>,
    pub(super) reveal: RwSignal<bool>,
    pub(super) task: Task,
    /// What is typed over it.
    pub(super) draft: RwSignal<Option<Draft>>,
    clock: Clock,
}

impl Opened {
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
        self.key.try_with_value(|key| self.browser.shows(key)) == Some(true)
    }

    /// Whether `action` may be done with it.
    pub(super) fn may(self, action: Action) -> bool {
        self.key.with_value(|key| self.browser.rights.may(action, key))
    }

    /// Reads the value as it is to be shown now, where it may be read: asking for another one would be a denial in the audit trail.
    pub(super) fn read(self) {
        if !self.may(Action::ReadValues) {
            // Whoever deletes it must have seen it.
            if self.may(Action::DeleteKeys) {
                self.look_up();
            }
            return;
        }
        let query = ValueQuery {
            key: self.name(),
            revision: None,
            // Decodes Kubernetes objects. A value that has no YAML form gets the detected one.
            form: self.form.get_untracked().or(Some(Form::Yaml)),
            all: self.all.get_untracked(),
            reveal: self.reveal.get_untracked(),
        };
        self.task.run(move || {
            let query = query.clone();
            async move {
                let answer = rpc::keys::value(self.browser.cluster(), query).await;
                // The page may show another key by now.
                let gone = matches!(&answer, Err(AppError(problem)) if is_missing(problem));
                if self.gone.try_set(gone).is_some() || gone {
                    return Ok(());
                }
                let (view, now) = (answer?, self.clock);
                let _ = self.read_at.try_set(untrack(move || now.now()));
                let _ = self.view.try_set(Some(view));
                Ok(())
            }
        });
    }

    /// Asks the list for it: a search or a link may have led to a key that no row shows.
    fn look_up(self) {
        let key = self.name();
        self.task.run(move || {
            let key = key.clone();
            async move {
                let page = rpc::keys::keys_page(self.browser.cluster(), alone(key.clone())).await?;
                let found = entry_of(page, &key);
                let missing = found.is_none();
                // The page may show another key by now.
                if self.listed.try_set(found).is_none() && missing {
                    return Err(AppError(Problem::new(ProblemKind::NotFound, "Key not found")));
                }
                Ok(())
            }
        });
    }

    /// What is known of it: from its value, or from the list.
    pub(super) fn meta(self) -> Option<KeyMeta> {
        let seen = self.view.with(|view| view.as_ref().map(|view| view.meta.clone()));
        let row = || self.browser.tree.with(|tree| self.key.with_value(|key| tree.entry(key)?.meta.clone()));
        seen.or_else(|| row().into_iter().chain(self.listed.get()).max_by_key(|meta| meta.mod_revision))
    }

    /// The revision that a change must still find; 0 for a key that is gone.
    pub(super) fn seen(self) -> Wide {
        let there = !self.gone.get_untracked();
        let known = untrack(move || self.meta()).filter(|_| there);
        known.map_or(Wide(0), |meta| meta.mod_revision)
    }

    /// After a change of `key` that was done: reads it again, everywhere. What is typed over it stays: its save finds the change.
    pub(super) fn done(self, key: &Key, words: String, answer: &EditAnswer) {
        let words = if answer.note.is_empty() { words } else { format!("{words} {}", answer.note) };
        let browser = self.browser;
        browser.done.set(Some(Done { words, undo: answer.undo.clone(), key: key.clone() }));
        browser.changed(key);
    }

    /// Seconds until the lease ends, now.
    pub(super) fn ttl(self) -> Option<i64> {
        let ttl = self.view.with(|view| view.as_ref()?.ttl)?;
        Some(left_of(ttl, self.read_at.get(), self.clock.now()))
    }
}

/// The seconds that are left at `now` of those that a lease had when it was read; never less than none.
fn left_of(ttl: i64, read_at: Timestamp, now: Timestamp) -> i64 {
    let passed = i64::try_from(now.since(read_at) / 1000).unwrap_or(i64::MAX);
    ttl.saturating_sub(passed).max(0)
}

/// Whether it is the key that is not there. Of a cluster that nobody knows and a snapshot that was closed nothing is said at the key.
pub(super) fn is_missing(problem: &Problem) -> bool {
    problem.kind == ProblemKind::NotFound && problem.message_for("key").is_some()
}

/// The question for a list that begins with `key`, if it is there.
fn alone(key: Key) -> KeyQuery {
    KeyQuery { prefix: key, separator: Key::default(), after: None, revision: None, limit: 1, descending: false }
}

/// What a list says of `key`; none where it does not have it.
fn entry_of(page: KeyPage, key: &Key) -> Option<KeyMeta> {
    page.entries.into_iter().find(|entry| entry.name == *key)?.meta
}

/// The chosen key.
pub(super) fn detail(browser: Browser, key: Key) -> AnyView {
    let opened = Opened {
        browser,
        key: StoredValue::new(key.clone()),
        tab: RwSignal::new(Tab::Value),
        view: RwSignal::new(None),
        listed: RwSignal::new(None),
        gone: RwSignal::new(false),
        read_at: RwSignal::new(Timestamp(0)),
        form: RwSignal::new(None),
        all: RwSignal::new(false),
        reveal: RwSignal::new(false),
        task: Task::new(),
        draft: RwSignal::new(None),
        clock: Clock::get(),
    };
    let readable = opened.may(Action::ReadValues);
    Effect::new(move |_| {
        browser.changes.track();
        // What was deleted or renamed here is shown no more, and not asked for.
        if browser.chosen.with_untracked(|chosen| opened.key.with_value(|key| chosen.as_ref() == Some(key))) {
            opened.read();
        }
    });
    // Somebody else deleted it or made it anew: the list beside it shows that, too.
    Effect::new(move |before: Option<bool>| {
        let gone = opened.gone.get();
        if before.is_some_and(|before| before != gone) {
            browser.look_around(&opened.name());
        }
        gone
    });
    Effect::new(move |_| browser.unsaved.set(opened.draft.with(|draft| draft.as_ref().is_some_and(Draft::differs))));
    let tab = opened.tab;
    let body = move || match tab.get() {
        _ if !readable => names_only(opened),
        Tab::Value => value_tab(opened),
        Tab::History => history::tab(opened),
        Tab::Watch => follow::tab(opened),
        Tab::Everywhere => everywhere::tab(opened),
    };
    // What is typed over a key that is gone says so itself, once it is saved.
    let gone = memo(move || opened.gone.get() && opened.draft.with(Option::is_none));
    let back = Callback::new(move |()| browser.choose(None));
    view! {
        <div class="key-back"><Button label="← All keys" look=Look::Bare on_press=back/></div>
        {title(key)}
        {facts(opened)}
        {move || gone.get().then(|| gone::note(opened))}
        {readable.then(|| tabs(tab, browser))}
        <div class="key-body">{move || body()}</div>
    }
    .boxed()
}

fn names_only(opened: Opened) -> AnyView {
    let rights = opened.browser.rights;
    let why = if rights.ruled() {
        format!("{}. Ask an admin for access to this key.", rights.allowed(Action::ReadValues))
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
                <p>{why}</p>
            </div>
        </div>
        <ProblemBox problem=opened.task.problem/>
        {opened.may(Action::DeleteKeys).then(|| actions(opened))}
    }
    .boxed()
}

fn tabs(tab: RwSignal<Tab>, browser: Browser) -> AnyView {
    let button = move |(this, label): (Tab, &'static str)| {
        let here = move || tab.get() == this;
        // Leaving the value does not lose what was typed there: the draft belongs to the key.
        view! {
            <button
                type="button"
                class="tab"
                aria-current=move || here().then_some("true")
                on:click=move |_| tab.set(this)
            >
                {label}
            </button>
        }
        .boxed()
    };
    let snapshot = browser.snapshot().is_some();
    let unsaved = move || browser.unsaved.get().then(|| badge(Tone::Risk, "unsaved".into()));
    view! {
        <div class="tabs key-tabs" role="group" aria-label="Key views">
            {Tab::ALL.into_iter().filter(|(tab, _)| !snapshot || tab.of_snapshots()).map(button).collect_view()}
            <span>{move || unsaved()}</span>
        </div>
    }
    .boxed()
}

fn value_tab(opened: Opened) -> AnyView {
    let there = memo(move || opened.view.with(Option::is_some));
    let editing = memo(move || opened.draft.with(Option::is_some));
    let gone = memo(move || opened.gone.get());
    let shown = move || match (there.get(), editing.get()) {
        (true, true) => editor::editor(opened),
        // What there is to say and to do is said above.
        _ if gone.get() => ().into_any(),
        (true, false) => view! { {value::value(opened)} {actions(opened)} }.into_any(),
        (false, _) if opened.task.problem.with(Option::is_some) => ().into_any(),
        (false, _) => view! { <p class="muted" aria-busy="true">"Loading…"</p> }.boxed(),
    };
    view! {
        <ProblemBox problem=opened.task.problem/>
        {move || shown()}
    }
    .boxed()
}

/// Edit, rename or copy, delete, as far as each may be done with this key.
fn actions(opened: Opened) -> AnyView {
    let readable = opened.may(Action::ReadValues);
    let masked = memo(move || opened.view.with(|view| view.as_ref().is_some_and(|view| view.masked)));
    let deleting = RwSignal::new(false);
    let moving = RwSignal::new(false);
    let task = Task::new();
    let edit = Callback::new(move |()| editor::begin(opened, task));
    let again = Callback::new(move |()| opened.read());
    let write = (readable && opened.may(Action::WriteKeys))
        .then(|| view! { <Button label="Edit" look=Look::Primary busy=task.busy disabled=masked on_press=edit/> });
    // The copy may have a name that may be written where this one may not.
    let copy = (readable && opened.browser.rights.write)
        .then(|| view! { <Button label="Rename or copy" on_press=Callback::new(move |()| moving.set(true))/> });
    let again = view! { <Button label="Refresh" look=Look::Bare busy=opened.task.busy on_press=again/> };
    let unseen = memo(move || opened.meta().is_none());
    let delete = opened.may(Action::DeleteKeys).then(|| {
        let ask = Callback::new(move |()| deleting.set(true));
        view! { <Button label="Delete" look=Look::Danger disabled=unseen on_press=ask/> }
    });
    let take = opened.browser.snapshot().map(|_| {
        let take = Callback::new(move |()| opened.browser.taking.set(Some((opened.name(), true))));
        view! { <Button label="Restore this key…" look=Look::Primary on_press=take/> }
    });
    view! {
        <div class="form-actions key-actions">
            {take}
            {write}
            {copy}
            {delete}
            {again}
        </div>
        <ProblemBox problem=task.problem/>
        {delete_key::dialog(opened, deleting, task)}
        {move_key::dialog(opened, moving)}
    }
    .boxed()
}

/// Somebody else was faster.
pub(super) fn too_late(what: &str, next: &str) -> AppError {
    let title = format!("The key was modified concurrently: {what}");
    AppError(Problem::new(ProblemKind::Conflict, title).with_detail(next))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn a_lease_has_what_is_left_since_it_was_read() {
        let left = |ttl, now| left_of(ttl, Timestamp(10_000), Timestamp(now));
        assert_eq!((left(27, 10_999), left(27, 12_500), left(27, 99_000)), (27, 25, 0));
        assert_eq!(left(27, 5000), 27, "two clocks give it no more");
        assert_eq!(left(-1, 10_000), 0, "it has ended");
    }

    #[test]
    fn only_a_key_that_is_not_there_is_called_gone() {
        let missing = Problem { kind: ProblemKind::NotFound, ..Problem::field("key", "There is no key /a") };
        assert!(is_missing(&missing));
        assert!(!is_missing(&Problem::new(ProblemKind::NotFound, "There is no cluster c-1")));
        assert!(!is_missing(&Problem::field("key", "Give the key")));
    }

    #[test]
    fn a_key_that_no_row_shows_is_found_by_its_whole_name() {
        let key = Key::raw("/a/b");
        let query = alone(key.clone());
        assert_eq!((&query.prefix, query.limit), (&key, 1));
        assert!(query.separator.is_empty(), "no folder hides it");
        let found = |names: &[&str]| {
            let entries = names.iter().map(|name| sample::key_entry(name)).collect();
            entry_of(sample::key_page(entries, None), &key).map(|meta| meta.mod_revision)
        };
        assert_eq!(found(&["/a/b"]), Some(Wide(5)));
        assert_eq!(found(&["/a/b2"]), None, "it went, and what comes next is another one");
    }
}
