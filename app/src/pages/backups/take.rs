//! Takes a manual snapshot, by default into the storage that the API would use.

use super::list::SnapshotList;
use super::upload::vault_options;
use crate::components::RequestTask;
use crate::components::display::{Icon, ProblemBox};
use crate::components::forms::{Button, ButtonVariant, CheckBox, Select, close_dialog_button};
use crate::components::layout::{Dialog, Toasts};
use crate::data::{BoxedView, memo};
use crate::rpc;
use crate::session::Session;
use leptos::prelude::*;
use quorate_domain::backups::snapshots::{BackupSettings, StoragePurpose, Vault, rank_destinations};
use quorate_domain::edits::EditVersion;
use quorate_domain::{Action, ClusterId, VaultId};

fn preselected(default: Option<VaultId>, vaults: &[Vault]) -> String {
    let ranked = rank_destinations(vaults, default.as_ref(), &StoragePurpose::ManualSnapshot);
    ranked.first().map(|vault| vault.id.to_string()).unwrap_or_default()
}

/// The button that takes a snapshot. If there are several backup storage locations, a dialog asks which to use.
pub(super) fn button(
    cluster: StoredValue<ClusterId>,
    list: SnapshotList,
    vaults: RwSignal<Vec<Vault>>,
    default: RwSignal<Option<VaultId>>,
) -> AnyView {
    let (dialog_open, task, toasts) = (RwSignal::new(false), RequestTask::new(), Toasts::get());
    let (vault, is_default) = (RwSignal::new(String::new()), RwSignal::new(false));
    let can_manage = Session::get().can_in(Some(&cluster.get_value()), Action::ManageSnapshots);
    Effect::new(move |_| is_default.set(default.get().is_some_and(|id| id.as_str() == vault.get())));

    let start = task.callback(move || async move {
        let vault = vault.with_untracked(|vault| vault.parse::<VaultId>().ok());
        let cluster = cluster.get_value();
        if vault.is_some() && is_default.get_untracked() != (default.get_untracked() == vault) {
            let default_vault = vault.clone().filter(|_| is_default.get_untracked());
            rpc::snapshots::set_backup_settings(
                cluster.clone(),
                BackupSettings { default_vault: default_vault.clone() },
                EditVersion::of(&BackupSettings { default_vault: default.get_untracked() }),
            )
            .await?;
            let _ = default.try_set(default_vault);
        }
        let snapshot = rpc::snapshots::take_snapshot(cluster, vault).await?;
        toasts.show("Snapshot started");
        list.upsert(snapshot);
        let _ = dialog_open.try_set(false);
        Ok(())
    });
    let has_several_vaults = memo(move || vaults.with(|vaults| vaults.len() > 1));
    let on_press = Callback::new(move |()| {
        if has_several_vaults.get_untracked() {
            vault.set(preselected(default.get_untracked(), &vaults.get_untracked()));
            dialog_open.set(true);
        } else {
            start.try_run(());
        }
    });
    let label =
        Signal::derive(move || if has_several_vaults.get() { "Take snapshot…" } else { "Take snapshot" }.to_owned());
    let page_error = Signal::derive(move || task.problem.get().filter(|_| !dialog_open.get()));
    view! {
        <ProblemBox problem=page_error/>
        <Button label=label variant=ButtonVariant::Primary busy=task.busy on_press=on_press/>
        <Dialog open=dialog_open title="Take a snapshot">
            <p class="muted">{Icon::Info.view()}" The snapshot is taken from an up-to-date follower, or otherwise from the leader. It contains all \
             secrets of the cluster."</p>
            <Select label="Backup storage" name="take_vault" value=vault options=vaults.with_untracked(|vaults| vault_options(vaults))/>
            {can_manage.then(|| view! { <CheckBox label="Default for this cluster, also in the API and quorate ctl" name="take_default" value=is_default/> })}
            <ProblemBox problem=task.problem/>
            <div class="form-actions">
                <Button label="Take snapshot" variant=ButtonVariant::Primary busy=task.busy on_press=start/>
                {close_dialog_button("Cancel", dialog_open)}
            </div>
        </Dialog>
    }
    .boxed()
}
