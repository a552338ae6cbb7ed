//! The fix of a loss plans a restore of the last recorded write, or says why it cannot.

use super::{continuous_backup_fixture, keyspace_at, restore, segment_files};
use crate::support::snapshots::truncate;
use crate::support::{Fixture, assert_field_error};
use quorate_core::Actor;
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::monitoring::findings::FindingCode;
use quorate_domain::operations::plan::{PlanView, Verdict};
use quorate_domain::{ClusterRole, ProblemKind, Rights, Role, RoleAssignment};
use quorate_etcd::stored_auth;
use quorate_store::SnapshotFilter;
use quorate_testkit::etcd::VERSION;
use serde_json::{Value, json};

async fn plan(fixture: &Fixture, params: &Value) -> PlanView {
    fixture.plan(&Actor::cli(), "restore_in_place", params.clone()).await.unwrap()
}

async fn snapshot_of(fixture: &Fixture, plan: &PlanView) -> Snapshot {
    fixture.rows().await.into_iter().find(|row| plan.params["snapshot"] == json!(row.id)).expect("a snapshot")
}

/// Empties the cluster, and returns the parameters of the finding's fix.
async fn lose_data(fixture: &mut Fixture) -> Value {
    fixture.losses().await;
    fixture.wipe().await;
    fixture.wait_for_loss(FindingCode::DataLost).await.fix_params.expect("a fix")
}

#[tokio::test]
async fn fix_of_a_loss_has_every_recorded_write() {
    let mut fixture = continuous_backup_fixture().await;
    let required = json!({"cluster": fixture.id});
    let refused = fixture.plan(&Actor::cli(), "restore_in_place", required.clone()).await.unwrap_err();
    assert_field_error(&refused, "snapshot", "Select a snapshot");
    let base = fixture.rows().await.remove(0);
    let intact = fixture.pitr_put_and_wait("/app/b", "after the base").await;

    let fix = lose_data(&mut fixture).await;
    let built = snapshot_of(&fixture, &plan(&fixture, &fix).await).await;
    assert_eq!(snapshot_of(&fixture, &plan(&fixture, &required).await).await.id, built.id, "it is built once");

    let named = plan(&fixture, &json!({"cluster": fixture.id, "snapshot": base.id})).await;
    assert_eq!(snapshot_of(&fixture, &named).await.id, base.id);
    assert!(named.warnings.contains(&"Revision 3 of the continuous backup is newer than this snapshot.".to_owned()));

    // The host is not registered, so this recovery knows no survivor.
    let recovery = fixture.plan(&Actor::cli(), "rescue_cluster", required).await.unwrap();
    assert_eq!(recovery.params["way"], json!({"from": "snapshot", "snapshot": built.id}));
    assert!(recovery.warnings.contains(&"Everything written since the loss of data is discarded.".to_owned()));

    fixture.console.stop().await;
    let file = fixture.vault_dir().join(&built.name);
    restore(&mut fixture.etcd, VERSION, &file, &[]).await;
    assert_eq!(keyspace_at(&fixture.etcd.client(0), 0).await, intact);
}

#[tokio::test]
async fn fix_of_a_loss_has_the_users_of_the_last_snapshot_before_it() {
    let mut fixture = continuous_backup_fixture().await;
    let password_hash = |file| stored_auth::read(file).unwrap().password_hashes.remove("app");
    fixture.etcd.client(0).add_user("app", &"after the base".into()).await.unwrap();
    let later = fixture.vault_dir().join(fixture.take_snapshot().await.name);
    fixture.pitr_put_and_wait("/app/b", "after the snapshot").await;

    let fix = lose_data(&mut fixture).await;
    let built = snapshot_of(&fixture, &plan(&fixture, &fix).await).await;
    assert_eq!(built.revision, Some(JsonU64(3)));
    let built = fixture.vault_dir().join(built.name);
    assert_eq!(password_hash(&built), Some(password_hash(&later).unwrap()));
    fixture.console.stop().await;
}

#[tokio::test]
async fn removal_of_a_lost_cluster_keeps_its_recorded_writes_as_a_snapshot() {
    let mut fixture = continuous_backup_fixture().await;
    fixture.pitr_put_and_wait("/app/b", "after the base").await;
    lose_data(&mut fixture).await;
    fixture.console.operations.remove_cluster(&fixture.permit().await, &[]).await.unwrap();

    let rows = fixture.store.snapshots(&SnapshotFilter::default(), u32::MAX).await.unwrap();
    assert!(rows.iter().any(|row| row.is_good() && row.revision == Some(JsonU64(3))), "{rows:?}");
    fixture.console.stop().await;
}

#[tokio::test]
async fn damaged_log_fails_a_check_with_its_cost_and_offers_its_intact_part() {
    let mut fixture = continuous_backup_fixture().await;
    fixture.pitr_put_and_wait("/app/b", "in the first segment").await;
    fixture.pitr_put_and_wait("/app/c", "in the second segment").await;
    let damaged = segment_files(&fixture.vault_dir()).into_iter().max().unwrap();
    let mut fix = lose_data(&mut fixture).await;
    truncate(&damaged, 10);

    // The first plan finds the damage, and excludes the segment.
    for _ in 0..2 {
        let refused = plan(&fixture, &fix).await;
        let check = refused.checks.iter().find(|check| check.name == "newest_data").expect("a check");
        assert_eq!(check.verdict, Verdict::Fail);
        assert!(check.message.ends_with("reaches revision 3, and loses 1 revision"), "{}", check.message);
        fix = refused.params;
    }

    fix["accept_older_data"] = json!(true);
    let accepted = plan(&fixture, &fix).await;
    assert!(accepted.checks.iter().all(|check| check.name != "newest_data"));
    assert_eq!(snapshot_of(&fixture, &accepted).await.revision, Some(JsonU64(3)));
    fixture.console.stop().await;
}

#[tokio::test]
async fn replacement_needs_the_admin_role_in_its_source() {
    let fixture = continuous_backup_fixture().await;
    fixture.pitr_put_and_wait("/app/b", "after the base").await;
    let params = json!({"from": fixture.id, "purpose": "copy", "install": {"name": "copy", "members": []}});

    for (role, kind) in [(ClusterRole::None, ProblemKind::NotFound), (ClusterRole::Operator, ProblemKind::Forbidden)] {
        let clusters = vec![RoleAssignment { cluster: fixture.id.clone(), role }];
        let actor = Actor { rights: Rights { clusters, ..Rights::from_role(Role::Admin) }, ..Actor::cli() };
        assert_eq!(fixture.plan(&actor, "restore_new", params.clone()).await.unwrap_err().kind, kind);
    }
    assert_eq!(fixture.rows().await.len(), 1, "no snapshot was built");
    fixture.console.stop().await;
}
