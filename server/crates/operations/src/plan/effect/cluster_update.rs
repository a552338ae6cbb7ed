//! A change to a cluster's record in the inventory.

use super::{Action, Effect};
use quorate_domain::clusters::{ClusterMemberRecord, Scheme};
use quorate_domain::etcd::restored_auth::AuthState;
use quorate_domain::etcd::version::Version;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{SecretId, SnapshotId};
use serde::{Deserialize, Serialize};

/// The properties to replace; the others keep their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterUpdate {
    /// All expected members, in order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<Vec<ClusterMemberRecord>>,
    /// The backend quota in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<JsonU64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scheme: Option<Scheme>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<SecretId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<Version>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth_state: Option<AuthState>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored: Option<Box<RestoredData>>,
}

/// The data that has replaced a cluster's data. Without a snapshot or a reverted restore, it came from a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredData {
    /// The operation's token.
    pub token: String,
    pub snapshot: Option<SnapshotId>,
    /// The token of the restore that was reverted.
    pub reverted: Option<String>,
    /// Whether the operation is a quorum recovery.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_recovery: bool,
}

impl ClusterUpdate {
    pub fn members(members: Vec<ClusterMemberRecord>) -> Action {
        Effect::UpdateCluster(Self { members: Some(members), ..Self::default() }).into()
    }

    pub fn quota(quota: JsonU64) -> Action {
        Effect::UpdateCluster(Self { quota: Some(quota), ..Self::default() }).into()
    }

    pub fn token(token: &str) -> Action {
        Effect::UpdateCluster(Self { token: Some(token.to_owned()), ..Self::default() }).into()
    }

    pub fn version(version: Version) -> Action {
        Effect::UpdateCluster(Self { version: Some(version), ..Self::default() }).into()
    }

    pub fn auth_state(state: AuthState) -> Action {
        Effect::UpdateCluster(Self { auth_state: Some(state), ..Self::default() }).into()
    }

    pub fn restored(cluster_token: &str, data: RestoredData) -> Action {
        let (token, restored) = (Some(cluster_token.to_owned()), Some(Box::new(data)));
        Effect::UpdateCluster(Self { token, restored, ..Self::default() }).into()
    }

    pub fn summary(&self) -> String {
        let names =
            |members: &Vec<ClusterMemberRecord>| members.iter().map(|m| m.name.as_str()).collect::<Vec<_>>().join(", ");
        let changes = [
            self.members.as_ref().map(|members| format!("members {}", names(members))),
            self.quota.map(|quota| format!("quota {} bytes", quota.0)),
            self.token.as_ref().map(|token| format!("token {token}")),
            self.scheme.map(|scheme| if scheme == Scheme::Https { "TLS on" } else { "TLS off" }.to_owned()),
            self.access.as_ref().map(|access| format!("credentials {access}")),
            self.version.map(|version| format!("etcd {version}")),
            self.auth_state
                .map(|state| format!("authentication {}", if state == AuthState::Enabled { "on" } else { "off" })),
        ];
        format!("update the inventory: {}", changes.into_iter().flatten().collect::<Vec<_>>().join("; "))
    }
}
