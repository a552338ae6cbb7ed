//! The wizard for `restore_new`, which installs a cluster from a snapshot.
//!
//! It reuses the install form, with the snapshot, the purpose and the revision bump above it. Install errors appear at
//! that form's fields.

use super::install_cluster;
use super::restore_fields::{BumpFields, NEWEST, SnapshotPicker, UserFields};
use crate::components::display::{Tone, problem_view, text_note};
use crate::components::forms::{RadioOption, radio_group};
use crate::error::AppError;
use crate::pages::{load_by_path_id, load_page};
use crate::rpc;
use crate::wizards::{form_or_review, plan_request, query_param};
use leptos::prelude::*;
use quorate_domain::backups::good_data::GoodSource;
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::clusters::Scheme;
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{PlanRequest, PlanView};
use quorate_domain::operations::restore::{RestoreNewParams, RestorePurpose, RevisionBump};
use quorate_domain::problem::FieldError;
use quorate_domain::{ClusterId, Problem, ProblemKind, SnapshotId};

/// The prefix of the install form's field names within `RestoreNewParams`.
const INSTALL_FIELD_PREFIX: &str = "install.";
/// Each purpose, with its form value, label and description.
const PURPOSES: [(RestorePurpose, &str, &str, &str); 2] = [
    (
        RestorePurpose::Replacement,
        "replacement",
        "Replacement",
        "Clients keep their certificates and passwords. A credential of either cluster is valid for both.",
    ),
    (
        RestorePurpose::Copy,
        "copy",
        "Separate copy",
        "For tests or staging. The copy gets a new CA, and its etcd users need new passwords.",
    ),
];

#[component]
pub(crate) fn RestoreNew() -> AnyView {
    let data = load_by_path_id("snapshot", |id: SnapshotId| async move {
        let snapshot = rpc::snapshots::snapshot(id).await?;
        let (mut scheme, mut newest) = (None, None);
        if let Some(source) = snapshot.cluster.clone() {
            scheme = Some(rpc::clusters::cluster(source.clone()).await?.view.scheme);
            newest = rpc::continuous_backup::newest_good_data(source).await?.sources.pop();
        }
        Ok((snapshot, newest, scheme, rpc::hosts::hosts().await?))
    });
    load_page("Restore to a new cluster", data, |(snapshot, newest, scheme, hosts)| {
        wizard(snapshot, newest, scheme, hosts)
    })
}

/// `newest` and `scheme` are those of the snapshot's cluster, if the console manages it.
fn wizard(snapshot: Snapshot, newest: Option<GoodSource>, scheme: Option<Scheme>, hosts: Vec<HostSummary>) -> AnyView {
    if let Some(reason) = snapshot.unusable_reason() {
        let title = format!("Cannot restore {}", snapshot.name);
        return problem_view(&Problem::new(ProblemKind::Conflict, title).with_detail(reason));
    }
    // A new cluster gets the snapshot's etcd version.
    let listed = Snapshot { too_new_for: None, ..snapshot.clone() };
    let requested = (query_param("data") != NEWEST).then(|| listed.clone());
    let newest = newest.filter(|newest| newest.timeline.is_some() || newest.snapshot.id != snapshot.id);
    let picker = SnapshotPicker::new(vec![listed], requested, newest);
    let (form, bump) = (install_cluster::InstallForm::new(hosts, snapshot.version), BumpFields::new());
    form.name.set(suggested_name(&snapshot.cluster_name));
    if let Some(scheme) = scheme {
        form.tls.set(scheme == Scheme::Https);
    }
    let purpose = RwSignal::new(String::new());
    let (users, plan) = (UserFields::default(), RwSignal::new(None::<PlanView>));
    let source = snapshot.cluster.clone();
    let submit = Callback::new(move |()| {
        let request = restore_request(picker, source.as_ref(), bump, &purpose.get_untracked(), users, form);
        form.task.run(move || async move {
            let request = request.map_err(|fields| AppError(Problem::invalid(fields)))?;
            let response = rpc::operations::plan(request)
                .await
                .map_err(|AppError(problem)| AppError(strip_install_prefix(problem)))?;
            // The page may have been unmounted by now.
            let _ = plan.try_set(Some(response));
            Ok(())
        });
    });
    form_or_review(plan, "Restore", move || {
        install_cluster::view(form, snapshot_section(&snapshot, picker, bump, purpose, users, form), submit)
    })
}

/// Suggests a name such as `billing-restored`, so that the two clusters can be told apart.
fn suggested_name(original: &str) -> String {
    if original.is_empty() { String::new() } else { format!("{original}-restored") }
}

fn restore_request(
    picker: SnapshotPicker,
    source: Option<&ClusterId>,
    bump: BumpFields,
    purpose: &str,
    users: UserFields,
    form: install_cluster::InstallForm,
) -> Result<PlanRequest, Vec<FieldError>> {
    let snapshot = picker.id().map_err(|error| vec![error])?;
    let mut field_errors = Vec::new();
    let purpose = PURPOSES.into_iter().find(|(_, value, ..)| *value == purpose).map(|(purpose, ..)| purpose);
    if purpose.is_none() {
        let message = "Choose a replacement or a separate copy".into();
        field_errors.push(FieldError { field: "purpose".into(), message });
    }
    let bump = bump.bump().map_err(|error| field_errors.push(error)).ok();
    let install = form.draft().params().map_err(|errors| field_errors.extend(errors)).ok();
    match (bump, install) {
        (Some(bump), Some(install)) if purpose.is_some() => {
            let bump = Some(bump).filter(|bump| *bump != RevisionBump::Calculated);
            plan_request(
                OperationKind::RestoreNew,
                &RestoreNewParams {
                    from: source.filter(|_| snapshot.is_none()).cloned(),
                    snapshot,
                    accept_older_data: false,
                    bump,
                    purpose,
                    new_ca: false,
                    snapshot_users: users.snapshot_users.get_untracked(),
                    disable_authentication: users.disable_authentication.get_untracked(),
                    discard_v2_keys: false,
                    install,
                },
            )
        }
        _ => Err(field_errors),
    }
}

/// Maps the names of install fields in errors to the names that the install form uses.
fn strip_install_prefix(mut problem: Problem) -> Problem {
    for error in &mut problem.fields {
        if let Some(field) = error.field.strip_prefix(INSTALL_FIELD_PREFIX) {
            error.field = field.to_owned();
        }
    }
    problem
}

/// The snapshot summary, the purpose and the revision bump fields.
fn snapshot_section(
    snapshot: &Snapshot,
    picker: SnapshotPicker,
    bump: BumpFields,
    purpose: RwSignal<String>,
    users: UserFields,
    form: install_cluster::InstallForm,
) -> AnyView {
    let loss = move || {
        let period = picker.snapshot()?.describe_data_loss_period();
        Some(view! { <p>{format!("The new cluster does not contain data written {period}.")}</p> }.into_any())
    };
    let original_note = (!snapshot.cluster_name.is_empty()).then(|| {
        let name = &snapshot.cluster_name;
        format!(
            "{name} is not affected. The new cluster is independent: no data is replicated between the two, and \
         clients use it only after you reconfigure them."
        )
    });
    let options = PURPOSES.map(|(_, value, label, note)| RadioOption {
        value: value.into(),
        label: label.into_any(),
        note: note.into_any(),
        disabled: false,
    });
    view! {
        <section class="panel" aria-label="Snapshot">
            <h2>"Snapshot"</h2>
            {picker.view(form.task)}
            {loss}
            {original_note.map(|text| text_note(Tone::Info, text))}
        </section>
        <section class="panel" aria-label="Purpose">
            <h2>"Purpose"</h2>
            {radio_group("Purpose of the new cluster", "purpose", purpose, options.into(), form.task.field_error("purpose"))}
        </section>
        {bump.view(form.task)}
        {users.view()}
    }
    .into_any()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_install_errors_to_the_form_fields() {
        let error_at = |field: &str| FieldError { field: field.into(), message: "no".into() };
        let problem =
            strip_install_prefix(Problem::invalid(vec![error_at("install.members.0.address"), error_at("bump")]));
        let fields: Vec<&str> = problem.fields.iter().map(|error| error.field.as_str()).collect();
        assert_eq!(fields, ["members.0.address", "bump"]);
    }

    #[test]
    fn suggests_a_distinct_name_for_the_restored_cluster() {
        assert_eq!(suggested_name("billing"), "billing-restored");
        assert_eq!(suggested_name(""), "");
    }
}
