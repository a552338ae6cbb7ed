//! The list of operations: unfinished ones first, then the newest.

mod applications;
pub(crate) mod approvals;
mod move_status;
pub(crate) mod operation;
mod tls_clients;

use crate::components::display::{Cell, Column, DataTable, Row, Tone, table_or_empty};
use crate::components::forms::{ButtonVariant, link_button};
use crate::components::load;
use crate::data::{BoxedView, PageData, memo};
use crate::live::LiveStore;
use crate::pages::operations::approvals::pending_approvals_panel;
use crate::pages::page_head;
use crate::{format, routes, rpc};
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::ClusterId;
use quorate_domain::live::LiveMessage;
use quorate_domain::operations::{OperationKind, OperationState, OperationSummary};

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
    let mut text = operation.state_label().to_owned();
    if state == OperationState::Stuck && !operation.reason.is_empty() {
        text = format!("{text}: {}", operation.reason);
    } else if state.is_active() && !operation.current.is_empty() {
        text = format!("{text}: {}", operation.current);
    }
    let duration = operation.updated_at.since(operation.started_at);
    Row {
        key: operation.id.to_string(),
        cells: vec![
            Cell::LinkNote {
                href: routes::operation(&operation.id),
                text: operation.title.clone(),
                note: OperationKind::parse(&operation.kind)
                    .map_or_else(|| format::humanize(&operation.kind), |kind| kind.label().to_owned()),
            },
            Cell::Badge { tone: Tone::from(operation), text },
            Cell::Number {
                value: operation.steps_done.into(),
                text: format!("{} of {}", operation.steps_done, operation.steps_total),
            },
            Cell::Text(started_by_text(operation)),
            Cell::Ago(operation.started_at),
            if state.is_unfinished() {
                Cell::Empty
            } else {
                Cell::Number { value: duration, text: format::duration(duration) }
            },
        ],
    }
}

/// Formats the initiator, such as `anna` or `anna, approved by bea`.
fn started_by_text(operation: &OperationSummary) -> String {
    match operation.approved_by.as_str() {
        "" => operation.actor.clone(),
        approver => format!("{}, approved by {approver}", operation.actor),
    }
}

/// Sorts unfinished operations first, then the newest.
fn sort_operations(operations: &mut [OperationSummary]) {
    operations.sort_by_key(|o| (!o.state.is_unfinished(), std::cmp::Reverse(o.started_at)));
}

/// Inserts an operation or replaces an older version of it. Returns whether the list changed.
fn upsert(operations: &mut Vec<OperationSummary>, updated: &OperationSummary) -> bool {
    match operations.iter_mut().find(|existing| existing.id == updated.id) {
        Some(existing) if existing.updated_at <= updated.updated_at && existing != updated => {
            *existing = updated.clone()
        }
        Some(_) => return false,
        None => operations.push(updated.clone()),
    }
    sort_operations(operations);
    true
}

#[component]
pub(crate) fn Operations() -> AnyView {
    let data = PageData::new(|| async {
        Ok((rpc::operations::operations(None).await?, rpc::approvals::approvals(None).await?))
    });
    view! {
        {page_head("Operations", link_button(ButtonVariant::Bare, routes::APPROVALS.to_owned(), "Approvals"))}
        {load(data, |(operations, requests)| view! { {pending_approvals_panel(requests, None)}{operations_table(operations, None)} }.into_any())}
    }
    .boxed()
}

/// Whether `updated` belongs in the list. A list for one cluster accepts that cluster's operations, and updates to
/// operations that are already listed.
fn belongs_in_list(operations: &[OperationSummary], updated: &OperationSummary, cluster: Option<&ClusterId>) -> bool {
    cluster.is_none()
        || updated.cluster.as_ref() == cluster
        || operations.iter().any(|existing| existing.id == updated.id)
}

/// A live table of the operations of one cluster, or of all clusters.
pub(crate) fn operations_table(mut operations: Vec<OperationSummary>, cluster: Option<ClusterId>) -> AnyView {
    sort_operations(&mut operations);
    let list = RwSignal::new(operations);
    let cluster_filter = cluster.clone();
    let reload = move || {
        let cluster = cluster_filter.clone();
        spawn_local(async move {
            if let Ok(loaded) = rpc::operations::operations(cluster).await {
                list.try_maybe_update(|list| (loaded.iter().filter(|updated| upsert(list, updated)).count() > 0, ()));
            }
        });
    };
    LiveStore::get().keep_current(reload, move |message| {
        if let LiveMessage::Operation { summary, .. } = message {
            list.maybe_update(|list| belongs_in_list(list, &summary, cluster.as_ref()) && upsert(list, &summary));
        }
    });
    let rows = memo(move || list.with(|list| list.iter().map(row).collect::<Vec<_>>()));
    let empty = ("No operations yet", "Operations that change a cluster are listed here with their plans and results.");
    table_or_empty(rows, empty, move || {
        view! { <DataTable caption="Operations" columns=&COLUMNS rows=rows filter=true/> }.boxed()
    })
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
    fn unfinished_operations_sort_first() {
        let mut operations = vec![
            operation(1, OperationState::Done, 300),
            operation(2, OperationState::Stuck, 100),
            operation(3, OperationState::Running, 200),
        ];
        sort_operations(&mut operations);
        assert_eq!(operations.iter().map(|o| o.started_at.0).collect::<Vec<_>>(), [200, 100, 300]);
    }

    #[test]
    fn operation_list_ignores_an_update_older_than_its_current_entry() {
        let mut operations = vec![operation(1, OperationState::Running, 100)];
        let mut old = operations[0].clone();
        old.updated_at = Timestamp(1);
        assert!(!upsert(&mut operations, &old));
        let mut updated = operations[0].clone();
        (updated.state, updated.updated_at) = (OperationState::Done, Timestamp(900));
        assert!(upsert(&mut operations, &updated));
        assert_eq!(operations, [updated]);
    }

    #[test]
    fn operation_list_filtered_by_cluster_rejects_operations_of_other_clusters() {
        let cluster = |n| ClusterId::from_random([n; 10]);
        let in_cluster =
            |n, cluster: Option<ClusterId>| OperationSummary { cluster, ..operation(n, OperationState::Done, 0) };
        let existing = [in_cluster(1, Some(cluster(1)))];
        let (other, unassigned) = (in_cluster(2, Some(cluster(2))), in_cluster(3, None));
        assert!(
            belongs_in_list(&existing, &other, None) && belongs_in_list(&existing, &unassigned, None),
            "the unfiltered list accepts every operation"
        );
        assert!(
            !belongs_in_list(&[], &other, Some(&cluster(1))) && !belongs_in_list(&[], &unassigned, Some(&cluster(1)))
        );
        assert!(
            belongs_in_list(&[], &other, Some(&cluster(2)))
                && belongs_in_list(&existing, &in_cluster(1, None), Some(&cluster(1)))
        );
    }

    #[test]
    fn state_shows_the_current_step_or_the_pause_reason() {
        let state_text = |state| row(&operation(1, state, 0)).cells[1].search_text();
        assert_eq!(state_text(OperationState::Running), "Running: start etcd");
        assert_eq!(state_text(OperationState::Stuck), "Paused: lab2 is unreachable");
        assert_eq!(state_text(OperationState::Done), "Done with problems");
    }
}
