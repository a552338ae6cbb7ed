//! The log of a removed cluster, and a log that a scan discovers.

use super::*;
use quorate_core::Actor;
use quorate_domain::Timestamp;
use quorate_domain::backups::continuous::UnattachedLog;

impl Fixture {
    async fn unattached_logs(&self) -> Vec<UnattachedLog> {
        self.console.backups.unattached_logs(&self.global_permit().await).await.unwrap()
    }

    /// Returns the notes of the plan. etcd keeps running, because its host is not registered.
    async fn uninstall(&self) -> String {
        let actor = Actor::cli();
        let plan = self.plan(&actor, "uninstall_cluster", serde_json::json!({"cluster": self.id})).await.unwrap();
        self.start(&actor, &plan, "orders").await.unwrap();
        until(SETTLE_TIMEOUT, "the cluster is removed", async || {
            self.store.unfinished_operations().await.unwrap().is_empty()
        })
        .await;
        plan.notes.join(" ")
    }

    async fn expire_logs_at(&self, time: Timestamp) {
        self.clock.advance(time.0 - self.console.now().0);
        self.console.backups.expire_logs().await.unwrap();
    }

    async fn scan(&self, vault: &VaultId) {
        self.console.backups.scan_vault(&self.global_permit().await, vault).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn log_of_a_removed_cluster_is_counted_until_the_date_that_the_plan_named() {
    let fixture = continuous_backup_fixture().await;
    fixture.pitr_put_and_wait("/a", "3").await;
    fixture.clock.advance(DAY);
    fixture.pitr_run_maintenance().await;
    fixture.pitr_put_and_wait("/a", "4").await;
    fixture.pitr_wait_for_counts().await;
    let (vault, newest) = (fixture.vault().await, fixture.rows().await.remove(0));

    let notes = fixture.uninstall().await;
    fixture.scan(&vault.id).await;
    let log = fixture.unattached_logs().await.remove(0);
    let expires_at = log.expires_at.unwrap();
    assert!(notes.contains(&expires_at.to_utc_text()), "{notes}");
    assert_eq!((log.name(), log.segments.0, fixture.vault().await.used), ("orders", 2, vault.used));

    fixture.expire_logs_at(expires_at.plus_millis(-1)).await;
    assert_eq!((segment_files(&fixture.vault_dir()).len(), fixture.rows().await.len()), (2, 2));
    fixture.expire_logs_at(expires_at).await;
    assert!(segment_files(&fixture.vault_dir()).is_empty() && fixture.unattached_logs().await.is_empty());
    assert_eq!((fixture.rows().await.remove(0).id, fixture.vault().await.used), (newest.id, newest.bytes));
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn discovered_log_never_expires_and_can_be_deleted() {
    let lost_site = continuous_backup_fixture().await;
    lost_site.pitr_put_and_wait("/a", "3").await;
    lost_site.console.stop().await;
    let directory = lost_site.vault_dir();

    let fixture = Fixture::with_config(lost_site.etcd, |_| {}).await;
    let vault = fixture.create_vault(local_vault("found", &directory), Default::default()).await.unwrap().id;
    fixture.scan(&vault).await;
    fixture.expire_logs_at(fixture.console.now().plus_millis(400 * DAY)).await;
    let log = fixture.unattached_logs().await.remove(0);
    assert_eq!((log.name(), log.discovered, log.expires_at), ("orders", true, None));
    assert_eq!(log.bytes.0, segment_files(&directory)[0].metadata().unwrap().len());

    fixture.console.backups.delete_unattached_log(&fixture.global_permit().await, &vault, &log.id).await.unwrap();
    assert!(segment_files(&directory).is_empty() && fixture.unattached_logs().await.is_empty());
    assert_eq!(fixture.rows().await.len(), 1, "the base snapshot stays");
    fixture.console.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn log_that_another_console_has_continued_does_not_expire() {
    let first = continuous_backup_fixture().await;
    first.pitr_put_and_wait("/a", "3").await;
    first.uninstall().await;
    let expires_at = first.unattached_logs().await[0].expires_at.unwrap();
    let directory = first.vault_dir();

    let second = Fixture::with_config(first.etcd, |_| {}).await;
    second.clock.advance(HOUR);
    let vault = second.create_vault(local_vault("shared", &directory), Default::default()).await.unwrap().id;
    second.scan(&vault).await;
    assert_eq!(second.unattached_logs().await.len(), 1);
    second.pitr_enable(Some(vault)).await;
    assert_eq!(second.unattached_logs().await, [], "the cluster has taken its log back");
    second.pitr_put_and_wait("/a", "4").await;

    first.clock.advance(expires_at.0 - first.console.now().0);
    first.console.backups.expire_logs().await.unwrap();
    assert_eq!(segment_files(&directory).len(), 2);
    assert_eq!(first.store.unattached_timelines(None).await.unwrap()[0].expires_at, None);
    tokio::join!(first.console.stop(), second.console.stop());
}
