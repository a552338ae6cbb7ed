//! Ctrl-K: go anywhere by typing, or begin something. Invariant: whatever it offers is a page that this user may see, and an action
//! only what the page's own button offers; arrows and Enter do all, as in any combobox.

use super::dialog::Dialog;
use crate::data::{Boxed, memo};
use crate::{kinds, live::Live, navigate::Navigator, routes, rpc, session::Session};
use leptos::{ev, html, prelude::*, task::spawn_local};
use quorate_domain::{Action, ClusterId, Rights, Scope, operation::OperationKind};

/// The kind of what begins something.
const ACTION: &str = "Action";

/// One place to go to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    words: String,
    kind: &'static str,
    href: String,
}

/// The places whose words hold all words of `typed`; those that start with it first. At most 12.
fn matching(places: &[Place], typed: &str) -> Vec<Place> {
    let typed = typed.to_lowercase();
    let mut found: Vec<&Place> = places
        .iter()
        .filter(|place| {
            let text = format!("{} {}", place.words, place.kind).to_lowercase();
            typed.split_whitespace().all(|word| text.contains(word))
        })
        .collect();
    crate::order::sort_by_key(&mut found, |place| !place.words.to_lowercase().starts_with(typed.trim()));
    found.into_iter().take(12).cloned().collect()
}

/// The palette's state.
#[derive(Clone, Copy)]
pub(crate) struct Palette {
    open: RwSignal<bool>,
    hosts: RwSignal<Vec<Place>>,
    session: Session,
}

impl Palette {
    /// Makes it and listens for Ctrl-K (⌘K).
    pub(crate) fn provide() -> Self {
        let palette = Self { open: RwSignal::new(false), hosts: RwSignal::new(Vec::new()), session: Session::get() };
        Effect::new(move |_| {
            let handle = window_event_listener(ev::keydown, move |event| {
                if (event.ctrl_key() || event.meta_key()) && event.key().eq_ignore_ascii_case("k") {
                    event.prevent_default();
                    palette.show();
                }
            });
            on_cleanup(move || handle.remove());
        });
        palette
    }

    /// Opens it, when somebody is logged in.
    pub(crate) fn show(self) {
        if !self.session.present() {
            return;
        }
        self.open.set(true);
        spawn_local(async move {
            if let Ok(hosts) = rpc::hosts::hosts().await {
                let places = hosts.iter().map(|h| place(h.name.clone(), "Host", routes::host(&h.id))).collect();
                self.hosts.set(places);
            }
        });
    }
}

fn place(words: impl Into<String>, kind: &'static str, href: impl Into<String>) -> Place {
    Place { words: words.into(), kind, href: href.into() }
}

fn pages(rights: &Rights) -> Vec<Place> {
    let page = |words: &str, href: &str| place(words, "Page", href);
    let mut all = vec![
        page("Clusters", routes::FLEET),
        page("Hosts", routes::HOSTS),
        page("Operations", routes::OPERATIONS),
        page("Approvals", routes::APPROVALS),
        page("Backups", routes::BACKUPS),
    ];
    let gated = [
        (Action::RunDangerous, "Install a cluster", ACTION, routes::INSTALL),
        (Action::RunDangerous, "Adopt a cluster", ACTION, routes::ADOPT),
        (Action::ManageHosts, "Add hosts", ACTION, routes::ADD_HOSTS),
        (Action::ViewAudit, "Audit log", "Page", routes::AUDIT),
    ];
    let may = |action: Action| rights.allows(action, &Scope::Global);
    let settings = routes::SETTINGS_PAGES.into_iter().filter(|(.., action)| action.is_none_or(may));
    all.extend(settings.map(|(href, words, _)| place(words, "Settings", href)));
    let mine = gated.into_iter().filter(|(action, ..)| may(*action));
    all.extend(mine.map(|(_, words, kind, href)| place(words, kind, href)));
    all
}

/// What there is of a cluster besides its overview: its pages, then what can be begun.
fn of_cluster(rights: &Rights, id: &ClusterId, name: &str) -> Vec<Place> {
    let scope = Scope::Cluster(id.clone());
    let all = [
        (Action::ViewClusters, "metrics", "Page", routes::cluster_metrics(id)),
        (Action::ViewKeys, "keys", "Page", routes::cluster_keys(id)),
        (Action::ViewKeys, "leases", "Page", routes::cluster_leases(id)),
        (Action::ViewSnapshots, "backups", "Page", routes::cluster_backups(id)),
        (Action::ViewClusters, "security", "Page", routes::cluster_security(id)),
        (Action::CheckHosts, "config", "Page", routes::cluster_config(id)),
        (Action::CheckHosts, "logs", "Page", routes::cluster_logs(id)),
        (Action::ViewOperations, "operations", "Page", routes::cluster_operations(id)),
    ];
    let actions = OperationKind::ALL.iter().filter_map(|&kind| {
        Some((kinds::permission(kind), kinds::start(kind).1?, ACTION, kinds::path(id, kind, None)))
    });
    let mine = all.into_iter().chain(actions).filter(|(action, ..)| rights.allows(*action, &scope));
    mine.map(|(_, words, kind, href)| place(format!("{name}: {words}"), kind, href)).collect()
}

/// The dialog.
#[component]
pub(crate) fn PaletteDialog(palette: Palette) -> AnyView {
    let live = Live::get();
    let session = Session::get();
    let typed = RwSignal::new(String::new());
    let chosen = RwSignal::new(0usize);
    // Names alone: a cluster's view is another one at each tick, and would make every entry anew.
    let clusters = memo(move || if palette.open.get() { live.names() } else { Vec::new() });
    let found = memo(move || {
        if !palette.open.get() {
            return Vec::new();
        }
        let (clusters, typed) = (clusters.read(), typed.read());
        let mut all: Vec<Place> =
            clusters.iter().map(|(id, name)| place(name.clone(), "Cluster", routes::cluster(id))).collect();
        all.extend(palette.hosts.get());
        if let Some(rights) = session.rights() {
            all.extend(pages(&rights));
            // Of every cluster there is much: not before somebody says which.
            if !typed.trim().is_empty() {
                clusters.iter().for_each(|(id, name)| all.extend(of_cluster(&rights, id, name)));
            }
        }
        matching(&all, &typed)
    });
    let navigator = Navigator::get();
    let go = move |place: Place| {
        palette.open.set(false);
        typed.set(String::new());
        chosen.set(0);
        navigator.go(place.href);
    };
    let on_key = move |event: ev::KeyboardEvent| {
        let count = found.with_untracked(Vec::len).max(1);
        match event.key().as_str() {
            "ArrowDown" => chosen.update(|n| *n = (*n + 1) % count),
            "ArrowUp" => chosen.update(|n| *n = (*n + count - 1) % count),
            "Enter" => {
                if let Some(place) = found.with_untracked(|f| f.get(chosen.get_untracked()).cloned()) {
                    go(place);
                }
            }
            _ => return,
        }
        event.prevent_default();
    };
    let option = move |(i, place): (usize, Place)| {
        let (words, kind) = (place.words.clone(), place.kind);
        view! {
            <li
                id=format!("palette-{i}")
                role="option"
                class="palette-place"
                aria-selected=move || (chosen.get() == i).to_string()
                on:click=move |_| go(place.clone())
            >
                <span>{words}</span><span class="muted">{kind}</span>
            </li>
        }
        .boxed()
    };
    let input = NodeRef::<html::Input>::new();
    Effect::new(move |_| {
        if let Some(input) = input.get() {
            let _ = input.focus();
        }
    });
    view! {
        <Dialog open=palette.open title="Go to">
            <input
                node_ref=input
                class="palette-input"
                type="text"
                role="combobox"
                aria-label="Go to"
                aria-expanded="true"
                aria-controls="palette-list"
                aria-activedescendant=move || format!("palette-{}", chosen.get())
                placeholder="Search clusters, hosts, pages and actions"
                autocomplete="off"
                spellcheck="false"
                prop:value=move || typed.get()
                on:input=move |event| {
                    typed.set(event_target_value(&event));
                    chosen.set(0);
                }
                on:keydown=on_key
            />
            <ul class="palette-list" id="palette-list" role="listbox" aria-label="Results">
                {move || found.get().into_iter().enumerate().map(option).collect_view()}
            </ul>
        </Dialog>
    }
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::Role;

    #[test]
    fn every_page_of_the_settings_is_offered_to_whoever_may_see_it() {
        let offered = |role, typed| matching(&pages(&Rights::of(role)), typed).into_iter().map(|p| p.href).next();
        assert_eq!(offered(Role::Admin, "single sign").as_deref(), Some(routes::SIGN_ON));
        assert_eq!(offered(Role::Viewer, "single sign"), None);
        let all = pages(&Rights::of(Role::Admin));
        assert!(routes::SETTINGS_PAGES.iter().all(|(href, ..)| all.iter().any(|place| place.href == *href)));
    }

    #[test]
    fn what_starts_with_the_typed_comes_first() {
        let places = [place("Add hosts", "Page", "/a"), place("Hosts", "Page", "/h"), place("lab1", "Host", "/l")];
        let words = |typed| matching(&places, typed).into_iter().map(|p| p.words).collect::<Vec<_>>();
        assert_eq!(words("host"), ["Hosts", "Add hosts", "lab1"]);
        assert_eq!(words("lab host"), ["lab1"]);
        assert!(words("zzz").is_empty());
    }
}
