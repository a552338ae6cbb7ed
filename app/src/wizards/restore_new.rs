//! The wizard for `restore_new`, which installs a cluster from a snapshot.
//!
//! It reuses the install form, with the snapshot, the purpose and the revision bump above it. Install errors appear at
//! that form's fields.

use super::install_cluster;
use super::restore_fields::{BumpFields, UserFields};
use crate::components::display::{Tone, problem_view, text_note, time};
use crate::components::forms::{RadioOption, radio_group};
use crate::error::AppError;
use crate::pages::{load_by_path_id, load_page};
use crate::wizards::{form_or_review, plan_request};
use crate::{format, rpc};
use leptos::prelude::*;
use quorate_domain::backups::snapshots::{RestoreNewParams, RestorePurpose, RevisionBump, Snapshot};
use quorate_domain::clusters::Scheme;
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{PlanRequest, PlanView};
use quorate_domain::problem::FieldError;
use quorate_domain::{Problem, ProblemKind, SnapshotId};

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
        let scheme = match snapshot.cluster.clone() {
            Some(source) => Some(rpc::clusters::cluster(source).await?.view.scheme),
            None => None,
        };
        Ok((snapshot, scheme, rpc::hosts::hosts().await?))
    });
    load_page("Restore to a new cluster", data, |(snapshot, scheme, hosts)| wizard(snapshot, scheme, hosts))
}

/// `scheme` is that of the snapshot's cluster, if the console manages it.
fn wizard(snapshot: Snapshot, scheme: Option<Scheme>, hosts: Vec<HostSummary>) -> AnyView {
    if let Some(reason) = snapshot.unusable_reason() {
        let title = format!("Cannot restore {}", snapshot.name);
        return problem_view(&Problem::new(ProblemKind::Conflict, title).with_detail(reason));
    }
    let (form, bump) = (install_cluster::InstallForm::new(hosts, snapshot.version), BumpFields::new());
    form.name.set(suggested_name(&snapshot.cluster_name));
    if let Some(scheme) = scheme {
        form.tls.set(scheme == Scheme::Https);
    }
    let purpose = RwSignal::new(String::new());
    let (users, plan) = (UserFields::default(), RwSignal::new(None::<PlanView>));
    let id = snapshot.id.clone();
    let submit = Callback::new(move |()| {
        let request = restore_request(&id, bump, &purpose.get_untracked(), users, form);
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
        install_cluster::view(form, snapshot_section(&snapshot, bump, purpose, users, form), submit)
    })
}

/// Suggests a name such as `billing-restored`, so that the two clusters can be told apart.
fn suggested_name(original: &str) -> String {
    if original.is_empty() { String::new() } else { format!("{original}-restored") }
}

fn restore_request(
    snapshot: &SnapshotId,
    bump: BumpFields,
    purpose: &str,
    users: UserFields,
    form: install_cluster::InstallForm,
) -> Result<PlanRequest, Vec<FieldError>> {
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
                    snapshot: snapshot.clone(),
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
    bump: BumpFields,
    purpose: RwSignal<String>,
    users: UserFields,
    form: install_cluster::InstallForm,
) -> AnyView {
    let revision = snapshot.revision.map(|revision| format!(" · rev {}", format::count(revision.0)));
    let version = snapshot.version.map(|version| format!(" · etcd {version}"));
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
            <p><bdi class="snapshot-name">{snapshot.name.clone()}</bdi></p>
            <p class="muted">{time::ago(snapshot.at)}{revision}" · "{format::bytes(snapshot.bytes.0)}{version}</p>
            <p>{format!("The new cluster does not contain data written {}.", snapshot.describe_data_loss_period())}</p>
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
