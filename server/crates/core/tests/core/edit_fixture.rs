//! A fixture and helpers for tests that edit single keys on real etcd processes.

use crate::orders;
use quorate_core::clock::TestClock;
use quorate_core::permit::{Act, Permit};
use quorate_core::{Actor, Config, Console, CoreError};
use quorate_domain::audit::AuditEvent;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{
    DeleteKey, EditOutcome, EditResult, Encoding, HistoryPage, HistoryQuery, Key, LeaseChoice, PutKey, Syntax,
};
use quorate_domain::{ClusterId, KeyUndoId, Problem, Scope};
use quorate_etcd::{Pair, Range};
use quorate_store::Store;
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster};
use std::sync::Arc;
use tempfile::TempDir;

pub struct EditFixture {
    pub etcd: EtcdCluster,
    pub console: Console,
    pub store: Store,
    pub cluster: ClusterId,
    _dir: TempDir,
}

impl EditFixture {
    pub async fn new(size: usize) -> Self {
        Self::with_cluster(EtcdCluster::start(size).await, |_| {}).await
    }

    pub async fn with_cluster(etcd: EtcdCluster, configure: impl FnOnce(&mut Config)) -> Self {
        let (console, store, dir) = orders::console_with(&etcd, Arc::new(TestClock::default()), configure).await;
        let cluster = orders::record(&etcd).id;
        Self { etcd, console, store, cluster, _dir: dir }
    }

    pub async fn permit<A: Act>(&self, key: &str) -> Permit<A> {
        let scope = Scope::Keys(self.cluster.clone(), key.as_bytes().to_vec());
        self.console.auth.permit(&Actor::cli(), scope).await.expect("permit")
    }

    pub async fn cluster_permit<A: Act>(&self) -> Permit<A> {
        self.console.auth.permit(&Actor::cli(), Scope::Cluster(self.cluster.clone())).await.expect("permit")
    }

    pub async fn put(&self, put: &PutKey) -> Result<EditResult, CoreError> {
        let permit = self.permit(&String::from_utf8_lossy(&put.key.0)).await;
        self.console.keys.put_key(&permit, put).await
    }

    /// Writes a key, asserts success and returns the new revision.
    pub async fn write(&self, key: &str, value: &str) -> u64 {
        let mod_revision = self.get(key).await.map_or(0, |pair| pair.mod_revision.cast_unsigned());
        let response = self.put(&put(key, mod_revision, value)).await.expect("put");
        assert_eq!(response.outcome, EditOutcome::Done);
        response.revision.0
    }

    pub async fn delete(&self, key: &str, mod_revision: u64) -> EditResult {
        let delete = DeleteKey { key: Key::raw(key), expected_revision: JsonU64(mod_revision) };
        self.console.keys.delete_key(&self.permit(key).await, &delete).await.expect("delete")
    }

    pub async fn undo(&self, id: &KeyUndoId) -> Result<EditResult, CoreError> {
        self.console.keys.undo_edit(&self.cluster_permit().await, id).await
    }

    pub async fn get(&self, key: &str) -> Option<Pair> {
        let reply = self.etcd.client(0).range(&Range::single(key), CALL_TIMEOUT).await.expect("range");
        reply.pairs.into_iter().next()
    }

    pub async fn value(&self, key: &str) -> Option<Vec<u8>> {
        self.get(key).await.map(|pair| pair.value)
    }

    pub async fn history(&self, key: &str, before: Option<u64>, limit: u32) -> HistoryPage {
        self.history_of(key, HistoryQuery { before: before.map(JsonU64), limit, ..history_query(key) }).await
    }

    pub async fn history_of(&self, key: &str, query: HistoryQuery) -> HistoryPage {
        self.console.keys.key_history(&self.permit(key).await, &query).await.expect("history")
    }

    /// Returns the audit records as `action|outcome|object|detail`, oldest first.
    pub async fn audit_log(&self) -> Vec<String> {
        let mut rows = self.store.audit_page(None, 200).await.expect("audit");
        rows.reverse();
        let row = |e: &AuditEvent| format!("{}|{:?}|{}|{}", e.action, e.outcome, e.object, e.detail);
        rows.iter().map(row).collect()
    }

    pub async fn compact(&self, revision: u64) {
        let revision = revision.cast_signed();
        let client = self.etcd.client(0);
        let compacted = client.call(CALL_TIMEOUT, async |etcd| {
            let physical = quorate_etcd::etcd_client::CompactionOptions::new().with_physical();
            etcd.kv_client().compact(revision, Some(physical)).await?;
            Ok(())
        });
        compacted.await.expect("compacted");
    }
}

pub fn put(key: &str, mod_revision: u64, value: &str) -> PutKey {
    PutKey {
        key: Key::raw(key),
        expected_revision: JsonU64(mod_revision),
        value: value.into(),
        encoding: Encoding::Text,
        syntax: Syntax::Any,
        lease: Some(LeaseChoice::Keep),
        lease_id: None,
    }
}

/// Builds a query for the ten newest changes of `key`.
pub fn history_query(key: &str) -> HistoryQuery {
    HistoryQuery { key: Key::raw(key), before: None, limit: 10, reveal: false, long_timeout: false }
}

pub fn problem(result: Result<EditResult, CoreError>) -> Problem {
    Problem::from(result.expect_err("a problem"))
}

pub fn conflicting_value(response: &EditResult) -> Option<&str> {
    response.current.as_ref().map(|view| view.text.as_str())
}
