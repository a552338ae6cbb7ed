//! Cluster notes, saved filters, and the batch queries of the fleet page.

use crate::snapshots::{drill, fixture_with_vault, good_snapshot, in_progress_snapshot};
use crate::support::{Fixture, assert_not_found, cluster, cluster_id, user};
use quorate_domain::Timestamp;
use quorate_domain::backups::snapshots::{Drill, Snapshot, SnapshotOrigin, SnapshotState};
use quorate_domain::clusters::fleet::{ClusterNotes, Maintenance, SavedFilter};

fn maintenance() -> Maintenance {
    Maintenance {
        from: Timestamp(10),
        until: Timestamp(20),
        reason: "disks".into(),
        actor: "anna".into(),
        user: user("anna").id,
    }
}

#[tokio::test]
async fn notes_are_kept_until_the_cluster_is_deleted() {
    let f = Fixture::new().await;
    let id = cluster_id("demo");
    assert_eq!(f.store.cluster_notes(&id).await.unwrap(), ClusterNotes::default());
    let labels = ["env=prod".to_owned(), "team=db".to_owned()];
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_cluster(&cluster("demo", &[])).await.unwrap();
    tx.set_maintenance(&id, Some(&maintenance())).await.unwrap();
    tx.set_labels(&id, &labels).await.unwrap();
    let notes = ClusterNotes { labels: labels.to_vec(), maintenance: Some(maintenance()), ..ClusterNotes::default() };
    assert_eq!(tx.cluster_notes(&id).await.unwrap(), notes);
    tx.commit().await.unwrap();
    assert_eq!(f.store.cluster_notes(&id).await.unwrap(), notes);

    f.commit(async |tx| tx.unregister_cluster(&id).await).await;
    assert_eq!(f.store.cluster_notes(&id).await.unwrap(), notes, "the cluster may be registered again with this ID");

    let mut tx = f.store.begin().await.unwrap();
    tx.insert_cluster(&cluster("demo", &[])).await.unwrap();
    tx.set_maintenance(&id, None).await.unwrap();
    assert_eq!(tx.cluster_notes(&id).await.unwrap(), ClusterNotes { maintenance: None, ..notes });
    tx.delete_cluster(&id).await.unwrap();
    assert_eq!(
        tx.cluster_notes(&id).await.unwrap(),
        ClusterNotes::default(),
        "notes are deleted in the same transaction"
    );
    tx.commit().await.unwrap();
}

#[tokio::test]
async fn saved_filters_are_per_user_and_names_ignore_case() {
    let f = Fixture::new().await;
    let (anna, carl) = (user("anna"), user("carl"));
    let filter = |name: &str, query: &str| SavedFilter { name: name.into(), query: query.into() };
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_user(&anna).await.unwrap();
    tx.insert_user(&carl).await.unwrap();
    for (user, filter) in [
        (&anna, filter("mine", "env=prod")),
        (&anna, filter("All", "x")),
        (&carl, filter("mine", "y")),
        (&anna, filter("Mine", "team=db")),
    ] {
        tx.save_filter(&user.id, &filter).await.unwrap();
    }
    assert_eq!(tx.saved_filters(&anna.id).await.unwrap(), [filter("All", "x"), filter("Mine", "team=db")]);
    tx.delete_filter(&anna.id, "ALL").await.unwrap();
    assert_not_found(tx.delete_filter(&anna.id, "all").await);
    tx.delete_user(&anna.id).await.unwrap();
    tx.commit().await.unwrap();
    assert_eq!(f.store.saved_filters(&anna.id).await.unwrap(), []);
    assert_eq!(f.store.saved_filters(&carl.id).await.unwrap(), [filter("mine", "y")]);
}

#[tokio::test]
async fn batch_backup_status_matches_the_per_cluster_queries() {
    let f = fixture_with_vault().await;
    let (demo, other) = (cluster_id("demo"), cluster_id("other"));
    let in_other_cluster =
        |n: u8, row: Snapshot| Snapshot { cluster: Some(other.clone()), name: format!("{n}-other.db"), ..row };
    let drill = |n: u8, in_other_cluster: &quorate_domain::ClusterId| Drill {
        cluster: Some(in_other_cluster.clone()),
        ..drill(n)
    };
    let mut tx = f.store.begin().await.unwrap();
    tx.insert_cluster(&cluster("other", &[])).await.unwrap();
    tx.insert_cluster(&cluster("bare", &[])).await.unwrap();
    let failed = Snapshot { state: SnapshotState::Failed, ..in_progress_snapshot(3) };
    let upload = Snapshot { origin: SnapshotOrigin::Upload, ..good_snapshot(9) };
    let orphan = Snapshot { cluster: None, name: "gone.db".into(), ..good_snapshot(8) };
    for row in [
        good_snapshot(1),
        good_snapshot(2),
        failed,
        upload,
        orphan,
        in_other_cluster(4, good_snapshot(4)),
        in_other_cluster(5, in_progress_snapshot(5)),
    ] {
        tx.insert_snapshot(&row).await.unwrap();
    }
    for (n, in_other_cluster, problem) in [(1, &demo, ""), (2, &demo, "it did not come back"), (3, &other, "")] {
        tx.insert_drill(&drill(n, in_other_cluster)).await.unwrap();
        let finished = Drill { problem: problem.into(), ..drill(n, in_other_cluster) };
        tx.finish_drill(&finished, Timestamp(50)).await.unwrap();
    }
    tx.insert_drill(&drill(4, &demo)).await.unwrap();
    tx.commit().await.unwrap();

    let rows = f.store.backup_status_rows().await.unwrap();
    assert_eq!(
        (
            rows.newest_good_snapshots.len(),
            rows.newest_snapshots.len(),
            rows.newest_successful_drills.len(),
            rows.drills.len()
        ),
        (2, 2, 2, 2)
    );
    for id in [&demo, &other, &cluster_id("bare")] {
        let snapshot =
            |candidates: &[Snapshot]| candidates.iter().find(|row| row.cluster.as_ref() == Some(id)).cloned();
        let drill = |candidates: &[Drill]| candidates.iter().find(|row| row.cluster.as_ref() == Some(id)).cloned();
        let good = f.store.newest_snapshot(id, Some(SnapshotState::Good)).await.unwrap();
        assert_eq!(snapshot(&rows.newest_good_snapshots), good);
        assert_eq!(snapshot(&rows.newest_snapshots), f.store.newest_snapshot(id, None).await.unwrap());
        assert_eq!(drill(&rows.newest_successful_drills), f.store.newest_drill(id, true).await.unwrap());
        assert_eq!(drill(&rows.drills), f.store.newest_drill(id, false).await.unwrap());
    }
}
