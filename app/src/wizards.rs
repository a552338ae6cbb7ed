//! Wizards, with one file per operation kind.
//!
//! Each wizard collects parameters and ends in the shared plan review. Operation kinds whose parameters all come from
//! the URL path share `change_member`.

pub(crate) mod add_member;
pub(crate) mod adopt_cluster;
pub(crate) mod change_member;
pub(crate) mod clean_up;
pub(crate) mod copy_keys;
pub(crate) mod delete_keys;
pub(crate) mod edit_settings;
mod host_options;
pub(crate) mod import_keys;
pub(crate) mod install_cluster;
pub(crate) mod moves;
mod planning;
pub(crate) mod replace_member;
pub(crate) mod rescue_cluster;
mod restore_fields;
pub(crate) mod restore_in_place;
pub(crate) mod restore_new;
pub(crate) mod rotate_ssh_key;
pub(crate) mod shrink_cluster;
pub(crate) mod update_member_urls;
pub(crate) mod upgrade;

use crate::components::RequestTask;
use crate::components::display::{Icon, ProblemBox};
use crate::components::forms::saved_input::SavedInput;
use crate::components::forms::{Button, ButtonVariant, Field, Select, prevent_default, select_options};
use crate::components::operations::plan_review::PlanReview;
use crate::data::{BoxedView, PageData, memo};
use crate::error::AppError;
use crate::pages::{load_by_path_id, wizard_head};
use crate::rpc;
use leptos::context::Provider;
use leptos::prelude::*;
use leptos_router::hooks::{use_params_map, use_query_map};
use quorate_domain::clusters::{ClusterView, ConnectionMode};
use quorate_domain::etcd::version::Version;
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::install::{BinarySource, InstallMember};
use quorate_domain::operations::plan::{PlanRequest, PlanView};
use quorate_domain::problem::FieldError;
use quorate_domain::{ClusterId, Problem};
use serde::Serialize;
use std::time::Duration;

/// Bytes per MiB, the unit in which quotas are entered.
const MIB: u64 = 1 << 20;

/// A (value, label) pair for a `Select`.
fn option(value: &str, label: &str) -> (String, String) {
    (value.to_owned(), label.to_owned())
}

/// The options for the source of the etcd binaries.
fn binary_source_options() -> Vec<(String, String)> {
    select_options(&[
        ("download", "Download on each host"),
        ("push", "Download and verify on the console, then upload (for offline hosts)"),
        ("package", "Install and pin with the package manager (apt, dnf)"),
        ("installed", "Use the binaries that are already on the host"),
    ])
}

fn connection_mode_options() -> Vec<(String, String)> {
    select_options(&[("direct", "Directly to the client port"), ("ssh", "Through each host's SSH connection")])
}

fn parse_connection_mode(value: &str) -> ConnectionMode {
    if value == "ssh" { ConnectionMode::Ssh } else { ConnectionMode::Direct }
}

/// The binary source fields of the wizards that install etcd on hosts.
#[derive(Clone, Copy)]
struct BinarySourceFields {
    source: RwSignal<String>,
    download_url: RwSignal<String>,
    /// Whether to offer the option that uses the same binary source as the existing members.
    offers_automatic_source: bool,
}

impl BinarySourceFields {
    /// Defaults to a download on each host from the console's default URL.
    fn new() -> Self {
        Self {
            source: RwSignal::new("download".into()),
            download_url: RwSignal::new(String::new()),
            offers_automatic_source: false,
        }
    }

    /// Defaults to no explicit source, so that the planner chooses the source.
    fn for_new_members() -> Self {
        Self { source: RwSignal::new(String::new()), offers_automatic_source: true, ..Self::new() }
    }

    fn source(self) -> Option<BinarySource> {
        self.source.with_untracked(|value| (!value.is_empty()).then(|| parse_binary_source(value)))
    }

    fn download_url(self) -> String {
        self.download_url.read_untracked().trim().to_owned()
    }

    fn view(self, task: RequestTask) -> AnyView {
        let needs_url = memo(move || self.source.with(|value| parse_binary_source(value).uses_archive()));
        let url = move || {
            view! { <Field label="Download URL" name="download_url" mono=true value=self.download_url error=task.field_error("download_url") hint="Leave empty to use the console's default. A mirror must use the upstream directory layout."/> }
                .boxed()
        };
        let offers_automatic_source =
            self.offers_automatic_source.then(|| option("", "Like the other members (package or download)"));
        let options: Vec<(String, String)> =
            offers_automatic_source.into_iter().chain(binary_source_options()).collect();
        view! {
            <Select label="Binaries" name="source" value=self.source options=options/>
            {move || needs_url.get().then(&url)}
        }
        .boxed()
    }
}

/// Returns the member with its name and address trimmed.
fn trim_member(member: &InstallMember) -> InstallMember {
    InstallMember {
        host: member.host.clone(),
        name: member.name.trim().to_owned(),
        address: member.address.trim().to_owned(),
    }
}

/// Renders a wizard's form. `submit` requests the plan with `task`.
fn wizard_form(task: RequestTask, fields: AnyView, submit: impl Fn() + 'static) -> AnyView {
    view! { <form class="form wizard" on:submit=prevent_default(submit)>{fields}{form_footer(task)}</form> }.boxed()
}

/// The general error, the planning progress and the submit button at the end of every wizard form.
fn form_footer(task: RequestTask) -> AnyView {
    view! {
        <ProblemBox problem=task.general_error()/>
        {planning::note_while_busy(task)}
        <div class="form-actions"><Button label="Review the plan" variant=ButtonVariant::Primary submit=true busy=task.busy/></div>
    }
    .into_any()
}

/// Loads the cluster in the URL path and all hosts.
fn load_cluster_and_hosts() -> PageData<(ClusterView, Vec<HostSummary>)> {
    load_by_path_id("cluster", |id: ClusterId| async move {
        let page = rpc::clusters::cluster(id).await?;
        Ok((page.view, rpc::hosts::hosts().await?))
    })
}

/// The distinct versions that the members report, oldest first.
pub(crate) fn running_versions(cluster: &ClusterView) -> Vec<Version> {
    let mut versions: Vec<Version> =
        cluster.members.iter().filter_map(|member| member.status.as_ref()?.version.parse().ok()).collect();
    versions.sort();
    versions.dedup();
    versions
}

/// Loads the cluster in the URL path.
fn load_cluster() -> PageData<ClusterView> {
    load_by_path_id("cluster", |id: ClusterId| async move { Ok(rpc::clusters::cluster(id).await?.view) })
}

/// Returns the signal for a wizard's plan, and reloads the page when a path parameter changes.
///
/// The router keeps a page mounted if only a parameter changes, for example when the command palette or the browser
/// history leads to the same wizard for another cluster. Without the reload, the old plan could be started under the
/// new URL.
fn plan_signal() -> RwSignal<Option<PlanView>> {
    let (plan, path) = (RwSignal::new(None), use_params_map());
    Effect::new(move |previous_run: Option<()>| {
        // Read the memo rather than only tracking it, because a memo that was never read does not notify its
        // subscribers.
        path.with(|_| ());
        if previous_run.is_some() {
            plan.set(None);
            // The address bar may be updated slightly later than the router.
            set_timeout(|| _ = window().location().reload(), Duration::ZERO);
        }
    });
    plan
}

/// Returns the query parameter `name`, or an empty string.
fn query_param(name: &str) -> String {
    use_query_map().with_untracked(|query| query.get_str(name).unwrap_or_default().to_owned())
}

/// Returns an editable signal that starts with the `prefix` query parameter, in escaped key notation.
pub(crate) fn prefix_from_query() -> RwSignal<String> {
    RwSignal::new(query_param("prefix"))
}

/// A warning that is shown while `prefix` is empty, which selects all keys.
fn empty_prefix_warning(prefix: RwSignal<String>, message: String) -> AnyView {
    let is_empty = memo(move || prefix.with(String::is_empty));
    let note = move || {
        let message = message.clone();
        is_empty.get().then(|| {
            view! {
                <div class="note tone-bad">
                    {Icon::Risk.view()}
                    <div><p class="note-title">"An empty prefix selects all keys"</p><p>{message}</p></div>
                </div>
            }
            .boxed()
        })
    };
    view! { <div role="status">{move || note()}</div> }.boxed()
}

fn parse_binary_source(value: &str) -> BinarySource {
    match value {
        "push" => BinarySource::Push,
        "installed" => BinarySource::Installed,
        "package" => BinarySource::Package,
        _ => BinarySource::Download,
    }
}

fn plan_request(kind: OperationKind, params: &impl Serialize) -> Result<PlanRequest, Vec<FieldError>> {
    let params =
        serde_json::to_value(params).map_err(|e| vec![FieldError { field: String::new(), message: e.to_string() }])?;
    Ok(PlanRequest { kind: kind.name().into(), params })
}

/// Requests a plan. Validation errors appear at the fields of `task`'s form.
fn request_plan(task: RequestTask, request: Result<PlanRequest, Vec<FieldError>>, plan: RwSignal<Option<PlanView>>) {
    task.run(move || fetch_plan(request, plan));
}

/// Replaces the plan after a change of its options, even while an earlier plan is still being made.
fn update_plan(task: RequestTask, request: PlanRequest, plan: RwSignal<Option<PlanView>>) {
    task.reload(move || {
        let _ = plan.try_set(None);
        fetch_plan(Ok(request), plan)
    });
}

async fn fetch_plan(
    request: Result<PlanRequest, Vec<FieldError>>,
    plan: RwSignal<Option<PlanView>>,
) -> Result<(), AppError> {
    let request = request.map_err(|fields| AppError(Problem::invalid(fields)))?;
    let response = rpc::operations::plan(request).await?;
    // The page may have been unmounted by now.
    let _ = plan.try_set(Some(response));
    Ok(())
}

/// The page for an operation kind that has no form. The browser requests the plan immediately, because server-side
/// rendering never contacts hosts. `loading_text` is shown during planning, unless the planner is waiting for a host.
/// `options` appears above the plan.
fn review_page(
    (heading, run_label): (&'static str, &'static str),
    (task, plan): (RequestTask, RwSignal<Option<PlanView>>),
    loading_text: &'static str,
    back: Callback<()>,
    options: Option<AnyView>,
) -> AnyView {
    let failed = memo(move || task.problem.with(Option::is_some));
    view! {
        {wizard_head(heading)}
        {options}
        <ProblemBox problem=task.problem/>
        {move || match plan.get() {
            Some(plan) => view! { <PlanReview plan=plan run_label=run_label back=back/> }.boxed(),
            None if failed.get() => ().into_any(),
            None => view! { <div role="status">{planning::note(loading_text)}</div> }.boxed(),
        }}
    }
    .boxed()
}

/// Renders the wizard's form or, once there is a plan, its review.
fn form_or_review(
    plan: RwSignal<Option<PlanView>>,
    run_label: &'static str,
    form: impl Fn() -> AnyView + Send + Sync + 'static,
) -> AnyView {
    let reviewing = memo(move || plan.with(Option::is_some));
    let back = add_history_entry_for_review(reviewing, move || _ = plan.try_set(None));
    let (saved, form) = (SavedInput::default(), StoredValue::new(form));
    view! {
        {move || match plan.get() {
            Some(plan) => view! { <PlanReview plan=plan run_label=run_label back=back/> }.boxed(),
            None => view! { <Provider value=saved>{form.with_value(|form| form())}</Provider> }.boxed(),
        }}
    }
    .into_any()
}

/// Makes the review behave like a page of its own: it opens at the top, and the browser's Back button leads to the form.
/// Returns the action of the wizard's Back button.
fn add_history_entry_for_review(reviewing: Memo<bool>, close: impl Fn() + Copy + 'static) -> Callback<()> {
    Effect::new(move |_| {
        let Some(history) = window().history().ok().filter(|_| reviewing.get()) else { return };
        let _ = history.push_state(&history.state().unwrap_or_default(), "");
        window().scroll_to_with_x_and_y(0.0, 0.0);

        // A link to a part of the page sends this event too.
        let listener = window_event_listener(leptos::ev::popstate, move |_| {
            if window().location().hash().is_ok_and(|hash| hash.is_empty()) {
                close();
            }
        });
        on_cleanup(move || listener.remove());
    });
    Callback::new(|()| _ = window().history().and_then(|history| history.back()))
}
