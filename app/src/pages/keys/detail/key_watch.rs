//! Watches a key or prefix and lists its changes live. Changes arrive on the browser tab's event stream. Missed changes
//! are shown as a gap and are never backfilled.

use super::history::rows::preview;
use super::selected_key::SelectedKey;
use crate::components::display::{Icon, Tone, badge};
use crate::components::forms::{Button, ButtonVariant, CheckBox, Field};
use crate::components::keyed;
use crate::data::{BoxedView, memo};
use crate::format;
use crate::live::{LiveStore, StreamState, Subscription};
use crate::pages::keys::browser::KeyBrowser;
use crate::pages::keys::location::Selection;
use crate::pages::keys::location::folder_of;
use leptos::prelude::*;
use quorate_domain::Action;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{Key, KeyChange, KeyWatchEvents};
use quorate_domain::live::LiveMessage;

/// The maximum number of entries in memory. Older changes are in the key's history.
const MAX_BUFFERED_ENTRIES: usize = 1000;
const MAX_VISIBLE_ENTRIES: usize = 200;

#[derive(Clone, Debug, PartialEq)]
enum WatchEntry {
    Change(KeyChange),
    /// A gap in the changes, with its explanation.
    Gap(String),
}

/// The changes received so far.
#[derive(Clone, Debug, Default, PartialEq)]
struct WatchLog {
    /// The entries, newest first, each with a sequence number.
    entries: Vec<(u64, WatchEntry)>,
    count: u64,
    revision: JsonU64,
    problem: String,
}

impl WatchLog {
    fn push(&mut self, entry: WatchEntry) {
        self.count += 1;
        self.entries.insert(0, (self.count, entry));
    }

    /// Adds a batch of changes. Skips duplicates, which are sent again after a reconnect.
    fn append(&mut self, batch: KeyWatchEvents) {
        if !batch.missed.is_empty() {
            self.push(WatchEntry::Gap(batch.missed));
        }
        for change in batch.changes {
            if change.revision > self.revision || !self.contains(&change) {
                self.push(WatchEntry::Change(change));
            }
        }
        self.entries.truncate(MAX_BUFFERED_ENTRIES);
        self.revision = self.revision.max(batch.revision);
        self.problem = batch.problem;
    }

    /// Whether this change is already in the log. The revision alone is not enough, because one transaction or range
    /// deletion can arrive in several batches.
    fn contains(&self, change: &KeyChange) -> bool {
        let same = |other: &KeyChange| (other.revision, &other.key) == (change.revision, &change.key);
        self.entries.iter().any(|(_, entry)| matches!(entry, WatchEntry::Change(other) if same(other)))
    }

    /// Records a gap after the event stream has reconnected.
    fn mark_reconnected(&mut self) {
        let message = format!("Watch interrupted after rev {}: changes may be missing", format::count(self.revision.0));
        let gap = WatchEntry::Gap(message);
        // The stream may reconnect several times without new changes, for example for another watch. Record only one
        // gap.
        let already_recorded = self.entries.first().is_some_and(|(_, newest)| *newest == gap);
        if self.revision != JsonU64(0) && !already_recorded {
            self.push(gap);
        }
    }
}

/// Whether an entry matches the filter text. Gaps always match.
fn matches_filter(entry: &WatchEntry, text: &str) -> bool {
    let text = text.trim().to_lowercase();
    match entry {
        WatchEntry::Gap(_) => true,
        WatchEntry::Change(change) => {
            text.is_empty()
                || [change.key.to_string(), change.text.clone()].iter().any(|t| t.to_lowercase().contains(&text))
        }
    }
}

pub(crate) fn tab(selected: SelectedKey) -> AnyView {
    let watch_folder = RwSignal::new(false);
    let (browser, key) = (selected.browser, selected.name());
    let separator = browser.location.with_untracked(|location| location.separator.clone());
    let parent = folder_of(&key, &separator);
    let label = if parent.is_empty() {
        "Watch all keys in the cluster".to_owned()
    } else {
        format!("Watch all keys under {parent}")
    };
    let folder_option = browser.permissions.may(Action::ReadValues, &parent);
    let folder_option = folder_option.then(|| view! { <CheckBox label=label name="whole_folder" value=watch_folder/> });
    let is_visible = Signal::stored(true);
    let list = move || match watch_folder.get() {
        true => watch_list(browser, parent.clone(), is_visible, true),
        false => watch_list(browser, key.clone(), is_visible, false),
    };
    view! {
        {folder_option}
        {move || list()}
    }
    .into_any()
}

/// Shows a folder's live changes in the detail pane. The watch continues while a key is selected, unless that key's
/// Watch tab replaces it.
pub(crate) fn folder_watch(browser: KeyBrowser, watching: RwSignal<Option<Key>>, folder: Key) -> AnyView {
    let stop = Callback::new(move |()| watching.set(None));
    let is_visible = Signal::derive(move || browser.selected_key.with(Option::is_none));
    let name = match folder.is_empty() {
        true => "all keys".into_any(),
        false => view! { <bdi><code>{folder.to_string()}</code></bdi> }.boxed(),
    };
    view! {
        <div class="key-back"><Button label="← All keys" variant=ButtonVariant::Bare on_press=stop/></div>
        <div class="key-title">
            <h2>"Changes to "{name}</h2>
            <div class="watch-end"><Button label="Stop watching" on_press=stop/></div>
        </div>
        {watch_list(browser, folder, is_visible, true)}
    }
    .boxed()
}

/// Lists the changes under `prefix`, and starts the watch whenever `is_visible` becomes true. Unless `recursive` is
/// set, only the exact key is listed.
fn watch_list(browser: KeyBrowser, prefix: Key, is_visible: Signal<bool>, recursive: bool) -> AnyView {
    let (live, cluster) = (LiveStore::get(), browser.cluster());
    let log = RwSignal::new(WatchLog::default());
    let paused_log = RwSignal::new(None::<WatchLog>);
    let (watched_cluster, watched_prefix) = (cluster.clone(), prefix.clone());
    let reconnected = move || log.update(WatchLog::mark_reconnected);
    live.subscribe(reconnected, move |message| match message {
        LiveMessage::Keys { cluster, news: mut batch }
            if cluster == watched_cluster && batch.prefix == watched_prefix =>
        {
            if !recursive {
                batch.changes.retain(|change| change.key == watched_prefix);
            }
            log.update(|log| log.append(batch));
        }
        _ => {}
    });
    let watched = Subscription::Keys(cluster, prefix);
    Effect::new(move |_| {
        if is_visible.get() {
            live.subscribe_to_topic(watched.clone());
        }
    });
    let text = RwSignal::new(String::new());
    let visible = memo(move || {
        let apply_filter = |log: &WatchLog| -> Vec<(u64, WatchEntry)> {
            let filter_text = text.read();
            log.entries
                .iter()
                .filter(|(_, entry)| matches_filter(entry, &filter_text))
                .take(MAX_VISIBLE_ENTRIES)
                .cloned()
                .collect()
        };
        paused_log.with(|paused_log| paused_log.as_ref().map(apply_filter)).unwrap_or_else(|| log.with(apply_filter))
    });
    let status = memo(move || {
        let received_while_paused = paused_log.with(|f| f.as_ref().map(|f| log.with(|h| h.count) - f.count));
        log.with(|log| status_text(live.state(), log, received_while_paused))
    });
    let paused = Signal::derive(move || paused_log.with(Option::is_some));
    let pause = Callback::new(move |()| {
        paused_log.set(if paused_log.with_untracked(Option::is_some) { None } else { Some(log.get_untracked()) });
    });
    view! {
        <div class="watch-tools">
            <Field label="Filter" name="watch_text" verbatim=true value=text/>
            <Button label=Signal::derive(move || if paused.get() { "Resume" } else { "Pause" }.to_owned()) on_press=pause/>
        </div>
        <p class="muted" role="status">{move || status.get()}</p>
        <ol class="watch" tabindex="0" aria-label="Changes, newest first">
            {keyed(move || visible.get(), |(number, _)| number.to_string(), move |(_, entry)| entry_view(entry, recursive.then_some(browser)))}
        </ol>
    }
    .into_any()
}

fn status_text(stream_state: StreamState, log: &WatchLog, received_while_paused: Option<u64>) -> String {
    let number = |n: u64| format::plural(usize::try_from(n).unwrap_or(usize::MAX), "change");
    match (received_while_paused, stream_state) {
        (Some(0), _) => "Paused".to_owned(),
        (Some(n), _) => format!("Paused, {} since pausing", number(n)),
        (None, _) if !log.problem.is_empty() => format!("Watch interrupted: {}", log.problem),
        (None, StreamState::Live | StreamState::Outdated) if log.revision == JsonU64(0) => "Starting watch…".to_owned(),
        (None, StreamState::Live | StreamState::Outdated) => {
            format!("Watching; up to date at rev {}", format::count(log.revision.0))
        }
        (None, _) => "Not connected to the console".to_owned(),
    }
}

/// Renders a change or a gap. If `link_browser` is set, a change shows its key as a button that selects the key.
fn entry_view(entry: &WatchEntry, link_browser: Option<KeyBrowser>) -> AnyView {
    match entry {
        WatchEntry::Gap(message) => {
            view! { <li class="watch-missed tone-risk">{Icon::Risk.view()}<span>{message.clone()}</span></li> }.boxed()
        }
        WatchEntry::Change(change) => change_view(change, link_browser),
    }
}

fn change_view(change: &KeyChange, link_browser: Option<KeyBrowser>) -> AnyView {
    let kind = match change.deleted {
        true => badge(Tone::Quiet, "deleted".into()),
        false => badge(Tone::Info, if change.meta.version.0 == 1 { "created" } else { "changed" }.into()),
    };
    let name = link_browser.map(|browser| {
        let key = StoredValue::new(change.key.clone());
        view! {
            <button type="button" class="watch-key" on:click=move |_| browser.select(Selection::Key(key.get_value()))>
                <bdi>{change.key.to_string()}</bdi>
            </button>
        }
        .boxed()
    });
    let before = change
        .before
        .as_ref()
        .filter(|text| !text.is_empty())
        .map(|text| view! { <span class="muted">"was "<code>{preview(text)}</code></span> }.boxed());
    let value =
        (!change.deleted && !change.text.is_empty()).then(|| view! { <code>{preview(&change.text)}</code> }.boxed());
    view! {
        <li class="watch-line">
            <span class="muted">{format!("rev {}", format::count(change.revision.0))}</span>
            <span>{kind}</span>
            <div>{name}{value}{before}</div>
        </li>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    fn batch(revisions: &[u64], missed: &str) -> KeyWatchEvents {
        KeyWatchEvents {
            prefix: Key::raw("/a"),
            changes: revisions.iter().map(|revision| sample::key_change("/a", *revision)).collect(),
            revision: JsonU64(revisions.last().copied().unwrap_or(1)),
            missed: missed.into(),
            problem: String::new(),
        }
    }

    #[test]
    fn lists_changes_newest_first_without_duplicates() {
        let mut log = WatchLog::default();
        log.append(batch(&[5, 6], ""));
        log.append(batch(&[6, 7], ""));
        let revisions: Vec<u64> = log
            .entries
            .iter()
            .map(|(_, entry)| match entry {
                WatchEntry::Change(change) => change.revision.0,
                WatchEntry::Gap(_) => 0,
            })
            .collect();
        assert_eq!(revisions, [7, 6, 5]);
        let rest = KeyWatchEvents {
            changes: vec![sample::key_change("/b", 7), sample::key_change("/a", 7)],
            ..batch(&[7], "")
        };
        log.append(rest);
        assert_eq!(log.entries.len(), 4, "one revision can span several batches");
    }

    #[test]
    fn missed_events_notice_keeps_its_position_and_is_never_filtered_out() {
        let mut log = WatchLog::default();
        log.append(batch(&[5], ""));
        log.append(batch(&[9], "rev 6 to 8 were compacted"));
        assert_eq!(log.entries[1].1, WatchEntry::Gap("rev 6 to 8 were compacted".into()));
        assert!(matches_filter(&log.entries[1].1, "nothing like it"));
        assert!(!matches_filter(&log.entries[0].1, "nothing like it"));
        assert!(matches_filter(&log.entries[0].1, "VALUE 9"));
    }

    #[test]
    fn status_text_describes_each_state_of_the_watch() {
        let mut log = WatchLog::default();
        log.mark_reconnected();
        assert!(log.entries.is_empty(), "no gap before the first batch");
        assert_eq!(status_text(StreamState::Live, &log, None), "Starting watch…");
        log.append(batch(&[5], ""));
        assert_eq!(status_text(StreamState::Live, &log, None), "Watching; up to date at rev 5");
        assert_eq!(status_text(StreamState::Live, &log, Some(1)), "Paused, 1 change since pausing");
        log.problem = "no leader".into();
        assert!(status_text(StreamState::Live, &log, None).ends_with("no leader"));
        log.mark_reconnected();
        log.mark_reconnected();
        assert!(matches!(&log.entries[0].1, WatchEntry::Gap(_)));
        assert_eq!(log.entries.len(), 2, "repeated reconnects record one gap");
    }
}
