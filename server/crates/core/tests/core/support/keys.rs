//! Helpers for tests that read and edit keys.

use crate::support::Fixture;
use quorate_core::keys::{ExportQuery, FileFormat};
use quorate_core::{Actor, CoreError};
use quorate_domain::KeyUndoId;
use quorate_domain::audit::AuditEvent;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{
    DeleteKey, EditOutcome, EditResult, Encoding, HistoryPage, HistoryQuery, Key, KeyFile, KeyQuery, KeyVersion,
    LeaseChoice, PutKey, RestoreKey, Syntax, ValueQuery,
};
use quorate_etcd::{Pair, Range};
use quorate_testkit::etcd::CALL_TIMEOUT;

impl Fixture {
    /// Writes a key directly to etcd.
    pub async fn put(&self, key: &str, value: &str) {
        self.etcd.client(0).canary_put(key.as_bytes(), value.as_bytes(), CALL_TIMEOUT).await.unwrap();
    }

    /// Reads the value of `key` directly from etcd.
    pub async fn value(&self, key: &str) -> Option<String> {
        self.bytes(key).await.map(|bytes| String::from_utf8(bytes).unwrap())
    }

    pub async fn revision(&self) -> u64 {
        let reply = self.etcd.client(0).range(&Range::single("x"), CALL_TIMEOUT).await.unwrap();
        u64::try_from(reply.revision).unwrap()
    }

    /// Returns the detail text of each audit record for `action`.
    pub async fn audit_details(&self, action: &str) -> Vec<String> {
        self.audit_events(&Actor::cli())
            .await
            .into_iter()
            .filter(|event| event.action == action)
            .map(|event| event.detail)
            .collect()
    }

    pub async fn store_key_file(&self, name: &str, text: &str) -> Result<KeyFile, CoreError> {
        let body = futures::stream::iter([std::io::Result::Ok(text)]);
        self.console.keys.store_key_file(&self.permit().await, name, Default::default(), body).await
    }

    pub async fn key_files(&self) -> Vec<KeyFile> {
        self.console.keys.key_files(&self.permit().await).await.unwrap()
    }

    pub async fn put_key(&self, put: &PutKey) -> Result<EditResult, CoreError> {
        let permit = self.key_permit(&String::from_utf8_lossy(&put.key.0)).await;
        self.console.keys.put_key(&permit, put).await
    }

    /// Writes a key, asserts success and returns the new revision.
    pub async fn write(&self, key: &str, value: &str) -> u64 {
        let mod_revision = self.get(key).await.map_or(0, |pair| pair.mod_revision.cast_unsigned());
        let response = self.put_key(&put(key, mod_revision, value)).await.unwrap();
        assert_eq!(response.outcome, EditOutcome::Done);
        response.revision.0
    }

    pub async fn delete(&self, key: &str, mod_revision: u64) -> EditResult {
        let delete = DeleteKey { key: Key::raw(key), expected_revision: JsonU64(mod_revision) };
        self.console.keys.delete_key(&self.key_permit(key).await, &delete).await.unwrap()
    }

    pub async fn undo(&self, id: &KeyUndoId) -> Result<EditResult, CoreError> {
        self.console.keys.undo_edit(&self.permit().await, id, false, false).await
    }

    pub async fn get(&self, key: &str) -> Option<Pair> {
        let reply = self.etcd.client(0).range(&Range::single(key), CALL_TIMEOUT).await.unwrap();
        reply.pairs.into_iter().next()
    }

    pub async fn bytes(&self, key: &str) -> Option<Vec<u8>> {
        self.get(key).await.map(|pair| pair.value)
    }

    pub async fn history(&self, key: &str, before: Option<u64>, limit: u32) -> HistoryPage {
        self.history_with_query(key, HistoryQuery { before: before.map(JsonU64), limit, ..history_query(key) }).await
    }

    pub async fn history_with_query(&self, key: &str, query: HistoryQuery) -> HistoryPage {
        self.console.keys.key_history(&self.key_permit(key).await, &query).await.unwrap()
    }

    /// Restores a version as the page does, after reading the history.
    pub async fn restore_version(&self, version: &KeyVersion) -> Result<EditResult, CoreError> {
        let key = version.key.to_string();
        let restore = RestoreKey {
            key: version.key.clone(),
            revision: version.revision,
            timeline: version.timeline.clone(),
            allow_permanent: false,
            expected_revision: self.history(&key, None, 1).await.mod_revision,
        };
        self.console.keys.restore_key(&self.key_permit(&key).await, &restore).await
    }

    /// Returns the audit records as `action|outcome|object|detail`, oldest first.
    pub async fn audit_log(&self) -> Vec<String> {
        let mut rows = self.store.audit_page(None, 200).await.unwrap();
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
        compacted.await.unwrap();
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
    HistoryQuery { key: Key::raw(key), limit: 10, ..HistoryQuery::default() }
}

pub fn conflicting_value(response: &EditResult) -> Option<&str> {
    response.current.as_ref().map(|view| view.text.as_str())
}

pub fn key_query(prefix: &str) -> KeyQuery {
    KeyQuery {
        prefix: Key::raw(prefix),
        separator: Key::raw("/"),
        after: None,
        revision: None,
        limit: 100,
        descending: false,
    }
}

pub fn value_query(key: &str, reveal: bool) -> ValueQuery {
    ValueQuery { key: Key::raw(key), revision: None, form: None, all: false, reveal }
}

pub fn export_query(prefix: &str, format: FileFormat) -> ExportQuery {
    ExportQuery {
        prefix: Key::raw(prefix),
        exact: false,
        revision: None,
        format,
        reveal: Some(false),
        allow_empty: false,
    }
}
