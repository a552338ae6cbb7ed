//! Operations, newest first: what is going on, what waits for a person?

use crate::{
    components::{
        badge::Tone,
        button::{Look, link_button},
        empty::empty_state,
        load::load,
        table::{Cell, Column, DataTable, Row},
    },
    data::{Boxed, Data, memo},
    format,
    live::Live,
    pages::{approvals::waiting, page_head},
    routes, rpc,
};
use leptos::{prelude::*, task::spawn_local};
use quorate_domain::{
    ClusterId,
    live::LiveMessage,
    operation::{OperationKind, OperationState, OperationSummary},
};

const COLUMNS: [Column; 6] = [
    Column::text("Operation"),
    Column::text("State"),
    Column::number("Steps"),
    Column::text("Started by"),
    Column::text("Started"),
    Column::number("Duration"),
];

fn row(operation: &OperationSummary) -> Row {
    let state = operation.state;
    let mut words = state.label().to_owned();
    if state == OperationState::Stuck && !operation.reason.is_empty() {
        words = format!("Paused: {}", operation.reason);
    } else if state.active() && !operation.current.is_empty() {
        words = format!("{words}: {}", operation.current);
    }
    let took = operation.updated_at.since(operation.started_at);
    Row {
        key: operation.id.to_string(),
        cells: vec![
            Cell::LinkNote {
                href: routes::operation(&operation.id),
                text: operation.title.clone(),
                note: OperationKind::parse(&operation.kind)
                    .map_or_else(|| format::words(&operation.kind), |kind| kind.label().to_owned()),
            },
            Cell::Badge { tone: Tone::from(state), text: words },
            Cell::Number {
                value: operation.steps_done.into(),
                text: format!("{} of {}", operation.steps_done, operation.steps_total),
            },
            Cell::Text(by(operation)),
            Cell::Ago(operation.started_at),
            if state.unfinished() { Cell::Empty } else { Cell::Number { value: took, text: format::duration(took) } },
        ],
    }
}

/// `anna`, or `anna, approved by bea`.
fn by(operation: &OperationSummary) -> String {
    match operation.approved_by.as_str() {
        "" => operation.actor.clone(),
        second => format!("{}, approved by {second}", operation.actor),
    }
}

/// Unfinished ones first, then the newest.
fn order(operations: &mut Vec<OperationSummary>) {
    crate::order::sort_by_key(operations, |o| (!o.state.unfinished(), std::cmp::Reverse(o.started_at)));
}

/// Puts a newer row in; whether the list changed.
fn take_over(operations: &mut Vec<OperationSummary>, new: &OperationSummary) -> bool {
    match operations.iter_mut().find(|known| known.id == new.id) {
        Some(known) if known.updated_at <= new.updated_at && known != new => *known = new.clone(),
        Some(_) => return false,
        None => operations.push(new.clone()),
    }
    order(operations);
    true
}

/// The page.
#[component]
pub(crate) fn Operations() -> AnyView {
    let data =
        Data::new(|| async { Ok((rpc::operations::operations(None).await?, rpc::approvals::approvals(None).await?)) });
    view! {
        {page_head("Operations", link_button(Look::Bare, routes::APPROVALS.to_owned(), "Approvals"))}
        {load(data, |(operations, requests)| view! { {waiting(requests, None)}{operation_rows(operations, None)} }.into_any())}
    }
    .boxed()
}

/// Whether a list takes in this operation: that of a cluster only its own, and those that it has already.
fn belongs(operations: &[OperationSummary], new: &OperationSummary, cluster: Option<&ClusterId>) -> bool {
    cluster.is_none() || new.cluster.as_ref() == cluster || operations.iter().any(|known| known.id == new.id)
}

/// The table of a cluster's operations, or of all, live.
pub(crate) fn operation_rows(mut operations: Vec<OperationSummary>, cluster: Option<ClusterId>) -> AnyView {
    order(&mut operations);
    let all = RwSignal::new(operations);
    let reloaded = cluster.clone();
    let reload = move || {
        let cluster = reloaded.clone();
        spawn_local(async move {
            if let Ok(loaded) = rpc::operations::operations(cluster).await {
                all.try_maybe_update(|all| (loaded.iter().filter(|new| take_over(all, new)).count() > 0, ()));
            }
        });
    };
    Live::get().keep_current(reload, move |message| {
        if let LiveMessage::Operation { summary, .. } = message {
            all.maybe_update(|all| belongs(all, &summary, cluster.as_ref()) && take_over(all, &summary));
        }
    });
    let rows = memo(move || all.with(|all| all.iter().map(row).collect::<Vec<_>>()));
    let none = memo(move || all.with(Vec::is_empty));
    view! {
        {move || if none.get() {
            empty_state("No operations yet", "Operations that change a cluster are listed here with their plans and results.", ().into_any())
        } else {
            view! { <DataTable caption="Operations" columns=&COLUMNS rows=rows filter=true/> }.boxed()
        }}
    }
    .into_any()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::{OperationId, Timestamp};

    fn operation(n: u8, state: OperationState, started: i64) -> OperationSummary {
        OperationSummary {
            id: OperationId::from_random([n; 10]),
            state,
            started_at: Timestamp(started),
            updated_at: Timestamp(started + 500),
            steps_done: 1,
            current: "start etcd".into(),
            reason: "lab2 is unreachable".into(),
            ..quorate_domain::fixtures::operation()
        }
    }

    #[test]
    fn unfinished_operations_stay_on_top() {
        let mut all = vec![
            operation(1, OperationState::Done, 300),
            operation(2, OperationState::Stuck, 100),
            operation(3, OperationState::Running, 200),
        ];
        order(&mut all);
        assert_eq!(all.iter().map(|o| o.started_at.0).collect::<Vec<_>>(), [200, 100, 300]);
    }

    #[test]
    fn a_row_is_replaced_by_a_newer_one_only() {
        let mut all = vec![operation(1, OperationState::Running, 100)];
        let mut old = all[0].clone();
        old.updated_at = Timestamp(1);
        assert!(!take_over(&mut all, &old));
        let mut new = all[0].clone();
        (new.state, new.updated_at) = (OperationState::Done, Timestamp(900));
        assert!(take_over(&mut all, &new));
        assert_eq!(all, [new]);
    }

    #[test]
    fn a_list_of_all_takes_in_every_operation_and_that_of_a_cluster_its_own() {
        let cluster = |n| ClusterId::from_random([n; 10]);
        let of = |n, cluster: Option<ClusterId>| OperationSummary { cluster, ..operation(n, OperationState::Done, 0) };
        let known = [of(1, Some(cluster(1)))];
        let (other, nobodys) = (of(2, Some(cluster(2))), of(3, None));
        assert!(belongs(&known, &other, None) && belongs(&known, &nobodys, None), "however alike the others are");
        assert!(!belongs(&[], &other, Some(&cluster(1))) && !belongs(&[], &nobodys, Some(&cluster(1))));
        assert!(belongs(&[], &other, Some(&cluster(2))) && belongs(&known, &of(1, None), Some(&cluster(1))));
    }

    #[test]
    fn the_state_says_where_it_is_or_why_it_rests() {
        let words = |state| row(&operation(1, state, 0)).cells[1].search_text();
        assert_eq!(words(OperationState::Running), "Running: start etcd");
        assert_eq!(words(OperationState::Stuck), "Paused: lab2 is unreachable");
        assert_eq!(words(OperationState::Done), "Done");
    }
}
