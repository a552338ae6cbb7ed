//! Builds the transaction for one batch, conditional on the keys just read. Keys that are up to date or must be skipped
//! are only counted.

use super::REQUEST_TIMEOUT;
use crate::error::CallError;
use quorate_domain::keys::ImportAction;
use quorate_etcd::{EtcdError, GuardedTxn, MemberClient, Pair, PutLease, TxnSize, Write};
use quorate_keys::LiveLeases;
use quorate_keys::bulk::{self, Decision, ImportRules};
use quorate_keys::files::KeyRecord;
use quorate_keys::revert::{has_content, is_unmodified};
use std::collections::BTreeMap;

pub(super) enum BatchAction<'a> {
    Put(ImportRules),
    /// Rolls back a put. Holds the previous record of each key, in batch order.
    RollBack(&'a [Option<KeyRecord>]),
    /// Changes only keys that have the expected content and, with `match_revision`, the expected `mod_revision`.
    Transition {
        kind: Transition<'a>,
        match_revision: bool,
    },
}

pub(super) enum Transition<'a> {
    /// Puts the batch with its leases. Holds the expected record of each key, in batch order.
    Put(&'a [Option<KeyRecord>]),
    /// Deletes the keys. The batch has their expected records.
    Delete,
}

#[derive(Default)]
pub(super) struct BatchPlan {
    pub(super) txn: GuardedTxn,
    pub(super) unchanged: u64,
    pub(super) skipped: u64,
    /// The skipped keys whose lease is gone.
    pub(super) without_lease: u64,
    /// The size of the appended writes.
    size: TxnSize,
}

impl BatchPlan {
    /// Adds another batch to this transaction.
    pub(super) fn append(&mut self, other: Self) -> Result<(), CallError> {
        for write in &other.txn.writes {
            match write {
                Write::Put { key, value, .. } => self.size.add_write(key.len(), value.len()),
                Write::Delete { key } => self.size.add_write(key.len(), 0),
            }
        }
        if self.size.exceeds_memory_limit() {
            return Err("the changes no longer fit in one transaction. Roll back and create a new plan".into());
        }

        self.txn.guards.extend(other.txn.guards);
        self.txn.writes.extend(other.txn.writes);
        self.unchanged += other.unchanged;
        self.skipped += other.skipped;
        self.without_lease += other.without_lease;
        Ok(())
    }
}

impl BatchAction<'_> {
    /// Reads the current keys and builds the transaction.
    pub(super) async fn plan(&self, client: &MemberClient, batch: &[KeyRecord]) -> Result<BatchPlan, EtcdError> {
        let existing = || bulk::read_existing(client, batch, REQUEST_TIMEOUT);
        match self {
            Self::Put(rules) => Ok(plan_put(batch, &bulk::decide_batch(client, batch, *rules, REQUEST_TIMEOUT).await?)),
            Self::RollBack(previous) => Ok(plan_rollback(batch, previous, &existing().await?)),
            Self::Transition { kind, match_revision } => {
                plan_transition(client, batch, &existing().await?, kind, *match_revision).await
            }
        }
    }
}

fn plan_put(batch: &[KeyRecord], decisions: &[Decision]) -> BatchPlan {
    let mut batch_plan = BatchPlan::default();
    for (record, decision) in batch.iter().zip(decisions) {
        match decision.action {
            ImportAction::Same => batch_plan.unchanged += 1,
            ImportAction::Skip => {
                batch_plan.skipped += 1;
                batch_plan.without_lease += u64::from(decision.lacks_lease);
            }
            ImportAction::Add | ImportAction::Change => {
                let (key, value) = (record.key.0.clone(), record.value.clone());
                batch_plan.txn.guards.push((key.clone(), decision.mod_revision));
                batch_plan.txn.writes.push(Write::Put { key, value, lease: decision.lease });
            }
        }
    }
    batch_plan
}

async fn plan_transition(
    client: &MemberClient,
    batch: &[KeyRecord],
    existing: &BTreeMap<Vec<u8>, Pair>,
    kind: &Transition<'_>,
    match_revision: bool,
) -> Result<BatchPlan, EtcdError> {
    let (mut batch_plan, mut live_leases) = (BatchPlan::default(), LiveLeases::default());
    for (index, record) in batch.iter().enumerate() {
        let (expected, target) = match kind {
            Transition::Put(expected) => (expected[index].as_ref(), Some(record)),
            Transition::Delete => (Some(record), None),
        };
        let (key, current) = (record.key.0.clone(), existing.get(record.key.as_bytes()));
        if has_content(current, target) {
            batch_plan.unchanged += 1;
            continue;
        }
        let is_expected =
            if match_revision { is_unmodified(current, expected) } else { has_content(current, expected) };
        let write = match target {
            _ if !is_expected => None,
            None => Some(Write::Delete { key: key.clone() }),
            Some(target) => {
                let lease = live_leases.restore(client, target.lease, REQUEST_TIMEOUT).await?;
                lease.map(|lease| Write::Put { key: key.clone(), value: target.value.clone(), lease })
            }
        };
        match write {
            Some(write) => {
                batch_plan.txn.guards.push((key, current.map_or(0, |pair| pair.mod_revision)));
                batch_plan.txn.writes.push(write);
            }
            None => batch_plan.skipped += 1,
        }
    }
    Ok(batch_plan)
}

fn plan_rollback(batch: &[KeyRecord], previous: &[Option<KeyRecord>], existing: &BTreeMap<Vec<u8>, Pair>) -> BatchPlan {
    let mut batch_plan = BatchPlan::default();
    for (record, previous) in batch.iter().zip(previous) {
        match key_rollback(record, previous.as_ref(), existing.get(record.key.as_bytes())) {
            KeyRollback::Unchanged => batch_plan.unchanged += 1,
            KeyRollback::Skipped => batch_plan.skipped += 1,
            KeyRollback::Write(write, mod_revision) => {
                batch_plan.txn.guards.push((record.key.0.clone(), mod_revision));
                batch_plan.txn.writes.push(write);
            }
        }
    }
    batch_plan
}

enum KeyRollback {
    Unchanged,
    Skipped,
    /// The write, and the `mod_revision` that it is conditional on.
    Write(Write, i64),
}

fn key_rollback(written: &KeyRecord, previous: Option<&KeyRecord>, current: Option<&Pair>) -> KeyRollback {
    let key = written.key.0.clone();
    match (previous, current) {
        (None, None) => KeyRollback::Unchanged,
        (Some(previous), Some(current)) if previous.value == current.value => KeyRollback::Unchanged,
        (_, Some(current)) if current.value == written.value => KeyRollback::Write(
            match previous {
                Some(previous) => {
                    let lease = if current.lease == 0 { PutLease::None } else { PutLease::Keep };
                    Write::Put { key, value: previous.value.clone(), lease }
                }
                None => Write::Delete { key },
            },
            current.mod_revision,
        ),
        _ => KeyRollback::Skipped,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::LeaseId;
    use quorate_domain::keys::{ImportMode, Key};
    use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster};

    fn record(value: &str) -> KeyRecord {
        KeyRecord { key: Key::raw("/a/x"), value: value.into(), ..KeyRecord::default() }
    }

    fn pair(value: &str) -> Pair {
        Pair { key: b"/a/x".to_vec(), value: value.into(), mod_revision: 7, lease: 9, ..Pair::default() }
    }

    #[test]
    fn rollback_restores_only_keys_unchanged_since_the_put() {
        let put = record("new");
        assert!(matches!(
            key_rollback(&put, Some(&record("old")), Some(&pair("new"))),
            KeyRollback::Write(Write::Put { .. }, 7)
        ));
        assert!(matches!(key_rollback(&put, None, Some(&pair("new"))), KeyRollback::Write(Write::Delete { .. }, 7)));
        assert!(matches!(key_rollback(&put, Some(&record("old")), Some(&pair("old"))), KeyRollback::Unchanged));
        assert!(matches!(key_rollback(&put, Some(&record("new")), Some(&pair("new"))), KeyRollback::Unchanged));
        assert!(matches!(key_rollback(&put, Some(&record("old")), Some(&pair("third"))), KeyRollback::Skipped));
        assert!(matches!(key_rollback(&put, Some(&record("old")), None), KeyRollback::Skipped), "deleted since");
        assert!(matches!(key_rollback(&put, None, None), KeyRollback::Unchanged));
    }

    #[tokio::test]
    async fn delete_rollback_skips_keys_with_an_expired_lease() {
        let etcd = EtcdCluster::start(1).await;
        let client = etcd.client(0);
        let live = client.grant_lease(3600, CALL_TIMEOUT).await.expect("a lease");
        let revoked = client.grant_lease(3600, CALL_TIMEOUT).await.expect("a lease");
        client.revoke_lease(revoked, CALL_TIMEOUT).await.expect("revoked");
        let leased = |key: &str, lease: Option<i64>| KeyRecord {
            key: Key::raw(key),
            lease: lease.map(|id| LeaseId(id.cast_unsigned())),
            ..record("x")
        };
        let batch = [leased("/a", None), leased("/lock/1", Some(revoked)), leased("/lock/2", Some(live))];
        let action = BatchAction::Put(ImportRules { mode: ImportMode::Skip, revision: None, allow_permanent: false });
        let batch_plan = action.plan(&client, &batch).await.expect("a plan");
        let put = |key: &str, lease| Write::Put { key: key.into(), value: b"x".to_vec(), lease };
        assert_eq!(batch_plan.txn.writes, [put("/a", PutLease::None), put("/lock/2", PutLease::Id(live))]);
        assert_eq!((batch_plan.unchanged, batch_plan.skipped), (0, 1));
    }
}
