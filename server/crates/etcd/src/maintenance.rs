//! Compaction, defragmentation, hashes and alarms.

use crate::client::MemberClient;
use crate::error::EtcdError;
use crate::kv::Range;
use etcd_client::{AlarmAction, AlarmOptions, AlarmType, CompactionOptions};
use quorate_domain::clusters::{Alarm, CORRUPT};
use quorate_domain::json_u64::JsonU64;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KvHash {
    pub hash: u32,
    /// The revision at which the hashed history begins; 0 if the history was never compacted.
    pub compact_revision: JsonU64,
    /// The revision at which the hashed history ends.
    pub revision: JsonU64,
}

#[quorate_macros::boxed_futures]
impl MemberClient {
    /// Hashes this member's history up to `revision`, or up to its current revision. This reads the whole database.
    pub async fn hash_kv(&self, revision: Option<JsonU64>, deadline: Duration) -> Result<KvHash, EtcdError> {
        let unsigned = |value: i64| JsonU64(u64::try_from(value).unwrap_or(0));
        let hash_revision = revision.map_or(0, |revision| i64::try_from(revision.0).unwrap_or(i64::MAX));
        let reply =
            self.call(deadline, async move |etcd| Ok(etcd.maintenance_client().hash_kv(hash_revision).await?)).await?;
        let current = unsigned(reply.header().map_or(0, etcd_client::ResponseHeader::revision));
        let compact_revision = unsigned(reply.compact_version());
        Ok(KvHash { hash: reply.hash(), compact_revision, revision: revision.unwrap_or(current) })
    }

    /// Whether the history before `revision` is compacted. The read is linearizable, so this member has caught up
    /// afterwards.
    pub async fn is_compacted_to(&self, revision: JsonU64, deadline: Duration) -> Result<bool, EtcdError> {
        let before = i64::try_from(revision.0.saturating_sub(1)).unwrap_or(i64::MAX);
        match self.range(&Range { revision: before, count_only: true, ..Range::single("health") }, deadline).await {
            Err(error) if error.is_compacted() => Ok(true),
            Err(error) if !error.is_future_revision() => Err(error),
            _ => Ok(false),
        }
    }

    /// The backend quota that this member runs with, from its metrics. Before etcd 3.6, `Status` does not report the
    /// quota.
    pub async fn quota(&self, deadline: Duration) -> Option<u64> {
        let metrics = self.metrics(deadline).await.ok()?;
        let value = metrics.lines().find_map(|line| line.strip_prefix("etcd_server_quota_backend_bytes "))?;
        // A negative value disables the quota.
        value.trim().parse::<f64>().ok().map(|bytes| if bytes > 0.0 { bytes as u64 } else { u64::MAX })
    }

    /// Compacts the history before `revision`, and waits until this member has freed the pages. A revision that is
    /// already compacted is not an error.
    pub async fn compact(&self, revision: JsonU64, deadline: Duration) -> Result<(), EtcdError> {
        let revision = i64::try_from(revision.0).unwrap_or(i64::MAX);
        let compacted = self.call(deadline, async move |etcd| {
            etcd.kv_client().compact(revision, Some(CompactionOptions::new().with_physical())).await?;
            Ok(())
        });
        compacted.await.or_else(|error| if error.is_compacted() { Ok(()) } else { Err(error) })
    }

    /// Rewrites this member's database without its free pages. The member serves no requests meanwhile.
    pub async fn defragment(&self, deadline: Duration) -> Result<(), EtcdError> {
        self.call(deadline, async |etcd| Ok(etcd.maintenance_client().defragment().await.map(drop)?)).await
    }

    pub async fn disarm(&self, alarm: &Alarm, deadline: Duration) -> Result<(), EtcdError> {
        let kind = if alarm.name == CORRUPT { AlarmType::Corrupt } else { AlarmType::Nospace };
        let member = alarm.member.0;
        self.call(deadline, async move |etcd| {
            let mut options = AlarmOptions::new();
            options.with_member(member);
            etcd.maintenance_client().alarm(AlarmAction::Deactivate, kind, Some(options)).await?;
            Ok(())
        })
        .await
    }
}
