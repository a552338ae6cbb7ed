//! The wizard for `upgrade_cluster` and `downgrade_cluster`. The user selects the target version, and the plan adds the
//! intermediate releases.

use crate::components::RequestTask;
use crate::components::forms::{CheckBox, Field, Select};
use crate::data::{BoxedView, memo};
use crate::pages::load_page;
use crate::wizards::install_cluster::known_issues;
use crate::wizards::{
    BinarySourceFields, binary_source_options, form_or_review, load_cluster, option, plan_request, plan_signal,
    query_param, request_plan, running_versions, wizard_form,
};
use leptos::prelude::*;
use quorate_domain::ClusterId;
use quorate_domain::clusters::ClusterView;
use quorate_domain::etcd::version::{OFFERED_VERSIONS, RELEASE_DATA_DATE, Version};
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{PlanRequest, PlanView};
use quorate_domain::operations::upgrade::UpgradeParams;
use quorate_domain::problem::FieldError;

const OTHER_VERSION: &str = "other";

#[component]
pub(crate) fn UpgradeCluster() -> AnyView {
    page(OperationKind::UpgradeCluster, "Upgrade etcd", "Upgrade")
}

#[component]
pub(crate) fn DowngradeCluster() -> AnyView {
    page(OperationKind::DowngradeCluster, "Downgrade etcd", "Downgrade")
}

fn page(kind: OperationKind, heading: &'static str, run_label: &'static str) -> AnyView {
    let (plan, requested_version) = (plan_signal(), query_param("version"));
    load_page(heading, load_cluster(), move |cluster| {
        let form = UpgradeForm::new(kind, &cluster, &requested_version);
        form_or_review(plan, run_label, move || form.view(&cluster, plan))
    })
}

/// Returns the known releases that the cluster can be upgraded or downgraded to, depending on `kind`, newest first.
fn target_versions(kind: OperationKind, running: &[Version]) -> Vec<Version> {
    let is_at_or_beyond = if kind == OperationKind::UpgradeCluster { Version::ge } else { Version::le };
    let is_valid_target = |target: &Version| {
        running.iter().all(|version| is_at_or_beyond(target, version))
            && running.iter().any(|version| version != target)
    };
    let mut target_versions: Vec<Version> = OFFERED_VERSIONS.into_iter().filter(is_valid_target).collect();
    target_versions.sort_by_key(|target| std::cmp::Reverse(*target));
    target_versions
}

/// Returns the newest release of the nearest minor version.
fn suggested_target(kind: OperationKind, target_versions: &[Version]) -> Option<Version> {
    let nearest = if kind == OperationKind::UpgradeCluster { target_versions.last() } else { target_versions.first() }?;
    target_versions.iter().copied().find(|target| target.major_minor() == nearest.major_minor())
}

#[derive(Clone, Copy)]
struct UpgradeForm {
    kind: OperationKind,
    selected: RwSignal<String>,
    custom_version: RwSignal<String>,
    source: BinarySourceFields,
    ignore_client_checks: RwSignal<bool>,
    task: RequestTask,
}

impl UpgradeForm {
    fn new(kind: OperationKind, cluster: &ClusterView, requested_version: &str) -> Self {
        let target_versions = target_versions(kind, &running_versions(cluster));
        let selected = match requested_version {
            "" => suggested_target(kind, &target_versions),
            _ => requested_version.parse().ok().filter(|version| target_versions.contains(version)),
        };
        Self {
            kind,
            selected: RwSignal::new(selected.map_or_else(|| OTHER_VERSION.into(), |version| version.to_string())),
            custom_version: RwSignal::new(requested_version.to_owned()),
            source: BinarySourceFields::for_new_members(),
            ignore_client_checks: RwSignal::new(false),
            task: RequestTask::new(),
        }
    }

    fn version(self) -> Result<Version, String> {
        let selected = self.selected.get();
        if selected == OTHER_VERSION { self.custom_version.with(|text| text.trim().parse()) } else { selected.parse() }
    }

    fn request(self, cluster: ClusterId) -> Result<PlanRequest, Vec<FieldError>> {
        let invalid = |message| vec![FieldError { field: "version".into(), message }];
        let params = UpgradeParams {
            source: self.source.source(),
            download_url: self.source.download_url(),
            ignore_client_checks: self.ignore_client_checks.get_untracked(),
            ..UpgradeParams::new(cluster, untrack(|| self.version()).map_err(invalid)?)
        };
        plan_request(self.kind, &params)
    }

    fn view(self, cluster: &ClusterView, plan: RwSignal<Option<PlanView>>) -> AnyView {
        let (id, task, running) = (cluster.id.clone(), self.task, running_versions(cluster));
        let names: Vec<String> = running.iter().map(Version::to_string).collect();
        let current = match names.join(" and ") {
            versions if versions.is_empty() => format!("The version of {} is unknown.", cluster.name),
            versions => format!("{} runs etcd {versions}.", cluster.name),
        };
        let known_versions =
            target_versions(self.kind, &running).into_iter().map(|version| (version.to_string(), version.to_string()));
        let versions: Vec<_> = known_versions.chain([option(OTHER_VERSION, "Other…")]).collect();
        let is_other = memo(move || self.selected.with(|selected| selected == OTHER_VERSION));
        let other = move || {
            view! { <Field label="Other version" name="other_version" value=self.custom_version placeholder="3.6.14"/> }
                .boxed()
        };
        let mut sources = binary_source_options();
        sources.retain(|(value, _)| value != "installed");
        sources.insert(0, option("", "Automatic (package or download)"));
        let (version_error, via_error) = (task.field_error("version"), task.field_error("via"));
        let error = Signal::derive(move || version_error.get().or_else(|| via_error.get()));
        let fields = view! {
            <section class="panel" aria-label="Version">
                <h2>"Version"</h2>
                <p class="muted">{current}" The plan takes a snapshot, includes the required intermediate releases, and \
                 restarts one member at a time."</p>
                <div class="form-grid">
                    <Select label="Target version" name="version" value=self.selected options=versions error=error/>
                    {move || is_other.get().then(&other)}
                </div>
                {move || self.version().ok().map(known_issues)}
                <p class="muted">{format!("Known issues as of {RELEASE_DATA_DATE}.")}</p>
            </section>
            <section class="panel" aria-label="Source">
                <h2>"Source"</h2>
                <div class="form-grid">
                    <Select label="Binaries" name="source" value=self.source.source options=sources error=task.field_error("source")/>
                    <Field label="Download URL" name="download_url" mono=true value=self.source.download_url error=task.field_error("download_url") hint="Leave empty to use the console's default."/>
                </div>
            </section>
            <section class="panel" aria-label="Clients">
                <h2>"Clients"</h2>
                <p class="muted">"The plan does not start if a detected client is too old for the target, or if v2 keys would be lost."</p>
                <CheckBox label="Override failed client checks" name="ignore_client_checks" value=self.ignore_client_checks/>
            </section>
        };
        wizard_form(task, fields.into_any(), move || request_plan(task, self.request(id.clone()), plan))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::etcd::version::LATEST_RELEASES;

    #[test]
    fn suggests_the_latest_patch_release_of_the_nearest_available_minor_version() {
        let [_, v5, v6, v7] = LATEST_RELEASES;
        let up = |running: &[Version]| {
            suggested_target(OperationKind::UpgradeCluster, &target_versions(OperationKind::UpgradeCluster, running))
        };
        assert_eq!(
            [up(&[Version::new(3, 5, 16)]), up(&[v5]), up(&[v5, v6]), up(&[v7])],
            [Some(v5), Some(v6), Some(v6), None]
        );
        let down = target_versions(OperationKind::DowngradeCluster, &[v7]);
        assert_eq!(suggested_target(OperationKind::DowngradeCluster, &down), Some(v6));
    }
}
