//! Pruning keeps the database file from growing without limit.

use crate::support;
use crate::support::{Fixture, cluster, cluster_id, operation, operation_id, user};
use quorate_domain::Timestamp;
use quorate_domain::clusters::ClusterEventKind;
use quorate_domain::operations::LogKind;
use quorate_store::{
    CodePurpose, DATABASE_FILE, EVENT_RETENTION_DAYS, NewClusterEvent, NewOutputLine, OUTPUT_RETENTION_DAYS,
    OneTimeCodeRow, PruneCounts, RESERVED_PAGES, SessionRow,
};

const DAY_MILLIS: i64 = 24 * 60 * 60 * 1000;
const NOW: i64 = 1000 * DAY_MILLIS;

fn output(at: i64, text: &str) -> NewOutputLine {
    NewOutputLine { step: 0, host: String::new(), text: text.into(), progress: None, at: Timestamp(at) }
}

async fn insert_old_and_recent_rows(f: &Fixture) {
    f.insert_operation(&operation("ended", "ended", &[])).await;
    f.insert_operation(&operation("stuck", "stuck", &[])).await;
    let mut tx = f.store.begin().await.unwrap();
    for id in ["ended", "stuck"] {
        tx.append_log(&operation_id(id), 0, LogKind::Failed, "", Timestamp(1)).await.unwrap();
    }
    tx.append_log(&operation_id("ended"), 0, LogKind::FinishedManually, "", Timestamp(1)).await.unwrap();
    tx.insert_cluster(&cluster("demo", &[])).await.unwrap();
    tx.insert_user(&user("anna")).await.unwrap();
    for (id, end) in [("old", NOW), ("new", NOW + 1)] {
        let at = Timestamp(end);
        let session = SessionRow { expires_at: at, ..support::session(id) };
        tx.insert_session(&session).await.unwrap();
        let code = OneTimeCodeRow { hash: id.into(), purpose: CodePurpose::Setup, user: None, expires_at: at };
        tx.insert_code(&code).await.unwrap();
    }
    tx.commit().await.unwrap();
    let event = |at: i64| NewClusterEvent {
        cluster: cluster_id("demo"),
        at: Timestamp(at),
        kind: ClusterEventKind::MemberLost,
        text: "x".repeat(3000),
        operation: None,
    };
    let mut events: Vec<_> = (0..5000).map(|_| event(NOW - EVENT_RETENTION_DAYS * DAY_MILLIS - 1)).collect();
    events.push(event(NOW - EVENT_RETENTION_DAYS * DAY_MILLIS));
    f.store.append_cluster_events(&events).await.unwrap();
    for id in ["ended", "stuck"] {
        let lines = [
            output(NOW - OUTPUT_RETENTION_DAYS * DAY_MILLIS - 1, "old"),
            output(NOW - OUTPUT_RETENTION_DAYS * DAY_MILLIS, "new"),
        ];
        f.store.append_output(&operation_id(id), &lines).await.unwrap();
    }
}

#[tokio::test]
async fn prune_deletes_old_rows_and_shrinks_the_file() {
    let f = Fixture::new().await;
    insert_old_and_recent_rows(&f).await;
    let pruned = f.store.prune(Timestamp(NOW)).await.unwrap();
    assert_eq!(pruned, PruneCounts { events: 5000, output_lines: 1, sessions: 1, codes: 1, ..PruneCounts::default() });
    assert_eq!(f.store.prune(Timestamp(NOW)).await.unwrap(), PruneCounts::default());
    assert_eq!(f.store.cluster_events(&cluster_id("demo"), None, 10).await.unwrap().len(), 1);
    assert!(f.store.session("new").await.unwrap().is_some());
    let remaining = f.store.output(&operation_id("ended"), 0, 10).await.unwrap();
    assert_eq!(remaining.iter().map(|line| line.text.as_str()).collect::<Vec<_>>(), ["new"]);
    assert_eq!(
        f.store.output(&operation_id("stuck"), 0, 10).await.unwrap().len(),
        2,
        "an unfinished operation keeps its output"
    );
    let next = f.store.append_output(&operation_id("ended"), &[output(NOW, "next")]).await.unwrap();
    assert_eq!(next[0].seq, 3, "sequence numbers are not reused");

    let mut conn = f.raw().await;
    let free: u32 = sqlx::query_scalar("PRAGMA freelist_count").fetch_one(&mut conn).await.unwrap();
    assert!(free >= RESERVED_PAGES, "the reserve stays: {free}");
    let size = std::fs::metadata(f.dir.path().join(DATABASE_FILE)).unwrap().len();
    assert!(size < 11 << 20, "{size} bytes remain of 20 MiB");
}
