//! Effects that change the membership or the leader.
//!
//! Each call derives its change from the observed cluster, or reports that the change is already applied.
//! `domain::quorum` decides whether the change is safe.

use quorate_domain::MemberId;
use serde::{Deserialize, Serialize};

/// Describes an etcd bug that affects peer URL updates.
pub(crate) const LEARNER_PROMOTION_BUG: &str =
    "etcd before 3.5.31 and 3.6.12 silently promotes a learner when its peer URL is updated";

/// A plan's reference to a member. A new member has no ID until etcd adds it, so it is matched by peer URL. An existing
/// member is matched by ID, so that a later member with the same URL is not mistaken for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRef {
    pub name: String,
    /// `None` if the member did not exist at planning time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<MemberId>,
    pub peer_url: String,
    /// The client URL, used only in runbooks.
    pub client_url: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberCall {
    AddLearner(MemberRef),
    Promote(MemberRef),
    Remove(MemberRef),
    MoveLeader(MemberRef),
    /// Transfers leadership to another healthy voter if this member is the leader.
    #[serde(rename = "step_aside")]
    StepDown(MemberRef),
    /// Replaces the member's peer URLs with `to`. The member listens on the new URL after its next start.
    UpdatePeer {
        member: MemberRef,
        to: String,
        /// The user typed the cluster name to accept a write outage, because the cluster has no failure tolerance.
        #[serde(default)]
        outage: bool,
    },
}

impl MemberCall {
    pub fn member(&self) -> &MemberRef {
        match self {
            Self::AddLearner(m) | Self::Promote(m) | Self::Remove(m) | Self::MoveLeader(m) | Self::StepDown(m) => m,
            Self::UpdatePeer { member, .. } => member,
        }
    }

    pub fn etcdctl_args(&self) -> String {
        let id = |m: &MemberRef| m.id.map_or_else(|| format!("<id of {}>", m.name), |id| id.to_string());
        match self {
            Self::AddLearner(m) => format!("member add {} --learner --peer-urls={}", m.name, m.peer_url),
            Self::Promote(m) => format!("member promote {}  # {}", id(m), m.name),
            Self::Remove(m) => format!("member remove {}  # {}", id(m), m.name),
            Self::MoveLeader(m) => format!("move-leader {}  # to {}", id(m), m.name),
            Self::StepDown(m) => format!("move-leader <another healthy voter>  # if {} is the leader", m.name),
            Self::UpdatePeer { member: m, to, .. } => {
                format!("member update {} --peer-urls={to}  # {}", id(m), m.name)
            }
        }
    }
}
