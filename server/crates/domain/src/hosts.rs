//! Hosts, their trust state and their facts. Facts are probe results as of `taken_at`, and `preflight` evaluates them.
//! No type here can contain a password.

pub mod ca;
pub mod list;
pub mod packages;
pub mod ssh_key;

use crate::etcd::conf::{
    FENCE_DROP_IN, LOCAL_UNIT_PATH, MOUNTS_DROP_IN, OLD_DISK_DROP_IN, OVERRIDE_DROP_IN, UNIT, UNIT_PATH,
};
use crate::etcd::version::{Arch, Version};
use crate::ids::{ClusterId, HostCaId, HostId, OperationId, SshKeyId};
use crate::json_u64::JsonU64;
use crate::time::Timestamp;
use packages::Packages;
use serde::{Deserialize, Serialize};

/// The data directory that is checked on a host unless an installation specifies another.
pub const DEFAULT_DATA_DIR: &str = "/var/lib/etcd";
/// The client and peer ports that are checked on a host by default.
pub const DEFAULT_PORTS: [u16; 2] = [2379, 2380];

/// How the SSH login becomes root.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Elevation {
    /// The login is root.
    #[default]
    Root,
    /// `sudo` without a password.
    Sudo,
    /// `sudo` with a password that is stored encrypted.
    SudoPassword,
}

/// A host key, as presented on the first connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HostKey {
    /// `ssh-ed25519`, `ecdsa-sha2-nistp256`, `rsa-sha2-512` …
    pub algorithm: String,
    /// `SHA256:…` as `ssh-keygen -l` prints it.
    pub fingerprint: String,
    /// The public key line `algorithm base64`, for known_hosts.
    pub public_key: String,
}

/// The trust state of a host key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case", tag = "state", from = "FlatTrust")]
pub enum Trust {
    /// The host keys await verification.
    Waiting {
        /// The keys that the host presented; empty until the host has been reached.
        offered: Vec<HostKey>,
    },
    /// A user trusted these keys, or a CA that signed one of them.
    Trusted {
        /// The pinned keys. With a CA, the keys that the host last presented, which can change.
        keys: Vec<HostKey>,
        /// The CA whose certificate the host must present; null if the keys are pinned.
        #[serde(default)]
        ca: Option<HostCaId>,
    },
    /// The host key differs from the pinned key. Connections are blocked until a user resolves the mismatch.
    Changed {
        /// The pinned keys.
        pinned: Vec<HostKey>,
        /// The keys that the host now presents.
        offered: Vec<HostKey>,
    },
}

/// A flat form of `Trust` for deserialization. serde buffers the input of tagged enums and compiles that code again for
/// each inner type, which adds 8 KiB of WebAssembly each time.
#[derive(Deserialize)]
struct FlatTrust {
    state: TrustState,
    #[serde(default)]
    keys: Vec<HostKey>,
    #[serde(default)]
    ca: Option<HostCaId>,
    #[serde(default)]
    pinned: Vec<HostKey>,
    #[serde(default)]
    offered: Vec<HostKey>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum TrustState {
    Waiting,
    Trusted,
    Changed,
}

impl From<FlatTrust> for Trust {
    fn from(flat: FlatTrust) -> Self {
        match flat.state {
            TrustState::Waiting => Self::Waiting { offered: flat.offered },
            TrustState::Trusted => Self::Trusted { keys: flat.keys, ca: flat.ca },
            TrustState::Changed => Self::Changed { pinned: flat.pinned, offered: flat.offered },
        }
    }
}

/// The result of the last connection to a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case", tag = "state", from = "FlatContact")]
pub enum Contact {
    /// No connection has been attempted.
    Never,
    /// The connection succeeded.
    Ok {
        /// Time of the connection.
        at: Timestamp,
    },
    /// The connection failed.
    Failed {
        /// Time of the attempt.
        at: Timestamp,
        /// The cause and the suggested fix.
        reason: String,
    },
}

/// A flat form of `Contact` for deserialization, which keeps the WebAssembly small (see `FlatTrust`).
#[derive(Deserialize)]
struct FlatContact {
    state: ContactState,
    #[serde(default)]
    at: Timestamp,
    #[serde(default)]
    reason: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum ContactState {
    Never,
    Ok,
    Failed,
}

impl From<FlatContact> for Contact {
    fn from(flat: FlatContact) -> Self {
        match flat.state {
            ContactState::Never => Self::Never,
            ContactState::Ok => Self::Ok { at: flat.at },
            ContactState::Failed => Self::Failed { at: flat.at, reason: flat.reason },
        }
    }
}

/// A registered host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HostSummary {
    /// Host ID, assigned by the console.
    pub id: HostId,
    /// Unique name in the console; defaults to the address.
    pub name: String,
    /// SSH address.
    pub address: String,
    /// SSH port.
    pub port: u16,
    /// SSH login name.
    pub user: String,
    /// The jump host; null for a direct connection.
    #[serde(default)]
    pub jump: Option<HostId>,
    /// The SSH key used to log in; null for the console's key.
    #[serde(default)]
    pub key: Option<SshKeyId>,
    /// Sorted `key=value` labels with unique keys.
    #[serde(default)]
    pub labels: Vec<String>,
    /// How the login becomes root.
    pub elevation: Elevation,
    /// Whether a sudo password is stored.
    pub has_password: bool,
    /// Trust state of the host key.
    pub trust: Trust,
    /// Result of the last connection.
    pub contact: Contact,
    /// Facts from the last successful check.
    pub facts: Option<HostFacts>,
    /// The first of `clusters`; null if the host has no member.
    pub cluster: Option<ClusterId>,
    /// The clusters that have a member on this host, oldest first.
    #[serde(default)]
    pub clusters: Vec<ClusterId>,
    /// An unfinished operation that locks this host, or one of the members on it.
    pub operation: Option<OperationId>,
    /// When the host was added.
    pub created_at: Timestamp,
}

impl HostSummary {
    /// Returns the SSH target as `user@address:port`.
    pub fn target(&self) -> String {
        format!("{}@{}:{}", self.user, crate::names::url_host(&self.address), self.port)
    }
}

/// Facts collected from a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HostFacts {
    /// Collection time.
    pub taken_at: Timestamp,
    /// `hostname`.
    pub hostname: String,
    /// PRETTY_NAME of /etc/os-release.
    pub os: String,
    /// `uname -m`.
    pub machine: String,
    /// The architecture as named in etcd releases; null if unsupported.
    pub arch: Option<Arch>,
    /// `uname -r`.
    pub kernel: String,
    /// Whether an installed update needs a reboot, by the conventions of Debian and RHEL.
    #[serde(default)]
    pub reboot_required: bool,
    /// systemd version; null if systemd is not PID 1.
    pub systemd: Option<u32>,
    /// Logical processors.
    pub cpus: u32,
    /// Memory in bytes.
    pub memory: JsonU64,
    /// `getenforce`, or `absent`.
    pub selinux: String,
    /// SELINUX= of /etc/selinux/config; empty when absent.
    pub selinux_config: String,
    /// Host clock minus console clock in milliseconds, corrected by half the round trip.
    pub clock_offset_millis: i64,
    /// Whether the login has root access, directly or through sudo.
    pub root: bool,
    /// Free bytes in the data directory's file system.
    pub data_free: JsonU64,
    /// Size of the data directory's file system in bytes; 0 if it is unknown.
    #[serde(default)]
    pub data_size: JsonU64,
    /// Free bytes in the file system of /usr/bin.
    pub bin_free: JsonU64,
    /// Whether `curl` is installed.
    pub curl: bool,
    /// Whether `tar` and `gzip` are installed.
    pub tar: bool,
    /// The existing etcd installation.
    pub etcd: EtcdFacts,
    /// etcd ports that already have a TCP listener, with the process name if known.
    pub ports_in_use: Vec<PortInUse>,
    /// The host's IP addresses, excluding loopback and link-local addresses.
    pub addresses: Vec<String>,
    /// Write latency of the data disk, if measured.
    pub disk: Option<DiskLatency>,
    /// etcd packages known to the package manager, if queried.
    #[serde(default)]
    pub packages: Option<Packages>,
}

/// The existing etcd installation on a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct EtcdFacts {
    /// Version of /usr/bin/etcd.
    pub binary_version: Option<Version>,
    /// Which of etcd, etcdctl, etcdutl are in /usr/bin, with the SHA-256 of each in hex.
    pub binaries: Vec<(String, String)>,
    /// ActiveState of etcd.service; null if the unit does not exist.
    pub unit_active: Option<String>,
    /// Whether the unit is enabled.
    pub unit_enabled: bool,
    /// LoadState of etcd.service from `systemctl show` (`loaded`, `masked`, `bad-setting` …); null if the unit does not
    /// exist.
    #[serde(default)]
    pub unit_load: Option<String>,
    /// FragmentPath of etcd.service, the unit file that systemd loads; null if there is none.
    #[serde(default)]
    pub unit_path: Option<String>,
    /// Drop-in files in etcd.service.d: DropInPaths, and files that will apply once the unit exists.
    #[serde(default)]
    pub unit_drop_ins: Vec<String>,
    /// Whether a process named etcd is running.
    pub running: bool,
    /// The user etcd exists.
    pub user_exists: bool,
    /// The data directory exists.
    pub data_dir_exists: bool,
    /// The data directory contains `member/` or a WAL. The console never overwrites this data.
    pub data_dir_has_member: bool,
    /// The data directory is a mount point.
    pub data_dir_is_mount: bool,
    /// /etc/etcd exists.
    pub conf_dir_exists: bool,
    /// Content of /etc/etcd/etcd.conf, at most 64 KiB.
    pub conf: Option<String>,
    /// Content of /usr/lib/systemd/system/etcd.service, at most 64 KiB.
    pub unit: Option<String>,
    /// Content of /etc/systemd/system/etcd.service, at most 64 KiB. This file overrides `unit`.
    #[serde(default)]
    pub local_unit: Option<String>,
    /// Whether /usr/lib/systemd/system/etcd.service, and therefore the binaries, belong to a package.
    #[serde(default)]
    pub packaged: bool,
    /// Content of /etc/systemd/system/etcd.service.d/quorate.conf, at most 64 KiB.
    pub drop_in: Option<String>,
}

impl EtcdFacts {
    /// Whether a quorum recovery has blocked the unit from starting.
    pub fn is_fenced(&self) -> bool {
        self.unit_drop_ins.iter().any(|path| path.ends_with(FENCE_DROP_IN))
    }

    /// The drop-ins that the console wrote for the settings of a member. A new member on this host does not inherit them.
    pub fn member_drop_ins(&self) -> impl Iterator<Item = &str> {
        let paths = self.unit_drop_ins.iter().map(String::as_str);
        paths.filter(|path| {
            matches!(path.rsplit('/').next(), Some(MOUNTS_DROP_IN | OLD_DISK_DROP_IN | OVERRIDE_DROP_IN))
        })
    }

    /// Returns the path for the console's unit and that file's current content. The path is [`LOCAL_UNIT_PATH`] if that
    /// file exists or if a package has its own unit at [`UNIT_PATH`]; otherwise it is [`UNIT_PATH`].
    pub fn unit_file(&self) -> (&'static str, Option<&str>) {
        let is_console_unit = self.unit.as_deref() == Some(UNIT);
        if self.local_unit.is_some() || (self.packaged && !is_console_unit) {
            (LOCAL_UNIT_PATH, self.local_unit.as_deref())
        } else {
            (UNIT_PATH, self.unit.as_deref())
        }
    }
}

/// A listening port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PortInUse {
    /// TCP port number.
    pub port: u16,
    /// Process name, if known.
    pub process: Option<String>,
}

/// Latency of 50 synchronous (dsync) writes of 2 KiB, similar to etcd's WAL writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DiskLatency {
    /// Mean latency in microseconds.
    pub mean_micros: u32,
    /// Maximum latency in microseconds.
    pub max_micros: u32,
    /// Number of writes.
    pub writes: u32,
    /// The directory whose file system was measured.
    #[serde(default = "default_data_dir")]
    pub dir: String,
}

fn default_data_dir() -> String {
    DEFAULT_DATA_DIR.into()
}

impl DiskLatency {
    /// Whether the measurement applies to `data_dir`: the measured directory or a subdirectory.
    pub fn applies_to(&self, data_dir: &str) -> bool {
        data_dir.strip_prefix(self.dir.as_str()).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

/// Whether a host can reach a port on another host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[cfg_attr(feature = "openapi", schema(as = PortReach))]
pub enum PortReachability {
    /// The port is open.
    Open,
    /// Connection refused: the port has no listener yet and is not filtered.
    Refused,
    /// Timed out, probably because of a firewall.
    Filtered,
    /// No route, or the name does not resolve.
    NoRoute,
}

impl PortReachability {
    /// Whether a member that listens on the port would be reachable.
    pub fn is_reachable(self) -> bool {
        matches!(self, Self::Open | Self::Refused)
    }
}

/// A host to register.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct NewHost {
    /// `user@address:port`.
    pub target: String,
    /// Name; defaults to the address if empty.
    #[serde(default)]
    pub name: String,
    /// How the login becomes root. The default is `root` for the root login, otherwise `sudo`.
    #[serde(default)]
    pub elevation: Option<Elevation>,
    /// A registered jump host. Omit it for a direct connection.
    #[serde(default)]
    pub jump: Option<HostId>,
    /// The SSH key used to log in. Omit it for the console's key.
    #[serde(default)]
    pub key: Option<SshKeyId>,
    /// Labels as `key=value`.
    #[serde(default)]
    pub labels: Vec<String>,
}

/// The console's public SSH key, for installation on hosts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ConsoleKey {
    /// `ssh-ed25519 AAAA… quorate`.
    pub public_key: String,
    /// `ecdsa-sha2-nistp256 AAAA… quorate`, for hosts that refuse Ed25519 keys.
    #[serde(default)]
    pub ecdsa_public_key: String,
    /// `SHA256:…` of `public_key`.
    pub fingerprint: String,
    /// A shell command that adds both keys to the login's authorized_keys.
    pub one_liner: String,
}

/// The result of installing the console's public key with a password login.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[cfg_attr(feature = "openapi", schema(as = KeyPlaced))]
pub enum KeyInstallResult {
    /// The key was added to the login's authorized_keys.
    Added,
    /// The key was already present; nothing was changed.
    Present,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_older_host_facts_with_missing_fields() {
        let disk: DiskLatency =
            serde_json::from_str(r#"{"mean_micros":1200,"max_micros":2000,"writes":50}"#).expect("old row");
        assert_eq!(disk.dir, DEFAULT_DATA_DIR);
        let etcd = r#"{"binary_version":null,"binaries":[],"unit_active":"active","unit_enabled":true,"running":true,
            "user_exists":true,"data_dir_exists":true,"data_dir_has_member":true,"data_dir_is_mount":false,
            "conf_dir_exists":true,"conf":null,"unit":null,"drop_in":null}"#;
        let etcd: EtcdFacts = serde_json::from_str(etcd).expect("old row");
        assert_eq!((etcd.unit_load, etcd.unit_path, etcd.unit_drop_ins), (None, None, Vec::new()));
    }

    #[test]
    fn unit_file_is_written_to_etc_if_a_packaged_unit_or_an_override_exists() {
        let unit_path = |unit: &str, local: Option<&str>, packaged| {
            let (unit, local_unit) = (Some(unit.to_owned()), local.map(str::to_owned));
            EtcdFacts { unit, local_unit, packaged, ..EtcdFacts::default() }.unit_file().0
        };
        assert_eq!(EtcdFacts::default().unit_file(), (UNIT_PATH, None));
        assert_eq!([unit_path("theirs", None, false), unit_path(UNIT, None, true)], [UNIT_PATH; 2]);
        assert_eq!([unit_path("theirs", None, true), unit_path(UNIT, Some(UNIT), false)], [LOCAL_UNIT_PATH; 2]);
    }

    #[test]
    fn disk_latency_result_applies_to_the_measured_directory_and_its_subdirectories() {
        let disk = DiskLatency { mean_micros: 1, max_micros: 1, writes: 50, dir: "/var/lib/etcd".into() };
        for (dir, expected) in
            [("/var/lib/etcd", true), ("/var/lib/etcd/a", true), ("/var/lib/etcd2", false), ("/srv", false)]
        {
            assert_eq!(disk.applies_to(dir), expected, "{dir}");
        }
    }
}
