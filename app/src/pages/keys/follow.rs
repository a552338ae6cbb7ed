//! Changes as they come. Invariant: they come over the tab's one stream; what was missed is said and never filled in.

use super::{browser::Browser, detail::Opened, history::first_words, location::folder_of};
use crate::{
    components::{
        badge::{Tone, badge},
        button::{Button, Look},
        field::{CheckBox, Field},
        icon::Icon,
        keyed::keyed,
    },
    data::{Boxed, memo},
    format,
    live::{Link, Live, Watched},
};
use leptos::prelude::*;
use quorate_domain::{
    Action,
    keys::{Key, KeyChange, KeyNews},
    live::LiveMessage,
    wide::Wide,
};

/// Changes kept; older ones are in the history of their key.
const KEPT: usize = 1000;
/// Changes on the screen at once.
const SHOWN: usize = 200;

/// One entry of the list.
#[derive(Clone, Debug, PartialEq)]
enum Entry {
    Change(KeyChange),
    /// Changes that nobody will tell.
    Missed(String),
}

/// All that was heard.
#[derive(Clone, Debug, Default, PartialEq)]
struct Heard {
    /// Newest first, each with its number.
    entries: Vec<(u64, Entry)>,
    count: u64,
    revision: Wide,
    problem: String,
}

impl Heard {
    fn push(&mut self, entry: Entry) {
        self.count += 1;
        self.entries.insert(0, (self.count, entry));
    }

    /// Takes news in; what comes again after a break is left out.
    fn take(&mut self, news: KeyNews) {
        if !news.missed.is_empty() {
            self.push(Entry::Missed(news.missed));
        }
        for change in news.changes {
            if change.revision > self.revision || !self.told(&change) {
                self.push(Entry::Change(change));
            }
        }
        self.entries.truncate(KEPT);
        self.revision = self.revision.max(news.revision);
        self.problem = news.problem;
    }

    /// Whether this was heard. A revision alone says little: what one transaction or deletion changes can come in many parts.
    fn told(&self, change: &KeyChange) -> bool {
        let same = |other: &KeyChange| (other.revision, &other.key) == (change.revision, &change.key);
        self.entries.iter().any(|(_, entry)| matches!(entry, Entry::Change(other) if same(other)))
    }

    /// The stream was opened anew.
    fn reopen(&mut self) {
        let words = format!("Watch interrupted after rev {}: changes may be missing", format::count(self.revision.0));
        let gap = Entry::Missed(words);
        // It may have been opened for something else meanwhile, and then for this again: that is one gap.
        let told = self.entries.first().is_some_and(|(_, newest)| *newest == gap);
        if self.revision != Wide(0) && !told {
            self.push(gap);
        }
    }
}

/// Whether a filter lets an entry through.
fn lets_through(entry: &Entry, text: &str) -> bool {
    let text = text.trim().to_lowercase();
    match entry {
        Entry::Missed(_) => true,
        Entry::Change(change) => {
            text.is_empty()
                || [change.key.to_string(), change.text.clone()].iter().any(|t| t.to_lowercase().contains(&text))
        }
    }
}

/// The tab.
pub(super) fn tab(opened: Opened) -> AnyView {
    let folder = RwSignal::new(false);
    let (browser, key) = (opened.browser, opened.name());
    let separator = browser.place.with_untracked(|place| place.separator.clone());
    let around = folder_of(&key, &separator);
    let words = if around.is_empty() {
        "Watch all keys in the cluster".to_owned()
    } else {
        format!("Watch all keys under {around}")
    };
    let whole = browser.rights.may(Action::ReadValues, &around);
    let whole = whole.then(|| view! { <CheckBox label=words name="whole_folder" value=folder/> });
    let here = Signal::stored(true);
    let list = move || match folder.get() {
        true => followed(browser, around.clone(), here, true),
        false => followed(browser, key.clone(), here, false),
    };
    view! {
        {whole}
        {move || list()}
    }
    .into_any()
}

/// Changes of a folder as they come, in place of a chosen key. While one is shown they are still heard of, unless its own changes are.
pub(super) fn folder(browser: Browser, watching: RwSignal<Option<Key>>, folder: Key) -> AnyView {
    let end = Callback::new(move |()| watching.set(None));
    let here = Signal::derive(move || browser.chosen.with(Option::is_none));
    let name = match folder.is_empty() {
        true => "all keys".into_any(),
        false => view! { <bdi><code>{folder.to_string()}</code></bdi> }.boxed(),
    };
    view! {
        <div class="key-back"><Button label="← All keys" look=Look::Bare on_press=end/></div>
        <div class="key-title">
            <h2>"Changes to "{name}</h2>
            <div class="watch-end"><Button label="Stop watching" on_press=end/></div>
        </div>
        {followed(browser, folder, here, true)}
    }
    .boxed()
}

/// What happens below `prefix`, as long as somebody is `here`; only to that key itself unless `all`.
fn followed(browser: Browser, prefix: Key, here: Signal<bool>, all: bool) -> AnyView {
    let (live, cluster) = (Live::get(), browser.cluster());
    let heard = RwSignal::new(Heard::default());
    let frozen = RwSignal::new(None::<Heard>);
    let (of, below) = (cluster.clone(), prefix.clone());
    let reconnected = move || heard.update(Heard::reopen);
    live.subscribe(reconnected, move |message| match message {
        LiveMessage::Keys { cluster, mut news } if cluster == of && news.prefix == below => {
            if !all {
                news.changes.retain(|change| change.key == below);
            }
            heard.update(|heard| heard.take(news));
        }
        _ => {}
    });
    let watched = Watched::Keys(cluster, prefix);
    Effect::new(move |_| {
        if here.get() {
            live.watch(watched.clone());
        }
    });
    let text = RwSignal::new(String::new());
    let shown = memo(move || {
        let through = |heard: &Heard| -> Vec<(u64, Entry)> {
            let wanted = text.read();
            heard.entries.iter().filter(|(_, entry)| lets_through(entry, &wanted)).take(SHOWN).cloned().collect()
        };
        frozen.with(|frozen| frozen.as_ref().map(through)).unwrap_or_else(|| heard.with(through))
    });
    let status = memo(move || {
        let waiting = frozen.with(|f| f.as_ref().map(|f| heard.with(|h| h.count) - f.count));
        heard.with(|heard| status_words(live.link(), heard, waiting))
    });
    let paused = Signal::derive(move || frozen.with(Option::is_some));
    let pause = Callback::new(move |()| {
        frozen.set(if frozen.with_untracked(Option::is_some) { None } else { Some(heard.get_untracked()) });
    });
    view! {
        <div class="watch-tools">
            <Field label="Filter" name="watch_text" value=text/>
            <Button label=Signal::derive(move || if paused.get() { "Resume" } else { "Pause" }.to_owned()) on_press=pause/>
        </div>
        <p class="muted" role="status">{move || status.get()}</p>
        <ol class="watch" tabindex="0" aria-label="Changes, newest first">
            {keyed(move || shown.get(), |(number, _)| number.to_string(), move |(_, entry)| entry_view(entry, all.then_some(browser)))}
        </ol>
    }
    .into_any()
}

fn status_words(link: Link, heard: &Heard, waiting: Option<u64>) -> String {
    let number = |n: u64| format::plural(usize::try_from(n).unwrap_or(usize::MAX), "change");
    match (waiting, link) {
        (Some(0), _) => "Paused".to_owned(),
        (Some(n), _) => format!("Paused, {} since pausing", number(n)),
        (None, _) if !heard.problem.is_empty() => format!("Watch interrupted: {}", heard.problem),
        (None, Link::Live | Link::Outdated) if heard.revision == Wide(0) => "Starting watch…".to_owned(),
        (None, Link::Live | Link::Outdated) => {
            format!("Watching; up to date at rev {}", format::count(heard.revision.0))
        }
        (None, _) => "Not connected to the console".to_owned(),
    }
}

/// With the name of its key where there are several, which leads to it.
fn entry_view(entry: &Entry, named: Option<Browser>) -> AnyView {
    match entry {
        Entry::Missed(words) => {
            view! { <li class="watch-missed tone-risk">{Icon::Risk.view()}<span>{words.clone()}</span></li> }.boxed()
        }
        Entry::Change(change) => change_view(change, named),
    }
}

fn change_view(change: &KeyChange, named: Option<Browser>) -> AnyView {
    let what = match change.deleted {
        true => badge(Tone::Quiet, "deleted".into()),
        false => badge(Tone::Info, if change.meta.version.0 == 1 { "created" } else { "changed" }.into()),
    };
    let name = named.map(|browser| {
        let key = StoredValue::new(change.key.clone());
        view! {
            <button type="button" class="watch-key" on:click=move |_| browser.choose(Some(key.get_value()))>
                <bdi>{change.key.to_string()}</bdi>
            </button>
        }
        .boxed()
    });
    let before = change
        .before
        .as_ref()
        .filter(|text| !text.is_empty())
        .map(|text| view! { <span class="muted">"was "<code>{first_words(text)}</code></span> }.boxed());
    let now = (!change.deleted && !change.text.is_empty())
        .then(|| view! { <code>{first_words(&change.text)}</code> }.boxed());
    view! {
        <li class="watch-line">
            <span class="muted">{format!("rev {}", format::count(change.revision.0))}</span>
            <span>{what}</span>
            <div>{name}{now}{before}</div>
        </li>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    fn news(revisions: &[u64], missed: &str) -> KeyNews {
        KeyNews {
            prefix: Key::raw("/a"),
            changes: revisions.iter().map(|revision| sample::key_change("/a", *revision)).collect(),
            revision: Wide(revisions.last().copied().unwrap_or(1)),
            missed: missed.into(),
            problem: String::new(),
        }
    }

    #[test]
    fn changes_come_newest_first_and_never_twice() {
        let mut heard = Heard::default();
        heard.take(news(&[5, 6], ""));
        heard.take(news(&[6, 7], ""));
        let revisions: Vec<u64> = heard
            .entries
            .iter()
            .map(|(_, entry)| match entry {
                Entry::Change(change) => change.revision.0,
                Entry::Missed(_) => 0,
            })
            .collect();
        assert_eq!(revisions, [7, 6, 5]);
        let rest =
            KeyNews { changes: vec![sample::key_change("/b", 7), sample::key_change("/a", 7)], ..news(&[7], "") };
        heard.take(rest);
        assert_eq!(heard.entries.len(), 4, "the rest of one revision comes in another message");
    }

    #[test]
    fn what_was_missed_stands_where_it_is_missing_and_no_filter_hides_it() {
        let mut heard = Heard::default();
        heard.take(news(&[5], ""));
        heard.take(news(&[9], "rev 6 to 8 were compacted"));
        assert_eq!(heard.entries[1].1, Entry::Missed("rev 6 to 8 were compacted".into()));
        assert!(lets_through(&heard.entries[1].1, "nothing like it"));
        assert!(!lets_through(&heard.entries[0].1, "nothing like it"));
        assert!(lets_through(&heard.entries[0].1, "VALUE 9"));
    }

    #[test]
    fn the_status_says_whether_changes_come() {
        let mut heard = Heard::default();
        heard.reopen();
        assert!(heard.entries.is_empty(), "nothing was heard, so nothing was missed");
        assert_eq!(status_words(Link::Live, &heard, None), "Starting watch…");
        heard.take(news(&[5], ""));
        assert_eq!(status_words(Link::Live, &heard, None), "Watching; up to date at rev 5");
        assert_eq!(status_words(Link::Live, &heard, Some(1)), "Paused, 1 change since pausing");
        heard.problem = "no leader".into();
        assert!(status_words(Link::Live, &heard, None).ends_with("no leader"));
        heard.reopen();
        heard.reopen();
        assert!(matches!(&heard.entries[0].1, Entry::Missed(_)));
        assert_eq!(heard.entries.len(), 2, "one gap is told once");
    }
}
