//! What is done with many keys: a menu above the list, and the same beside it for the folder at hand. Invariant: what is meant
//! is said before anything is pressed; what somebody may not do with all of the folder at hand is not there. The work itself is an
//! operation or a page of its own, which get the folder in their path.

use super::{browser::Browser, reach::Reach, sizes::Scan};
use crate::{
    components::{
        button::{Button, Look, link_button},
        icon::Icon,
        menu::{Does, menu},
    },
    data::{Boxed, memo},
    format, routes,
};
use leptos::prelude::*;
use quorate_domain::{Action, keys::Key};

/// What can be opened here.
#[derive(Clone, Copy)]
pub(super) struct Many {
    browser: Browser,
    /// The dialog that exports.
    pub(super) exporting: RwSignal<bool>,
    /// The dialog with the files that the console keeps.
    pub(super) keeping: RwSignal<bool>,
    /// The folder whose changes are shown as they come; empty for all keys.
    pub(super) watching: RwSignal<Option<Key>>,
    /// Measures values.
    pub(super) scan: Scan,
}

impl Many {
    /// Nothing is open.
    pub(super) fn new(browser: Browser) -> Self {
        let (exporting, keeping) = (RwSignal::new(false), RwSignal::new(false));
        Self { browser, exporting, keeping, watching: RwSignal::new(None), scan: Scan::new(browser) }
    }

    /// Whether changes of a folder can be shown: a snapshot has none.
    fn may_watch(self, folder: &Key) -> bool {
        self.browser.snapshot().is_none() && self.browser.rights.may(Action::ReadValues, folder)
    }

    /// Shows the changes of a folder in place of the chosen key.
    fn watch(self, folder: Key) {
        self.watching.set(Some(folder));
        self.browser.choose(None);
    }

    /// The menu; nothing for whoever may do none of it.
    pub(super) fn menu(self) -> AnyView {
        let here = memo(move || self.browser.here());
        let may = memo(move || here.with(|here| May::with(self.browser.rights, here)));
        view! { {move || self.menu_of(may.get(), here)} }.into_any()
    }

    fn menu_of(self, may: May, here: Memo<Key>) -> AnyView {
        let go = |page: routes::Many| {
            Does::Go(Signal::derive(move || here.with(|here| routes::many_keys(&self.browser.cluster(), page, here))))
        };
        let opens = |dialog: RwSignal<bool>| Does::Press(Callback::new(move |()| dialog.set(true)));
        let snapshot = self.browser.snapshot().map(|opened| opened.snapshot);
        let take = Does::Press(Callback::new(move |()| self.take(here.get_untracked())));
        let watch = Does::Press(Callback::new(move |()| self.watch(here.get_untracked())));
        let watch_all = Does::Press(Callback::new(move |()| self.watch(Key::default())));
        let scan = Does::Press(Callback::new(move |()| self.scan.begin(here.get_untracked())));
        let compare = match snapshot.clone() {
            Some(id) => Does::Go(Signal::derive(move || here.with(|here| routes::compare_snapshot(&id, here)))),
            None => go(routes::Many::Compare),
        };
        let entries: Vec<_> = [
            (snapshot.is_some(), "Restore to a cluster…", take),
            (may.read && snapshot.is_none(), "Watch changes", watch),
            (self.may_watch(&Key::default()), "Watch all keys", watch_all),
            (may.read, "Scan value sizes", scan),
            (may.read, "Export…", opens(self.exporting)),
            (may.import, "Import…", go(routes::Many::Import)),
            (may.copy, "Copy to another cluster…", go(routes::Many::Copy)),
            (may.read, "Compare…", compare),
            (may.delete, "Delete by prefix…", go(routes::Many::Delete)),
            (may.keep, "Saved files…", opens(self.keeping)),
        ]
        .into_iter()
        .filter_map(|(may, words, does)| may.then_some((words, does)))
        .collect();
        if entries.is_empty() {
            return ().into_any();
        }
        let about = Signal::derive(move || here.with(here_words));
        let content = view! { <span>"Import / export"</span>{Icon::Down.view()} }.into_any();
        menu("Import / export", ("button", content), about, entries)
    }

    /// Asks where the keys below a prefix of the snapshot go.
    fn take(self, prefix: Key) {
        self.browser.taking.set(Some((prefix, false)));
    }

    /// The folder at hand, and what can be done with all of it; nothing at the very top.
    pub(super) fn folder(self) -> AnyView {
        let shown = memo(move || (self.browser.here(), self.browser.keys_here()));
        let card = move || {
            let (here, keys) = shown.get();
            (!here.is_empty()).then(|| self.card(&here, keys))
        };
        view! { {move || card()} }.into_any()
    }

    fn card(self, here: &Key, keys: Option<u64>) -> AnyView {
        let (may, cluster) = (May::with(self.browser.rights, here), self.browser.cluster());
        let path = |page| routes::many_keys(&cluster, page, here);
        let export = Callback::new(move |()| self.exporting.set(true));
        let export = may.read.then(|| view! { <Button label="Export…" on_press=export/> });
        let prefix = here.clone();
        let take = self.browser.snapshot().map(|_| {
            let take = Callback::new(move |()| self.take(prefix.clone()));
            view! { <Button label="Restore these keys…" look=Look::Primary on_press=take/> }
        });
        let (watched, measured) = (here.clone(), here.clone());
        let watch = self.may_watch(here).then(|| {
            let watch = Callback::new(move |()| self.watch(watched.clone()));
            view! { <Button label="Watch changes" on_press=watch/> }
        });
        let scan = may.read.then(|| {
            let scan = Callback::new(move |()| self.scan.begin(measured.clone()));
            view! { <Button label="Scan sizes" on_press=scan/> }
        });
        let copy = may.copy.then(|| link_button(Look::Plain, path(routes::Many::Copy), "Copy…"));
        let delete = may.delete.then(|| link_button(Look::Danger, path(routes::Many::Delete), "Delete…"));
        view! {
            <section class="key-folder" aria-label="Folder">
                <h2><bdi><code>{here.to_string()}</code></bdi></h2>
                <p class="muted">{keys_words(keys)}</p>
                <div class="form-actions">{take}{watch}{export}{copy}{scan}{delete}</div>
            </section>
        }
        .boxed()
    }
}

/// What somebody may do with all keys of a folder.
#[derive(Clone, Copy, Debug, PartialEq)]
struct May {
    read: bool,
    import: bool,
    copy: bool,
    delete: bool,
    /// See what was kept before keys were changed.
    keep: bool,
}

impl May {
    fn with(rights: Reach, here: &Key) -> Self {
        let read = rights.may(Action::ReadValues, here);
        let import = rights.run && rights.write;
        let delete = rights.run && rights.may(Action::DeleteKeys, here);
        Self { read, import, copy: read && import, delete, keep: rights.write }
    }
}

/// What the entries of the menu are about.
fn here_words(here: &Key) -> String {
    if here.is_empty() { "All keys".to_owned() } else { format!("Keys with prefix {here}") }
}

fn keys_words(keys: Option<u64>) -> String {
    match keys {
        None => "Folder of all keys with this prefix.".to_owned(),
        Some(1) => "Folder with 1 key.".to_owned(),
        Some(keys) => format!("Folder with {} keys.", format::count(keys)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_menu_says_what_it_is_about() {
        assert_eq!(here_words(&Key::default()), "All keys");
        assert_eq!(here_words(&Key(b"/a\xff/".to_vec())), "Keys with prefix /a\\xff/");
        assert_eq!(keys_words(Some(1)), "Folder with 1 key.");
        assert!(keys_words(None).starts_with("Folder of all keys"));
    }
}
