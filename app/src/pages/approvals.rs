//! Requests for a second person's approval: what waits, what became of the others? Invariant: lists are live; one request has its own
//! page (`one`).

mod one;

pub(crate) use one::Approval;

use crate::{
    components::{
        badge::Tone,
        button::{Look, link_button},
        empty::empty_state,
        load::load,
        table::{Cell, Column, DataTable, Row},
    },
    data::{Boxed, Data, memo},
    live::Live,
    pages::page_head,
    routes, rpc,
};
use leptos::{prelude::*, task::spawn_local};
use quorate_domain::{
    ClusterId,
    approval::{ApprovalRequest, ApprovalState},
    live::LiveMessage,
};

const COLUMNS: [Column; 6] = [
    Column::text("Request"),
    Column::text("State"),
    Column::text("Requested by"),
    Column::text("Reason"),
    Column::text("Requested"),
    Column::text("Expires"),
];

/// What became of a request, and how much that weighs.
fn standing(request: &ApprovalRequest) -> (Tone, String) {
    let by = &request.decided_by;
    match request.state {
        ApprovalState::Open => (Tone::Info, "Awaiting approval".into()),
        ApprovalState::Approved => (Tone::Ok, format!("Approved by {by}")),
        ApprovalState::Rejected => (Tone::Quiet, format!("Rejected by {by}")),
        ApprovalState::Withdrawn => (Tone::Quiet, "Withdrawn".into()),
        ApprovalState::Expired => (Tone::Quiet, "Expired".into()),
        ApprovalState::Void => (Tone::Quiet, format!("Void: {}", request.decision)),
    }
}

fn row(request: &ApprovalRequest) -> Row {
    let (tone, text) = standing(request);
    Row {
        key: request.id.to_string(),
        cells: vec![
            Cell::LinkNote {
                href: routes::approval(&request.id),
                text: request.title.clone(),
                note: request.cluster_name.clone(),
            },
            Cell::Badge { tone, text },
            Cell::Text(request.requested_by.clone()),
            Cell::Text(request.reason.clone()),
            Cell::Ago(request.requested_at),
            if request.state == ApprovalState::Open { Cell::Until(request.expires_at) } else { Cell::Empty },
        ],
    }
}

/// Puts a newer word of a request in; open ones stay first.
fn take_over(all: &mut Vec<ApprovalRequest>, new: ApprovalRequest) {
    all.retain(|known| known.id != new.id);
    all.push(new);
    crate::order::sort_by_key(all, |of| (of.state != ApprovalState::Open, std::cmp::Reverse(of.requested_at)));
}

/// The requests of a cluster or of all, kept up.
fn kept_up(requests: Vec<ApprovalRequest>, cluster: Option<ClusterId>) -> RwSignal<Vec<ApprovalRequest>> {
    let (all, of) = (RwSignal::new(requests), cluster.clone());
    let reload = move || {
        let of = of.clone();
        spawn_local(async move {
            let before = all.try_get_untracked().unwrap_or_default();
            if let Ok(mut requests) = rpc::approvals::approvals(of).await {
                // What the stream told meanwhile is at least as new.
                let told = all.try_get_untracked().into_iter().flatten().filter(|known| !before.contains(known));
                told.for_each(|request| take_over(&mut requests, request));
                let _ = all.try_set(requests);
            }
        });
    };
    Live::get().keep_current(reload, move |message| match message {
        LiveMessage::Approval { request } if cluster.as_ref().is_none_or(|only| *only == request.cluster) => {
            all.update(|all| take_over(all, request));
        }
        _ => {}
    });
    all
}

/// The page of all.
#[component]
pub(crate) fn Approvals() -> AnyView {
    let data = Data::new(|| rpc::approvals::approvals(None));
    view! {
        {page_head("Approvals", link_button(Look::Bare, routes::OPERATIONS.to_owned(), "All operations"))}
        {load(data, |requests| {
            let all = kept_up(requests, None);
            let rows = memo(move || all.with(|all| all.iter().map(row).collect::<Vec<_>>()));
            let none = memo(move || all.with(Vec::is_empty));
            view! {
                {move || if none.get() {
                    empty_state(
                        "No approval requests",
                        "With the two-person rule, a destructive operation requested by one user must be \
                         approved here by another. Enable the rule in the cluster's Actions menu.",
                        ().into_any(),
                    )
                } else {
                    view! { <DataTable caption="Approvals" columns=&COLUMNS rows=rows filter=true/> }.boxed()
                }}
            }
            .into_any()
        })}
    }
    .boxed()
}

/// Those that wait, above a list of operations; nothing while none does.
pub(crate) fn waiting(requests: Vec<ApprovalRequest>, cluster: Option<ClusterId>) -> AnyView {
    let all = kept_up(requests, cluster);
    let open = move |all: &Vec<ApprovalRequest>| {
        all.iter().filter(|of| of.state == ApprovalState::Open).map(row).collect::<Vec<_>>()
    };
    let rows = memo(move || all.with(open));
    let some = memo(move || rows.with(|rows| !rows.is_empty()));
    let panel = move || {
        some.get().then(|| {
            view! {
                <section class="panel" aria-label="Pending approval requests">
                    <h2>"Pending approval requests"</h2>
                    <DataTable caption="Pending approval requests" columns=&COLUMNS rows=rows/>
                </section>
            }
            .boxed()
        })
    };
    view! { {move || panel()} }.into_any()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::{ApprovalId, Timestamp};

    #[test]
    fn what_waits_stays_on_top_and_a_newer_word_takes_the_place_of_the_older() {
        let of = |n: u8, at: i64| ApprovalRequest {
            id: ApprovalId::from_random([n; 10]),
            requested_at: Timestamp(at),
            ..sample::approval()
        };
        let mut all = vec![of(1, 10)];
        take_over(&mut all, of(2, 20));
        take_over(&mut all, ApprovalRequest { state: ApprovalState::Rejected, ..of(2, 20) });
        assert_eq!(all.iter().map(|of| of.state).collect::<Vec<_>>(), [ApprovalState::Open, ApprovalState::Rejected]);
    }

    #[test]
    fn who_decided_is_said_in_words() {
        let decided = |state| ApprovalRequest { state, decided_by: "bea".into(), ..sample::approval() };
        assert_eq!(standing(&decided(ApprovalState::Approved)).1, "Approved by bea");
        assert_eq!(standing(&sample::approval()), (Tone::Info, "Awaiting approval".into()));
    }
}
