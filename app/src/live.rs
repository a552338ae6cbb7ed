//! What this tab knows of the world right now: the page's HTML seeds it, one event stream keeps it.
//!
//! Invariant: there is one EventSource a tab (`live::stream`), closed while the tab is hidden; a cluster's view is
//! replaced whole, and each cell on screen is a memo of its own part, so that only what changed is rendered again.
//! Rules that need no browser (which view is newer, when one is stale) are plain functions, tested here.

mod backups;
mod message;
mod stream;

use crate::{clock::Clock, session::Session};
use backups::Backups;
use leptos::prelude::*;
use quorate_domain::{
    ClusterId, OperationId, Timestamp, cluster::ClusterView, keys::Key, live::LiveMessage, operation::OperationSummary,
};
use send_wrapper::SendWrapper;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// A view is stale after this many missed ticks (design §5).
const MISSED_TICKS: u64 = 3;
/// Shortest tick that counts for staleness: at 250 ms, three ticks are less than a slow network's hiccup.
const LEAST_TICK_MILLIS: u64 = 1000;

/// Views of clusters are put on the page at most this often: with hundreds of them, each one by itself would be work for nobody's
/// eyes. The first after a pause does not wait.
const PUT_EVERY: Duration = Duration::from_millis(200);

/// How long a stream still carries journals that nobody reads any more: the next page may have it opened anew by itself.
const LET_GO: Duration = Duration::from_secs(2);

/// What a page wants from the stream beside the picture of everything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Watched {
    /// The output of an operation, after this line.
    Output(OperationId, i64),
    /// What a cluster's members write to their journals.
    Journals(ClusterId),
    /// Changes of a cluster's keys below a prefix.
    Keys(ClusterId, Key),
}

/// How the event stream stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    /// Not started: the page is what the server rendered.
    Off,
    /// Being opened.
    Connecting,
    /// Open.
    Live,
    /// Broken; it is opened again by itself.
    Lost,
    /// The tab is hidden.
    Paused,
    /// The session is over.
    Ended,
    /// The console has another version than this page.
    Outdated,
}

/// Since when a view is stale; none while it is fresh.
pub(crate) fn stale_since(taken_at: Timestamp, now: Timestamp, tick_millis: u32) -> Option<Timestamp> {
    let tick = u64::from(tick_millis).max(LEAST_TICK_MILLIS);
    // Half a tick more for the answer's own way here.
    (now.since(taken_at) > MISSED_TICKS * tick + tick / 2).then_some(taken_at)
}

/// Whether `new` replaces `old`. Time decides, not `seq`: that one starts again with the console.
fn supersedes(new: &ClusterView, old: &ClusterView) -> bool {
    new.taken_at >= old.taken_at && new != old
}

/// One cluster's own signal.
pub(crate) type ClusterSignal = ArcRwSignal<ClusterView>;
/// Who wants to hear every message.
type Listener = (u32, Callback<LiveMessage>);

/// Bounds that a closure needs to be stored in a `Callback`.
pub(crate) trait Handler: Send + Sync + 'static {}
impl<T: Send + Sync + 'static> Handler for T {}

/// The tab's one store of live data.
#[derive(Clone, Copy)]
pub(crate) struct Live {
    clusters: RwSignal<BTreeMap<ClusterId, ClusterSignal>>,
    operations: RwSignal<Vec<OperationSummary>>,
    backups: Backups,
    link: RwSignal<Link>,
    listeners: StoredValue<(u32, Vec<Listener>)>,
    watched: StoredValue<Option<Watched>>,
    /// What the stream that is open was opened for.
    carried: StoredValue<Option<Watched>>,
    stream: StoredValue<Option<SendWrapper<stream::Stream>>>,
    /// A stream was open before this one.
    opened: StoredValue<bool>,
    /// There was a time without a stream, and nobody was told yet.
    away: StoredValue<bool>,
    /// Views that wait to be put on the page, the newest of each; none while nothing is put for a while.
    late: StoredValue<Option<Vec<ClusterView>>>,
    clock: Clock,
    session: Session,
}

impl Live {
    /// Makes the store and, in a browser with a session, opens the stream once the page is hydrated.
    pub(crate) fn provide(clock: Clock, session: Session) -> Self {
        let live = Self {
            clusters: RwSignal::new(BTreeMap::new()),
            operations: RwSignal::new(Vec::new()),
            backups: Backups::new(),
            link: RwSignal::new(Link::Off),
            listeners: StoredValue::new((0, Vec::new())),
            watched: StoredValue::new(None),
            carried: StoredValue::new(None),
            stream: StoredValue::new(None),
            opened: StoredValue::new(false),
            away: StoredValue::new(false),
            late: StoredValue::new(None),
            clock,
            session,
        };
        provide_context(live);
        Effect::new(move |_| {
            if session.present() {
                stream::start(live);
                let again = move || {
                    if live.link.get_untracked() == Link::Live {
                        live.backups.read_again();
                    }
                };
                set_interval(again, backups::AGAIN);
            }
        });
        live
    }

    /// The store of this tab.
    pub(crate) fn get() -> Self {
        expect_context()
    }

    /// How the stream stands.
    pub(crate) fn link(self) -> Link {
        self.link.get()
    }

    /// Whether no stream tells what happens.
    pub(crate) fn quiet(self) -> bool {
        self.link.get_untracked() != Link::Live
    }

    /// The same; none when the tab is gone.
    pub(crate) fn try_quiet(self) -> Option<bool> {
        self.link.try_get_untracked().map(|link| link != Link::Live)
    }

    /// All clusters, in no order.
    pub(crate) fn clusters(self) -> Vec<ClusterView> {
        let signals = self.clusters.get();
        signals.values().map(|view| view.get()).collect()
    }

    /// All clusters by id and name, in no order.
    pub(crate) fn names(self) -> Vec<(ClusterId, String)> {
        let named = |(id, view): (&ClusterId, &ClusterSignal)| (id.clone(), view.with(|view| view.name.clone()));
        self.clusters.with(|all| all.iter().map(named).collect())
    }

    /// One cluster's signal, if the tab knows it.
    pub(crate) fn cluster(self, id: &ClusterId) -> Option<ClusterSignal> {
        self.clusters.with(|all| all.get(id).cloned())
    }

    /// How the backups of clusters stand.
    pub(crate) fn backups(self) -> Backups {
        self.backups
    }

    /// How many operations are unfinished.
    pub(crate) fn unfinished(self) -> usize {
        self.operations.with(|all| all.iter().filter(|o| o.state.unfinished()).count())
    }

    /// How many requests wait for a second person.
    pub(crate) fn requests(self) -> usize {
        self.clusters.get().values().map(|view| view.with(|view| view.notes.requests as usize)).sum()
    }

    /// Takes over what a page was rendered with. `whole`: clusters that are not in `views` are gone.
    pub(crate) fn seed(self, views: Vec<ClusterView>, whole: bool) {
        if whole {
            let present: BTreeSet<&ClusterId> = views.iter().map(|view| &view.id).collect();
            if self.clusters.with_untracked(|all| all.keys().any(|id| !present.contains(id))) {
                self.clusters.update(|all| all.retain(|id, _| present.contains(id)));
            }
        }
        for view in views {
            self.put(view);
        }
    }

    fn put(self, view: ClusterView) {
        match self.clusters.with_untracked(|all| all.get(&view.id).cloned()) {
            Some(signal) => {
                if signal.with_untracked(|old| supersedes(&view, old)) {
                    signal.set(view);
                }
            }
            None => self.clusters.update(|all| {
                all.insert(view.id.clone(), ArcRwSignal::new(view));
            }),
        }
    }

    /// Puts a view on the page, now or with others that come meanwhile.
    fn put_soon(self, view: ClusterView) {
        let now = self.late.try_update_value(|late| match late {
            Some(late) => {
                late.retain(|known| known.id != view.id);
                late.push(view);
                None
            }
            None => {
                *late = Some(Vec::new());
                Some(view)
            }
        });
        if let Some(view) = now.flatten() {
            self.put(view);
            set_timeout(move || self.put_late(), PUT_EVERY);
        }
    }

    fn put_late(self) {
        let late = self.late.try_update_value(|late| {
            let views = late.take().unwrap_or_default();
            // Those that come while these are put wait again.
            *late = (!views.is_empty()).then(Vec::new);
            views
        });
        let late = late.unwrap_or_default();
        if !late.is_empty() {
            late.into_iter().for_each(|view| self.put(view));
            set_timeout(move || self.put_late(), PUT_EVERY);
        }
    }

    /// Keeps data that a page loaded current, until the current owner is dropped.
    ///
    /// `apply` receives every message. `reload` runs whenever messages may have been missed: once as soon as the
    /// stream is open, because the data was loaded before that, and again after every reconnection.
    pub(crate) fn keep_current(self, reload: impl Fn() + Handler, apply: impl Fn(LiveMessage) + Handler) {
        let reload = Callback::new(move |()| reload());
        self.subscribe(move || _ = reload.try_run(()), apply);
        self.once_connected(reload);
    }

    /// Like [`Live::keep_current`], for data that exists only in the stream. `reconnected` marks a possible gap.
    pub(crate) fn subscribe(self, reconnected: impl Fn() + Handler, apply: impl Fn(LiveMessage) + Handler) {
        self.add_listener(Callback::new(move |message| match message {
            LiveMessage::Hello { .. } => reconnected(),
            message => apply(message),
        }));
    }

    fn add_listener(self, listener: Callback<LiveMessage>) {
        let mut id = 0;
        self.listeners.update_value(|(next, all)| {
            id = *next;
            *next += 1;
            all.push((id, listener));
        });
        on_cleanup(move || {
            let _ = self.listeners.try_update_value(|(_, all)| all.retain(|(known, _)| *known != id));
        });
    }

    fn once_connected(self, run: Callback<()>) {
        Effect::new(move |done: Option<bool>| {
            done == Some(true) || (self.link() == Link::Live && untrack(|| run.try_run(())).is_some())
        });
    }

    /// For whoever hears a `Hello`: whether there was no stream before it (a hidden tab, a restart of the console), and not only another
    /// one for a moment, as for [`Live::watch`].
    pub(crate) fn was_away(self) -> bool {
        self.away.get_value()
    }

    /// Asks the stream for what else it can carry, until the current owner is gone. One thing at a time.
    pub(crate) fn watch(self, what: Watched) {
        self.watched.set_value(Some(what.clone()));
        // Keys that are told already go on being told, without a gap.
        let told = matches!(what, Watched::Keys(..))
            && self.link.get_untracked() == Link::Live
            && self.carried.with_value(|carried| carried.as_ref() == Some(&what));
        if self.link.get_untracked() != Link::Off && !told {
            stream::open(self);
        }
        on_cleanup(move || {
            let _ = self.watched.try_update_value(|watched| {
                if watched.as_ref() == Some(&what) {
                    *watched = None;
                }
            });
            // Never on the server, where no stream was opened.
            let opened = self.link.try_get_untracked().is_some_and(|link| link != Link::Off);
            if opened && matches!(what, Watched::Journals(_)) {
                set_timeout(move || self.let_go(), LET_GO);
            }
        });
    }

    /// Opens the stream anew without journals that nobody reads any more: for as long as it carries them, every member's host is asked for
    /// its own each second.
    fn let_go(self) {
        let journals = self.carried.with_value(|carried| matches!(carried, Some(Watched::Journals(_))));
        if journals && !self.quiet() && self.watched.with_value(Option::is_none) {
            stream::open(self);
        }
    }

    /// Applies one message of the stream.
    fn apply(self, message: LiveMessage) {
        match &message {
            LiveMessage::Hello { version } => {
                let same = version == env!("CARGO_PKG_VERSION");
                self.link.set(if same { Link::Live } else { Link::Outdated });
            }
            LiveMessage::Cluster { view } => {
                self.clock.learn(view.taken_at);
                self.put_soon((**view).clone());
            }
            LiveMessage::ClusterGone { cluster } => {
                self.late.update_value(|late| late.iter_mut().for_each(|late| late.retain(|view| view.id != *cluster)));
                self.clusters.update(|all| all.retain(|id, _| id != cluster));
            }
            LiveMessage::Operation { summary, .. } => self.operations.update(|all| {
                all.retain(|known| known.id != summary.id);
                all.push(summary.clone());
            }),
            // Also said where only what the user may has changed: then the session goes on, and so does a new stream.
            LiveMessage::Goodbye { .. } => {
                self.away.set_value(true);
                self.link.set(Link::Lost);
                self.stream.set_value(None);
                stream::retry(self);
            }
            LiveMessage::ClusterEvent { .. }
            | LiveMessage::Approval { .. }
            | LiveMessage::Output { .. }
            | LiveMessage::Journal { .. }
            | LiveMessage::Keys { .. }
            | LiveMessage::Snapshot { .. }
            | LiveMessage::SnapshotGone { .. }
            | LiveMessage::HostChanged { .. }
            | LiveMessage::HostSweep { .. }
            | LiveMessage::Findings
            | LiveMessage::ConsoleBackups => {}
        }
        // What came while there was no stream (a hidden tab, a restart) is in no later message: pages read again then, but
        // not at the first stream, when they have just been made.
        if matches!(message, LiveMessage::Hello { .. }) && !self.opened.get_value() {
            self.opened.set_value(true);
            self.away.set_value(false);
            return;
        }
        self.backups.hear(&message);
        for (_, listener) in self.listeners.with_value(|(_, all)| all.clone()) {
            listener.try_run(message.clone());
        }
        if matches!(message, LiveMessage::Hello { .. }) {
            self.away.set_value(false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn a_view_is_stale_after_three_missed_ticks() {
        let taken = Timestamp(1_000_000);
        assert_eq!(stale_since(taken, taken.plus_millis(3400), 1000), None);
        assert_eq!(stale_since(taken, taken.plus_millis(3600), 1000), Some(taken));
        assert_eq!(stale_since(taken, taken.plus_millis(16_000), 5000), None, "an idle tick is 5 s");
        assert_eq!(stale_since(taken, taken.plus_millis(3400), 250), None, "fast ticks do not make it nervous");
    }

    #[test]
    fn a_view_after_a_restart_of_the_console_wins_despite_its_low_number() {
        let old = sample::view("demo", 3, 3);
        let mut new = old.clone();
        new.seq = 1.into();
        new.taken_at = old.taken_at.plus_millis(1);
        assert!(supersedes(&new, &old));
        assert!(!supersedes(&old, &new));
        assert!(!supersedes(&old, &old), "the same again renders nothing");
    }
}
