//! A change to a cluster's record in the inventory.

use super::{Action, Effect};
use quorate_domain::SecretId;
use quorate_domain::clusters::{ClusterMemberRecord, Scheme};
use quorate_domain::etcd::version::Version;
use quorate_domain::json_u64::JsonU64;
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
        ];
        format!("update the inventory: {}", changes.into_iter().flatten().collect::<Vec<_>>().join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn deserializes_effects_from_release_0_1_0() {
        for (stored, action) in [
            (json!({"record_members": {"members": []}}), ClusterUpdate::members(Vec::new())),
            (json!({"record_quota": {"quota": "7"}}), ClusterUpdate::quota(JsonU64(7))),
            (json!({"record_token": {"token": "t"}}), ClusterUpdate::token("t")),
        ] {
            assert_eq!(serde_json::from_value::<Effect>(stored).expect("an effect"), action.effect);
        }
    }
}
