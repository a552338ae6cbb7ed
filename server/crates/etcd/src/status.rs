//! A member's own status. Alarms are read from `Status` too, because listing alarms is a Raft proposal: it causes an
//! fsync on every member and hangs without quorum.

use crate::error::EtcdError;
use quorate_domain::MemberId;
use quorate_domain::clusters::{Alarm, MemberStatus, alarms};
use quorate_domain::json_u64::JsonU64;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatusReply {
    pub member_id: MemberId,
    pub cluster_id: u64,
    pub is_learner: bool,
    pub status: MemberStatus,
    /// The backend quota in bytes. Reported by etcd 3.6 and later.
    pub quota: Option<u64>,
}

impl StatusReply {
    pub fn alarms(&self) -> Vec<Alarm> {
        alarms(&self.status.errors)
    }

    pub(crate) fn from_response(reply: &etcd_client::StatusResponse, latency: Duration) -> Result<Self, EtcdError> {
        let header =
            reply.header().ok_or_else(|| EtcdError::Malformed("missing header in the status response".into()))?;
        Ok(Self {
            member_id: MemberId(header.member_id()),
            cluster_id: header.cluster_id(),
            is_learner: reply.is_learner(),
            status: MemberStatus {
                version: reply.version().to_owned(),
                db_size: to_json_u64(reply.db_size()),
                db_size_in_use: to_json_u64(reply.raft_used_db_size()),
                leader: (reply.leader() != 0).then(|| MemberId(reply.leader())),
                raft_term: JsonU64(reply.raft_term()),
                raft_index: JsonU64(reply.raft_index()),
                raft_applied: JsonU64(reply.raft_applied_index()),
                revision: to_json_u64(header.revision()),
                errors: reply.errors().iter().map(|e| e.trim().to_owned()).collect(),
                answer_micros: u32::try_from(latency.as_micros()).unwrap_or(u32::MAX),
            },
            quota: u64::try_from(reply.db_size_quota()).ok().filter(|&q| q > 0),
        })
    }
}

fn to_json_u64(value: i64) -> JsonU64 {
    JsonU64(u64::try_from(value).unwrap_or(0))
}

/// Adds a hint to a denied `Status` request that some etcd releases require the `root` role for it. The releases are
/// listed in etcd's CHANGELOG-3.5 and CHANGELOG-3.6.
pub(crate) fn add_root_role_hint(mut error: EtcdError) -> EtcdError {
    if error.is_denied()
        && let EtcdError::Refused { message, .. } = &mut error
    {
        message.push_str(
            " (etcd 3.5.28 to 3.5.31 and 3.6.0 to 3.6.11 report their status only to a user with the root role)",
        );
    }
    error
}
