//! The wizard for `copy_keys`: source, destination and the handling of existing keys.

use crate::components::RequestTask;
use crate::components::forms::{Field, Select};
use crate::pages::keys::{KEY_HINT, parse_prefix, parse_revision};
use crate::pages::{load_by_path_id, load_page};
use crate::rpc;
use crate::wizards::{
    empty_prefix_warning, form_or_review, option, plan_request, plan_signal, prefix_from_query, query_param,
    request_plan, wizard_form,
};
use leptos::ev;
use leptos::prelude::*;
use leptos_router::hooks::use_query_map;
use quorate_domain::ClusterId;
use quorate_domain::clusters::ClusterView;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{CopyKeysParams, ImportMode};
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{PlanRequest, PlanView};
use quorate_domain::problem::FieldError;

#[component]
pub(crate) fn CopyKeys() -> AnyView {
    let (plan, prefix, to) = (plan_signal(), prefix_from_query(), query_param("to"));
    let to_prefix = use_query_map().with_untracked(|query| query.get("to_prefix"));
    let revision = query_param("revision");
    let data = load_by_path_id("cluster", |id: ClusterId| async move {
        let page = rpc::clusters::cluster(id).await?;
        Ok((page.view, rpc::keys::copy_targets().await?))
    });
    load_page("Copy keys", data, move |(from, targets)| {
        let form = CopyForm::new(&from.id, prefix, &targets, &to);
        form.revision.set(revision.clone());
        if let Some(to_prefix) = &to_prefix {
            form.to_prefix.set(to_prefix.clone());
        }
        form_or_review(plan, "Copy", move || form_view(form, &from, &targets, plan))
    })
}

#[derive(Clone, Copy)]
struct CopyForm {
    prefix: RwSignal<String>,
    revision: RwSignal<String>,
    to: RwSignal<String>,
    to_prefix: RwSignal<String>,
    /// Whether the user has entered the destination prefix. Until then, it follows the source prefix.
    is_destination_typed: StoredValue<bool>,
    mode: RwSignal<String>,
    task: RequestTask,
}

/// Returns the initial destination: the cluster named in the link, or else another cluster, or else the first target.
fn default_destination(from: &ClusterId, targets: &[(ClusterId, String)], requested: &str) -> String {
    let requested = targets.iter().find(|(id, _)| id.as_str() == requested);
    let destination = requested.or_else(|| targets.iter().find(|(id, _)| id != from)).or_else(|| targets.first());
    destination.map(|(id, _)| id.to_string()).unwrap_or_default()
}

/// The options for existing keys. "Only if unchanged" is not offered, because source and destination revisions are not
/// comparable.
fn mode_options() -> Vec<(String, String)> {
    vec![
        option(ImportMode::Skip.as_str(), "Skip: keep the existing value"),
        option(ImportMode::Overwrite.as_str(), "Overwrite: replace the value and save the old one for recovery"),
    ]
}

impl CopyForm {
    fn new(from: &ClusterId, prefix: RwSignal<String>, targets: &[(ClusterId, String)], requested: &str) -> Self {
        Self {
            prefix,
            revision: RwSignal::new(String::new()),
            to: RwSignal::new(default_destination(from, targets, requested)),
            to_prefix: RwSignal::new(prefix.get_untracked()),
            is_destination_typed: StoredValue::new(false),
            mode: RwSignal::new(ImportMode::Skip.as_str().to_owned()),
            task: RequestTask::new(),
        }
    }

    fn request(self, from: ClusterId) -> Result<PlanRequest, Vec<FieldError>> {
        let mode = self.mode.read_untracked();
        let mode = ImportMode::ALL.into_iter().find(|candidate| candidate.as_str() == *mode).unwrap_or_default();
        copy_request(
            from,
            &self.to.read_untracked(),
            &self.prefix.read_untracked(),
            &self.revision.read_untracked(),
            &self.to_prefix.read_untracked(),
            mode,
        )
    }
}

/// Builds the plan request, and reports all invalid fields together.
fn copy_request(
    from: ClusterId,
    to: &str,
    prefix: &str,
    revision: &str,
    to_prefix: &str,
    mode: ImportMode,
) -> Result<PlanRequest, Vec<FieldError>> {
    let mut errors = Vec::new();
    let mut parse_prefix =
        |field, text| parse_prefix(field, text).map_err(|problem| errors.extend(problem.fields)).unwrap_or_default();
    let (prefix, to_prefix) = (parse_prefix("prefix", prefix), parse_prefix("to_prefix", to_prefix));
    let revision = parse_revision(revision).unwrap_or_else(|message| {
        errors.push(FieldError { field: "revision".into(), message });
        None
    });
    match to.parse::<ClusterId>() {
        Ok(cluster) if errors.is_empty() => {
            let to_prefix = Some(to_prefix);
            plan_request(
                OperationKind::CopyKeys,
                &CopyKeysParams {
                    cluster,
                    from,
                    prefix,
                    to_prefix,
                    mode,
                    allow_permanent: false,
                    revision: revision.map(JsonU64),
                    destination_revision: None,
                },
            )
        }
        Ok(_) => Err(errors),
        Err(_) => {
            errors.push(FieldError { field: "cluster".into(), message: "Select a destination cluster".into() });
            Err(errors)
        }
    }
}

fn form_view(
    form: CopyForm,
    from: &ClusterView,
    targets: &[(ClusterId, String)],
    plan: RwSignal<Option<PlanView>>,
) -> AnyView {
    let (id, task) = (from.id.clone(), form.task);
    let cluster_label = |target: &ClusterId, name: &str| {
        if *target == from.id { format!("{name} (this cluster)") } else { name.into() }
    };
    let clusters =
        targets.iter().map(|(target, name)| option(target.as_str(), &cluster_label(target, name))).collect::<Vec<_>>();
    let warning = format!("All keys in {} will be copied.", from.name);
    // These run after the field's own handler. An effect would also run when a reload restores the saved input.
    let on_source_input = move |_: ev::Event| {
        if !form.is_destination_typed.get_value() {
            form.to_prefix.set(form.prefix.get_untracked());
        }
    };
    let on_destination_input = move |event: ev::Event| {
        if event_target::<web_sys::Element>(&event).id() == "field-to_prefix" {
            form.is_destination_typed.set_value(true);
        }
    };
    let fields = view! {
        <section class="panel" aria-label="Source" on:input=on_source_input>
            <h2>{format!("Source: {}", from.name)}</h2>
            <p class="muted">"Keys are read at a single revision. Later writes are not copied."</p>
            <Field label="Source prefix" name="prefix" verbatim=true mono=true value=form.prefix error=task.field_error("prefix") hint=KEY_HINT/>
            {empty_prefix_warning(form.prefix, warning)}
            <Field label="Source revision (empty for latest)" name="revision" value=form.revision error=task.field_error("revision")/>
        </section>
        <section class="panel" aria-label="Destination" on:input=on_destination_input>
            <h2>"Destination"</h2>
            <Select label="Cluster" name="cluster" value=form.to options=clusters error=task.field_error("cluster") hint="Clusters where you have permission to write keys."/>
            <Field label="Destination prefix" name="to_prefix" verbatim=true mono=true value=form.to_prefix error=task.field_error("to_prefix") hint="Replaces the source prefix. Leave empty to strip the prefix."/>
            <Select label="Existing keys" name="mode" value=form.mode options=mode_options() error=task.field_error("mode")/>
            <p class="muted">"A key whose lease does not exist at the destination is skipped. The plan offers to create it without a lease."</p>
        </section>
    };
    wizard_form(task, fields.into_any(), move || request_plan(task, form.request(id.clone()), plan))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(n: u8) -> ClusterId {
        ClusterId::from_random([n; 10])
    }

    #[test]
    fn default_destination_prefers_another_cluster() {
        let target = |n: u8| (id(n), format!("c{n}"));
        assert_eq!(default_destination(&id(1), &[target(1), target(2)], ""), id(2).to_string());
        assert_eq!(default_destination(&id(1), &[target(1), target(2), target(3)], id(3).as_str()), id(3).to_string());
        assert_eq!(default_destination(&id(1), &[target(1)], id(9).as_str()), id(1).to_string());
        assert_eq!(default_destination(&id(1), &[], ""), "");
    }

    #[test]
    fn copy_request_sends_a_blank_destination_prefix_as_an_empty_key_instead_of_none() {
        let request = copy_request(id(1), id(2).as_str(), "/a/", "", "", ImportMode::Overwrite).expect("valid request");
        let params: CopyKeysParams = serde_json::from_value(request.params).expect("valid CopyKeysParams");
        assert_eq!((params.cluster, params.from, params.mode), (id(2), id(1), ImportMode::Overwrite));
        assert_eq!(params.to_prefix, Some(quorate_domain::keys::Key::default()));
    }

    #[test]
    fn copy_request_sends_the_source_revision() {
        for (text, revision) in [("7", Some(JsonU64(7))), ("", None)] {
            let request = copy_request(id(1), id(2).as_str(), "/a/", text, "/b/", ImportMode::Skip).expect(text);
            let params: CopyKeysParams = serde_json::from_value(request.params).expect("valid CopyKeysParams");
            assert_eq!(params.revision, revision);
        }
    }

    #[test]
    fn reports_every_invalid_field() {
        let errors = copy_request(id(1), "", "a\\q", "x", "b\\q", ImportMode::Skip).expect_err("invalid fields");
        let fields: Vec<&str> = errors.iter().map(|error| error.field.as_str()).collect();
        assert_eq!(fields, ["prefix", "to_prefix", "revision", "cluster"]);
    }
}
