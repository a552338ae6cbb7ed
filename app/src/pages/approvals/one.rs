//! One request: what is asked for, why, and what can I do about it? Invariant: the plan on the page is the one that was reviewed; that
//! it would be another one now is said before anybody presses.

use super::standing;
use crate::{
    components::{
        badge::badge,
        button::{Button, Look, link_button},
        dialog::Dialog,
        facts::fact_list,
        field::Field,
        form::form,
        icon::Icon,
        load::load,
        plan_review::review_body,
        sure::Sure,
        table::Cell,
        task::Task,
        toast::Toasts,
    },
    data::{Boxed, Data, memo},
    live::Live,
    navigate::Navigator,
    pages::{no_such, path_id, tab_title},
    routes, rpc,
};
use leptos::{prelude::*, task::spawn_local};
use quorate_domain::{
    ApprovalId,
    approval::{ApprovalDetail, ApprovalRequest, ApprovalState, Decision},
    live::LiveMessage,
};

/// Whether the plan is still the reviewed one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fresh {
    Asking,
    Same,
    Moved,
    Unknown,
}

/// What the page holds.
#[derive(Clone, Copy)]
struct Held {
    request: RwSignal<ApprovalRequest>,
    decisions: RwSignal<Vec<Decision>>,
    fresh: RwSignal<Fresh>,
    id: StoredValue<ApprovalId>,
}

impl Held {
    /// Reads it anew.
    fn read(self) {
        spawn_local(async move {
            let Some(id) = self.id.try_get_value() else { return };
            let shown = || self.request.try_get_untracked().zip(self.decisions.try_get_untracked());
            let before = shown();
            let Ok(detail) = rpc::approvals::approval(id).await else { return };
            // What the stream told meanwhile is at least as new, and buttons that are made anew lose the focus.
            if shown() == before
                && before.is_some_and(|(request, decisions)| request != detail.request || decisions != detail.decisions)
            {
                let _ = self.request.try_set(detail.request);
                let _ = self.decisions.try_set(detail.decisions);
            }
        });
    }

    fn hear(self, message: LiveMessage) {
        if let LiveMessage::Approval { request } = message
            && self.id.with_value(|id| *id == request.id)
        {
            if request.state != ApprovalState::Open {
                self.decisions.set(Vec::new());
            }
            self.request.set(request);
        }
    }

    /// Asks what the plan would be now, in the browser: hosts are asked for it.
    fn ask(self) {
        Effect::new(move |_| {
            spawn_local(async move {
                let Some(id) = self.id.try_get_value() else { return };
                let fresh = match rpc::approvals::check_approval(id).await {
                    Ok(true) => Fresh::Same,
                    Ok(false) => Fresh::Moved,
                    Err(_) => Fresh::Unknown,
                };
                let _ = self.fresh.try_set(fresh);
            });
        });
    }
}

/// The page.
#[component]
pub(crate) fn Approval() -> AnyView {
    let data = Data::keyed(path_id(), |id| async move {
        rpc::approvals::approval(id.parse().map_err(|_| no_such("request"))?).await
    });
    load(data, page)
}

fn page(detail: ApprovalDetail) -> AnyView {
    let ApprovalDetail { request, plan, decisions } = detail;
    let title = request.title.clone();
    let heading = title.clone();
    let checked = plan.is_some() && decisions.contains(&Decision::Approve);
    let held = Held {
        id: StoredValue::new(request.id.clone()),
        request: RwSignal::new(request),
        decisions: RwSignal::new(decisions),
        fresh: RwSignal::new(if checked { Fresh::Asking } else { Fresh::Unknown }),
    };
    Live::get().keep_current(move || held.read(), move |message| held.hear(message));
    if checked {
        held.ask();
    }
    let state = memo(move || held.request.with(standing));
    view! {
        {tab_title(move || title.clone())}
        <header class="page-head">
            <h1>{heading}</h1>
            <div class="page-actions">{link_button(Look::Bare, routes::APPROVALS.to_owned(), "All requests")}</div>
        </header>
        <div class="above-notes" role="status" aria-live="polite">{move || { let (tone, text) = state.get(); badge(tone, text) }}</div>
        <section class="panel" aria-label="Request">{move || fact_list(held.request.with(facts))}</section>
        {freshness(held)}
        {decide(held)}
        {match plan {
            Some(plan) => view! { <section class="review" aria-label="Plan">{review_body(&plan)}</section> }.boxed(),
            None => view! { <p>"If approved, a single user can start destructive operations on this cluster, and pending requests \
             become void."</p> }.boxed(),
        }}
    }
    .boxed()
}

fn facts(request: &ApprovalRequest) -> Vec<(&'static str, Cell)> {
    let link = |href: String, text: &str| Cell::Link { href, text: text.to_owned() };
    let mut facts = vec![
        ("Cluster", link(routes::cluster(&request.cluster), &request.cluster_name)),
        ("Requested by", Cell::Text(request.requested_by.clone())),
        ("Requested", Cell::Ago(request.requested_at)),
        ("Reason", Cell::Text(request.reason.clone())),
    ];
    if request.state == ApprovalState::Open {
        facts.push(("Expires", Cell::Until(request.expires_at)));
    }
    if let Some(at) = request.decided_at {
        facts.push(("Decided by", Cell::Text(request.decided_by.clone())));
        facts.push(("Decided", Cell::Ago(at)));
    }
    if !request.decision.is_empty() {
        facts.push(("Decision reason", Cell::Text(request.decision.clone())));
    }
    if let Some(operation) = &request.operation {
        facts.push(("Operation", link(routes::operation(operation), "View operation")));
    }
    facts
}

/// Whether it could be approved as things stand.
fn freshness(held: Held) -> AnyView {
    let note = move || {
        let open = held.request.with(|request| request.state == ApprovalState::Open);
        match held.fresh.get() {
            Fresh::Asking if open => {
                Some(view! { <p class="muted">"Checking whether the plan has changed…"</p> }.boxed())
            }
            Fresh::Same if open => {
                Some(view! { <p class="muted">"The plan has not changed since the request was submitted."</p> }.boxed())
            }
            Fresh::Moved if open => Some(
                view! {
                    <div class="note tone-risk">
                        {Icon::Risk.view()}
                        <div>
                            <p class="note-title">"The plan has changed since the request was submitted"</p>
                            <p>"This request cannot be approved. The requester must review the new plan and submit a \
                             new request."</p>
                        </div>
                    </div>
                }
                .boxed(),
            ),
            _ => None,
        }
    };
    view! { <div class="above-notes" role="status">{move || note()}</div> }.boxed()
}

/// The buttons, with their dialogs.
fn decide(held: Held) -> AnyView {
    let (approving, rejecting, withdrawing) = (RwSignal::new(false), RwSignal::new(false), RwSignal::new(false));
    let (task, toasts) = (Task::new(), Toasts::get());
    let withdraw = Callback::new(move |()| {
        task.run(move || async move {
            rpc::approvals::withdraw(held.id.get_value()).await?;
            toasts.say("Request withdrawn");
            let _ = withdrawing.try_set(false);
            held.read();
            Ok(())
        });
    });
    let press = |open: RwSignal<bool>| Callback::new(move |()| open.set(true));
    let moved = Signal::derive(move || held.fresh.get() == Fresh::Moved);
    let button = move |decision: Decision| match decision {
        Decision::Approve => {
            view! { <Button label="Approve…" look=Look::Primary disabled=moved on_press=press(approving)/> }.boxed()
        }
        Decision::Reject => view! { <Button label="Reject…" on_press=press(rejecting)/> }.boxed(),
        Decision::Withdraw => view! { <Button label="Withdraw…" on_press=press(withdrawing)/> }.boxed(),
    };
    view! {
        <div class="form-actions run-choices" role="group" aria-label="Decision">
            {move || held.decisions.get().into_iter().map(button).collect_view()}
        </div>
        <Dialog open=approving title="Approve this request?">{reason_form(held, approving, true)}</Dialog>
        <Dialog open=rejecting title="Reject this request?">{reason_form(held, rejecting, false)}</Dialog>
        <Sure open=withdrawing title="Withdraw the request?" yes="Withdraw" look=Look::Plain task=task on_yes=withdraw>
            <p>"The operation will not start. You can submit a new request later."</p>
        </Sure>
    }
    .boxed()
}

fn reason_form(held: Held, open: RwSignal<bool>, approve: bool) -> AnyView {
    let (reason, task) = (RwSignal::new(String::new()), Task::new());
    let (navigator, toasts) = (Navigator::get(), Toasts::get());
    let submit = Callback::new(move |()| {
        task.run(move || async move {
            let (id, reason) = (held.id.get_value(), reason.get_untracked());
            if approve {
                let answer = rpc::approvals::approve(id, reason).await?;
                if let Some(operation) = answer.operation {
                    navigator.go(routes::operation(&operation));
                    return Ok(());
                }
                if answer.moved {
                    let _ = held.fresh.try_set(Fresh::Moved);
                } else {
                    toasts.say("Two-person rule disabled");
                }
            } else {
                rpc::approvals::reject(id, reason).await?;
                toasts.say("Request rejected");
            }
            let _ = open.try_set(false);
            held.read();
            Ok(())
        });
    });
    let (said, yes, look) = if approve {
        (
            "The operation starts immediately if the plan has not changed. You are recorded as the approver.",
            "Approve",
            Look::Primary,
        )
    } else {
        ("The operation will not start.", "Reject", Look::Plain)
    };
    let fields = view! {
        <p>{said}</p>
        <Field label="Reason" name="decision_reason" value=reason error=task.field("reason") hint="Recorded in the audit log"/>
    };
    let buttons = view! {
        <Button label=yes look=look submit=true busy=task.busy/>
        <Button label="Cancel" on_press=Callback::new(move |()| open.set(false))/>
    };
    form(task, submit, fields.into_any(), buttons.into_any())
}
