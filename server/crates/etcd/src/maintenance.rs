//! Compaction, defragmentation and alarms.

use crate::{client::MemberClient, error::EtcdError};
use etcd_client::{AlarmAction, AlarmOptions, AlarmType, CompactionOptions};
use quorate_domain::{
    cluster::{Alarm, CORRUPT},
    wide::Wide,
};
use std::time::Duration;

impl MemberClient {
    /// Drops the history before `revision`, and waits until this member has freed its pages.
    ///
    /// # Errors
    /// [`EtcdError`]. A revision that is already compacted is not an error.
    pub async fn compact(&self, revision: Wide, deadline: Duration) -> Result<(), EtcdError> {
        let revision = i64::try_from(revision.0).unwrap_or(i64::MAX);
        let compacted = self.call(deadline, async move |etcd| {
            etcd.kv_client().compact(revision, Some(CompactionOptions::new().with_physical())).await?;
            Ok(())
        });
        compacted.await.or_else(|error| if error.is_compacted() { Ok(()) } else { Err(error) })
    }

    /// Rewrites this member's database without its free pages. The member serves no requests meanwhile.
    ///
    /// # Errors
    /// [`EtcdError`].
    pub async fn defragment(&self, deadline: Duration) -> Result<(), EtcdError> {
        self.call(deadline, async |etcd| Ok(etcd.maintenance_client().defragment().await.map(drop)?)).await
    }

    /// Disarms one alarm in the whole cluster.
    ///
    /// # Errors
    /// [`EtcdError`].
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
