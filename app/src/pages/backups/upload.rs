//! The dialog that takes in a database that somebody brings. Invariant: it is good only when all of it came and it is a whole database;
//! one that broke off, or was cancelled, leaves nothing.

use crate::{
    components::{
        button::Button,
        dialog::Dialog,
        field::{Field, Select},
        problem::ProblemBox,
        task::Task,
        toast::Toasts,
        upload::Upload,
    },
    data::{Boxed, memo},
    routes,
};
use leptos::prelude::*;
use quorate_domain::{
    ClusterId,
    snapshots::{Snapshot, Vault},
};

/// Whose database it may be.
#[derive(Clone)]
pub(crate) enum UploadTarget {
    /// Of this cluster.
    Fixed(ClusterId),
    /// Of one of these, by their names, or of none of them.
    Selectable(Vec<(ClusterId, String)>),
}

/// The dialog; `kept` hears what was taken in.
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

/// Vaults to choose from.
pub(super) fn vault_options(vaults: &[Vault]) -> Vec<(String, String)> {
    vaults.iter().map(|vault| (vault.id.to_string(), vault.name.clone())).collect()
}

fn content(
    open: RwSignal<bool>,
    target: UploadTarget,
    vaults: RwSignal<Vec<Vault>>,
    on_uploaded: Callback<Snapshot>,
) -> AnyView {
    let (upload, task, toasts) = (Upload::new(), Task::new(), Toasts::get());
    let vaults = vaults.with_untracked(|vaults| vault_options(vaults));
    let vault = RwSignal::new(vaults.first().map(|(id, _)| id.clone()).unwrap_or_default());
    let name = RwSignal::new(String::new());
    let cluster = RwSignal::new(match &target {
        UploadTarget::Fixed(cluster) => cluster.to_string(),
        UploadTarget::Selectable(_) => String::new(),
    });
    let on_file_selected = Callback::new(move |()| {
        task.run(move || async move {
            let snapshot_name = if name.with_untracked(|name| name.trim().is_empty()) {
                upload.selected_file().map(|(file, _)| stem(&file).to_owned()).unwrap_or_default()
            } else {
                name.get_untracked()
            };
            let path = routes::upload_snapshot(&cluster.get_untracked(), &snapshot_name, &vault.get_untracked());
            if let Some(snapshot) = upload.send::<Snapshot>(&path).await? {
                toasts.show(format!("{} was uploaded and is intact", snapshot.name));
                on_uploaded.try_run(snapshot);
                let _ = open.try_set(false);
            }
            Ok(())
        });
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
    let file_error = task.field_error("file");
    let close = Callback::new(move |()| open.set(false));
    view! {
        <p class="muted">
            "A snapshot saved by etcdctl, or a copy of a member's "<code>"member/snap/db"</code>", optionally as .gz, .tar.gz or .zip. The console verifies it during the upload."
        </p>
        {cluster_fields}
        <Select label="Backup storage" name="upload_vault" value=vault options=vaults/>
        {upload.view(on_file_selected, "verifying the file")}
        <p class="field-error" role="alert">{move || file_error.get()}</p>
        <ProblemBox problem=task.general_error()/>
        <div class="form-actions"><Button label="Close" on_press=close/></div>
    }
    .into_any()
}

/// A file's name without what comes after its first point.
fn stem(file: &str) -> &str {
    file.split('.').next().filter(|stem| !stem.is_empty()).unwrap_or(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stem_strips_file_extensions() {
        assert_eq!((stem("orders.db"), stem("orders"), stem(".db")), ("orders", "orders", ".db"));
    }
}
