//! A cluster's findings and their buttons. The banner shows the warnings, and the overview has the advice that
//! the readiness list does not cover.

pub(super) mod queues;
pub(super) mod thresholds;

use super::capabilities::Capabilities;
use crate::components::clusters::findings::{
    banner_row, details_link, finding_text, fix_link, reload_on_findings_change, status_label,
};
use crate::components::display::panel_head;
use crate::components::forms::{Button, ButtonVariant, ConfirmDialog, link_button};
use crate::components::layout::Toasts;
use crate::components::manual::manual_link;
use crate::components::{RequestTask, denied, keyed};
use crate::data::{BoxedView, memo};
use crate::session::Session;
use crate::{routes, rpc};
use leptos::prelude::*;
use quorate_domain::monitoring::findings::{Finding, FindingCode, FindingStatus, Input};
use quorate_domain::monitoring::readiness::StepCode;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::host_task::HostTask;
use quorate_domain::{Action, ClusterId, Severity, manual};

/// The findings of the page's cluster, and the context that their buttons need.
#[derive(Clone, Copy)]
pub(super) struct Findings {
    pub(super) list: RwSignal<Vec<FindingStatus>>,
    /// The request of any button. The banner shows its error.
    pub(super) task: RequestTask,
    id: StoredValue<ClusterId>,
    tasks: RwSignal<Vec<HostTask>>,
    capabilities: Capabilities,
    session: Session,
}

/// A list key that includes every displayed field, so that only changed findings are rendered again.
pub(super) fn render_key(status: &FindingStatus) -> impl std::hash::Hash + use<> {
    let finding = &status.finding;
    let fix = (finding.fix.clone(), finding.fix_params.as_ref().map(ToString::to_string), finding.commands.clone());
    (finding.title(), finding.subject.clone(), finding.evidence.clone(), status_label(status).1, fix)
}

/// The advice and the dismissed findings, both collapsed; nothing if there are none.
pub(super) fn advice_panel() -> AnyView {
    let (findings, show_advice, show_dismissed) = (Findings::get(), RwSignal::new(false), RwSignal::new(false));
    let has_any =
        memo(move || findings.list.with(|all| all.iter().any(|status| is_dismissed(status) || is_advice(status))));
    let shown = move || {
        let mut statuses = findings.list.get();
        statuses.retain(|status| {
            (is_dismissed(status) && show_dismissed.get()) || (is_advice(status) && show_advice.get())
        });
        statuses
    };
    let panel = move || {
        let buttons = vec![
            fold_button("advice", findings, is_advice, show_advice),
            fold_button("dismissed", findings, is_dismissed, show_dismissed),
        ];
        let rows = keyed(shown, render_key, move |status| findings.row(status, ButtonVariant::Plain));
        view! { <section class="panel findings" aria-label="Advice">{panel_head("Advice", buttons)}<ul>{rows}</ul></section> }.boxed()
    };
    view! { {move || has_any.get().then(panel)} }.into_any()
}

/// The banner already shows an operation that waits for a confirmation.
fn is_advice(status: &FindingStatus) -> bool {
    !status.dismissed
        && status.finding.severity == Severity::Advice
        && status.finding.code != FindingCode::OperationPaused
        && StepCode::covering(&status.finding).is_none()
}

fn is_dismissed(status: &FindingStatus) -> bool {
    status.dismissed && StepCode::covering(&status.finding).is_none()
}

fn fold_button(
    name: &'static str,
    findings: Findings,
    is_folded: fn(&FindingStatus) -> bool,
    shown: RwSignal<bool>,
) -> AnyView {
    let count = memo(move || findings.list.with(|all| all.iter().filter(|status| is_folded(status)).count()));
    let label =
        Signal::derive(move || format!("{} {name} ({})", if shown.get() { "Hide" } else { "Show" }, count.get()));
    let on_press = Callback::new(move |()| shown.update(|shown| *shown = !*shown));
    let button = move || view! { <Button label=label variant=ButtonVariant::Bare on_press=on_press/> }.into_any();
    view! { {move || (count.get() > 0).then(button)} }.into_any()
}

impl Findings {
    /// Provides the findings as page context, starting with `initial`, and keeps them current.
    pub(super) fn provide(id: &ClusterId, initial: Vec<FindingStatus>, tasks: RwSignal<Vec<HostTask>>) {
        let cluster = id.clone();
        provide_context(Self {
            list: reload_on_findings_change(initial, move || rpc::findings::cluster_findings(cluster.clone())),
            task: RequestTask::new(),
            id: StoredValue::new(id.clone()),
            tasks,
            capabilities: Capabilities::get(),
            session: Session::get(),
        });
    }

    /// Returns the findings from the current page's context.
    pub(super) fn get() -> Self {
        expect_context()
    }

    /// Whether there is a finding with this code.
    pub(super) fn has(self, code: FindingCode) -> bool {
        self.list.with(|findings| findings.iter().any(|status| status.finding.code == code))
    }

    fn may(self, action: Action) -> bool {
        self.session.can_in(Some(&self.id.get_value()), action)
    }

    /// Renders `button` if the user has `action`, and otherwise a disabled button with `label`.
    fn if_allowed(self, action: Action, label: &str, button: impl FnOnce() -> AnyView) -> AnyView {
        if self.may(action) { button() } else { denied(&[label], action, Some(&self.id.get_value())) }
    }

    /// Renders a finding. Its first button gets `variant`.
    pub(super) fn row(self, status: &FindingStatus, variant: ButtonVariant) -> AnyView {
        let (finding, (tone, state)) = (&status.finding, status_label(status));
        let heading = view! { <span>{finding.heading()}</span>" "<small>{state}</small> }.boxed();

        let (owned, path) = (status.clone(), leptos_router::hooks::use_location().pathname);
        let steps = move || {
            let mut buttons = Vec::from_iter(self.fix(&owned, variant));
            let may_view = owned.finding.code != FindingCode::Drift || self.may(Action::CheckHosts);
            if let Some((href, label)) = details_link(&owned).filter(|(href, _)| may_view && *href != path.get()) {
                buttons.push(link_button(if buttons.is_empty() { variant } else { ButtonVariant::Bare }, href, label));
            }
            if owned.finding.code == FindingCode::VolumeLost {
                buttons.extend(self.inspect_button(owned.finding.code, ButtonVariant::Plain));
            } else if buttons.is_empty() {
                buttons.extend(self.inspect_button(owned.finding.code, variant));
            }
            buttons.extend(self.move_data_link(owned.finding.code));
            buttons
        };
        let mut buttons = vec![view! { {move || steps()} }.into_any()];
        buttons.extend(self.dismiss_button(status));
        buttons.extend(self.accept_loss_button(finding));
        buttons.extend(queues::mark_button(self, finding));
        buttons.push(manual_link(finding.code.manual_section()));
        banner_row(memo(move || tone), heading, finding_text(finding), buttons)
    }

    /// The link to the operation that fixes a finding, or the reason why that operation cannot run.
    fn fix(self, status: &FindingStatus, variant: ButtonVariant) -> Option<AnyView> {
        let finding = &status.finding;
        if finding.code == FindingCode::ConsoleBehind {
            return Some(self.if_allowed(Action::ManageSnapshots, "Accept changes", || self.accept_button(variant)));
        }
        if finding.code == FindingCode::VolumeLost {
            let href = manual::path(finding.code.manual_section());
            return Some(view! { <a class=variant.class() href=href target="_blank">"Mount the disk…"</a> }.boxed());
        }
        let kind = OperationKind::parse(finding.fix.as_deref()?)?;
        if let Some(reason) = self.capabilities.refusal(kind) {
            let text = format!("Not available: {}. {reason}", kind.label());
            return (finding.severity > Severity::Advice).then(|| view! { <p class="muted">{text}</p> }.boxed());
        }

        let (mut href, label) = fix_link(status)?;
        if kind == OperationKind::FinishRemoval {
            let path = |task: &HostTask| {
                (task.host_name == finding.subject).then(|| routes::finish_removal(&task.host, &task.id))
            };
            href = self.tasks.with(|tasks| tasks.iter().find_map(path))?;
        }
        // The silent members may still serve clients, so such a recovery is offered but not recommended.
        let is_unproven = kind == OperationKind::RescueCluster && finding.fix_params.is_none();
        let variant = if is_unproven { ButtonVariant::Plain } else { variant };
        Some(self.if_allowed(kind.permission(), &label.clone(), || {
            view! { <a class=variant.class() href=href>{label}</a> }.boxed()
        }))
    }

    pub(super) fn inspect_hosts(self) -> Callback<()> {
        let toasts = Toasts::get();
        self.task.callback(move || async move {
            let _ = self.list.try_set(rpc::findings::diagnose_cluster(self.id.get_value()).await?);
            toasts.show("Hosts inspected");
            Ok(())
        })
    }

    /// After a repair by hand, a new inspection finds the next step.
    fn inspect_button(self, code: FindingCode, variant: ButtonVariant) -> Option<AnyView> {
        let is_diagnosed = matches!(
            code,
            FindingCode::MemberDown | FindingCode::VolumeLost | FindingCode::HostLoginFailed | FindingCode::TlsLost
        ) || matches!(code.policy().input, Input::Availability | Input::Diagnosis);
        let button = || {
            view! { <Button label="Inspect hosts" variant=variant busy=self.task.busy on_press=self.inspect_hosts()/> }
                .into_any()
        };
        is_diagnosed.then(|| self.if_allowed(Action::CheckHosts, "Inspect hosts", button))
    }

    fn move_data_link(self, code: FindingCode) -> Option<AnyView> {
        let is_about_disk = matches!(code, FindingCode::LowDisk | FindingCode::SlowFsync | FindingCode::SlowCommit);
        let href = self.id.with_value(|id| crate::kinds::path(id, OperationKind::MoveData, None));
        let link = || link_button(ButtonVariant::Plain, href, "Move the data…");
        is_about_disk.then(|| self.if_allowed(OperationKind::MoveData.permission(), "Move the data…", link))
    }

    fn accept_button(self, variant: ButtonVariant) -> AnyView {
        let on_press = self.task.callback(move || async move {
            rpc::snapshots::accept_cluster_changes(self.id.get_value()).await?;
            self.list.try_update(|all| all.retain(|status| status.finding.code != FindingCode::ConsoleBehind));
            Ok(())
        });
        view! { <Button label="Accept changes" variant=variant busy=self.task.busy on_press=on_press/> }.into_any()
    }

    fn accept_loss_button(self, finding: &Finding) -> Option<AnyView> {
        let (code, subject, open) = (finding.code, StoredValue::new(finding.subject.clone()), RwSignal::new(false));
        // Beside a fix, one note about the role is enough.
        if !code.policy().is_loss || (finding.fix.is_some() && !self.may(Action::ManageSnapshots)) {
            return None;
        }

        let task = RequestTask::new();
        let on_confirm = task.callback(move || async move {
            let remaining = rpc::findings::accept_loss(self.id.get_value(), code, subject.get_value()).await?;
            let _ = (open.try_set(false), self.list.try_set(remaining));
            Ok(())
        });
        let effect = match code.policy().is_hazard {
            true => "This loss is no longer reported. Retention can then delete the backups from before the loss.",
            false => "The present state becomes the expected one, and the finding ends.",
        };
        let on_press = Callback::new(move |()| open.set(true));
        let button = view! {
            <Button label="This is intended" variant=ButtonVariant::Bare on_press=on_press/>
            <ConfirmDialog open=open title="Accept the loss?" confirm_label="Accept the loss" task=task on_confirm=on_confirm>
                <p>{effect}</p>
            </ConfirmDialog>
        };
        Some(self.if_allowed(Action::ManageSnapshots, "This is intended", || button.boxed()))
    }

    fn dismiss_button(self, status: &FindingStatus) -> Option<AnyView> {
        let (code, dismiss) = (status.finding.code, !status.dismissed);
        let on_press = self.task.callback(move || async move {
            let id = self.id.get_value();
            rpc::findings::dismiss_finding(id.clone(), code, dismiss).await?;
            let _ = self.list.try_set(rpc::findings::cluster_findings(id).await?);
            Ok(())
        });
        let label = if dismiss { "Dismiss" } else { "Show again" };
        (code.policy().is_dismissible && self.may(Action::ConfigureClusters)).then(|| {
            view! { <Button label=label variant=ButtonVariant::Bare disabled=self.task.busy on_press=on_press/> }
                .into_any()
        })
    }
}
