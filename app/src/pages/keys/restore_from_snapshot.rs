//! The dialog that restores keys from an opened snapshot to a cluster.
//!
//! The dialog writes nothing to etcd. It copies the keys into a saved key export of the target cluster, and the import
//! wizard then previews the changes.

use crate::components::RequestTask;
use crate::components::display::ProblemBox;
use crate::components::forms::{Button, ButtonVariant, Select, close_dialog_button, link_button};
use crate::components::layout::{Dialog, dialog_open_signal};
use crate::data::BoxedView;
use crate::navigate::Navigator;
use crate::{format, routes, rpc};
use leptos::prelude::*;
use quorate_domain::backups::snapshots::{ExtractKeysRequest, OpenedSnapshot};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::Key;
use quorate_domain::problem::FieldError;
use quorate_domain::{ClusterId, Problem};

/// Renders the dialog, which is open while `keys_to_restore` holds a prefix or an exact key. `revision` selects an
/// earlier state of the snapshot.
pub(super) fn dialog(
    keys_to_restore: RwSignal<Option<(Key, bool)>>,
    opened: OpenedSnapshot,
    revision: Signal<Option<JsonU64>>,
) -> AnyView {
    let (open, opened) = (dialog_open_signal(keys_to_restore), StoredValue::new(opened));
    let content = move || {
        keys_to_restore
            .get()
            .map(|(key, exact)| content(&opened.get_value(), key, exact, revision.get_untracked(), open))
    };
    view! { <Dialog open=open title="Restore to a cluster">{move || content()}</Dialog> }.boxed()
}

/// Describes the keys to restore.
fn describe_selection(key: &Key, exact: bool) -> String {
    match (exact, key.is_empty()) {
        (true, _) => format!("The key {key}"),
        (false, true) => "All keys in the snapshot".to_owned(),
        (false, false) => format!("All keys with prefix {}", key.label()),
    }
}

/// The preselected target: the snapshot's own cluster if the user may write to it, and otherwise the first target.
fn default_target(own_cluster: Option<&ClusterId>, targets: &[(ClusterId, String)]) -> String {
    let target = targets.iter().find(|(id, _)| Some(id) == own_cluster).or_else(|| targets.first());
    target.map(|(id, _)| id.to_string()).unwrap_or_default()
}

fn content(opened: &OpenedSnapshot, key: Key, exact: bool, revision: Option<JsonU64>, open: RwSignal<bool>) -> AnyView {
    let (target, targets) = (RwSignal::new(String::new()), RwSignal::new(None::<Vec<(ClusterId, String)>>));
    let (load_task, task, navigator) = (RequestTask::new(), RequestTask::new(), Navigator::get());
    let own_cluster = opened.cluster.clone();
    load_task.run(move || async move {
        let clusters = rpc::keys::copy_targets().await?;
        let _ = target.try_set(default_target(own_cluster.as_ref(), &clusters));
        let _ = targets.try_set(Some(clusters));
        Ok(())
    });
    let explanation = format!(
        "{} will be restored from revision {} of {}. The next page previews the changes. Nothing is written \
         until you start the import.",
        describe_selection(&key, exact),
        format::count(revision.or(opened.revision).unwrap_or_default().0),
        opened.name
    );
    let id = opened.id.clone();
    let submit = task.callback(move || async move {
        let no_cluster = || FieldError { field: "cluster".into(), message: "Select a cluster".into() };
        let cluster: ClusterId = target.get_untracked().parse().map_err(|_| Problem::invalid(vec![no_cluster()]))?;
        let file = rpc::opened_snapshots::keys_from_snapshot(
            id,
            ExtractKeysRequest { cluster: cluster.clone(), prefix: key, exact, revision },
        )
        .await?;
        let _ = open.try_set(false);
        navigator.go(routes::import_stored_file(&cluster, &file.id));
        Ok(())
    });
    let target_select = move || match targets.get() {
        None => load_task.busy.get().then(|| view! { <p class="muted" aria-busy="true">"Loading…"</p> }.boxed()),
        Some(clusters) if clusters.is_empty() => Some(no_writable_clusters_note()),
        Some(clusters) => {
            let options = clusters.into_iter().map(|(id, name)| (id.to_string(), name)).collect::<Vec<_>>();
            Some(view! { <Select label="Cluster" name="cluster" value=target options=options error=task.field_error("cluster") hint="Clusters where you have permission to write keys."/> }.into_any())
        }
    };
    let no_target = Signal::derive(move || target.with(String::is_empty));
    view! {
        <p>{explanation}</p>
        {move || target_select()}
        <ProblemBox problem=load_task.problem/>
        <ProblemBox problem=task.general_error()/>
        <div class="form-actions">
            <Button label="Continue to import" variant=ButtonVariant::Primary busy=task.busy disabled=no_target on_press=submit/>
            {close_dialog_button("Cancel", open)}
        </div>
    }
    .into_any()
}

fn no_writable_clusters_note() -> AnyView {
    view! {
        <p>"You do not have permission to write keys in any cluster."</p>
        {link_button(ButtonVariant::Plain, routes::FLEET, "View clusters")}
    }
    .into_any()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restore_form_describes_the_selected_keys_and_defaults_to_the_snapshots_cluster() {
        assert_eq!(describe_selection(&Key::raw("/a"), true), "The key /a");
        assert_eq!(describe_selection(&Key::raw("/a/"), false), "All keys with prefix /a/");
        assert_eq!(describe_selection(&Key::default(), false), "All keys in the snapshot");
        let id = |n| ClusterId::from_random([n; 10]);
        let targets = [(id(1), "a".to_owned()), (id(2), "b".to_owned())];
        assert_eq!(default_target(Some(&id(2)), &targets), id(2).to_string());
        assert_eq!(default_target(Some(&id(9)), &targets), id(1).to_string(), "the snapshot's cluster is not a target");
        assert_eq!(default_target(None, &[]), "");
    }
}
