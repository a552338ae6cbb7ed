//! The dialog for uploading a snapshot.
//!
//! The snapshot is marked as good only if the upload completes and the database is intact. An interrupted or cancelled
//! upload is discarded.

use super::default_vault::default_vault_option;
use crate::components::RequestTask;
use crate::components::display::ProblemBox;
use crate::components::forms::{Field, Readings, Select, Upload, close_dialog_button};
use crate::components::layout::{Dialog, Toasts};
use crate::data::{BoxedView, memo};
use crate::routes;
use leptos::prelude::*;
use quorate_domain::ClusterId;
use quorate_domain::backups::snapshots::{Snapshot, Vault};

/// The clusters that the uploaded snapshot can be assigned to.
#[derive(Clone)]
pub(crate) enum UploadTarget {
    /// The snapshot is assigned to this cluster.
    Fixed(ClusterId),
    /// The user selects one of these clusters (ID and name), or none.
    Selectable(Vec<(ClusterId, String)>),
}

/// Renders the dialog. `on_uploaded` receives the stored snapshot.
pub(crate) fn upload_dialog(
    open: RwSignal<bool>,
    target: UploadTarget,
    vaults: RwSignal<Vec<Vault>>,
    on_uploaded: Callback<Snapshot>,
) -> AnyView {
    let target = StoredValue::new(target);
    view! {
        <Dialog open=open title="Upload a snapshot">{move || content(open, target.get_value(), vaults, on_uploaded)}</Dialog>
    }
    .boxed()
}

pub(super) fn vault_options(vaults: &[Vault]) -> Vec<(String, String)> {
    vaults.iter().map(|vault| (vault.id.to_string(), vault.name.clone())).collect()
}

fn content(
    open: RwSignal<bool>,
    target: UploadTarget,
    vaults: RwSignal<Vec<Vault>>,
    on_uploaded: Callback<Snapshot>,
) -> AnyView {
    let (upload, task, toasts) = (Upload::new(), RequestTask::new(), Toasts::get());
    // An upload often precedes a restore, which a failing default must not block.
    let (working, failing): (Vec<_>, Vec<_>) =
        vaults.get_untracked().into_iter().partition(|vault| vault.problem.is_empty());
    let vault = RwSignal::new(default_vault_option(if working.is_empty() { &failing } else { &working }));
    let vaults = vaults.with_untracked(|vaults| vault_options(vaults));
    let name = RwSignal::new(String::new());
    let cluster = RwSignal::new(match &target {
        UploadTarget::Fixed(cluster) => cluster.to_string(),
        UploadTarget::Selectable(_) => String::new(),
    });
    let readings = Readings::new();
    let send = task.callback(move || async move {
        let snapshot_name = if name.with_untracked(|name| name.trim().is_empty()) {
            upload.selected_file().map(|(file, _)| file_stem(&file).to_owned()).unwrap_or_default()
        } else {
            name.get_untracked()
        };
        let path = routes::upload_snapshot(
            &cluster.get_untracked(),
            &snapshot_name,
            &vault.get_untracked(),
            &untrack(|| readings.get()),
        );
        if let Some(snapshot) = upload.send::<Snapshot>(&path).await? {
            toasts.show(format!("{} was uploaded and is intact", snapshot.name));
            on_uploaded.try_run(snapshot);
            let _ = open.try_set(false);
        }
        Ok(())
    });
    let cluster_fields = match target {
        UploadTarget::Fixed(_) => ().into_any(),
        UploadTarget::Selectable(clusters) => {
            let mut options = vec![(String::new(), "None of these clusters".to_owned())];
            options.extend(clusters.into_iter().map(|(id, name)| (id.to_string(), name)));
            let no_cluster = memo(move || cluster.with(String::is_empty));
            let name_field = move || {
                no_cluster.get().then(|| {
                    view! { <Field label="Name" name="upload_name" value=name hint="Defaults to the file name"/> }
                })
            };
            view! {
                <Select label="Cluster" name="upload_cluster" value=cluster options=options/>
                {move || name_field()}
            }
            .into_any()
        }
    };
    let on_file_selected = Callback::new(move |()| {
        readings.clear();
        send.try_run(());
    });
    view! {
        <p class="muted">
            "A snapshot saved by etcdctl, or a copy of a member's "<code>"member/snap/db"</code>", optionally as .gz, .tar.gz, .zip or .age. The console verifies it during the upload."
        </p>
        {cluster_fields}
        <Select label="Backup storage" name="upload_vault" value=vault options=vaults/>
        {upload.view(on_file_selected, "verifying the file")}
        {readings.upload_view(task, send)}
        <ProblemBox problem=task.general_error()/>
        <div class="form-actions">{close_dialog_button("Close", open)}</div>
    }
    .into_any()
}

/// Returns the file name up to its first dot.
fn file_stem(file: &str) -> &str {
    file.split('.').next().filter(|stem| !stem.is_empty()).unwrap_or(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_stem_has_no_extensions() {
        assert_eq!((file_stem("orders.db"), file_stem("orders"), file_stem(".db")), ("orders", "orders", ".db"));
    }
}
