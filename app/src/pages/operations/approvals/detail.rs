//! The detail page of an approval request.
//!
//! The page shows the plan that the requester reviewed. If planning again gives a different plan, the page warns before
//! the user decides.

use super::status;
use crate::components::display::{Cell, Note, Tone, badge, fact_list};
use crate::components::forms::{Button, ButtonVariant, ConfirmDialog, Field, close_dialog_button, form, link_button};
use crate::components::layout::{Dialog, Toasts};
use crate::components::operations::differences::plan_differences;
use crate::components::operations::plan_review::review_body;
use crate::components::{RequestTask, load};
use crate::data::{BoxedView, memo};
use crate::live::LiveStore;
use crate::navigate::Navigator;
use crate::pages::{browser_tab_title, load_by_path_id};
use crate::{routes, rpc};
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::ApprovalId;
use quorate_domain::live::LiveMessage;
use quorate_domain::operations::approval::{ApprovalDetail, ApprovalRequest, ApprovalState, Decision};

/// Whether the current plan still matches the reviewed plan.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PlanFreshness {
    Checking,
    Unchanged,
    Changed,
    Unknown,
}

#[derive(Clone, Copy)]
struct ApprovalPageState {
    request: RwSignal<ApprovalRequest>,
    decisions: RwSignal<Vec<Decision>>,
    freshness: RwSignal<PlanFreshness>,
    id: StoredValue<ApprovalId>,
}

impl ApprovalPageState {
    fn reload(self) {
        spawn_local(async move {
            let Some(id) = self.id.try_get_value() else { return };
            let displayed_state = || self.request.try_get_untracked().zip(self.decisions.try_get_untracked());
            let before = displayed_state();
            let Ok(detail) = rpc::approvals::approval(id).await else { return };
            // Skip the update if the event stream changed the state during the request, because that data is at least
            // as recent. Also skip it if nothing changed, because re-rendered buttons lose focus.
            if displayed_state() == before
                && before.is_some_and(|(request, decisions)| request != detail.request || decisions != detail.decisions)
            {
                let _ = self.request.try_set(detail.request);
                let _ = self.decisions.try_set(detail.decisions);
            }
        });
    }

    fn on_live_message(self, message: LiveMessage) {
        if let LiveMessage::Approval { request } = message
            && self.id.with_value(|id| *id == request.id)
        {
            if request.state != ApprovalState::Open {
                self.decisions.set(Vec::new());
            }
            self.request.set(request);
        }
    }

    /// Checks whether the plan has changed. This runs only in the browser, because planning contacts the hosts.
    fn check_plan_unchanged(self) {
        Effect::new(move |_| {
            spawn_local(async move {
                let Some(id) = self.id.try_get_value() else { return };
                let freshness = match rpc::approvals::check_approval(id).await {
                    Ok(true) => PlanFreshness::Unchanged,
                    Ok(false) => PlanFreshness::Changed,
                    Err(_) => PlanFreshness::Unknown,
                };
                let _ = self.freshness.try_set(freshness);
            });
        });
    }
}

#[component]
pub(crate) fn Approval() -> AnyView {
    let data = load_by_path_id("request", rpc::approvals::approval);
    load(data, page)
}

fn page(detail: ApprovalDetail) -> AnyView {
    let ApprovalDetail { request, plan, decisions } = detail;
    let title = request.title.clone();
    let heading = title.clone();
    let needs_check = plan.is_some() && decisions.contains(&Decision::Approve);
    let page_state = ApprovalPageState {
        id: StoredValue::new(request.id.clone()),
        request: RwSignal::new(request),
        decisions: RwSignal::new(decisions),
        freshness: RwSignal::new(if needs_check { PlanFreshness::Checking } else { PlanFreshness::Unknown }),
    };
    LiveStore::get().keep_current(move || page_state.reload(), move |message| page_state.on_live_message(message));
    if needs_check {
        page_state.check_plan_unchanged();
    }
    let state = memo(move || page_state.request.with(status));
    let differences = plan.as_ref().filter(|_| needs_check).and_then(plan_differences);
    view! {
        {browser_tab_title(move || title.clone())}
        <header class="page-head">
            <h1>{heading}</h1>
            <div class="page-actions">{link_button(ButtonVariant::Bare, routes::APPROVALS.to_owned(), "All requests")}</div>
        </header>
        <div class="above-notes" role="status" aria-live="polite">{move || { let (tone, text) = state.get(); badge(tone, text) }}</div>
        <section class="panel" aria-label="Request">{move || fact_list(page_state.request.with(request_facts))}</section>
        {plan_change_note(page_state)}
        {decision_buttons(page_state)}
        {match plan {
            Some(plan) => view! { <section class="review" aria-label="Plan">{review_body(&plan)}{differences}</section> }.boxed(),
            None => view! { <p>"If approved, a single user can start destructive operations on this cluster, and pending requests \
             become void."</p> }.boxed(),
        }}
    }
    .boxed()
}

fn request_facts(request: &ApprovalRequest) -> Vec<(&'static str, Cell)> {
    let link = |href: String, text: &str| Cell::Link { href, text: text.to_owned() };
    let mut request_facts = vec![
        ("Cluster", link(routes::cluster(&request.cluster), &request.cluster_name)),
        ("Requested by", Cell::Text(request.requested_by.clone())),
        ("Requested", Cell::Ago(request.requested_at)),
        ("Reason", Cell::Text(request.reason.clone())),
    ];
    if request.state == ApprovalState::Open {
        request_facts.push(("Expires", Cell::Until(request.expires_at)));
    }
    if let Some(at) = request.decided_at {
        request_facts.push(("Decided by", Cell::Text(request.decided_by.clone())));
        request_facts.push(("Decided", Cell::Ago(at)));
    }
    if !request.decision.is_empty() {
        request_facts.push(("Decision reason", Cell::Text(request.decision.clone())));
    }
    if let Some(operation) = &request.operation {
        request_facts.push(("Operation", link(routes::operation(operation), "View operation")));
    }
    request_facts
}

/// Shows whether the plan has changed, which would prevent approval.
fn plan_change_note(page_state: ApprovalPageState) -> AnyView {
    let note = move || {
        let is_open = page_state.request.with(|request| request.state == ApprovalState::Open);
        match page_state.freshness.get() {
            PlanFreshness::Checking if is_open => {
                Some(view! { <p class="muted">"Checking whether the plan has changed…"</p> }.boxed())
            }
            PlanFreshness::Unchanged if is_open => {
                Some(view! { <p class="muted">"The plan has not changed since the request was submitted."</p> }.boxed())
            }
            PlanFreshness::Changed if is_open => Some(
                view! {
                    <Note tone=Tone::Risk title="The plan has changed since the request was submitted">
                        <p>"This request cannot be approved. The requester must review the new plan and submit a \
                         new request."</p>
                    </Note>
                }
                .boxed(),
            ),
            _ => None,
        }
    };
    view! { <div class="above-notes" role="status">{move || note()}</div> }.boxed()
}

/// The decision buttons and their dialogs.
fn decision_buttons(page_state: ApprovalPageState) -> AnyView {
    let (approving, rejecting, withdrawing) = (RwSignal::new(false), RwSignal::new(false), RwSignal::new(false));
    let (task, toasts) = (RequestTask::new(), Toasts::get());
    let withdraw = task.callback(move || async move {
        rpc::approvals::withdraw(page_state.id.get_value()).await?;
        toasts.show("Request withdrawn");
        let _ = withdrawing.try_set(false);
        page_state.reload();
        Ok(())
    });
    let open_dialog = |open: RwSignal<bool>| Callback::new(move |()| open.set(true));
    let plan_changed = Signal::derive(move || page_state.freshness.get() == PlanFreshness::Changed);
    let button = move |decision: Decision| {
        match decision {
        Decision::Approve => {
            view! { <Button label="Approve…" variant=ButtonVariant::Primary disabled=plan_changed on_press=open_dialog(approving)/> }.boxed()
        }
        Decision::Reject => view! { <Button label="Reject…" on_press=open_dialog(rejecting)/> }.boxed(),
        Decision::Withdraw => view! { <Button label="Withdraw…" on_press=open_dialog(withdrawing)/> }.boxed(),
    }
    };
    view! {
        <div class="form-actions run-choices" role="group" aria-label="Decision">
            {move || page_state.decisions.get().into_iter().map(button).collect_view()}
        </div>
        <Dialog open=approving title="Approve this request?">{reason_form(page_state, approving, true)}</Dialog>
        <Dialog open=rejecting title="Reject this request?">{reason_form(page_state, rejecting, false)}</Dialog>
        <ConfirmDialog open=withdrawing title="Withdraw the request?" confirm_label="Withdraw" variant=ButtonVariant::Plain task=task on_confirm=withdraw>
            <p>"The operation will not start. You can submit a new request later."</p>
        </ConfirmDialog>
    }
    .boxed()
}

fn reason_form(page_state: ApprovalPageState, open: RwSignal<bool>, approve: bool) -> AnyView {
    let (reason, task) = (RwSignal::new(String::new()), RequestTask::new());
    let (navigator, toasts) = (Navigator::get(), Toasts::get());
    let submit = task.callback(move || async move {
        let (id, reason) = (page_state.id.get_value(), reason.get_untracked());
        if approve {
            let response = rpc::approvals::approve(id, reason).await?;
            if let Some(operation) = response.operation {
                navigator.go(routes::operation(&operation));
                return Ok(());
            }
            if response.plan_changed {
                let _ = page_state.freshness.try_set(PlanFreshness::Changed);
            } else {
                toasts.show("Two-person rule disabled");
            }
        } else {
            rpc::approvals::reject(id, reason).await?;
            toasts.show("Request rejected");
        }
        let _ = open.try_set(false);
        page_state.reload();
        Ok(())
    });
    let (explanation, confirm_label, button_variant) = if approve {
        (
            "The operation starts immediately if the plan has not changed. You are recorded as the approver.",
            "Approve",
            ButtonVariant::Primary,
        )
    } else {
        ("The operation will not start.", "Reject", ButtonVariant::Plain)
    };
    let fields = view! {
        <p>{explanation}</p>
        <Field label="Reason" name="decision_reason" value=reason error=task.field_error("reason") hint="Recorded in the audit log"/>
    };
    let buttons = view! {
        <Button label=confirm_label variant=button_variant submit=true busy=task.busy/>
        {close_dialog_button("Cancel", open)}
    };
    form(task, submit, fields.into_any(), buttons.into_any())
}
