//! Host history: events and operations in one ordered, paged list.

use crate::support::{Fixture, cluster, cluster_id, operation, operation_id};
use quorate_domain::operations::host_history::{HistoryCursor, HostEvent, HostEventKind};
use quorate_domain::operations::{LogKind, OperationState};
use quorate_domain::{ClusterVisibility, HostId, Timestamp};
use quorate_store::{EVENT_RETENTION_DAYS, NewHostEvent, NewOperation, PruneCounts};

async fn add_event(f: &Fixture, host: &HostId, at: i64, kind: HostEventKind, text: &str) {
    let event = NewHostEvent { at: Timestamp(at), kind, actor: "anna", text };
    f.commit(async |tx| tx.insert_host_event(host, event).await).await;
}

async fn history_page(
    f: &Fixture,
    host: &HostId,
    before: HistoryCursor,
    limit: u32,
    visibility: &ClusterVisibility,
) -> Vec<HostEvent> {
    f.store.host_history(host, before, limit, visibility).await.unwrap()
}

fn texts(events: &[HostEvent]) -> Vec<&str> {
    events.iter().map(|event| event.text.as_str()).collect()
}

#[tokio::test]
async fn history_merges_events_and_operations_and_pages_without_gaps() {
    let f = Fixture::new().await;
    let [a, b] = f.hosts(["lab1", "lab2"]).await;
    for n in 0..5 {
        add_event(&f, &a, 100, HostEventKind::Labelled, &format!("label {n}")).await;
    }
    add_event(&f, &a, 99, HostEventKind::Added, "added").await;
    add_event(&f, &b, 100, HostEventKind::Added, "another's").await;
    // The operation starts at 100, the same time as the label events.
    f.insert_operation(&operation("one", "demo", std::slice::from_ref(&a))).await;
    let mut tx = f.store.begin().await.unwrap();
    tx.append_log(&operation_id("one"), 0, LogKind::Failed, "no route", Timestamp(101)).await.unwrap();
    tx.append_log(&operation_id("one"), 0, LogKind::FinishedManually, "", Timestamp(102)).await.unwrap();
    tx.commit().await.unwrap();
    let later = NewOperation { started_at: Timestamp(200), ..operation("two", "demo", std::slice::from_ref(&a)) };
    f.insert_operation(&later).await;

    let all_events = history_page(&f, &a, HistoryCursor::END, 50, &ClusterVisibility::default()).await;
    let expected = ["Install demo", "Install demo", "label 4", "label 3", "label 2", "label 1", "label 0", "added"];
    assert_eq!(texts(&all_events), expected);
    assert_eq!(
        (all_events[0].state, all_events[1].state),
        (Some(OperationState::Running), Some(OperationState::FinishedManually))
    );
    assert_eq!((all_events[1].operation.clone(), all_events[2].operation.clone()), (Some(operation_id("one")), None));
    assert_eq!((all_events[1].kind, all_events[2].kind), (HostEventKind::Operation, HostEventKind::Labelled));

    let (mut before, mut paged_events) = (HistoryCursor::END, Vec::new());
    loop {
        let next = history_page(&f, &a, before, 3, &ClusterVisibility::default()).await;
        let Some(last) = next.last() else { break };
        before = last.mark.parse().unwrap();
        paged_events.extend(next);
    }
    assert_eq!(paged_events, all_events);
}

#[tokio::test]
async fn host_history_omits_etcd_events_and_operations_of_hidden_clusters() {
    let f = Fixture::new().await;
    let [a] = f.hosts(["lab1"]).await;
    f.commit(async |tx| tx.insert_cluster(&cluster("demo", std::slice::from_ref(&a))).await).await;
    add_event(&f, &a, 10, HostEventKind::Machine, "kernel").await;
    add_event(&f, &a, 20, HostEventKind::Etcd, "etcd of demo").await;
    f.insert_operation(&operation("one", "demo", std::slice::from_ref(&a))).await;
    let visible_event_texts = async |visibility: ClusterVisibility| {
        texts(&history_page(&f, &a, HistoryCursor::END, 9, &visibility).await).join(", ")
    };
    assert_eq!(visible_event_texts(ClusterVisibility::default()).await, "Install demo, etcd of demo, kernel");
    assert_eq!(visible_event_texts(ClusterVisibility::AllExcept(vec![cluster_id("demo")])).await, "kernel");
    assert_eq!(visible_event_texts(ClusterVisibility::Only(vec![cluster_id("other")])).await, "kernel");
    assert_eq!(
        visible_event_texts(ClusterVisibility::Only(vec![cluster_id("demo")])).await,
        "Install demo, etcd of demo, kernel"
    );
    // The host has no member now, so an etcd event belongs to the cluster of its last operation.
    f.commit(async |tx| tx.set_cluster_members(&cluster_id("demo"), &[]).await).await;
    add_event(&f, &a, 200, HostEventKind::Etcd, "etcd is gone").await;
    assert_eq!(visible_event_texts(ClusterVisibility::AllExcept(vec![cluster_id("demo")])).await, "kernel");
}

#[tokio::test]
async fn host_events_are_pruned_and_deleted_with_their_host() {
    const DAY_MILLIS: i64 = 24 * 60 * 60 * 1000;
    let f = Fixture::new().await;
    let [a] = f.hosts(["lab1"]).await;
    let now = 1000 * DAY_MILLIS;
    add_event(&f, &a, now - EVENT_RETENTION_DAYS * DAY_MILLIS - 1, HostEventKind::Back, "old").await;
    add_event(&f, &a, now - EVENT_RETENTION_DAYS * DAY_MILLIS, HostEventKind::Back, "new").await;
    assert_eq!(f.store.prune(Timestamp(now)).await.unwrap(), PruneCounts { host_events: 1, ..PruneCounts::default() });
    assert_eq!(texts(&history_page(&f, &a, HistoryCursor::END, 9, &ClusterVisibility::default()).await), ["new"]);
    f.commit(async |tx| tx.delete_host(&a).await).await;
    assert_eq!(history_page(&f, &a, HistoryCursor::END, 9, &ClusterVisibility::default()).await, []);
}
