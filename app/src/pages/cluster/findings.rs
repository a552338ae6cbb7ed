//! A cluster's findings: the panel on its overview, and notices on its other tabs.

mod thresholds;

use super::capabilities::Capabilities;
use crate::components::clusters::findings::{details_link, reload_on_findings_change, status_label, title};
use crate::components::display::{ProblemBox, Tone, badge};
use crate::components::forms::{Button, ButtonVariant, link_button};
use crate::components::layout::{Dialog, Toasts};
use crate::components::manual::manual_link;
use crate::components::{RequestTask, keyed};
use crate::data::{BoxedView, memo};
use crate::live::ClusterSignal;
use crate::session::Session;
use crate::{kinds, routes, rpc};
use leptos::prelude::*;
use quorate_domain::hosts::task::HostTask;
use quorate_domain::monitoring::findings::{Finding, FindingCode, FindingStatus, Input, Severity};
use quorate_domain::operations::OperationKind;
use quorate_domain::{Action, ClusterId};

/// The findings of the page's cluster.
#[derive(Clone, Copy)]
pub(super) struct Findings(RwSignal<Vec<FindingStatus>>);

impl Findings {
    /// Provides the findings as page context, starting with `initial`, and keeps them current.
    pub(super) fn provide(id: &ClusterId, initial: Vec<FindingStatus>) {
        let id = id.clone();
        provide_context(Self(reload_on_findings_change(initial, move || rpc::findings::cluster_findings(id.clone()))));
    }

    /// Returns the findings from the current page's context.
    pub(super) fn get() -> Self {
        expect_context()
    }

    /// Whether there is a finding with this code.
    pub(super) fn has(self, code: FindingCode) -> bool {
        self.0.with(|findings| findings.iter().any(|status| status.finding.code == code))
    }
}

/// A list key that includes every displayed field, so that only changed findings are rendered again.
fn render_key(status: &FindingStatus) -> impl std::hash::Hash + use<> {
    (status.finding.title(), status.finding.evidence.clone(), status_label(status).1, status.finding.fix.clone())
}

/// Renders links to urgent findings that are shown neither by the header's health badge nor by the page at `path`.
pub(super) fn urgent_notices(id: &ClusterId, path: Memo<String>) -> AnyView {
    use FindingCode as C;
    let (Findings(findings), overview) = (Findings::get(), routes::cluster(id));
    let target = move |status: &FindingStatus| details_link(status).map_or_else(|| overview.clone(), |(href, _)| href);
    let (overview, target_of) = (routes::cluster(id), target.clone());
    let shown = move || {
        let (path, mut shown) = (path.get(), findings.get());
        shown.retain(|status| {
            let code = status.finding.code;
            let in_header = matches!(
                code,
                C::NoQuorum | C::Unreachable | C::MemberDown | C::MemberUnreachable | C::NoSpace | C::Corrupt
            );
            let urgent = status.needs_attention() || code == C::OperationPaused;
            let is_on_page = path == target_of(status) && code.policy().input != Input::Activity;
            urgent && !code.policy().is_dismissible && !in_header && path != overview && !is_on_page
        });
        shown
    };
    let notice = move |status: &FindingStatus| {
        let tone = status_label(status).0;
        let class = match tone {
            Tone::Bad => "note tone-bad",
            Tone::Risk => "note tone-risk",
            _ => "note",
        };
        let text = format!("{}. {}", title(&status.finding), status.finding.evidence);
        view! { <a class=class href=target(status)>{tone.icon().view()}<span>{text}</span></a> }.boxed()
    };
    view! { <div role="status">{keyed(shown, render_key, notice)}</div> }.boxed()
}

/// The context that a finding's buttons need.
#[derive(Clone, Copy)]
struct FindingActions {
    id: StoredValue<ClusterId>,
    view: StoredValue<ClusterSignal>,
    tasks: RwSignal<Vec<HostTask>>,
    capabilities: Capabilities,
    session: Session,
    findings: Findings,
    task: RequestTask,
}

/// The panel at the top of the overview. `tasks` are the cluster's pending host tasks.
pub(super) fn panel(view: ClusterSignal, tasks: RwSignal<Vec<HostTask>>) -> AnyView {
    let id = StoredValue::new(view.with_untracked(|v| v.id.clone()));
    let (findings, task) = (Findings::get(), RequestTask::new());
    let (capabilities, session) = (Capabilities::get(), Session::get());
    let actions = FindingActions { id, view: StoredValue::new(view), tasks, capabilities, session, findings, task };
    let (editing, show_dismissed) = (RwSignal::new(false), RwSignal::new(false));
    let show_advice = RwSignal::new(false);
    let shown = move || {
        let mut statuses = findings.0.get();
        statuses.retain(
            |status| if status.dismissed { show_dismissed.get() } else { !is_advice(status) || show_advice.get() },
        );
        statuses
    };
    let has_urgent =
        memo(move || findings.0.with(|all| all.iter().any(|status| !status.dismissed && !is_advice(status))));
    let advice = fold_button("advice", findings, is_advice, show_advice);
    let dismissed = fold_button("dismissed", findings, |status| status.dismissed, show_dismissed);
    let diagnose_task = RequestTask::new();
    let diagnose = actions.may(Action::CheckHosts).then(|| {
        let on_press = diagnose_task.callback(move || async move {
            let _ = findings.0.try_set(rpc::findings::diagnose_cluster(id.get_value()).await?);
            Ok(())
        });
        view! { <Button label="Inspect hosts" variant=ButtonVariant::Bare busy=diagnose_task.busy on_press=on_press/> }
            .into_any()
    });
    let edit = actions.may(Action::ConfigureClusters).then(|| {
        view! { <Button label="Thresholds…" variant=ButtonVariant::Bare on_press=Callback::new(move |()| editing.set(true))/> }
            .into_any()
    });
    view! {
        <section class="panel findings" aria-label="Findings">
            <div class="panel-head">
                <h2>{move || if has_urgent.get() { "Findings" } else { "No urgent findings" }}</h2>
                <div class="page-actions">{advice}{dismissed}{diagnose}{edit}</div>
            </div>
            <ProblemBox problem=task.problem/>
            <ProblemBox problem=diagnose_task.problem/>
            <ul aria-live="polite">{keyed(shown, render_key, move |status| row(status, actions))}</ul>
        </section>
        <Dialog open=editing title="Thresholds">{thresholds::editor(id, editing)}</Dialog>
    }
    .boxed()
}

/// An operation that waits for a confirmation is never folded away.
fn is_advice(status: &FindingStatus) -> bool {
    !status.dismissed
        && status.finding.severity == Severity::Advice
        && status.finding.code != FindingCode::OperationPaused
}

fn fold_button(
    name: &'static str,
    findings: Findings,
    is_folded: fn(&FindingStatus) -> bool,
    shown: RwSignal<bool>,
) -> AnyView {
    let count = memo(move || findings.0.with(|all| all.iter().filter(|status| is_folded(status)).count()));
    let label =
        Signal::derive(move || format!("{} {name} ({})", if shown.get() { "Hide" } else { "Show" }, count.get()));
    let on_press = Callback::new(move |()| shown.update(|shown| *shown = !*shown));
    let button = move || view! { <Button label=label variant=ButtonVariant::Bare on_press=on_press/> }.into_any();
    view! { {move || (count.get() > 0).then(button)} }.into_any()
}

fn row(status: &FindingStatus, actions: FindingActions) -> AnyView {
    let finding = status.finding.clone();
    let (tone, state) = status_label(status);
    let has_known_cause =
        finding.cause.is_some() && finding.fix.as_deref() != Some(OperationKind::RescueCluster.name());
    let hint = troubleshooting_hint(finding.code)
        .filter(|_| !has_known_cause)
        .map(|hint| view! { <p class="muted">{hint}</p> }.boxed());
    let may_view_details = finding.code != FindingCode::Drift || actions.may(Action::CheckHosts);
    let details_link = details_link(status)
        .filter(|_| may_view_details)
        .map(|(href, label)| link_button(ButtonVariant::Bare, href, label));
    let dismiss = actions.dismiss_button(status);
    let manual = manual_link(finding.code.manual_section());
    let (heading, evidence) = (title(&finding), finding.evidence.clone());
    view! {
        <li class="finding">
            {badge(tone, state.to_owned())}
            <div class="finding-text">
                <p class="note-title">{heading}</p>
                <p class="finding-evidence">{evidence}</p>
                {hint}
            </div>
            <div class="finding-actions">{move || actions.fix(&finding)}{details_link}{dismiss}{manual}</div>
        </li>
    }
    .boxed()
}

/// Returns troubleshooting advice for a finding, to try before running any operation that fixes it.
fn troubleshooting_hint(code: FindingCode) -> Option<&'static str> {
    use FindingCode as C;
    Some(match code {
        C::NoQuorum => "If you can, bring the failed members back online: no data is lost.",
        C::Unreachable => "The cluster may still serve clients. Check the credentials under Actions → Connection.",
        C::FrequentElections => "Slow disks, packet loss and CPU starvation are the usual causes.",
        C::SlowFsync | C::SlowCommit => "Check the disk for other load. etcd works best on a dedicated SSD.",
        C::LowDisk => "Free space on the host. etcd stops when its disk is full.",
        _ => return None,
    })
}

impl FindingActions {
    fn may(self, action: Action) -> bool {
        self.session.can_in(Some(&self.id.get_value()), action)
    }

    /// The link to the operation that fixes `finding`, or the reason why that operation cannot run.
    fn fix(self, finding: &Finding) -> Option<AnyView> {
        if finding.code == FindingCode::NoBackup {
            return self.may(Action::ManageSnapshots).then(|| self.schedule_button());
        }
        if finding.code == FindingCode::ConsoleBehind {
            return self.may(Action::ManageSnapshots).then(|| self.accept_button());
        }
        let kind = OperationKind::parse(finding.fix.as_deref()?).filter(|kind| self.may(kind.permission()))?;
        if let Some(reason) = self.capabilities.refusal(kind) {
            let text = format!("Not available: {}. {reason}", kind.label());
            return (finding.severity > Severity::Advice).then(|| view! { <p class="muted">{text}</p> }.boxed());
        }
        // These kinds link to their wizard instead of the plan review: a recovery asks which hosts are off, and an
        // upgrade offers other versions and sources.
        let has_choices = matches!(kind, OperationKind::RescueCluster | OperationKind::UpgradeCluster);
        let href = if kind == OperationKind::FinishRemoval {
            let path = |task: &HostTask| {
                (task.host_name == finding.subject).then(|| routes::finish_removal(&task.host, &task.id))
            };
            self.tasks.with(|tasks| tasks.iter().find_map(path))?
        } else if let Some(params) = finding.fix_params.as_ref().filter(|_| !has_choices) {
            kinds::review_path(&self.id.get_value(), kind, params)
        } else if kind == OperationKind::RepairCorruption {
            routes::cluster_maintenance(&self.id.get_value())
        } else {
            // The finding's subject is a member's name, or the member's ID if the member has never started.
            let member = self.view.get_value().with_untracked(|view| {
                let mut members = view.members.iter().filter(|_| !finding.subject.is_empty());
                members.find(|m| m.name == finding.subject || m.id.to_string() == finding.subject).map(|m| m.id)
            });
            kinds::path(&self.id.get_value(), kind, member)
        };
        let label = match kind {
            OperationKind::RescueCluster => "Recover cluster",
            OperationKind::RepairDrift if finding.cause.is_some() => "Repair",
            OperationKind::RepairCorruption if finding.fix_params.is_none() => "Choose the source",
            OperationKind::FinishRemoval => "Fence the host",
            kind => kind.label(),
        };
        let button_variant = if kind == OperationKind::RescueCluster && finding.fix_params.is_some() {
            ButtonVariant::Danger
        } else {
            ButtonVariant::Plain
        };
        Some(view! { <a class=button_variant.class() href=href>{format!("{label}…")}</a> }.boxed())
    }

    fn schedule_button(self) -> AnyView {
        let toasts = Toasts::get();
        let on_press = self.task.callback(move || async move {
            rpc::snapshots::schedule_daily_snapshots(self.id.get_value()).await?;
            toasts.show("Snapshots are scheduled for every day at 02:00 UTC.");
            self.findings.0.try_update(|all| all.retain(|status| status.finding.code != FindingCode::NoBackup));
            Ok(())
        });
        view! { <Button label="Schedule daily snapshots" busy=self.task.busy on_press=on_press/> }.into_any()
    }

    fn accept_button(self) -> AnyView {
        let on_press = self.task.callback(move || async move {
            rpc::snapshots::accept_cluster_changes(self.id.get_value()).await?;
            self.findings.0.try_update(|all| all.retain(|status| status.finding.code != FindingCode::ConsoleBehind));
            Ok(())
        });
        view! { <Button label="Accept changes" busy=self.task.busy on_press=on_press/> }.into_any()
    }

    fn dismiss_button(self, status: &FindingStatus) -> Option<AnyView> {
        let (code, dismiss) = (status.finding.code, !status.dismissed);
        let on_press = self.task.callback(move || async move {
            let id = self.id.get_value();
            rpc::findings::dismiss_finding(id.clone(), code, dismiss).await?;
            let _ = self.findings.0.try_set(rpc::findings::cluster_findings(id).await?);
            Ok(())
        });
        let label = if dismiss { "Dismiss" } else { "Show again" };
        (code.policy().is_dismissible && self.may(Action::ConfigureClusters)).then(|| {
            view! { <Button label=label variant=ButtonVariant::Bare disabled=self.task.busy on_press=on_press/> }
                .into_any()
        })
    }
}
