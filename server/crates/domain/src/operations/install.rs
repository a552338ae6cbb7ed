//! Parameters, defaults and validation for installing a cluster. The browser and the server both call `validate`.
//! `operations::kinds::install_cluster` plans the steps.

use crate::backups::continuous::is_continuous_backup_wanted;
use crate::clusters::{ConnectionMode, DEFAULT_UNIT, Scheme};
use crate::etcd::settings::check_raft_timing;
use crate::etcd::version::{Version, default_candidates};
use crate::hosts::HostFacts;
use crate::hosts::packages::shared_releases;
use crate::ids::HostId;
use crate::json_u64::JsonU64;
use crate::names;
use crate::problem::FieldError;
use serde::{Deserialize, Serialize};
use std::collections::HashSet;

/// The source of the etcd binaries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case", tag = "from")]
pub enum BinarySource {
    /// Each host downloads the archive from the download URL.
    #[default]
    Download,
    /// The console downloads and verifies the archive once, then uploads it to the hosts. For hosts without internet
    /// access.
    Push,
    /// The requested version is already on every host: in /usr/bin, or for a new member in the same directory as on
    /// the other members.
    Installed,
    /// Each host's package manager (apt, dnf) installs etcd and holds it at that version.
    Package,
}

impl BinarySource {
    /// Whether the binaries come from a release archive.
    pub fn uses_archive(&self) -> bool {
        matches!(self, Self::Download | Self::Push)
    }

    /// The releases that all `hosts` can get from this source. `None` if the download URL decides that.
    pub fn releases_on(&self, hosts: &[Option<&HostFacts>]) -> Option<Vec<Version>> {
        match self {
            Self::Download | Self::Push => None,
            Self::Package => Some(shared_releases(hosts.iter().map(|facts| (*facts)?.packages.as_ref()))),
            Self::Installed => {
                let mut versions = hosts.iter().map(|facts| (*facts)?.etcd.binary_version);
                let first = versions.next().flatten();
                Some(Vec::from_iter(
                    first.filter(|first| first.is_installable() && versions.all(|v| v == Some(*first))),
                ))
            }
        }
    }
}

/// The directory of etcd's binaries, for the console's installations and for distribution packages.
pub const BIN_DIR: &str = "/usr/bin";

/// The paths, unit name and user that a new member uses on its host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InstallLayout {
    pub data_dir: String,
    /// The directory of etcd, etcdctl and etcdutl.
    pub bin_dir: String,
    pub unit: String,
    /// The user that etcd runs as.
    pub user: String,
    /// The unit file and drop-ins that are copied from another member.
    pub unit_files: Vec<String>,
}

impl InstallLayout {
    /// Returns the standard paths and names, with the data in `data_dir`.
    pub fn new(data_dir: &str) -> Self {
        Self {
            data_dir: data_dir.into(),
            bin_dir: BIN_DIR.into(),
            unit: DEFAULT_UNIT.into(),
            user: "etcd".into(),
            unit_files: Vec::new(),
        }
    }
}

/// A new member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct InstallMember {
    /// ID of the registered host that will run the member.
    pub host: HostId,
    /// Member name; defaults to the host's name if empty. In an existing cluster with numbered members, the default is
    /// the next number, and a replacement on the same host keeps its name.
    #[serde(default)]
    pub name: String,
    /// The IP address for peers and clients; defaults to the host's address if empty.
    #[serde(default)]
    pub address: String,
}

/// Parameters of `install_cluster`. Only `name` and `members` are required.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct InstallParams {
    /// The cluster's name in the console.
    pub name: String,
    /// The initial members of the cluster.
    pub members: Vec<InstallMember>,
    /// etcd version. Default: the newest 3.5 patch release that the source of the binaries has. In `restore_new`, the
    /// newest patch release of the snapshot's minor version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub version: Option<Version>,
    /// Source of the binaries.
    #[serde(default)]
    pub source: BinarySource,
    /// Base download URL, with the upstream release layout; defaults to the console's setting if empty.
    #[serde(default)]
    pub download_url: String,
    /// Data directory.
    #[serde(default = "default_data_dir")]
    pub data_dir: String,
    /// Client port.
    #[serde(default = "default_client_port")]
    pub client_port: u16,
    /// Peer port.
    #[serde(default = "default_peer_port")]
    pub peer_port: u16,
    /// `initial-cluster-token`; generated if empty.
    #[serde(default)]
    pub token: String,
    /// URL scheme. `https` creates a CA for the cluster and requires certificates from peers and clients.
    /// Default: `https`. In `restore_new`, the scheme of the snapshot's cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub scheme: Option<Scheme>,
    /// Connection mode for the client ports.
    #[serde(default)]
    pub reach: ConnectionMode,
    /// `quota-backend-bytes`.
    #[serde(default = "default_quota")]
    pub quota: JsonU64,
    /// Retention of periodic auto-compaction in hours. 0 disables it, for example for Kubernetes, which runs its own
    /// compaction.
    #[serde(default = "default_compaction")]
    pub auto_compaction_hours: u32,
    /// `heartbeat-interval` in milliseconds.
    #[serde(default = "default_heartbeat")]
    pub heartbeat_millis: u32,
    /// `election-timeout` in milliseconds.
    #[serde(default = "default_election")]
    pub election_millis: u32,
    /// `snapshot-count`; the version's default if omitted.
    #[serde(default)]
    pub snapshot_count: Option<u32>,
    /// Create a schedule that takes a snapshot every day at 02:00 UTC. Default: true.
    #[serde(default = "enabled")]
    pub daily_backup: bool,
    /// Record every revision, unless the plan notes why continuous backup stays off. Default: the value of
    /// `daily_backup`, which is true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continuous_backup: Option<bool>,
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
}

pub(super) fn enabled() -> bool {
    true
}
fn default_data_dir() -> String {
    "/var/lib/etcd".into()
}
fn default_client_port() -> u16 {
    2379
}
fn default_peer_port() -> u16 {
    2380
}
fn default_quota() -> JsonU64 {
    JsonU64(2 << 30)
}
fn default_compaction() -> u32 {
    1
}
fn default_heartbeat() -> u32 {
    100
}
fn default_election() -> u32 {
    1000
}

impl InstallParams {
    /// Returns the default parameters for a cluster.
    pub fn new(name: impl Into<String>, members: Vec<InstallMember>) -> Self {
        Self {
            name: name.into(),
            members,
            version: None,
            source: BinarySource::default(),
            download_url: String::new(),
            data_dir: default_data_dir(),
            client_port: default_client_port(),
            peer_port: default_peer_port(),
            token: String::new(),
            scheme: None,
            reach: ConnectionMode::default(),
            quota: default_quota(),
            auto_compaction_hours: default_compaction(),
            heartbeat_millis: default_heartbeat(),
            election_millis: default_election(),
            snapshot_count: None,
            daily_backup: enabled(),
            continuous_backup: None,
            open_firewall: false,
            client_networks: Vec::new(),
            allow_selinux_enforcing: None,
        }
    }

    /// The version to install. A plan selects it if the caller did not.
    pub fn version(&self) -> Version {
        self.version.unwrap_or_else(|| default_candidates(None)[0])
    }

    pub fn continuous_backup(&self) -> bool {
        is_continuous_backup_wanted(self.continuous_backup, self.daily_backup)
    }

    pub fn scheme(&self) -> Scheme {
        self.scheme.unwrap_or(Scheme::Https)
    }

    /// Returns the errors that can be found without contacting a host.
    pub fn validate(&self) -> Vec<FieldError> {
        let mut errors = Vec::new();
        let mut check = |field: &str, result: Result<(), String>| {
            if let Err(message) = result {
                errors.push(FieldError { field: field.to_owned(), message });
            }
        };
        check("name", names::check_name(&self.name));
        check("members", check_members(&self.members));
        for (i, member) in self.members.iter().enumerate() {
            if !member.name.is_empty() {
                check(&format!("members.{i}.name"), names::check_name(&member.name));
            }
            if !member.address.is_empty() {
                check(&format!("members.{i}.address"), check_member_address(&member.address));
            }
        }
        check("version", check_version(self.version()));
        if !self.download_url.is_empty() {
            check("download_url", check_download_url(&self.download_url));
        }
        check("data_dir", names::check_data_dir(&self.data_dir));
        check("client_port", check_port(self.client_port));
        check("peer_port", check_port(self.peer_port));
        if self.client_port == self.peer_port {
            check("peer_port", Err("The peer port and the client port must differ".into()));
        }
        if !self.token.is_empty() {
            check("token", names::check_name(&self.token));
        }
        check("quota", check_range(self.quota.0, 16 << 20, 8 << 30, "16 MiB to 8 GiB (etcd recommends at most 8 GiB)"));
        check("auto_compaction_hours", check_range(self.auto_compaction_hours.into(), 0, 720, "0 (off) to 720 hours"));
        check("heartbeat_millis", check_range(self.heartbeat_millis.into(), 10, 5000, "10 to 5000 ms"));
        check("election_millis", check_range(self.election_millis.into(), 100, 50_000, "100 to 50000 ms"));
        check("election_millis", check_raft_timing(self.heartbeat_millis, self.election_millis));
        if let Some(count) = self.snapshot_count {
            check("snapshot_count", check_range(count.into(), 1000, 1_000_000, "1000 to 1000000 entries"));
        }
        errors
    }
}

pub(crate) fn check_members(members: &[InstallMember]) -> Result<(), String> {
    if members.is_empty() {
        return Err("Select at least one host; three are recommended".into());
    }
    if members.len() > 9 {
        return Err("Select at most 9 hosts".into());
    }
    let mut hosts = HashSet::new();
    if members.iter().any(|m| !hosts.insert(&m.host)) {
        return Err("The same host is selected twice".into());
    }
    let first_duplicate = |values: Vec<&str>| {
        let mut seen = HashSet::new();
        values.into_iter().find(|v| !v.is_empty() && !seen.insert(*v)).map(str::to_owned)
    };
    if let Some(name) = first_duplicate(members.iter().map(|m| m.name.as_str()).collect()) {
        return Err(format!("Two members are named {name}"));
    }
    if let Some(address) = first_duplicate(members.iter().map(|m| m.address.as_str()).collect()) {
        return Err(format!("Two members have the address {address}"));
    }
    Ok(())
}

/// Requires an IP address, because etcd cannot listen on a host name. Rejects wildcard and loopback addresses, which
/// peers cannot use.
pub(crate) fn check_member_address(address: &str) -> Result<(), String> {
    match address.parse::<std::net::IpAddr>() {
        Ok(ip) if ip.is_unspecified() || ip.is_loopback() => {
            Err("Peers cannot reach this address; enter the address that the other hosts use".into())
        }
        Ok(_) => Ok(()),
        Err(_) => Err("etcd listens on IP addresses only; enter an address such as 10.0.0.11".into()),
    }
}

fn check_version(version: Version) -> Result<(), String> {
    if version.is_installable() {
        Ok(())
    } else {
        Err(format!("The console cannot install etcd {version}; use 3.5 or a later 3.x release"))
    }
}

/// Checks that a base download URL uses http or https and contains no credentials or unsafe characters.
pub fn check_download_url(url: &str) -> Result<(), String> {
    let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"));
    let has_safe_chars = url.chars().all(|c| c.is_ascii_alphanumeric() || ":/._-~%[]@".contains(c));
    match rest {
        Some(rest) if has_safe_chars && !rest.is_empty() && !rest.contains('@') && url.len() <= 300 => Ok(()),
        Some(rest) if rest.contains('@') => Err("Remove the user and password from the URL".into()),
        _ => Err("Enter an http or https URL, such as https://mirror.example.net/etcd".into()),
    }
}

pub(crate) fn check_port(port: u16) -> Result<(), String> {
    if port >= 1024 { Ok(()) } else { Err("Use a port from 1024 to 65535; etcd does not run as root".into()) }
}

pub(crate) fn check_range(value: u64, min: u64, max: u64, description: &str) -> Result<(), String> {
    if (min..=max).contains(&value) { Ok(()) } else { Err(format!("Use {description}")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(n: u8) -> InstallMember {
        InstallMember { host: HostId::from_random([n; 10]), name: format!("lab{n}"), address: format!("10.77.0.1{n}") }
    }

    fn error_fields(params: &InstallParams) -> Vec<String> {
        params.validate().into_iter().map(|e| e.field).collect()
    }

    #[test]
    fn install_defaults_are_valid() {
        let params = InstallParams::new("demo", vec![member(1), member(2), member(3)]);
        assert_eq!(params.validate(), []);
        assert_eq!((params.client_port, params.peer_port), (2379, 2380));
    }

    #[test]
    fn required_parameters_give_tls_a_daily_snapshot_and_the_latest_patch_release() {
        let params: InstallParams = serde_json::from_str(r#"{"name":"demo","members":[]}"#).expect("defaults");
        assert_eq!(params, InstallParams::new("demo", Vec::new()));
        assert_eq!((params.scheme(), params.daily_backup), (Scheme::Https, true));
        assert_eq!(Some(params.version()), Version::new(3, 5, 0).latest_patch());
    }

    #[test]
    fn a_declined_default_survives_the_round_trip_from_the_plan_to_the_start() {
        let params =
            InstallParams { scheme: Some(Scheme::Http), daily_backup: false, ..InstallParams::new("a", vec![]) };
        assert_eq!(serde_json::from_value::<InstallParams>(serde_json::json!(params)).expect("valid"), params);
    }

    #[test]
    fn installed_binaries_are_a_source_only_if_all_hosts_have_the_same_release() {
        let with = |patch| {
            let mut facts = crate::fixtures::host_facts();
            facts.etcd.binary_version = Some(Version::new(3, 5, patch));
            facts
        };
        let (a, b) = (with(21), with(30));
        assert_eq!(BinarySource::Installed.releases_on(&[Some(&a), Some(&a)]), Some(vec![Version::new(3, 5, 21)]));
        assert_eq!(BinarySource::Installed.releases_on(&[Some(&a), Some(&b)]), Some(vec![]));
        assert_eq!(BinarySource::Installed.releases_on(&[Some(&a), None]), Some(vec![]));
        assert_eq!(BinarySource::Push.releases_on(&[Some(&a)]), None);
    }

    #[test]
    fn install_request_needs_only_name_and_members() {
        let json = r#"{"name":"demo","members":[{"host":"h-abc"}]}"#;
        let params: InstallParams = serde_json::from_str(json).expect("defaults");
        assert_eq!(params.data_dir, "/var/lib/etcd");
        assert!(serde_json::from_str::<InstallParams>(r#"{"name":"demo"}"#).is_err());
        assert!(serde_json::from_str::<InstallParams>(r#"{"name":"d","members":[],"x":1}"#).is_err());
    }

    #[test]
    fn install_validation_reports_each_invalid_field() {
        let mut params = InstallParams::new("a b", vec![member(1), member(1)]);
        params.data_dir = "/etc".into();
        params.peer_port = params.client_port;
        params.election_millis = 120;
        params.download_url = "ftp://x".into();
        params.members[0].address = "localhost".into();
        assert_eq!(
            error_fields(&params),
            ["name", "members", "members.0.address", "download_url", "data_dir", "peer_port", "election_millis"]
        );
    }
}
