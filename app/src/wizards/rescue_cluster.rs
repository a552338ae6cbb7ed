//! The quorum recovery wizard (`rescue_cluster`). It shows whether a majority can still be restarted, the surviving
//! data and the recovery sources.
//!
//! The available options come from an inspection of the members, which repeats while the page is open without
//! disturbing input or focus. An unreachable host is excluded only after the user confirms it here and types the
//! cluster name in the review.

mod member_urls;
mod sources;
mod survivors;
mod unreachable_hosts;

use super::restore_fields::{BumpFields, NEWEST, UserFields};
use crate::clock::{Clock, browser_now, sleep};
use crate::components::RequestTask;
use crate::components::display::{DataTable, Note, ProblemBox, Tone, text_note, time};
use crate::components::forms::{Button, ButtonVariant, Field, link_button};
use crate::data::{BoxedView, memo};
use crate::error::AppError;
use crate::pages::load_page;
use crate::wizards::{form_or_review, load_cluster, plan_request, query_param, request_plan, wizard_form};
use crate::{routes, rpc};
use leptos::prelude::*;
use leptos::task::spawn_local;
use member_urls::UrlFields;
use quorate_domain::backups::snapshots::{RecoverySource, Survivor, SurvivorSummary};
use quorate_domain::clusters::ClusterView;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{PlanRequest, PlanView};
use quorate_domain::operations::restore::RescueParams;
use quorate_domain::problem::FieldError;
use quorate_domain::{ClusterId, HostId, SnapshotId, Timestamp};
use sources::{RecoveryOptionsUpdate, source_value};
use std::time::Duration;

/// The minimum pause between inspections. The pause is also at least `INSPECTION_INTERVAL_FACTOR` times the duration of
/// the last inspection, because an inspection reads the end of every WAL.
const MIN_INSPECTION_INTERVAL: Duration = Duration::from_secs(5);
const INSPECTION_INTERVAL_FACTOR: u32 = 3;

#[component]
pub(crate) fn RescueCluster() -> AnyView {
    load_page("Recover cluster", load_cluster(), |view| {
        RecoveryWizard::new(&view, query_param("snapshot").parse().ok()).view()
    })
}

#[derive(Clone, Copy)]
struct RecoveryWizard {
    cluster: StoredValue<ClusterId>,
    report: RwSignal<Option<SurvivorSummary>>,
    inspected_at: RwSignal<Option<Timestamp>>,
    /// Tracks manual refreshes, and holds the error of any inspection.
    inspect_task: RequestTask,
    /// The number of inspections started, to detect stale responses: a manual refresh can finish before an automatic
    /// refresh that started earlier.
    generation: StoredValue<u32>,
    clock: Clock,
    /// The selected recovery source, encoded by [`source_value`].
    source: RwSignal<String>,
    /// An additional snapshot to offer as a source. It may belong to any cluster.
    extra_snapshot: RwSignal<Option<SnapshotId>>,
    upload: sources::SnapshotUpload,
    /// The hosts that the user has confirmed to be powered off or isolated.
    unfenced: RwSignal<Vec<HostId>>,
    /// The hosts with a missing data disk that the user has chosen to exclude.
    excluded: RwSignal<Vec<HostId>>,
    urls: UrlFields,
    bump: BumpFields,
    users: UserFields,
    token: RwSignal<String>,
    task: RequestTask,
    plan: RwSignal<Option<PlanView>>,
}

impl RecoveryWizard {
    fn new(view: &ClusterView, requested: Option<SnapshotId>) -> Self {
        let wizard = Self {
            cluster: StoredValue::new(view.id.clone()),
            report: RwSignal::new(None),
            inspected_at: RwSignal::new(None),
            inspect_task: RequestTask::new(),
            generation: StoredValue::new(0),
            clock: Clock::get(),
            source: RwSignal::new(String::new()),
            extra_snapshot: RwSignal::new(requested),
            upload: sources::SnapshotUpload::new(),
            unfenced: RwSignal::new(Vec::new()),
            excluded: RwSignal::new(Vec::new()),
            urls: UrlFields::new(view),
            bump: BumpFields::new(),
            users: UserFields::default(),
            token: RwSignal::new(String::new()),
            task: RequestTask::new(),
            plan: RwSignal::new(None),
        };
        // Effects run only in the browser. Server-side rendering must never contact a host.
        Effect::new(move |previous_run: Option<()>| {
            if previous_run.is_none() {
                spawn_local(wizard.inspect_periodically());
            }
        });
        wizard
    }

    /// Inspects the members repeatedly while the page is open. Failed members may come back online, which makes
    /// recovery unnecessary.
    async fn inspect_periodically(self) {
        while let Some(busy) = self.inspect_task.busy.try_get_untracked() {
            let started_at = browser_now();
            // Skip this round if a manual refresh is running.
            if !busy {
                let problem = self.inspect().await.err().map(|AppError(problem)| problem);
                let _ = self.inspect_task.problem.try_set(problem);
            }
            let elapsed = Duration::from_millis(u64::try_from(browser_now() - started_at).unwrap_or_default());
            sleep(MIN_INSPECTION_INTERVAL.max(elapsed * INSPECTION_INTERVAL_FACTOR)).await;
            while document().hidden() {
                sleep(MIN_INSPECTION_INTERVAL).await;
            }
        }
    }

    /// Starts a manual inspection.
    fn refresh(self) {
        self.inspect_task.run(move || self.inspect());
    }

    /// Inspects the members and updates the page. An outdated response is discarded, because it could change the
    /// selected source.
    async fn inspect(self) -> Result<(), AppError> {
        let request_generation = self.generation.try_update_value(|generation| {
            *generation += 1;
            *generation
        });
        let (report, requested) = loop {
            let (Some(cluster), Some(requested)) =
                (self.cluster.try_get_value(), self.extra_snapshot.try_get_untracked())
            else {
                return Ok(());
            };
            let report = rpc::clusters::survivors(cluster, requested.clone()).await;
            if self.generation.try_get_value() != request_generation {
                return Ok(());
            }
            // Repeat the inspection if another snapshot was requested in the meantime.
            if self.extra_snapshot.try_get_untracked().as_ref() == Some(&requested) {
                break (report?, requested);
            }
        };
        let requested = requested.map(|snapshot| source_value(&RecoverySource::Snapshot { snapshot }));
        let previous = self.report.try_with_untracked(|report| report.as_ref().map(|report| report.options.clone()));
        let update = RecoveryOptionsUpdate {
            previous: previous.flatten().unwrap_or_default(),
            current: &report.options,
            requested,
        };
        if let Some(source) = self.source.try_with_untracked(|source| update.next_selection(source)).flatten() {
            let _ = self.source.try_set(source);
        }
        let _ = self.inspected_at.try_set(Some(untrack(|| self.clock.now())));
        let _ = self.report.try_set(Some(report));
        Ok(())
    }

    /// Derives a memo from the latest report, which notifies only when the derived value changes.
    fn select<T: PartialEq + Default + Send + Sync + 'static>(self, selector: fn(&SurvivorSummary) -> T) -> Memo<T> {
        memo(move || self.report.with(|report| report.as_ref().map(selector).unwrap_or_default()))
    }

    fn view(self) -> AnyView {
        let refresh = Callback::new(move |()| self.refresh());
        let has_report = memo(move || self.report.with(Option::is_some));
        let body = move || {
            if has_report.get() {
                return form_or_review(self.plan, "Recover", move || self.form(refresh));
            }
            if self.inspect_task.problem.with(Option::is_some) {
                return view! { <Button label="Refresh" variant=ButtonVariant::Primary busy=self.inspect_task.busy on_press=refresh/> }
                    .into_any();
            }
            view! {
                <p class="muted" role="status" aria-busy="true">"Checking the members and reading their data directories…"</p>
                <progress aria-label="Checking members"></progress>
            }
            .into_any()
        };
        view! {
            <ProblemBox problem=self.inspect_task.problem/>
            {move || has_report.get().then(|| self.quorum_notice())}
            {move || body()}
            {self.upload.dialog(self)}
        }
        .boxed()
    }

    fn form(self, refresh: Callback<()>) -> AnyView {
        let submit = move || request_plan(self.task, self.request(), self.plan);
        let inspecting = self.inspect_task.busy;
        let token = self.task.field_error("token");
        let warnings = self.select(|report| report.membership.warnings().collect::<Vec<String>>());
        let warning_note = |text: String| text_note(Tone::Risk, text);
        let is_snapshot = memo(move || self.source.with(|source| source.starts_with("snapshot ") || source == "log"));
        let inspected_ago = move || self.inspected_at.get().map(time::ago);
        let fields = view! {
            {sources::panel(self)}
            {move || warnings.get().into_iter().map(warning_note).collect_view()}
            {unreachable_hosts::panel(self)}
            {unreachable_hosts::missing_disk_panel(self)}
            <details class="panel">
                <summary><h2>"Surviving data"</h2></summary>
                <section aria-label="Surviving data">
                    <p class="muted">"Read from each data directory "{move || inspected_ago()}" and refreshed automatically. The most recent data is first."</p>
                    <DataTable caption="Surviving members" columns=&survivors::COLUMNS rows=self.select(survivors::rows)/>
                    <Button label="Refresh" busy=inspecting on_press=refresh/>
                </section>
            </details>
            {self.bump.view(self.task)}
            {move || is_snapshot.get().then(|| self.users.view())}
            {self.urls.view(self.task)}
            <details class="panel">
                <summary><h2>"Advanced"</h2><span class="muted">"new cluster token"</span></summary>
                <Field label="Cluster token" name="token" mono=true value=self.token error=token hint="Generated if empty. A new token prevents old members from rejoining."/>
            </details>
        };
        wizard_form(self.task, fields.into_any(), submit)
    }

    fn request(self) -> Result<PlanRequest, Vec<FieldError>> {
        let Some(report) = self.report.get_untracked() else { return Err(Vec::new()) };
        let mut errors = Vec::new();
        let source = report.options.iter().find(|option| source_value(&option.source) == *self.source.read_untracked());
        if source.is_none() {
            errors.push(FieldError { field: "way".into(), message: "Select a recovery source".into() });
        }
        let unfenced = unreachable_hosts::confirmed_unfenced_hosts(&report.members, &self.unfenced.read_untracked());
        let unfenced = unfenced.map_err(|error| errors.push(error)).ok();
        let bump = self.bump.bump().map_err(|error| errors.push(error)).ok();
        let (Some(source), Some(unfenced), Some(bump)) = (source, unfenced, bump) else { return Err(errors) };
        let is_snapshot = matches!(source.source, RecoverySource::Snapshot { .. } | RecoverySource::Log);
        let (source, token) = (Some(source.source.clone()), self.token.read_untracked().trim().to_owned());
        let (cluster, excluded_host_ids) = (
            self.cluster.get_value(),
            unreachable_hosts::excluded_hosts(&report.members, &self.excluded.read_untracked()),
        );
        plan_request(
            OperationKind::RescueCluster,
            &RescueParams {
                cluster,
                source,
                accept_older_data: false,
                unfenced,
                excluded: excluded_host_ids,
                urls: self.urls.urls(),
                bump,
                snapshot_users: is_snapshot && self.users.snapshot_users.get_untracked(),
                disable_authentication: is_snapshot && self.users.disable_authentication.get_untracked(),
                discard_v2_keys: false,
                token,
            },
        )
    }

    /// The notice that says whether recovery is needed. A way back to quorum also shows during the plan review.
    fn quorum_notice(self) -> AnyView {
        let restart_advice = self.select(|report| report.restart_advice.clone());
        let replacement = self.select(replacement_path);
        let replace =
            move || replacement.get().map(|path| link_button(ButtonVariant::Primary, path, "Restore to a new cluster"));
        let note = move || match restart_advice.get() {
            Some(message) => {
                let page = self.cluster.with_value(routes::cluster);
                view! {
                    <Note tone=Tone::Info title="Quorum can be restored without data loss">
                        <p>{message}"."</p>
                        <p>"Quorum recovery would discard writes committed by the missing members, so it is \
                         not allowed while a majority can be restarted."</p>
                        {link_button(ButtonVariant::Plain, page, "View cluster")}
                    </Note>
                }
                .boxed()
            }
            None if self.plan.with(Option::is_some) => ().into_any(),
            None => view! {
                <Note tone=Tone::Bad title="The reachable members cannot form a quorum">
                    <p>"Bring a failed host back if you can. Nothing is lost then."</p>
                    {replace}
                </Note>
            }
            .boxed(),
        };
        view! { <div class="wizard-note" role="status">{move || note()}</div> }.boxed()
    }
}

/// The form that restores the newest data on other hosts, if no host is left for a recovery.
fn replacement_path(report: &SurvivorSummary) -> Option<String> {
    let snapshot = report.options.iter().find_map(|option| match &option.source {
        RecoverySource::Snapshot { snapshot } if option.refused.is_empty() => Some(snapshot),
        _ => None,
    })?;
    (!report.members.iter().any(Survivor::is_reachable))
        .then(|| format!("{}?data={NEWEST}", routes::restore_new(snapshot)))
}
