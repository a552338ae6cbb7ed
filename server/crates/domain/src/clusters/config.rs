//! Configuration drift: the files on a cluster's hosts, and how they differ from the expected configuration.

use crate::diff::DiffLine;
use crate::etcd::settings::{default_compaction_mode, default_value};
use crate::etcd::version::Version;
use crate::ids::{HostId, MemberId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A file on a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = SeenFile))]
pub struct ObservedFile {
    /// Path of the file on the host.
    pub path: String,
    /// `owner:group mode`; empty if it could not be read.
    pub ownership: String,
    /// Content of the file on the host.
    pub text: String,
    /// The changes that a repair would make; empty if the file has no drift.
    pub diff: Vec<DiffLine>,
}

/// A difference from the expected configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Drift {
    /// A setting name, or `unit`, `drop-in`, `owner`, `enabled` or `version`.
    #[serde(rename = "what")]
    pub subject: String,
    /// The actual value; empty if absent.
    pub found: String,
    /// The expected value.
    pub expected: String,
    /// Whether the `repair_drift` operation can repair it.
    pub repairable: bool,
}

/// The configuration of one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MemberConfig {
    /// etcd member ID.
    pub id: MemberId,
    /// Member name.
    pub name: String,
    /// The member's host.
    pub host: Option<HostId>,
    /// Why the configuration could not be read; empty on success.
    pub problem: String,
    /// Why the console cannot manage this member's service or files; empty if it can manage both.
    #[serde(default)]
    #[serde(rename = "not_here")]
    pub unmanaged_reason: String,
    /// The configuration file or environment files, the unit and its drop-ins. The values of private variables are
    /// hidden.
    pub files: Vec<ObservedFile>,
    /// Settings in the unit that etcd ignores because it is started with `--config-file`.
    #[serde(rename = "dead")]
    pub ignored_settings: Vec<String>,
    /// Differences from the expected configuration; empty if there are none.
    pub drift: Vec<Drift>,
    /// The settings that the files set, by flag name. Private values are hidden.
    #[serde(default)]
    pub settings: BTreeMap<String, ConfiguredSetting>,
    /// The settings that wait for a restart.
    #[serde(default)]
    pub pending: PendingSettings,
}

/// A setting in a member's files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConfiguredSetting {
    /// The value, in flag syntax.
    pub value: String,
    /// The path of the file that sets it.
    pub file: String,
    /// Whether that file is etcd's YAML file, which has other defaults than the flags.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_yaml: bool,
}

impl MemberConfig {
    /// The value that the member's next start uses.
    pub fn value_or_default(&self, name: &str, version: Option<Version>) -> Option<&str> {
        let is_yaml = self.settings.values().any(|setting| setting.in_yaml);
        match (self.settings.get(name), name) {
            (Some(setting), _) => Some(&setting.value),
            (None, "auto-compaction-mode") => {
                Some(default_compaction_mode(is_yaml, version?)).filter(|mode| !mode.is_empty())
            }
            (None, _) => default_value(name, version?),
        }
    }
}

/// The differences between a member's files and its running process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PendingSettings {
    /// The settings that the next start changes.
    pub names: Vec<String>,
    /// The values that the process has for those settings. A setting is missing if the process uses the default.
    /// Private values are hidden.
    #[serde(default)]
    pub running: BTreeMap<String, String>,
    /// Whether other settings may change too. etcd reports only some of the settings that it read from a YAML file.
    pub incomplete: bool,
}

/// Whether members can have different values for a setting. That includes paths, such as certificates that are named
/// after their host, and the bootstrap method, which differs for a member that joined later.
pub fn is_member_specific(name: &str) -> bool {
    ["name", "initial-cluster", "initial-cluster-state"].contains(&name)
        || name.starts_with("discovery")
        || ["-urls", "-dir", "-file"].iter().any(|suffix| name.ends_with(suffix))
}
