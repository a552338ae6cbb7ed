//! Tests the locks that allow one unfinished operation per cluster and per host, even under concurrency.

use crate::support::{Fixture, assert_not_found, cluster_id, operation, operation_id};
use quorate_domain::Timestamp;
use quorate_domain::operations::{LogKind, OperationKind, OperationState};
use quorate_store::{NewOperation, StoreError};

fn expect_lock_conflict(result: Result<(), StoreError>) -> (String, String) {
    match result {
        Err(StoreError::Locked { holder, object }) => (holder.to_string(), object),
        other => panic!("not claimed: {other:?}"),
    }
}

#[tokio::test]
async fn two_operations_cannot_lock_the_same_host_or_cluster() {
    let f = Fixture::new().await;
    let [a, b, c] = f.hosts(["lab1", "lab2", "lab3"]).await;
    f.insert_operation(&operation("one", "demo", &[a.clone(), b.clone()])).await;
    let holder = operation_id("one").to_string();

    let mut tx = f.store.begin().await.unwrap();
    let shares_host = tx.insert_operation(&operation("two", "other", &[c.clone(), b.clone()])).await;
    assert_eq!(expect_lock_conflict(shares_host), (holder.clone(), "host lab2".into()));
    let mut by_name = operation("three", "DEMO", std::slice::from_ref(&c));
    by_name.cluster = Some(cluster_id("quite another"));
    assert_eq!(expect_lock_conflict(tx.insert_operation(&by_name).await), (holder.clone(), "cluster DEMO".into()));
    let mut by_id = operation("four", "renamed", std::slice::from_ref(&c));
    by_id.cluster = Some(cluster_id("demo"));
    assert_eq!(expect_lock_conflict(tx.insert_operation(&by_id).await).0, holder);
    tx.commit().await.unwrap();

    assert_eq!(f.store.unfinished_operations().await.unwrap().len(), 1, "rejected operations leave no rows");
    assert_eq!(f.store.lock_holders_by_host().await.unwrap().len(), 2);
    assert_eq!(f.store.lock_holders_by_cluster().await.unwrap(), [(cluster_id("demo"), operation_id("one"))]);
    assert_eq!(f.store.host(&a).await.unwrap().unwrap().operation, Some(operation_id("one")));
    f.insert_operation(&operation("five", "other", &[c])).await;
}

#[tokio::test]
async fn unique_indexes_enforce_operation_locks_against_raw_sql() {
    let f = Fixture::new().await;
    let [a] = f.hosts(["lab1"]).await;
    f.insert_operation(&operation("one", "demo", &[a])).await;
    let mut raw = f.raw().await;
    let insert_copy = |id: &'static str, cluster: &'static str, name: &'static str| {
        sqlx::query(
            "INSERT INTO operations (id, kind, kind_version, class, title, cluster, cluster_name, actor, plan_json,
                 view_json, step_count, state, started_at, updated_at)
             SELECT ?, kind, kind_version, class, title, coalesce(?, cluster), coalesce(?, cluster_name), actor,
                 plan_json, view_json, step_count, state, started_at, updated_at FROM operations LIMIT 1",
        )
        .bind(id)
        .bind(Some(cluster).filter(|c| !c.is_empty()))
        .bind(Some(name).filter(|n| !n.is_empty()))
    };
    for (cluster, name) in [("", "other"), ("c-other", ""), ("c-other", "dEMO")] {
        let error = insert_copy("op-x", cluster, name).execute(&mut raw).await.unwrap_err();
        assert!(error.as_database_error().unwrap().is_unique_violation(), "{error}");
    }
    insert_copy("op-x", "c-other", "other").execute(&mut raw).await.unwrap();
    let error = sqlx::query("INSERT INTO operation_hosts (operation, host) SELECT 'op-x', host FROM operation_hosts")
        .execute(&mut raw)
        .await
        .unwrap_err();
    assert!(error.as_database_error().unwrap().is_unique_violation(), "{error}");
}

#[tokio::test]
async fn only_one_of_several_concurrent_operations_starts() {
    let f = Fixture::new().await;
    let [a] = f.hosts(["lab1"]).await;
    let attempts: Vec<_> = (0..8)
        .map(|i| {
            let (store, host) = (f.store.clone(), a.clone());
            tokio::spawn(async move {
                let mut tx = store.begin().await?;
                tx.insert_operation(&operation(&format!("try{i}"), &format!("cluster{i}"), &[host])).await?;
                tx.commit().await
            })
        })
        .collect();
    let mut started = 0;
    for attempt in attempts {
        match attempt.await.unwrap() {
            Ok(()) => started += 1,
            Err(error) => assert!(matches!(error, StoreError::Locked { .. }), "{error:?}"),
        }
    }
    assert_eq!(started, 1);
}

#[tokio::test]
async fn every_final_state_releases_the_operation_locks() {
    use LogKind as K;
    let f = Fixture::new().await;
    let [a] = f.hosts(["lab1"]).await;
    type Case<'a> = (&'a str, &'a [(u32, LogKind)], OperationState);
    let cases: [Case; 3] = [
        ("done", &[(0, K::Started), (0, K::Succeeded), (1, K::Started), (1, K::Succeeded)], OperationState::Done),
        (
            "unwound",
            &[(0, K::Failed), (0, K::UndoRequested), (0, K::UndoStarted), (0, K::UndoFinished)],
            OperationState::RolledBack,
        ),
        ("handed", &[(0, K::Failed), (0, K::FinishedManually)], OperationState::FinishedManually),
    ];
    for (name, entries, final_state) in cases {
        f.insert_operation(&operation(name, "demo", std::slice::from_ref(&a))).await;
        for (i, (step, kind)) in entries.iter().enumerate() {
            assert_eq!(
                f.store.lock_holders_by_host().await.unwrap().len(),
                1,
                "{name} holds its claim before entry {i}"
            );
            f.commit(async |tx| tx.append_log(&operation_id(name), *step, *kind, "", Timestamp(200)).await).await;
        }
        assert_eq!(f.store.operation(&operation_id(name)).await.unwrap().unwrap().state, final_state);
        assert!(f.store.lock_holders_by_host().await.unwrap().is_empty(), "{name} must release its host");
        assert!(f.store.lock_holders_by_cluster().await.unwrap().is_empty(), "{name} must release its cluster");
    }
}

#[tokio::test]
async fn unknown_host_cannot_be_locked_and_locked_host_cannot_be_deleted() {
    let f = Fixture::new().await;
    let [a] = f.hosts(["lab1"]).await;
    let mut tx = f.store.begin().await.unwrap();
    let unknown = crate::support::host_id("nobody");
    assert_not_found(tx.insert_operation(&operation("one", "demo", &[a.clone(), unknown])).await);
    tx.insert_operation(&operation("two", "demo", std::slice::from_ref(&a))).await.unwrap();
    assert_eq!(expect_lock_conflict(tx.delete_host(&a).await).1, "host lab1");
    tx.commit().await.unwrap();
    assert!(f.store.operation(&operation_id("one")).await.unwrap().is_none());
}

#[tokio::test]
async fn operations_without_a_cluster_or_host_run_one_at_a_time_per_kind() {
    let f = Fixture::new().await;
    let [host] = f.hosts(["a"]).await;
    let without_cluster = |name: &str, kind: &str| {
        let new = operation(name, "", &[]);
        NewOperation { cluster: None, kind: kind.into(), ..new }
    };
    f.insert_operation(&NewOperation { hosts: vec![host], ..without_cluster("of a host", "rotate") }).await;
    f.insert_operation(&without_cluster("one", "rotate")).await;
    f.insert_operation(&without_cluster("other", "another")).await;
    let mut tx = f.store.begin().await.unwrap();
    let second = expect_lock_conflict(tx.insert_operation(&without_cluster("two", "rotate")).await);
    assert_eq!(second, (operation_id("one").to_string(), "this kind of operation".into()));
    for kind in [LogKind::Started, LogKind::Failed, LogKind::FinishedManually] {
        tx.append_log(&operation_id("one"), 0, kind, "", Timestamp(10)).await.unwrap();
    }
    tx.insert_operation(&without_cluster("two", "rotate")).await.unwrap();
    tx.commit().await.unwrap();
}

#[tokio::test]
async fn only_kinds_that_take_hosts_down_have_a_maintained_host() {
    let f = Fixture::new().await;
    let plan = r#"{"steps": [{"lanes": [{"place": {"host": {"id": "h-aaaa"}}}]}]}"#;
    for (index, kind) in OperationKind::ALL.iter().enumerate() {
        let name = format!("n{index}");
        let new = NewOperation { kind: kind.name().into(), plan_json: plan.into(), ..operation(&name, &name, &[]) };
        f.insert_operation(&new).await;
        let summary = f.store.operation_summary(&new.id).await.unwrap().unwrap();
        assert_eq!(summary.maintained_host.is_some(), kind.takes_hosts_down(), "{kind:?}");
    }
}
