//! A fixture for bulk key tests: a console with one registered cluster.

use crate::orders;
use quorate_core::clock::SystemClock;
use quorate_core::config::Config;
use quorate_core::permit::{Act, Permit};
use quorate_core::{Actor, AuthMethod, Console, act};
use quorate_domain::keys::KeyRule;
use quorate_domain::{ClusterId, Rights, Role, Scope, UserId};
use quorate_etcd::Range;
use quorate_keys::files::{KeyRecord, read};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::until::until;
use std::sync::Arc;
use tempfile::TempDir;

pub struct BulkFixture {
    pub etcd: EtcdCluster,
    pub console: Console,
    id: ClusterId,
    _dir: TempDir,
}

impl BulkFixture {
    pub async fn new() -> Self {
        Self::with_config(|_| {}).await
    }

    pub async fn with_config(configure: impl FnOnce(&mut Config)) -> Self {
        Self::with_cluster(EtcdCluster::start(1).await, configure).await
    }

    pub async fn with_cluster(etcd: EtcdCluster, configure: impl FnOnce(&mut Config)) -> Self {
        let (console, _, dir) = orders::console_with(&etcd, Arc::new(SystemClock), configure).await;
        let id = orders::record(&etcd).id;
        let fixture = Self { etcd, console, id, _dir: dir };
        let view = fixture.permit::<act::ViewClusters>(&Actor::cli(), fixture.cluster_scope()).await;
        until(SETTLE_TIMEOUT, "the member is seen", async || {
            fixture
                .console
                .clusters
                .cluster(&view)
                .await
                .is_ok_and(|view| view.members.iter().any(|member| member.is_healthy()))
        })
        .await;
        fixture
    }

    pub fn actor(role: Role, key_rules: Vec<KeyRule>) -> Actor {
        let user = UserId::from_random([9; 10]);
        let rights = Rights { key_rules, ..Rights::from_role(role) };
        Actor { user, name: "anna".into(), rights, auth_method: AuthMethod::Session, ..Actor::cli() }
    }

    pub fn id(&self) -> &ClusterId {
        &self.id
    }

    pub fn cluster_scope(&self) -> Scope {
        Scope::Cluster(self.id.clone())
    }

    pub fn key_scope(&self, prefix: &str) -> Scope {
        Scope::Keys(self.id.clone(), prefix.as_bytes().to_vec())
    }

    pub async fn permit<A: Act>(&self, actor: &Actor, scope: Scope) -> Permit<A> {
        self.console.auth.permit(actor, scope).await.expect("a permit")
    }

    pub async fn put(&self, key: &str, value: &str) {
        self.etcd.client(0).canary_put(key.as_bytes(), value.as_bytes(), CALL_TIMEOUT).await.expect("put");
    }

    /// Reads the value of `key` directly from etcd.
    pub async fn value(&self, key: &str) -> Option<String> {
        let reply = self.etcd.client(0).range(&Range::single(key), CALL_TIMEOUT).await.expect("a range");
        reply.pairs.into_iter().next().map(|pair| String::from_utf8(pair.value).expect("text"))
    }

    pub async fn revision(&self) -> u64 {
        let reply = self.etcd.client(0).range(&Range::single("x"), CALL_TIMEOUT).await.expect("a range");
        u64::try_from(reply.revision).expect("a revision")
    }

    /// Returns the detail text of each audit record for `action`.
    pub async fn audit_details(&self, action: &str) -> Vec<String> {
        let permit = self.permit::<act::ViewAudit>(&Actor::cli(), Scope::Global).await;
        let page = self.console.audit.audit_page(&permit, None, 200).await.expect("the trail");
        page.events.into_iter().filter(|event| event.action == action).map(|event| event.detail).collect()
    }
}

/// Parses an exported key file.
pub fn records(file: &[u8]) -> Vec<KeyRecord> {
    let mut records = Vec::new();
    let collect = |record| {
        records.push(record);
        Ok(())
    };
    read(file, "", Default::default(), collect).expect("a valid file");
    records
}
