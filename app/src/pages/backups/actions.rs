//! The actions dialog of a snapshot. Each line describes an action, or explains why it is unavailable.
//!
//! Irreversible actions need confirmation. Actions that the user is not permitted to run are hidden.

use super::drill_host::DrillHostSelect;
use super::list::hold_text;
use crate::components::display::{Icon, ProblemBox, RowAction, Tone, text_note};
use crate::components::forms::{Button, ButtonVariant, CheckBox, ConfirmDialog};
use crate::components::layout::{Dialog, Toasts, dialog_open_signal};
use crate::components::{RequestTask, start_download};
use crate::data::{BoxedView, memo};
use crate::session::Session;
use crate::{format, routes, rpc};
use leptos::prelude::*;
use quorate_domain::backups::snapshots::{NewDrill, Snapshot, SnapshotState, Vault};
use quorate_domain::clusters::removal::CredentialLoss;
use quorate_domain::{Action, SnapshotId};

#[derive(Clone, Debug, PartialEq)]
enum SnapshotAction {
    /// Navigates to this URL.
    Navigate(String),
    /// Downloads the file at this URL.
    Download(String),
    Drill,
    /// Reads the file from backup storage and verifies it again.
    Verify,
    Protect(bool),
    Release,
    Delete,
    /// The action is unavailable. The item's description gives the reason.
    Unavailable,
}

/// One action in the snapshot actions dialog.
#[derive(Clone, Debug, PartialEq)]
struct ActionItem {
    label: &'static str,
    description: String,
    action: SnapshotAction,
    permission: Action,
}

/// Whether the console can read the snapshot: it is unencrypted, or its backup storage has the age identity.
fn is_readable(snapshot: &Snapshot, vault: Option<&Vault>) -> bool {
    !snapshot.encrypted || vault.is_some_and(|vault| vault.has_identity)
}

fn action_items(snapshot: &Snapshot, vault: Option<&Vault>) -> Vec<ActionItem> {
    let mut items = Vec::new();
    let mut add = |label, description: String, action, permission| {
        items.push(ActionItem { label, description, action, permission })
    };
    let action_if_readable = |action| if is_readable(snapshot, vault) { action } else { SnapshotAction::Unavailable };
    let or_encrypted_hint = |description: String| {
        if is_readable(snapshot, vault) {
            description
        } else {
            "The snapshot is encrypted. Add the age identity to its backup storage first".into()
        }
    };
    if snapshot.is_good() {
        let size = format::bytes(snapshot.bytes.0);
        if snapshot.encrypted {
            let description =
                or_encrypted_hint(format!("{size}, ready for etcdutl. It contains all secrets of the cluster"));
            let action = SnapshotAction::Download(format!("{}?decrypt=true", routes::snapshot_file(&snapshot.id)));
            add("Download decrypted", description, action_if_readable(action), Action::ReadSnapshots);
        }
        let kind = if snapshot.encrypted { "encrypted with age" } else { "contains all secrets of the cluster" };
        let description = format!("{size}, {kind}. Interrupted downloads can be resumed");
        add(
            "Download",
            description,
            SnapshotAction::Download(routes::snapshot_file(&snapshot.id)),
            Action::ReadSnapshots,
        );
        let description =
            or_encrypted_hint("Browse and search the snapshot (read-only), and restore individual keys".into());
        add(
            "Open",
            description,
            action_if_readable(SnapshotAction::Navigate(routes::snapshot_keys(&snapshot.id))),
            Action::ReadSnapshots,
        );
        let description =
            or_encrypted_hint("Restore into a temporary etcd and verify the key count and checksum".into());
        add("Run restore drill", description, action_if_readable(SnapshotAction::Drill), Action::TakeSnapshots);
        let mut add_restore = |label: &'static str, description: String, path: String| {
            let (description, action) = if snapshot.rejected_by_etcd {
                ("etcd rejected this snapshot. Restore another snapshot".to_owned(), SnapshotAction::Unavailable)
            } else {
                (or_encrypted_hint(description), action_if_readable(SnapshotAction::Navigate(path)))
            };
            add(label, description, action, Action::RunDangerous);
        };
        if let Some(cluster) = &snapshot.cluster {
            let description = format!("Replace all data in {}. This causes an outage", snapshot.cluster_name);
            add_restore("Restore…", description, routes::restore_in_place(cluster, &snapshot.id));
        }
        let description = "Create a cluster of any size from this snapshot on other hosts".to_owned();
        add_restore("Restore to new cluster…", description, routes::restore_new(&snapshot.id));
    }
    if snapshot.state == SnapshotState::Failed {
        let description = or_encrypted_hint(
            "Read the file from backup storage again, and mark the snapshot as good if it is intact".into(),
        );
        add("Verify again", description, action_if_readable(SnapshotAction::Verify), Action::ManageSnapshots);
    }
    if let Some(hold) = hold_text(snapshot) {
        let description = format!("Allow retention to delete this snapshot, which is held {hold}");
        add("Release hold", description, SnapshotAction::Release, Action::ManageSnapshots);
    }
    if snapshot.state != SnapshotState::Taking {
        if snapshot.protected {
            let description = "Allow retention and users to delete this snapshot".into();
            add("Unprotect", description, SnapshotAction::Protect(false), Action::ManageSnapshots);
            let description = "The snapshot is protected. Unprotect it first".into();
            add("Delete…", description, SnapshotAction::Unavailable, Action::ManageSnapshots);
        } else {
            if snapshot.is_good() {
                let description = "Prevent retention and users from deleting this snapshot".into();
                add("Protect", description, SnapshotAction::Protect(true), Action::ManageSnapshots);
            }
            let description = "Permanently delete the snapshot, its manifest and its configuration files".into();
            add("Delete…", description, SnapshotAction::Delete, Action::ManageSnapshots);
        }
    }
    items
}

/// Whether the user is permitted to run any action on the snapshot.
pub(super) fn has_actions(snapshot: &Snapshot) -> bool {
    let session = Session::get();
    action_items(snapshot, None).iter().any(|item| session.can_in(snapshot.cluster.as_ref(), item.permission))
}

/// The actions that are shown directly in a snapshot's table row.
pub(super) fn shortcuts(
    snapshot: &Snapshot,
    vault: Option<&Vault>,
    is_allowed: impl Fn(Action) -> bool,
) -> Vec<RowAction> {
    let mut actions = Vec::new();
    if snapshot.is_good() && is_allowed(Action::ReadSnapshots) {
        let (id, label) =
            if snapshot.encrypted { ("choose_download", "Download…") } else { ("download", "Download") };
        actions.push(RowAction { id, label });
    }
    if snapshot.is_good()
        && !snapshot.rejected_by_etcd
        && is_readable(snapshot, vault)
        && is_allowed(Action::RunDangerous)
    {
        actions.push(RowAction { id: "restore", label: "Restore…" });
    }
    actions
}

/// The path of the in-place restore wizard, or of the restore-to-new-cluster wizard if the snapshot has no cluster.
pub(super) fn restore_path(snapshot: &Snapshot) -> String {
    match &snapshot.cluster {
        Some(cluster) => routes::restore_in_place(cluster, &snapshot.id),
        None => routes::restore_new(&snapshot.id),
    }
}

/// The state of the snapshot action dialogs.
#[derive(Clone, Copy)]
pub(super) struct SnapshotDialogs {
    /// The snapshot whose dialog is open.
    pub(super) selected: RwSignal<Option<SnapshotId>>,
    /// The snapshot whose deletion awaits confirmation.
    deleting: RwSignal<Option<Snapshot>>,
    /// Whether deletion removes only the console's record of the snapshot, for backup storage that is permanently lost.
    record_only: RwSignal<bool>,
    drill_host: DrillHostSelect,
    snapshots: RwSignal<Vec<Snapshot>>,
    vaults: RwSignal<Vec<Vault>>,
    /// The request started from the action list. Deletion has its own task.
    task: RequestTask,
    toasts: Toasts,
}

impl SnapshotDialogs {
    /// Creates the dialogs for a snapshot list. The results of actions are written back to `snapshots`.
    pub(super) fn new(snapshots: RwSignal<Vec<Snapshot>>, vaults: RwSignal<Vec<Vault>>) -> Self {
        let (selected, deleting) = (RwSignal::new(None), RwSignal::new(None));
        let (record_only, drill_host, task) = (RwSignal::new(false), DrillHostSelect::new(None), RequestTask::new());
        Self { selected, deleting, record_only, drill_host, snapshots, vaults, task, toasts: Toasts::get() }
    }

    pub(super) fn download(self, id: &SnapshotId) {
        start_download(self.task, routes::snapshot_file(id));
    }

    /// Cancels a snapshot that is being taken or uploaded.
    pub(super) fn cancel(self, id: SnapshotId) {
        self.task.run(move || async move {
            rpc::snapshots::cancel_snapshot(id).await?;
            self.toasts.show("Cancelling the snapshot. Partial data is deleted");
            Ok(())
        });
    }

    /// Renders the dialogs, and any error that occurs while they are closed.
    pub(super) fn view(self) -> AnyView {
        let open = dialog_open_signal(self.selected);
        let selected_snapshot = memo(move || {
            let id = self.selected.get()?;
            self.snapshots.with(|snapshots| snapshots.iter().find(|snapshot| snapshot.id == id).cloned())
        });
        let title =
            Signal::derive(move || selected_snapshot.with(|s| s.as_ref().map_or(String::new(), |s| s.name.clone())));
        let general_error = self.task.general_error();
        let page_error = Signal::derive(move || general_error.get().filter(|_| !open.get()));
        view! {
            <ProblemBox problem=page_error/>
            <Dialog open=open title=title>
                {move || selected_snapshot.get().map(|snapshot| self.action_list(&snapshot))}
                <ProblemBox problem=general_error/>
                <div class="form-actions">
                    <Button label="Close" on_press=Callback::new(move |()| self.selected.set(None))/>
                </div>
            </Dialog>
            {self.delete_dialog()}
        }
        .boxed()
    }

    /// Renders the permitted actions for one snapshot.
    pub(super) fn action_list(self, snapshot: &Snapshot) -> AnyView {
        let session = Session::get();
        let items =
            self.vaults.with(|vaults| action_items(snapshot, vaults.iter().find(|vault| vault.id == snapshot.vault)));
        let lines = items
            .into_iter()
            .filter(|item| session.can_in(snapshot.cluster.as_ref(), item.permission))
            .map(|item| {
                let button = self.button(&item, snapshot);
                let host_select = (item.action == SnapshotAction::Drill)
                    .then(|| self.drill_host.view("drill_place", self.task.field_error("host")));
                view! { <li>{button}<div><p class="muted">{item.description}</p>{host_select}</div></li> }.boxed()
            })
            .collect_view();
        view! { <ul class="offers">{lines}</ul> }.boxed()
    }

    fn button(self, item: &ActionItem, snapshot: &Snapshot) -> AnyView {
        let label = item.label;
        let button_variant =
            if item.action == SnapshotAction::Delete { ButtonVariant::Danger } else { ButtonVariant::Plain };
        match item.action.clone() {
            SnapshotAction::Navigate(href) => view! { <a class=button_variant.class() href=href>{label}</a> }.boxed(),
            SnapshotAction::Download(href) => {
                let path = href.clone();
                let on_click = move |event: leptos::ev::MouseEvent| {
                    event.prevent_default();
                    start_download(self.task, path.clone());
                };
                view! { <a class=button_variant.class() href=href rel="external" download="" on:click=on_click>{label}</a> }.boxed()
            }
            SnapshotAction::Unavailable => view! { <span class="offer-not">{Icon::Info.view()}{label}</span> }.boxed(),
            action => {
                let snapshot = snapshot.clone();
                let on_press = Callback::new(move |()| self.run(&action, &snapshot));
                view! { <Button label=label variant=button_variant busy=self.task.busy on_press=on_press/> }.into_any()
            }
        }
    }

    fn run(self, action: &SnapshotAction, snapshot: &Snapshot) {
        let id = snapshot.id.clone();
        match action {
            SnapshotAction::Drill => self.task.run(move || async move {
                rpc::opened_snapshots::start_drill(id, NewDrill { host: self.drill_host.selected() }).await?;
                self.close_with_toast("Restore drill started. The result appears on the cluster's Backups tab");
                Ok(())
            }),
            SnapshotAction::Verify => self.task.run(move || async move {
                self.replace_snapshot(rpc::snapshots::check_snapshot(id).await?);
                self.close_with_toast("Verification started. The snapshot's state shows the result");
                Ok(())
            }),
            SnapshotAction::Protect(protected) => {
                let protected = *protected;
                self.task.run(move || async move {
                    self.replace_snapshot(rpc::snapshots::protect_snapshot(id, protected).await?);
                    self.close_with_toast(if protected { "Snapshot protected" } else { "Snapshot unprotected" });
                    Ok(())
                });
            }
            SnapshotAction::Release => self.task.run(move || async move {
                self.replace_snapshot(rpc::snapshots::release_snapshot(id).await?);
                self.close_with_toast("Hold released");
                Ok(())
            }),
            SnapshotAction::Delete => {
                self.selected.set(None);
                self.record_only.set(false);
                self.deleting.set(Some(snapshot.clone()));
            }
            SnapshotAction::Navigate(_) | SnapshotAction::Download(_) | SnapshotAction::Unavailable => {}
        }
    }

    /// Replaces a snapshot in the list with the version that the server returned.
    fn replace_snapshot(self, updated: Snapshot) {
        let _ = self.snapshots.try_update(|snapshots| {
            if let Some(existing) = snapshots.iter_mut().find(|existing| existing.id == updated.id) {
                *existing = updated;
            }
        });
    }

    fn close_with_toast(self, message: &'static str) {
        self.toasts.show(message);
        let _ = self.selected.try_set(None);
    }

    fn delete_dialog(self) -> AnyView {
        let (open, task) = (dialog_open_signal(self.deleting), RequestTask::new());
        let name = memo(move || self.deleting.with(|s| s.as_ref().map_or(String::new(), |s| s.name.clone())));
        let hold = move || {
            let reason = self.deleting.with(|s| Some(s.as_ref()?.hold.as_ref()?.reason()))?;
            Some(text_note(Tone::Risk, format!("This snapshot has the {reason}.")))
        };
        let accepts_ca_loss = RwSignal::new(false);
        // An acceptance applies to one snapshot.
        Effect::new(move |_| {
            self.deleting.track();
            accepts_ca_loss.set(false);
        });
        let loses_ca_key =
            memo(move || task.problem.with(|p| p.as_ref().is_some_and(|p| p.message_for("accept").is_some())));
        let ca_loss = move || {
            let field = || {
                view! { <CheckBox label={CredentialLoss::CaKey.label()} name="accept" value=accepts_ca_loss/> }.boxed()
            };
            loses_ca_key.get().then(field)
        };
        let delete = task.callback_for_selected(self.deleting, move |deleted| async move {
            let record_only = self.record_only.get_untracked();
            rpc::snapshots::delete_snapshot(deleted.id.clone(), record_only, accepts_ca_loss.get_untracked()).await?;
            let _ = self.snapshots.try_update(|snapshots| snapshots.retain(|snapshot| snapshot.id != deleted.id));
            self.toasts.show(if record_only {
                "The snapshot was removed from the console. Its files were not deleted"
            } else {
                "The snapshot was deleted"
            });
            let _ = self.deleting.try_set(None);
            Ok(())
        });
        view! {
            <ConfirmDialog open=open title="Delete this snapshot?" confirm_label="Delete" task=task on_confirm=delete>
                <p><code class="backup-name">{move || name.get()}</code></p>
                {hold}
                <p>"The snapshot, its manifest and its configuration files are deleted from backup storage. This \
                 cannot be undone."</p>
                <CheckBox label="The backup storage is permanently lost: remove the snapshot from the console only" name="forget" value=self.record_only/>
                {ca_loss}
            </ConfirmDialog>
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    fn labels(snapshot: &Snapshot, vault: Option<&Vault>) -> Vec<(&'static str, bool)> {
        action_items(snapshot, vault).into_iter().map(|o| (o.label, o.action != SnapshotAction::Unavailable)).collect()
    }

    #[test]
    fn valid_snapshot_offers_all_restore_actions_and_cannot_be_deleted_while_protected() {
        let mut snapshot = sample::snapshot();
        let restore_actions = [
            ("Download", true),
            ("Open", true),
            ("Run restore drill", true),
            ("Restore…", true),
            ("Restore to new cluster…", true),
        ];
        assert_eq!(
            labels(&snapshot, None),
            [&restore_actions[..], &[("Unprotect", true), ("Delete…", false)]].concat()
        );
        snapshot.protected = false;
        assert_eq!(labels(&snapshot, None)[5..], [("Protect", true), ("Delete…", true)]);
        snapshot.cluster = None;
        assert!(!labels(&snapshot, None).contains(&("Restore…", true)), "in-place restore needs a known cluster");
    }

    #[test]
    fn snapshot_that_etcd_rejected_offers_a_drill_but_no_restore() {
        let snapshot = Snapshot { rejected_by_etcd: true, ..sample::snapshot() };
        let expected = [("Run restore drill", true), ("Restore…", false), ("Restore to new cluster…", false)];
        assert_eq!(labels(&snapshot, None)[2..5], expected);
    }

    #[test]
    fn undecryptable_snapshot_can_be_downloaded_but_not_opened() {
        let mut snapshot = sample::snapshot();
        snapshot.encrypted = true;
        let mut vault = sample::vault();
        let possible = |vault: &Vault| {
            let items = labels(&snapshot, Some(vault)).into_iter();
            items.filter(|(_, possible)| *possible).map(|(label, _)| label).collect::<Vec<_>>()
        };
        assert_eq!(possible(&vault), ["Download", "Unprotect"]);
        vault.has_identity = true;
        assert_eq!(possible(&vault).len(), 7);
    }

    #[test]
    fn row_offers_download_and_restore_only_when_permitted_and_possible() {
        let ids = |snapshot: &Snapshot, is_allowed: fn(Action) -> bool| {
            shortcuts(snapshot, None, is_allowed).into_iter().map(|action| action.id).collect::<Vec<_>>()
        };
        let good = sample::snapshot();
        assert_eq!(ids(&good, |_| true), ["download", "restore"]);
        assert_eq!(ids(&good, |action| action == Action::ReadSnapshots), ["download"]);
        assert!(ids(&good, |_| false).is_empty());
        assert_eq!(ids(&Snapshot { encrypted: true, ..good.clone() }, |_| true), ["choose_download"]);
        assert_eq!(ids(&Snapshot { rejected_by_etcd: true, ..good.clone() }, |_| true), ["download"]);
        assert!(ids(&Snapshot { state: SnapshotState::Failed, ..good }, |_| true).is_empty());
    }

    #[test]
    fn failed_snapshot_offers_verify_and_delete_and_running_snapshot_has_no_actions() {
        let mut snapshot = sample::snapshot();
        snapshot.protected = false;
        snapshot.state = SnapshotState::Failed;
        assert_eq!(labels(&snapshot, None), [("Verify again", true), ("Delete…", true)]);
        snapshot.encrypted = true;
        assert_eq!(labels(&snapshot, None)[0], ("Verify again", false), "the console cannot decrypt the snapshot");
        snapshot.state = SnapshotState::Taking;
        assert_eq!(labels(&snapshot, None), []);
    }
}
