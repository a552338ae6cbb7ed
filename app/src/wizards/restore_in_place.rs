//! The wizard for `restore_in_place`: the snapshot and the revision bump.
//!
//! The outage and the data loss are shown next to the selection, before a plan is created.

use super::restore_fields::{BumpFields, SnapshotPicker, UserFields, data_loss_message, no_snapshot_view};
use crate::components::RequestTask;
use crate::components::clusters::fleet_rows;
use crate::components::display::{Icon, Note, Tone};
use crate::components::forms::{CheckBox, Field};
use crate::data::{BoxedView, PageData, memo};
use crate::live::LiveStore;
use crate::pages::{load_page, not_found_error, path_id};
use crate::rpc;
use crate::wizards::{form_or_review, plan_request, request_plan, wizard_form};
use leptos::prelude::*;
use leptos_router::hooks::use_query_map;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotState};
use quorate_domain::clusters::ClusterView;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{PlanRequest, PlanView};
use quorate_domain::operations::restore::RestoreInPlaceParams;
use quorate_domain::plural::all_members_stop_text;
use quorate_domain::problem::FieldError;
use quorate_domain::{ClusterId, SnapshotId};

#[component]
pub(crate) fn RestoreInPlace() -> AnyView {
    let query = use_query_map();
    let data = PageData::keyed(path_id(), move |id| {
        // The page stays mounted if only the cluster changes, and must not keep the other cluster's snapshot.
        let requested = query.with_untracked(|query| query.get_str("snapshot")?.parse::<SnapshotId>().ok());
        async move {
            let id: ClusterId = id.parse().map_err(|_| not_found_error("cluster"))?;
            let view = rpc::clusters::cluster(id.clone()).await?.view;
            let good = rpc::continuous_backup::newest_good_data(id.clone()).await?;
            // Without a loss, the cluster itself has the newest data.
            let newest = good.sources.into_iter().next().filter(|_| good.is_before_loss);
            let snapshots = rpc::snapshots::list_snapshots(Some(id), Some(SnapshotState::Good), None).await?;
            let requested = match requested {
                Some(requested) => Some(rpc::snapshots::snapshot(requested).await?),
                None => None,
            };
            Ok((view, snapshots, requested, newest))
        }
    });
    load_page("Restore in place", data, |(view, snapshots, requested, newest)| {
        wizard(view, SnapshotPicker::new(snapshots, requested, newest))
    })
}

fn wizard(view: ClusterView, picker: SnapshotPicker) -> AnyView {
    if picker.is_empty() {
        return no_snapshot_view(Some(&view.id));
    }
    let form = RestoreForm {
        cluster: StoredValue::new(view.id.clone()),
        picker,
        bump: BumpFields::new(),
        users: UserFields::default(),
        open_when_verified: RwSignal::new(false),
        token: RwSignal::new(String::new()),
        task: RequestTask::new(),
        plan: RwSignal::new(None),
    };
    LiveStore::get().seed(vec![view.clone()], false);
    form_or_review(form.plan, "Restore", move || form.view(&view))
}

#[derive(Clone, Copy)]
struct RestoreForm {
    cluster: StoredValue<ClusterId>,
    picker: SnapshotPicker,
    bump: BumpFields,
    users: UserFields,
    open_when_verified: RwSignal<bool>,
    token: RwSignal<String>,
    task: RequestTask,
    plan: RwSignal<Option<PlanView>>,
}

/// Returns a warning if the snapshot belongs to another cluster.
fn foreign_snapshot_warning(snapshot: &Snapshot, cluster: &ClusterId, name: &str) -> Option<String> {
    (snapshot.cluster.as_ref() != Some(cluster)).then(|| {
        let origin = if snapshot.cluster_name.is_empty() { "an unknown cluster" } else { &snapshot.cluster_name };
        format!("This snapshot is from {origin}. It replaces all data in {name}.")
    })
}

impl RestoreForm {
    fn request(self) -> Result<PlanRequest, Vec<FieldError>> {
        let mut errors = Vec::new();
        let snapshot = self.picker.id().map_err(|error| errors.push(error)).ok();
        let bump = self.bump.bump().map_err(|error| errors.push(error)).ok();
        let (Some(snapshot), Some(bump)) = (snapshot, bump) else { return Err(errors) };
        let token = self.token.read_untracked().trim().to_owned();
        plan_request(
            OperationKind::RestoreInPlace,
            &RestoreInPlaceParams {
                cluster: self.cluster.get_value(),
                snapshot,
                loss: None,
                accept_older_data: false,
                bump,
                snapshot_users: self.users.snapshot_users.get_untracked(),
                disable_authentication: self.users.disable_authentication.get_untracked(),
                discard_v2_keys: false,
                open_when_verified: self.open_when_verified.get_untracked(),
                token,
            },
        )
    }

    fn view(self, view: &ClusterView) -> AnyView {
        let submit = move || request_plan(self.task, self.request(), self.plan);
        let heading = format!("Snapshot to restore to {}", view.name);
        let outage = format!(
            "{}, and {} is unavailable until it opens to clients.",
            all_members_stop_text(view.members.len()),
            view.name
        );
        let token = self.task.field_error("token");
        let fields = view! {
            <Note tone=Tone::Risk title="This restore causes an outage">
                <p>{outage}</p>
            </Note>
            <section class="panel" aria-label="Snapshot">
                <h2>{heading}</h2>
                {self.picker.view(self.task)}
                {self.data_loss_note(view)}
            </section>
            <section class="panel" aria-label="End of the outage">
                <h2>"End of the outage"</h2>
                <CheckBox label="Open to clients as soon as the data is verified" name="open_when_verified" value=self.open_when_verified/>
                <p class="muted">"Otherwise, clients wait for your confirmation, and you can roll back until then."</p>
            </section>
            {self.bump.view(self.task)}
            {self.users.view()}
            <details class="panel">
                <summary><h2>"Advanced"</h2><span class="muted">"new cluster token"</span></summary>
                <Field label="Cluster token" name="token" mono=true value=self.token error=token hint="Generated if empty. A restored cluster needs a new token so that old members cannot rejoin."/>
            </details>
        };
        wizard_form(self.task, fields.into_any(), submit)
    }

    /// Shows the data loss of the selected snapshot, based on the cluster's live revision.
    fn data_loss_note(self, view: &ClusterView) -> AnyView {
        let (id, name) = (view.id.clone(), view.name.clone());
        // Untracked, so that the form is not rendered again when other clusters are added or removed.
        let live = untrack(|| LiveStore::get().cluster(&view.id));
        let texts = memo(move || {
            let snapshot = self.picker.snapshot()?;
            let foreign_note = foreign_snapshot_warning(&snapshot, &id, &name);
            let live =
                live.as_ref().and_then(|view| view.with(fleet_rows::revision)).filter(|_| foreign_note.is_none());
            let lossless = live.is_some() && live == snapshot.revision.map(|revision| revision.0);
            Some((foreign_note, data_loss_message(&snapshot, live), lossless))
        });
        let note = move || {
            let (foreign_note, loss_text, lossless) = texts.get()?;
            let (class, icon) = if lossless { ("note tone-info", Icon::Info) } else { ("note tone-risk", Icon::Risk) };
            let foreign_note = foreign_note.map(|texts| view! { <p class="note-title">{texts}</p> });
            Some(view! { <div class=class>{icon.view()}<div>{foreign_note}<p>{loss_text}</p></div></div> }.boxed())
        };
        view! { <div role="status">{move || note()}</div> }.boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn warns_about_restoring_a_snapshot_of_another_cluster() {
        let snapshot = sample::snapshot();
        assert_eq!(foreign_snapshot_warning(&snapshot, &ClusterId::from_random([1; 10]), "demo"), None);
        let warning = foreign_snapshot_warning(&snapshot, &ClusterId::from_random([2; 10]), "prod").expect("a warning");
        assert!(warning.contains("is from demo") && warning.contains("all data in prod"), "{warning}");
        let unknown = Snapshot { cluster: None, cluster_name: String::new(), ..snapshot };
        assert!(
            foreign_snapshot_warning(&unknown, &ClusterId::from_random([1; 10]), "demo")
                .expect("a warning")
                .contains("an unknown cluster")
        );
    }
}
