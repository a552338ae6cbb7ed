//! Requests that change the membership or the leader. Nothing is checked or retried here: `domain::quorum` decides
//! whether a change is safe, and after a lost response the caller checks whether it was applied.

use crate::client::MemberClient;
use crate::error::EtcdError;
use etcd_client::{AlarmAction, AlarmType, MemberAddOptions};
use quorate_domain::MemberId;
use std::time::Duration;

/// The error text with which etcd rejects membership changes until every voter has been connected for five seconds
/// (`--strict-reconfig-check`).
const UNHEALTHY_CLUSTER_ERROR: &str = "unhealthy cluster";
/// etcd's error for a learner that has less than 90% of the leader's log.
const LEARNER_NOT_IN_SYNC_ERROR: &str = "in sync with leader";

#[quorate_macros::boxed_futures]
impl MemberClient {
    /// Adds a learner through this voter. After a lost response, the learner may still have been added.
    pub async fn add_learner(&self, peer_url: &str, deadline: Duration) -> Result<(), EtcdError> {
        self.call(deadline, async |etcd| {
            let options = MemberAddOptions::new().with_is_learner();
            etcd.cluster_client().member_add([peer_url.to_owned()], Some(options)).await?;
            Ok(())
        })
        .await
    }

    /// Promotes a learner to a voter. Call this on the leader, because only the leader knows whether the learner has
    /// caught up. Fails with `Refused` while the learner lags.
    pub async fn promote(&self, learner: MemberId, deadline: Duration) -> Result<(), EtcdError> {
        self.call(deadline, async |etcd| {
            etcd.cluster_client().member_promote(learner.0).await?;
            Ok(())
        })
        .await
    }

    /// Removes another member through this voter. After a lost response, the member may still have been removed.
    pub async fn remove(&self, member: MemberId, deadline: Duration) -> Result<(), EtcdError> {
        self.call(deadline, async |etcd| {
            etcd.cluster_client().member_remove(member.0).await?;
            Ok(())
        })
        .await?;

        // Members sync their commit index only with the next log entry. After a power cut before that, they would wait
        // for the removed member's vote. Listing alarms appends an entry even under an alarm, and so does an election.
        let append = self.call(deadline, async |etcd| {
            Ok(etcd.maintenance_client().alarm(AlarmAction::Get, AlarmType::None, None).await?)
        });
        _ = append.await;
        Ok(())
    }

    /// Replaces a member's peer URLs with `url`, through this voter. The member listens there after its next start.
    /// After a lost response, the update may still have been applied.
    pub async fn update_peer_url(&self, member: MemberId, url: &str, deadline: Duration) -> Result<(), EtcdError> {
        self.call(deadline, async |etcd| {
            etcd.cluster_client().member_update(member.0, [url.to_owned()]).await?;
            Ok(())
        })
        .await
    }

    /// Transfers leadership to another voter. Any member but the leader rejects this with "not leader".
    pub async fn move_leader(&self, to: MemberId, deadline: Duration) -> Result<(), EtcdError> {
        self.call(deadline, async |etcd| {
            etcd.maintenance_client().move_leader(to.0).await?;
            Ok(())
        })
        .await
    }
}

impl EtcdError {
    /// Whether the cause is temporary: for example, a voter that has only just connected, a learner that has not caught
    /// up, or a leader change.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Refused { message, .. } => [
                UNHEALTHY_CLUSTER_ERROR,
                LEARNER_NOT_IN_SYNC_ERROR,
                "not leader",
                "leader changed",
                "too many requests",
            ]
            .iter()
            .any(|pattern| message.contains(pattern)),
            Self::NoLeader | Self::NoMajority { .. } => true,
            other => other.is_unresponsive(),
        }
    }
}
