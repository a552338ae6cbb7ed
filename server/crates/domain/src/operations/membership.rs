//! Parameters of membership and settings operations. Only the cluster and the affected members are required, and a plan
//! returns the parameters with all defaults filled in. `quorum` decides whether a change is safe, and
//! `operations::kinds` plans the steps.

mod urls;

pub use urls::{MemberUrls, UpdateUrlsParams, listen_urls};

use crate::etcd::settings::{self, check_raft_timing};
use crate::etcd::version::Version;
use crate::ids::{ClusterId, HostId, MemberId};
use crate::json_u64::JsonU64;
use crate::names;
use crate::operations::install::{BinarySource, InstallMember, check_download_url, check_members, check_range};
use crate::problem::FieldError;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Parameters of `add_member`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AddMemberParams {
    /// ID of the cluster to add members to.
    pub cluster: ClusterId,
    /// The new members, added one at a time in this order.
    pub members: Vec<InstallMember>,
    /// Source of the binaries. If omitted: the package if the other members use it and the host offers that version,
    /// otherwise binaries of that version already on the host, otherwise a download, otherwise an upload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub source: Option<BinarySource>,
    /// Base download URL; defaults to the console's setting if empty.
    #[serde(default)]
    pub download_url: String,
    /// Open the etcd ports in firewalld or ufw: the peer port to the members, and the client port also to the console
    /// and to `client_networks`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub open_firewall: bool,
    /// Addresses and networks of the clients, such as `10.0.4.0/24`. Requires `open_firewall`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub client_networks: Vec<String>,
    /// Accept a host on which SELinux is enforcing. Default: true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allow_selinux_enforcing: Option<bool>,
    /// Accept a host that lacks the mount of the other members' data. The data then goes to the disk below that path.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_missing_disk: bool,
    /// Keep the new members as learners instead of promoting them.
    #[serde(default)]
    pub leave_as_learner: bool,
    /// Restart the other members afterwards, one at a time. This is optional, because their updated configuration takes
    /// effect only if they lose their data.
    #[serde(default)]
    pub restart_others: bool,
    /// Unique name for the files that the operation saves on hosts for a rollback; generated if empty.
    #[serde(default)]
    pub token: String,
}

/// Parameters of `remove_member`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RemoveMemberParams {
    /// ID of the member's cluster.
    pub cluster: ClusterId,
    /// The member to remove.
    pub member: MemberId,
    /// Do not wait until Patroni has learned of a member that stays.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_patroni_wait: bool,
    /// Unique name for the files and data that the operation saves on hosts; generated if empty.
    #[serde(default)]
    pub token: String,
}

/// Parameters of `shrink_cluster`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ShrinkParams {
    /// ID of the cluster to shrink.
    pub cluster: ClusterId,
    /// Number of voters to keep; 0 for the next lower odd number.
    #[serde(default)]
    pub voters: u32,
    /// Do not wait until Patroni has learned of a member that stays.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_patroni_wait: bool,
    /// Unique name for the files and data that the operation saves on hosts; generated if empty.
    #[serde(default)]
    pub token: String,
}

/// Parameters of `replace_member`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ReplaceMemberParams {
    /// ID of the failed member's cluster.
    pub cluster: ClusterId,
    /// The failed member.
    pub member: MemberId,
    /// The host and name of the new member.
    pub replacement: InstallMember,
    /// Source of the binaries. If omitted: the package if the other members use it and the host offers that version,
    /// otherwise binaries of that version already on the host, otherwise a download, otherwise an upload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub source: Option<BinarySource>,
    /// Base download URL; defaults to the console's setting if empty.
    #[serde(default)]
    pub download_url: String,
    /// Open the etcd ports in firewalld or ufw: the peer port to the members, and the client port also to the console
    /// and to `client_networks`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub open_firewall: bool,
    /// Addresses and networks of the clients, such as `10.0.4.0/24`. Requires `open_firewall`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub client_networks: Vec<String>,
    /// Accept a host on which SELinux is enforcing. Default: true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allow_selinux_enforcing: Option<bool>,
    /// Accept a host that lacks the mount of the other members' data. The data then goes to the disk below that path.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_missing_disk: bool,
    /// Unique name for the files and data that the operation saves on hosts; generated if empty.
    #[serde(default)]
    pub token: String,
}

/// Parameters of `promote_member` and `move_leader`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MemberParams {
    /// ID of the member's cluster.
    pub cluster: ClusterId,
    /// The learner to promote, or the voter to transfer leadership to. For `move_leader`, the console selects a voter
    /// if this is omitted.
    #[serde(default)]
    pub member: Option<MemberId>,
}

/// Parameters of `rolling_restart`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RestartParams {
    /// ID of the cluster whose members are restarted.
    pub cluster: ClusterId,
    /// The members to restart; empty for all members.
    #[serde(default)]
    pub members: Vec<MemberId>,
}

/// Parameters of `start_members`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct StartParams {
    /// ID of the cluster whose members are started.
    pub cluster: ClusterId,
    /// Names of the members to start; empty for every stopped member that can start.
    #[serde(default)]
    pub members: Vec<String>,
}

/// The settings that `edit_settings` changes. Omitted settings are unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ClusterSettings {
    /// `quota-backend-bytes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<JsonU64>,
    /// Retention of periodic auto-compaction in hours; 0 disables it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_compaction_hours: Option<u32>,
    /// `heartbeat-interval` in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heartbeat_millis: Option<u32>,
    /// `election-timeout` in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub election_millis: Option<u32>,
    /// `snapshot-count`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_count: Option<u32>,
    /// `log-level`: debug, info, warn, error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_level: Option<String>,
    /// Any other settings of the cluster's etcd version, by flag name and in flag syntax: `{"max-request-bytes":
    /// "10485760"}`. An empty value removes the setting.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub flags: BTreeMap<String, String>,
}

impl ClusterSettings {
    /// Returns the errors that can be found without contacting the cluster.
    pub fn validate(&self) -> Vec<FieldError> {
        let mut errors = Vec::new();
        let mut check = |field: &str, result: Result<(), String>| {
            if let Err(message) = result {
                errors.push(FieldError { field: field.to_owned(), message });
            }
        };
        let mut check_number = |field: &str, value: Option<u64>, min, max, description: &str| {
            check(field, value.map_or(Ok(()), |value| check_range(value, min, max, description)));
        };
        check_number(
            "quota",
            self.quota.map(|q| q.0),
            16 << 20,
            8 << 30,
            "16 MiB to 8 GiB (etcd recommends at most 8 GiB)",
        );
        check_number(
            "auto_compaction_hours",
            self.auto_compaction_hours.map(u64::from),
            0,
            720,
            "0 (off) to 720 hours",
        );
        check_number("heartbeat_millis", self.heartbeat_millis.map(u64::from), 10, 5000, "10 to 5000 ms");
        check_number("election_millis", self.election_millis.map(u64::from), 100, 50_000, "100 to 50000 ms");
        check_number("snapshot_count", self.snapshot_count.map(u64::from), 1000, 1_000_000, "1000 to 1000000 entries");
        if let (Some(heartbeat), Some(election)) = (self.heartbeat_millis, self.election_millis) {
            check("election_millis", check_raft_timing(heartbeat, election));
        }
        let log_levels = ["debug", "info", "warn", "error"];
        let is_valid_level =
            self.log_level.as_deref().is_none_or(|is_valid_level| log_levels.contains(&is_valid_level));
        check("log_level", if is_valid_level { Ok(()) } else { Err(format!("Use one of {}", log_levels.join(", "))) });
        for (name, _) in self.dedicated_field_settings().into_iter().filter(|(name, _)| self.flags.contains_key(*name))
        {
            check("flags", Err(format!("{name} is given twice. Remove one of the values")));
        }
        if *self == Self::default() {
            check("settings", Err("Change at least one setting".into()));
        }
        errors
    }

    /// If only the heartbeat interval or only the election timeout changes, checks the new value against the member's
    /// `current` value of the other setting. etcd does not start with an invalid pair.
    pub fn check_raft_timing_for(&self, member: &str, current: &BTreeMap<String, String>) -> Result<(), FieldError> {
        // A missing setting has etcd's default value.
        let current_or =
            |key: &str, default: u32| current.get(key).and_then(|value| value.parse().ok()).unwrap_or(default);
        let heartbeat = self.heartbeat_millis.unwrap_or_else(|| current_or("heartbeat-interval", 100));
        let election = self.election_millis.unwrap_or_else(|| current_or("election-timeout", 1000));
        let (field, bound, unchanged) = match (self.heartbeat_millis, self.election_millis) {
            (Some(_), None) => {
                ("heartbeat_millis", format!("at most {}", election / 5), format!("an election timeout of {election}"))
            }
            (None, Some(_)) => {
                let min = heartbeat.saturating_mul(5);
                ("election_millis", format!("at least {min}"), format!("a heartbeat interval of {heartbeat}"))
            }
            _ => return Ok(()),
        };
        check_raft_timing(heartbeat, election).map_err(|error| FieldError {
            field: field.to_owned(),
            message: format!("Use {bound} ms, or change both settings: {member} has {unchanged} ms, and {error}"),
        })
    }

    /// The settings to change, by etcd's flag names. `None` removes a setting.
    pub fn changes(&self) -> Vec<(&str, Option<String>)> {
        let mut changes: Vec<_> =
            self.dedicated_field_settings().into_iter().map(|(name, value)| (name, Some(value))).collect();
        changes
            .extend(self.flags.iter().map(|(name, value)| (name.as_str(), (!value.is_empty()).then(|| value.clone()))));
        changes
    }

    /// Validates [`Self::flags`] for a cluster that runs `version`.
    pub fn check_flags(&self, version: Version) -> Vec<FieldError> {
        let problems = self.flags.iter().filter_map(|(name, value)| settings::check(name, value, version).err());
        problems.map(|message| FieldError { field: "flags".into(), message }).collect()
    }

    /// Returns the settings that have a dedicated field, by flag name.
    fn dedicated_field_settings(&self) -> Vec<(&'static str, String)> {
        let number = |key, value: Option<u64>| value.map(|n| (key, n.to_string()));
        let text = |key, value: Option<&str>| value.map(|t| (key, t.to_owned()));
        // A retention of 0 disables auto-compaction in any mode.
        let hours = self.auto_compaction_hours.map(|h| if h == 0 { "0".to_owned() } else { format!("{h}h") });
        [
            number("quota-backend-bytes", self.quota.map(|q| q.0)),
            text("auto-compaction-mode", hours.as_ref().map(|_| "periodic")),
            text("auto-compaction-retention", hours.as_deref()),
            number("heartbeat-interval", self.heartbeat_millis.map(u64::from)),
            number("election-timeout", self.election_millis.map(u64::from)),
            number("snapshot-count", self.snapshot_count.map(u64::from)),
            text("log-level", self.log_level.as_deref()),
        ]
        .into_iter()
        .flatten()
        .collect()
    }
}

/// Parameters of `edit_settings`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct SettingsParams {
    /// ID of the cluster whose settings are changed.
    pub cluster: ClusterId,
    /// The settings to change.
    pub settings: ClusterSettings,
    /// Set the quota even if a member's database has already reached it, so that etcd rejects writes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_low_quota: bool,
    /// Unique name for the files that the operation saves on hosts; generated if empty.
    #[serde(default)]
    pub token: String,
}

/// Parameters of `repair_drift`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RepairParams {
    /// ID of the cluster to repair.
    pub cluster: ClusterId,
    /// The members to repair; empty for all members.
    #[serde(default)]
    pub members: Vec<MemberId>,
    /// Unique name for the files that the operation saves on hosts; generated if empty.
    #[serde(default)]
    pub token: String,
}

/// Parameters of `uninstall_cluster`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct UninstallParams {
    /// ID of the cluster to uninstall.
    pub cluster: ClusterId,
    /// Unique name for the data that the operation moves aside on hosts; generated if empty.
    #[serde(default)]
    pub token: String,
}

/// Returns the errors in new members that can be found without contacting their hosts.
pub fn check_new_members(members: &[InstallMember], download_url: &str) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let mut check = |field: String, result: Result<(), String>| {
        if let Err(message) = result {
            errors.push(FieldError { field, message });
        }
    };
    check("members".into(), check_members(members));
    for (i, member) in members.iter().enumerate() {
        if !member.name.is_empty() {
            check(format!("members.{i}.name"), names::check_name(&member.name));
        }
        if !member.address.is_empty() {
            check(format!("members.{i}.address"), crate::operations::install::check_member_address(&member.address));
        }
    }
    if !download_url.is_empty() {
        check("download_url".into(), check_download_url(download_url));
    }
    errors
}

impl AddMemberParams {
    /// Returns the default parameters for one new member on each of `hosts`.
    pub fn new(cluster: ClusterId, hosts: impl IntoIterator<Item = HostId>) -> Self {
        let member = |host| InstallMember { host, name: String::new(), address: String::new() };
        Self {
            cluster,
            members: hosts.into_iter().map(member).collect(),
            source: None,
            download_url: String::new(),
            open_firewall: false,
            client_networks: Vec::new(),
            allow_selinux_enforcing: None,
            accept_missing_disk: false,
            leave_as_learner: false,
            restart_others: false,
            token: String::new(),
        }
    }

    /// Returns the errors that can be found without contacting the hosts.
    pub fn validate(&self) -> Vec<FieldError> {
        let mut errors = check_new_members(&self.members, &self.download_url);
        // The quorum rules allow only one learner at a time, so the second member could never be added.
        if self.leave_as_learner && self.members.len() > 1 {
            errors.push(FieldError {
                field: "members".into(),
                message: "Select one host, or add the members as voters: a cluster can have only one learner at a time"
                    .into(),
            });
        }
        errors
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_validated_and_mapped_to_etcd_flags() {
        assert_eq!(ClusterSettings::default().validate()[0].field, "settings");
        let invalid =
            ClusterSettings { quota: Some(JsonU64(1)), log_level: Some("loud".into()), ..ClusterSettings::default() };
        let fields: Vec<String> = invalid.validate().into_iter().map(|e| e.field).collect();
        assert_eq!(fields, ["quota", "log_level"]);
        let valid =
            ClusterSettings { auto_compaction_hours: Some(0), snapshot_count: Some(5000), ..Default::default() };
        assert_eq!(valid.validate(), []);
        let keys: Vec<&str> = valid.changes().into_iter().map(|(key, _)| key).collect();
        assert_eq!(keys, ["auto-compaction-mode", "auto-compaction-retention", "snapshot-count"]);
    }

    #[test]
    fn rejects_an_election_timeout_under_five_heartbeats() {
        let timing_settings = |heartbeat, election| ClusterSettings {
            heartbeat_millis: heartbeat,
            election_millis: election,
            ..ClusterSettings::default()
        };
        let error_count = |heartbeat, election| timing_settings(Some(heartbeat), Some(election)).validate().len();
        assert_eq!((error_count(500, 2499), error_count(500, 2500), error_count(10, 50_001)), (1, 0, 1));
        let error_field = |settings: &ClusterSettings, current: &[(&str, &str)]| {
            let current = current.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            settings.check_raft_timing_for("lab1", &current).err().map(|e| e.field)
        };
        let (heartbeat_field, election_field) =
            (Some("heartbeat_millis".to_owned()), Some("election_millis".to_owned()));
        // The defaults are 100 ms and 1000 ms.
        assert_eq!(
            (error_field(&timing_settings(None, Some(499)), &[]), error_field(&timing_settings(None, Some(500)), &[])),
            (election_field.clone(), None)
        );
        assert_eq!(
            (error_field(&timing_settings(Some(201), None), &[]), error_field(&timing_settings(Some(200), None), &[])),
            (heartbeat_field, None)
        );
        let slow = &[("heartbeat-interval", "500"), ("election-timeout", "5000")];
        assert_eq!(
            (
                error_field(&timing_settings(None, Some(2000)), slow),
                error_field(&timing_settings(Some(1000), None), slow)
            ),
            (election_field, None)
        );
        assert_eq!(
            error_field(&timing_settings(Some(1000), Some(5000)), &[]),
            None,
            "the current values are ignored if both settings change"
        );
    }

    #[test]
    fn invalid_new_members_are_reported_per_field() {
        let member = |name: &str, address: &str| InstallMember {
            host: HostId::from_random([1; 10]),
            name: name.into(),
            address: address.into(),
        };
        let fields = |members: &[InstallMember], url: &str| {
            check_new_members(members, url).into_iter().map(|e| e.field).collect::<Vec<_>>()
        };
        assert!(fields(&[member("lab4", "10.77.0.14")], "").is_empty());
        assert_eq!(fields(&[], "ftp://x"), ["members", "download_url"]);
        assert_eq!(fields(&[member("a b", "localhost")], ""), ["members.0.name", "members.0.address"]);
    }

    #[test]
    fn only_one_new_member_can_remain_a_learner() {
        let errors = |hosts: u8, leave_as_learner| {
            let hosts = (1..=hosts).map(|n| HostId::from_random([n; 10]));
            let params = AddMemberParams::new(ClusterId::from_random([9; 10]), hosts);
            AddMemberParams { leave_as_learner, ..params }.validate()
        };
        assert_eq!((errors(1, true), errors(2, false)), (Vec::new(), Vec::new()));
        let refused = errors(2, true);
        assert!(refused.len() == 1 && refused[0].field == "members", "{refused:?}");
    }
}
