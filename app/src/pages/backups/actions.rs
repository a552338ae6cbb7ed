//! What can be done with a snapshot: a dialog with one line each, which says what it does, or why it is not possible. Invariant: what
//! cannot be taken back is asked once more; who may not do a thing is not offered it.

use super::drill_place::Place;
use crate::{
    components::{
        button::{Button, Look},
        dialog::{Dialog, open_while},
        field::CheckBox,
        icon::Icon,
        problem::ProblemBox,
        sure::Sure,
        table::RowAction,
        task::Task,
        toast::Toasts,
    },
    data::{Boxed, memo},
    format, routes, rpc,
    session::Session,
};
use leptos::prelude::*;
use quorate_domain::{
    Action, SnapshotId,
    snapshots::{NewDrill, Snapshot, SnapshotState, Vault},
};
use wasm_bindgen::JsCast;
use web_sys::HtmlElement;

/// What an offer does.
#[derive(Clone, Debug, PartialEq)]
enum Does {
    /// It leads to a page.
    Go(String),
    /// It brings a file.
    Save(String),
    Drill,
    /// It is read again.
    Check,
    Protect(bool),
    Delete,
    /// It is not possible; the words say why.
    Nothing,
}

/// One line.
#[derive(Clone, Debug, PartialEq)]
struct Offer {
    label: &'static str,
    words: String,
    does: Does,
    needs: Action,
}

/// Whether the console can read what is in it.
fn readable(snapshot: &Snapshot, vault: Option<&Vault>) -> bool {
    !snapshot.encrypted || vault.is_some_and(|vault| vault.has_identity)
}

fn offers(snapshot: &Snapshot, vault: Option<&Vault>) -> Vec<Offer> {
    let mut all = Vec::new();
    let mut offer = |label, words: String, does, needs| all.push(Offer { label, words, does, needs });
    let opens = |does| if readable(snapshot, vault) { does } else { Does::Nothing };
    let or_sealed = |words: String| {
        if readable(snapshot, vault) {
            words
        } else {
            "The snapshot is encrypted. Add the age identity to its backup storage first".into()
        }
    };
    if snapshot.is_good() {
        let kind = if snapshot.encrypted { "encrypted with age" } else { "contains all secrets of the cluster" };
        let size = format::bytes(snapshot.bytes.0);
        let words = format!("{size}, {kind}. Interrupted downloads can be resumed");
        offer("Download", words, Does::Save(routes::snapshot_file(&snapshot.id)), Action::ReadSnapshots);
        let words = or_sealed("Browse and search the snapshot (read-only), and restore individual keys".into());
        offer("Open", words, opens(Does::Go(routes::snapshot_keys(&snapshot.id))), Action::ReadSnapshots);
        let words = or_sealed("Restore into a temporary etcd and verify the key count and checksum".into());
        offer("Run restore drill", words, opens(Does::Drill), Action::TakeSnapshots);
        if let Some(cluster) = &snapshot.cluster {
            let words = or_sealed(format!("Replace all data in {}. This causes an outage", snapshot.cluster_name));
            let to = Does::Go(routes::restore_in_place(cluster, &snapshot.id));
            offer("Restore…", words, opens(to), Action::RunDangerous);
        }
        let words = or_sealed("Create a cluster of any size from this snapshot on other hosts".into());
        let to = Does::Go(routes::restore_new(&snapshot.id));
        offer("Restore to new cluster…", words, opens(to), Action::RunDangerous);
    }
    if snapshot.state == SnapshotState::Failed {
        let words =
            or_sealed("Read the file from backup storage again, and mark the snapshot as good if it is intact".into());
        offer("Verify again", words, opens(Does::Check), Action::ManageSnapshots);
    }
    if snapshot.state != SnapshotState::Taking {
        if snapshot.protected {
            let words = "Allow retention and users to delete this snapshot".into();
            offer("Unprotect", words, Does::Protect(false), Action::ManageSnapshots);
            let words = "The snapshot is protected. Unprotect it first".into();
            offer("Delete…", words, Does::Nothing, Action::ManageSnapshots);
        } else {
            if snapshot.is_good() {
                let words = "Prevent retention and users from deleting this snapshot".into();
                offer("Protect", words, Does::Protect(true), Action::ManageSnapshots);
            }
            let words = "Permanently delete the snapshot, its manifest and its configuration files".into();
            offer("Delete…", words, Does::Delete, Action::ManageSnapshots);
        }
    }
    all
}

/// Whether there is anything that this user may do with it.
pub(super) fn any(snapshot: &Snapshot) -> bool {
    let session = Session::get();
    offers(snapshot, None).iter().any(|offer| session.may_in(snapshot.cluster.as_ref(), offer.needs))
}

/// The actions that are shown directly in a snapshot's table row.
pub(super) fn shortcuts(snapshot: &Snapshot, vault: Option<&Vault>, may: impl Fn(Action) -> bool) -> Vec<RowAction> {
    let mut all = Vec::new();
    if snapshot.is_good() && may(Action::ReadSnapshots) {
        all.push(RowAction { id: "download", label: "Download" });
    }
    if snapshot.is_good() && !snapshot.refused && readable(snapshot, vault) && may(Action::RunDangerous) {
        all.push(RowAction { id: "restore", label: "Restore…" });
    }
    all
}

/// The wizard for an in-place restore, or for a new cluster if the snapshot belongs to none.
pub(super) fn restore_path(snapshot: &Snapshot) -> String {
    match &snapshot.cluster {
        Some(cluster) => routes::restore_in_place(cluster, &snapshot.id),
        None => routes::restore_new(&snapshot.id),
    }
}

/// Starts the download through a temporary link, so that a failed request does not replace the page.
pub(super) fn download(id: &SnapshotId) {
    let Ok(link) = document().create_element("a") else { return };
    let _ = link.set_attribute("href", &routes::snapshot_file(id));
    let _ = link.set_attribute("download", "");
    link.unchecked_into::<HtmlElement>().click();
}

/// The state of the dialogs.
#[derive(Clone, Copy)]
pub(super) struct Actions {
    /// The snapshot whose dialog is open.
    pub(super) chosen: RwSignal<Option<SnapshotId>>,
    /// The one that is about to be deleted.
    deleting: RwSignal<Option<Snapshot>>,
    /// Its vault is gone for good.
    forget: RwSignal<bool>,
    /// Where a drill is to be made.
    place: Place,
    all: RwSignal<Vec<Snapshot>>,
    vaults: RwSignal<Vec<Vault>>,
    /// A request from the list of offers; deleting has one of its own.
    task: Task,
    toasts: Toasts,
}

impl Actions {
    /// For the snapshots of a list; what a request changed is changed there.
    pub(super) fn new(all: RwSignal<Vec<Snapshot>>, vaults: RwSignal<Vec<Vault>>) -> Self {
        let (chosen, deleting) = (RwSignal::new(None), RwSignal::new(None));
        let (forget, place, task) = (RwSignal::new(false), Place::new(None), Task::new());
        Self { chosen, deleting, forget, place, all, vaults, task, toasts: Toasts::get() }
    }

    /// Ends one that is being taken, or brought.
    pub(super) fn cancel(self, id: SnapshotId) {
        self.task.run(move || {
            let id = id.clone();
            async move {
                rpc::snapshots::cancel_snapshot(id).await?;
                self.toasts.say("Cancelling the snapshot. Partial data is deleted");
                Ok(())
            }
        });
    }

    /// The dialogs, and what went wrong outside of them.
    pub(super) fn view(self) -> AnyView {
        let open = open_while(self.chosen);
        let shown = memo(move || {
            let id = self.chosen.get()?;
            self.all.with(|all| all.iter().find(|snapshot| snapshot.id == id).cloned())
        });
        let title = Signal::derive(move || shown.with(|s| s.as_ref().map_or(String::new(), |s| s.name.clone())));
        let general = self.task.general();
        let outside = Signal::derive(move || general.get().filter(|_| !open.get()));
        view! {
            <ProblemBox problem=outside/>
            <Dialog open=open title=title>
                {move || shown.get().map(|snapshot| self.list(&snapshot))}
                <ProblemBox problem=general/>
                <div class="form-actions">
                    <Button label="Close" on_press=Callback::new(move |()| self.chosen.set(None))/>
                </div>
            </Dialog>
            {self.sure()}
        }
        .boxed()
    }

    /// What can be done with one of them.
    pub(super) fn list(self, snapshot: &Snapshot) -> AnyView {
        let session = Session::get();
        let offers = self.vaults.with(|all| offers(snapshot, all.iter().find(|vault| vault.id == snapshot.vault)));
        let lines = offers
            .into_iter()
            .filter(|offer| session.may_in(snapshot.cluster.as_ref(), offer.needs))
            .map(|offer| {
                let button = self.button(&offer, snapshot);
                let place =
                    (offer.does == Does::Drill).then(|| self.place.view("drill_place", self.task.field("host")));
                view! { <li>{button}<div><p class="muted">{offer.words}</p>{place}</div></li> }.boxed()
            })
            .collect_view();
        view! { <ul class="offers">{lines}</ul> }.boxed()
    }

    fn button(self, offer: &Offer, snapshot: &Snapshot) -> AnyView {
        let (label, look) = (offer.label, Look::Plain);
        match offer.does.clone() {
            Does::Go(href) => view! { <a class=look.class() href=href>{label}</a> }.boxed(),
            Does::Save(href) => {
                view! { <a class=look.class() href=href rel="external" download=snapshot.name.clone()>{label}</a> }
                    .boxed()
            }
            Does::Nothing => view! { <span class="offer-not">{Icon::Info.view()}{label}</span> }.boxed(),
            does => {
                let snapshot = snapshot.clone();
                let press = Callback::new(move |()| self.press(&does, &snapshot));
                view! { <Button label=label busy=self.task.busy on_press=press/> }.into_any()
            }
        }
    }

    fn press(self, does: &Does, snapshot: &Snapshot) {
        let id = snapshot.id.clone();
        match does {
            Does::Drill => self.task.run(move || {
                let id = id.clone();
                async move {
                    rpc::opened::drill(id, NewDrill { host: self.place.chosen() }).await?;
                    self.done("Restore drill started. The result appears on the cluster's Backups tab");
                    Ok(())
                }
            }),
            Does::Check => self.task.run(move || {
                let id = id.clone();
                async move {
                    self.changed(rpc::snapshots::check_snapshot(id).await?);
                    self.done("Verification started. The snapshot's state shows the result");
                    Ok(())
                }
            }),
            Does::Protect(protected) => {
                let protected = *protected;
                self.task.run(move || {
                    let id = id.clone();
                    async move {
                        self.changed(rpc::snapshots::protect_snapshot(id, protected).await?);
                        self.done(if protected { "Snapshot protected" } else { "Snapshot unprotected" });
                        Ok(())
                    }
                });
            }
            Does::Delete => {
                self.chosen.set(None);
                self.forget.set(false);
                self.deleting.set(Some(snapshot.clone()));
            }
            Does::Go(_) | Does::Save(_) | Does::Nothing => {}
        }
    }

    /// Shows one as a request left it.
    fn changed(self, now: Snapshot) {
        let _ = self.all.try_update(|all| {
            if let Some(known) = all.iter_mut().find(|known| known.id == now.id) {
                *known = now;
            }
        });
    }

    fn done(self, words: &'static str) {
        self.toasts.say(words);
        let _ = self.chosen.try_set(None);
    }

    fn sure(self) -> AnyView {
        let (open, task) = (open_while(self.deleting), Task::new());
        let name = memo(move || self.deleting.with(|s| s.as_ref().map_or(String::new(), |s| s.name.clone())));
        let delete = Callback::new(move |()| {
            let Some(id) = self.deleting.with_untracked(|s| s.as_ref().map(|s| s.id.clone())) else { return };
            task.run(move || {
                let id = id.clone();
                async move {
                    rpc::snapshots::delete_snapshot(id.clone(), self.forget.get_untracked()).await?;
                    let _ = self.all.try_update(|all| all.retain(|known| known.id != id));
                    self.toasts.say("The snapshot was deleted");
                    let _ = self.deleting.try_set(None);
                    Ok(())
                }
            });
        });
        view! {
            <Sure open=open title="Delete this snapshot?" yes="Delete" task=task on_yes=delete>
                <p><code class="backup-name">{move || name.get()}</code></p>
                <p>"The snapshot, its manifest and its configuration files are deleted from backup storage. This \
                 cannot be undone."</p>
                <CheckBox label="The backup storage is permanently lost: remove the snapshot from the console only" name="forget" value=self.forget/>
            </Sure>
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    fn labels(snapshot: &Snapshot, vault: Option<&Vault>) -> Vec<(&'static str, bool)> {
        offers(snapshot, vault).into_iter().map(|o| (o.label, o.does != Does::Nothing)).collect()
    }

    #[test]
    fn a_good_one_is_offered_every_way_back_and_a_protected_one_is_not_deleted() {
        let mut snapshot = sample::snapshot();
        let ways = [
            ("Download", true),
            ("Open", true),
            ("Run restore drill", true),
            ("Restore…", true),
            ("Restore to new cluster…", true),
        ];
        assert_eq!(labels(&snapshot, None), [&ways[..], &[("Unprotect", true), ("Delete…", false)]].concat());
        snapshot.protected = false;
        assert_eq!(labels(&snapshot, None)[5..], [("Protect", true), ("Delete…", true)]);
        snapshot.cluster = None;
        assert!(!labels(&snapshot, None).contains(&("Restore…", true)), "of no cluster that is here");
    }

    #[test]
    fn what_the_console_cannot_decrypt_is_downloaded_and_nothing_else() {
        let mut snapshot = sample::snapshot();
        snapshot.encrypted = true;
        let mut vault = sample::vault();
        let possible = |vault: &Vault| {
            let all = labels(&snapshot, Some(vault)).into_iter();
            all.filter(|(_, possible)| *possible).map(|(label, _)| label).collect::<Vec<_>>()
        };
        assert_eq!(possible(&vault), ["Download", "Unprotect"]);
        vault.has_identity = true;
        assert_eq!(possible(&vault).len(), 6);
    }

    #[test]
    fn a_row_offers_download_and_restore_only_when_permitted_and_possible() {
        let ids = |snapshot: &Snapshot, may: fn(Action) -> bool| {
            shortcuts(snapshot, None, may).into_iter().map(|action| action.id).collect::<Vec<_>>()
        };
        let good = sample::snapshot();
        assert_eq!(ids(&good, |_| true), ["download", "restore"]);
        assert_eq!(ids(&good, |action| action == Action::ReadSnapshots), ["download"]);
        assert!(ids(&good, |_| false).is_empty());
        assert_eq!(ids(&Snapshot { encrypted: true, ..good.clone() }, |_| true), ["download"]);
        assert_eq!(ids(&Snapshot { refused: true, ..good.clone() }, |_| true), ["download"]);
        assert!(ids(&Snapshot { state: SnapshotState::Failed, ..good }, |_| true).is_empty());
    }

    #[test]
    fn one_that_failed_can_be_checked_again_or_go_and_one_that_is_taken_nothing() {
        let mut snapshot = sample::snapshot();
        snapshot.protected = false;
        snapshot.state = SnapshotState::Failed;
        assert_eq!(labels(&snapshot, None), [("Verify again", true), ("Delete…", true)]);
        snapshot.encrypted = true;
        assert_eq!(labels(&snapshot, None)[0], ("Verify again", false), "nobody can read it");
        snapshot.state = SnapshotState::Taking;
        assert_eq!(labels(&snapshot, None), []);
    }
}
