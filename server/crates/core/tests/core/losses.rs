//! Losses of a real cluster behind the console's back, and the backups from before them.

mod loads;

use crate::support::snapshots::hourly;
use crate::support::{Fixture, HOUR, MINUTE};
use quorate_core::Actor;
use quorate_domain::backups::snapshots::{Manifest, Snapshot, latest};
use quorate_domain::clusters::patroni::PatroniNode;
use quorate_domain::clusters::{ClusterView, HealthLevel};
use quorate_domain::keys::Key;
use quorate_domain::monitoring::findings::{AcceptLoss, Finding, FindingCode as Code, Queue};
use quorate_domain::{ProblemKind, Severity};
use quorate_etcd::{GuardedTxn, PutLease, RangeEnd, Write};
use quorate_testkit::etcd::{EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::until::{until, until_some};
use serde_json::json;

impl Fixture {
    pub async fn put_many(&self, prefix: &str, count: u32, lease: PutLease) {
        for numbers in Vec::from_iter(0..count).chunks(100) {
            let put = |number| Write::Put { key: format!("{prefix}{number}").into(), value: "1".into(), lease };
            let change = GuardedTxn { guards: Vec::new(), writes: numbers.iter().map(put).collect() };
            self.etcd.client(0).guarded_txn(&change, SETTLE_TIMEOUT).await.unwrap();
        }
    }

    pub async fn delete_prefix(&self, prefix: &str) {
        let end = RangeEnd::of_prefix(prefix.as_bytes());
        self.etcd.client(0).delete_range(prefix.as_bytes(), &end, SETTLE_TIMEOUT).await.unwrap();
    }

    /// Compares the cluster with its record now, and returns the findings about losses.
    pub async fn losses(&self) -> Vec<Finding> {
        self.clock.advance(1);
        until(SETTLE_TIMEOUT, "the comparison reads the keys", async || {
            let is_current = self.console.backups.intact_until(&self.id).await == Some(self.console.now());
            is_current || self.store.expected_states().await.unwrap().iter().any(|(_, own)| own.lost_after().is_some())
        })
        .await;
        self.console.monitoring.refresh().await.unwrap();

        let statuses = self.console.monitoring.cluster_findings(&self.permit().await).unwrap();
        statuses.into_iter().map(|status| status.finding).filter(|finding| finding.code.policy().is_loss).collect()
    }

    pub async fn let_keys_last(&self) {
        self.losses().await;
        self.clock.advance(5 * MINUTE);
        self.losses().await;
    }

    pub async fn wait_for_loss(&self, code: Code) -> Finding {
        until_some(SETTLE_TIMEOUT, code.name(), async || self.losses().await.into_iter().find(|loss| loss.code == code))
            .await
    }

    async fn accept(&self, code: Code) -> Result<(), ProblemKind> {
        let (permit, request) = (self.permit().await, AcceptLoss { code, subject: None });
        let result = self.console.monitoring.accept_loss(&permit, &request).await;
        result.map_err(|error| quorate_domain::Problem::from(error).kind)
    }

    async fn view(&self) -> ClusterView {
        self.console.clusters.cluster(&self.permit().await).await.unwrap()
    }

    pub async fn wipe(&mut self) {
        let member = self.etcd.member_mut(0);
        member.kill();
        std::fs::remove_dir_all(member.data_dir()).unwrap();
        member.run();
        self.etcd.wait_for_leader_among(&[0]).await;
    }

    /// Returns the snapshots once the next scheduled one has ended, and retention has left `count`.
    async fn run_schedule(&self, count: usize) -> Vec<Snapshot> {
        self.clock.advance(HOUR);
        let is_done = |rows: &[Snapshot]| {
            rows.len() == count && rows.iter().all(Snapshot::is_good) && rows[0].at == self.console.now()
        };
        self.wait_for_snapshot_rows("the schedule has run", is_done).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_that_was_emptied_while_the_console_was_down_keeps_its_last_snapshot() {
    let mut fixture = Fixture::with_data(1, 0).await;
    fixture.put_many("/app/", 500, PutLease::None).await;
    fixture.create_schedule(hourly(fixture.vault().await.id, 1)).await.unwrap();
    let intact = fixture.run_schedule(1).await.remove(0);

    // The new cluster has as many keys, and a higher revision.
    fixture.console.stop().await;
    fixture.wipe().await;
    fixture.put_many("/other/", 900, PutLease::None).await;
    let fixture = fixture.restart().await;

    fixture.run_schedule(2).await;
    let rows = fixture.run_schedule(2).await;
    assert_eq!(latest(&rows).unwrap_err().map(|row| &row.id), [&rows[0].id, &intact.id]);
    assert_eq!(fixture.backup_health().await.overdue_since, None);
    let manifest = std::fs::read(fixture.vault_dir().join(quorate_backup_storage::names::manifest(&rows[0].name)));
    assert!(serde_json::from_slice::<Manifest>(&manifest.unwrap()).unwrap().snapshot.after_loss);

    let fixture = fixture.restart().await;
    let finding = fixture.wait_for_loss(Code::DataLost).await;
    assert_eq!(finding.fix.as_deref(), Some("restore_in_place"));
    assert_eq!(finding.fix_params.unwrap()["snapshot"], json!(intact.id));
    until(SETTLE_TIMEOUT, "the view has the loss", async || fixture.view().await.loss.is_some()).await;
    assert_eq!(fixture.view().await.health().level, HealthLevel::AtRisk);

    assert_eq!(fixture.accept(Code::NoQuorum).await, Err(ProblemKind::Invalid));
    assert_eq!(fixture.accept(Code::ToleranceLost).await, Err(ProblemKind::Conflict));
    fixture.accept(Code::DataLost).await.unwrap();
    assert_eq!((fixture.view().await.loss, fixture.losses().await), (None, Vec::new()));
    assert!(fixture.audit_details("cluster.accept_loss").await[0].contains("no longer has its data"));
    fixture.console.backups.release_snapshot(&fixture.permit().await, &intact.id).await.unwrap();
    assert!(!fixture.run_schedule(1).await[0].after_loss);
}

async fn assert_only_foreign_deletions_are_a_loss(version: &str) {
    let fixture = Fixture::with_config(EtcdCluster::start_version(version, 1).await, |_| {}).await;
    let lease = fixture.etcd.client(0).grant_lease(3600, SETTLE_TIMEOUT).await.unwrap();
    fixture.put_many("/events/", 1000, PutLease::Id(lease)).await;
    fixture.put_many("/config/", 20, PutLease::None).await;
    assert_eq!(fixture.losses().await, []);

    fixture.put_many("/app/", 150, PutLease::None).await;
    fixture.let_keys_last().await;
    let (_, record) = fixture.store.expected_states().await.unwrap().remove(0);
    assert_eq!(record.data.unwrap().listed, 170, "the leased keys are not listed again");
    fixture.etcd.client(0).revoke_lease(lease, SETTLE_TIMEOUT).await.unwrap();
    assert_eq!(fixture.losses().await, []);

    fixture.delete_prefix("/app/").await;
    let finding = fixture.wait_for_loss(Code::KeysDeleted).await;
    assert!(finding.evidence.contains("Of 150 keys without a lease in “/app/”, 0 remained"), "{finding:?}");
    fixture.put_many("/app/", 150, PutLease::None).await;
    assert_eq!(fixture.losses().await, []);
    fixture.let_keys_last().await;

    let actor = Actor::cli();
    fixture.start(&actor, &fixture.plan_delete(&actor).await, "").await.unwrap();
    until(SETTLE_TIMEOUT, "the keys are deleted", async || {
        fixture.store.unfinished_operations().await.unwrap().is_empty()
    })
    .await;
    assert_eq!((fixture.value("/app/1").await, fixture.losses().await), (None, Vec::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_foreign_deletions_of_keys_without_a_lease_are_a_loss() {
    assert_only_foreign_deletions_are_a_loss(quorate_testkit::etcd::VERSION).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_only_foreign_deletions_are_a_loss_on_the_latest_releases() {
    for version in [quorate_testkit::etcd::ETCD_3_6, quorate_testkit::etcd::ETCD_3_7] {
        assert_only_foreign_deletions_are_a_loss(version).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_loss_keeps_its_snapshot_and_is_accepted_by_itself() {
    let fixture = Fixture::with_data(1, 0).await;
    fixture.put_many("/config/", 10, PutLease::None).await;
    fixture.create_schedule(hourly(fixture.vault().await.id, 1)).await.unwrap();
    let mut kept = Vec::new();
    for folder in ["/first/", "/second/"] {
        fixture.put_many(folder, 30, PutLease::None).await;
        fixture.let_keys_last().await;
        kept.insert(0, fixture.run_schedule(kept.len() + 1).await.remove(0).id);
        fixture.clock.advance(1);
        fixture.delete_prefix(folder).await;
        until(SETTLE_TIMEOUT, "the loss is reported", async || fixture.losses().await.len() == kept.len()).await;
    }

    // Without their holds, only the open losses keep the snapshots.
    fixture.run_schedule(3).await;
    fixture.wait_for_snapshot_rows("both are held", |rows| rows[1..].iter().all(|row| row.hold.is_some())).await;
    for id in &kept {
        fixture.console.backups.release_snapshot(&fixture.permit().await, id).await.unwrap();
    }
    let rows = fixture.run_schedule(3).await;
    assert_eq!([&rows[1].id, &rows[2].id], [&kept[0], &kept[1]]);

    fixture.accept(Code::KeysDeleted).await.unwrap();
    let (remaining, queue) = (fixture.losses().await, Queue { prefix: Key::raw("/second/") });
    assert_eq!(Vec::from_iter(remaining.iter().flat_map(|finding| &finding.keys)), [&queue.prefix]);
    let rows = fixture.run_schedule(2).await;
    assert_eq!((rows[0].after_loss, rows[1].after_loss, &rows[1].id), (true, false, &kept[0]));

    fixture.console.monitoring.set_queue(&fixture.permit().await, &queue, true).await.unwrap();
    assert_eq!((fixture.losses().await, fixture.audit_details("cluster.mark_queue").await.len()), (Vec::new(), 1));
    let fixture = fixture.restart().await;
    fixture.wait_until_healthy(1).await;
    assert_eq!(fixture.console.monitoring.queues(&fixture.permit().await).unwrap(), [queue]);
}

#[tokio::test(flavor = "multi_thread")]
async fn fix_brings_an_application_back_from_the_snapshot_and_keeps_later_writes() {
    let fixture = Fixture::with_data(1, 0).await;
    for application in ["/apps/auth/", "/apps/billing/", "/apps/shop/"] {
        fixture.put_many(application, 30, PutLease::None).await;
    }
    fixture.take_snapshot().await;
    fixture.let_keys_last().await;

    fixture.delete_prefix("/apps/billing/").await;
    fixture.put("/apps/shop/1", "later").await;
    fixture.compact(fixture.revision().await).await;
    let (finding, actor) = (fixture.wait_for_loss(Code::KeysDeleted).await, Actor::cli());
    assert_eq!(finding.severity, Severity::Warning);

    let mut params = finding.fix_params.unwrap();
    params["accept"] = "earlier_backup".into();
    let plan = fixture.plan(&actor, "undo_changes", params).await.unwrap();
    fixture.start(&actor, &plan, "").await.unwrap();
    until(SETTLE_TIMEOUT, "the undo ends the loss", async || fixture.losses().await.is_empty()).await;
    assert_eq!(fixture.value("/apps/billing/29").await.as_deref(), Some("1"));
    assert_eq!(fixture.value("/apps/shop/1").await.as_deref(), Some("later"));
}

#[tokio::test(flavor = "multi_thread")]
async fn kubernetes_can_drain_its_nodes_but_not_its_cluster_roles_or_namespaces() {
    let fixture = Fixture::with_data(1, 0).await;
    for name in ["default", "kube-node-lease", "kube-public", "kube-system"] {
        fixture.put(&format!("/registry/namespaces/{name}"), "1").await;
    }
    for prefix in ["namespaces/team-", "namespaces/test-", "clusterroles/", "minions/", "pods/kube-system/"] {
        fixture.put_many(&format!("/registry/{prefix}"), 20, PutLease::None).await;
    }
    fixture.let_keys_last().await;

    fixture.delete_prefix("/registry/minions/").await;
    fixture.delete_prefix("/registry/namespaces/test-").await;
    assert_eq!(fixture.losses().await, []);

    fixture.delete_prefix("/registry/clusterroles/").await;
    let (finding, actor) = (fixture.wait_for_loss(Code::KeysDeleted).await, Actor::cli());
    let plan = fixture.plan(&actor, "undo_changes", finding.fix_params.unwrap()).await.unwrap();
    fixture.start(&actor, &plan, "").await.unwrap();
    until(SETTLE_TIMEOUT, "the undo ends the loss", async || fixture.losses().await.is_empty()).await;
    assert_eq!(fixture.value("/registry/clusterroles/19").await.as_deref(), Some("1"));

    fixture.delete_prefix("/registry/namespaces/team-").await;
    let finding = fixture.wait_for_loss(Code::KeysDeleted).await;
    assert!(finding.evidence.contains("Nearly all namespaces") && finding.fix.is_none(), "{finding:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn patroni_cluster_without_a_leader_is_reported_unless_it_is_paused() {
    let fixture = Fixture::with_data(1, 0).await;
    let client = fixture.etcd.client(0);
    let lease = client.grant_lease(3600, SETTLE_TIMEOUT).await.unwrap();
    fixture.put("/service/pg/config", "{}").await;
    fixture.put("/service/pg/initialize", "7").await;
    let leader = Write::Put { key: "/service/pg/leader".into(), value: "db1".into(), lease: PutLease::Id(lease) };
    client.guarded_txn(&GuardedTxn { guards: Vec::new(), writes: vec![leader] }, SETTLE_TIMEOUT).await.unwrap();
    fixture.losses().await;

    client.revoke_lease(lease, SETTLE_TIMEOUT).await.unwrap();
    assert_eq!(fixture.losses().await, [], "a failover takes a while");
    fixture.clock.advance(MINUTE);
    assert_eq!(fixture.losses().await[0].title(), "Patroni has no leader: /service/pg/");

    fixture.put("/service/pg/config", r#"{"pause": true}"#).await;
    assert_eq!(fixture.losses().await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn patroni_replica_that_is_lost_while_the_console_is_down_is_reported_until_that_is_accepted() {
    let fixture = Fixture::with_data(1, 0).await;
    let replica = r#"{"state":"running","replication_state":"streaming","version":"4.1.5","xlog_location":400}"#;
    for (key, value) in [
        ("members/db1", r#"{"state":"running","version":"3.0.2","xlog_location":500}"#),
        ("members/db2", replica),
        ("leader", "db1"),
        ("status", r#"{"optime":500}"#),
        ("sync", r#"{"leader":"db1","sync_standby":"db2"}"#),
        ("config", r#"{"synchronous_mode":true}"#),
        ("initialize", "7"),
    ] {
        fixture.put(&format!("/db/pg/{key}"), value).await;
    }
    assert_eq!(fixture.losses().await, []);

    let known = fixture.console.operations.patroni_health(&fixture.permit().await).await.unwrap();
    let describe = |node: &PatroniNode| format!("{} {} {} {:?}", node.name, node.role, node.state, node.lag_bytes);
    let nodes = Vec::from_iter(known.nodes().map(describe));
    assert_eq!(nodes, ["db1 Leader running None", "db2 Sync standby streaming Some(100)"]);
    assert_eq!(fixture.console.operations.patroni(&fixture.permit().await).await.unwrap(), known.clusters);

    fixture.console.stop().await;
    fixture.delete_prefix("/db/pg/members/db2").await;
    let mut fixture = fixture.restart().await;
    assert_eq!(fixture.losses().await, [], "a restart of the replica takes a while");
    fixture.clock.advance(5 * MINUTE);
    assert_eq!(fixture.wait_for_loss(Code::PatroniReplicaLost).await.subject, "/db/pg/");
    fixture.accept(Code::PatroniReplicaLost).await.unwrap();
    assert_eq!(fixture.losses().await, []);

    fixture.etcd.member_mut(0).kill();
    let fixture = fixture.restart().await;
    until(SETTLE_TIMEOUT, "the outage names the Patroni cluster", async || {
        fixture.console.monitoring.refresh().await.unwrap();
        let findings = fixture.console.monitoring.cluster_findings(&fixture.permit().await).unwrap();
        findings
            .iter()
            .map(|status| &status.finding.impact)
            .any(|text| text.contains("Patroni") && text.ends_with(": pg."))
    })
    .await;
    let known = fixture.console.operations.patroni_health(&fixture.permit().await).await.unwrap();
    assert_eq!(known.nodes().count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_members_that_a_script_has_removed_are_reported_until_that_is_accepted() {
    let fixture = Fixture::with_data(3, 0).await;
    fixture.losses().await;
    let leader = fixture.etcd.wait_for_leader_among(&[0, 1, 2]).await;
    for member in (0..3).filter(|member| *member != leader) {
        let (id, client) = (fixture.etcd.id(member).await, fixture.etcd.client(leader));
        // etcd refuses a removal until its peers have been connected for five seconds.
        until(SETTLE_TIMEOUT, "the member is removed", async || client.remove(id, SETTLE_TIMEOUT).await.is_ok()).await;
    }
    fixture.wait_until_healthy(1).await;
    assert_eq!(fixture.losses().await, []);

    fixture.clock.advance(5 * MINUTE);
    let finding = fixture.wait_for_loss(Code::ToleranceLost).await;
    assert_eq!((finding.severity, finding.fix.as_deref()), (Severity::Warning, Some("add_member")));
    let has_level = async |level| fixture.view().await.health().level == level;
    until(SETTLE_TIMEOUT, "the cluster is at risk", async || has_level(HealthLevel::AtRisk).await).await;
    let metrics = fixture.console.render_metrics(None).unwrap();
    assert!(metrics.contains(r#"level="at_risk"} 1"#), "{metrics}");

    fixture.accept(Code::ToleranceLost).await.unwrap();
    assert_eq!(fixture.losses().await, []);
    until(SETTLE_TIMEOUT, "the cluster is healthy", async || has_level(HealthLevel::Healthy).await).await;
    fixture.clock.advance(HOUR);
    assert_eq!(fixture.restart().await.losses().await, []);
}
