//! A sample of who uses a cluster and its hosts. `core::monitoring::activity` takes it, and `findings::culprits`
//! evaluates it. It contains no values.

mod tables;

pub use tables::{ActivityTable, Figure};

use crate::clusters::space::frees_enough;
use crate::keys::Key;
use crate::keys::space::{SpacePart, SpaceQuery};
use crate::{MemberId, Timestamp};
use serde::{Deserialize, Serialize};

/// A sample of a cluster's clients, writes and resources.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Activity {
    /// When the sample ended.
    pub taken_at: Timestamp,
    /// Duration of the sample.
    pub seconds: f64,
    /// The members, sorted by name.
    pub members: Vec<MemberActivity>,
    /// The busiest clients of each member, most bytes first and the console last. Empty without registered hosts.
    pub clients: Vec<ClientActivity>,
    /// The prefixes with the most writes, and those with the most written bytes.
    pub prefixes: Vec<KeyActivity>,
    /// The keys with the most writes, and those with the most written bytes.
    pub keys: Vec<KeyActivity>,
    /// The slow requests that etcd logged in the last minute, most bytes first.
    pub requests: Vec<RequestGroup>,
    /// Why `prefixes` and `keys` are incomplete; otherwise empty.
    pub watch_problem: String,
}

impl Activity {
    /// Removes the key names for which `is_visible` is false.
    pub fn hide_keys(&mut self, is_visible: impl Fn(&Key) -> bool) {
        self.prefixes.retain(|row| is_visible(&row.key));
        self.keys.retain(|row| is_visible(&row.key));
        for request in &mut self.requests {
            request.key.take_if(|key| !is_visible(key));
        }
    }
}

/// The resources of one member. A figure is null if it could not be read.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MemberActivity {
    /// Member name.
    pub name: String,
    /// The sources that could not be read, each with the reason.
    pub problems: Vec<String>,
    /// Rates from etcd's metrics.
    pub rates: Option<MemberRates>,
    /// Resident memory.
    pub memory_bytes: Option<f64>,
    /// Open file descriptors.
    pub descriptors: Option<u32>,
    /// The limit of open file descriptors.
    pub descriptor_limit: Option<u32>,
    /// Connections to the client port.
    pub connections: Option<u32>,
    /// Watchers.
    pub watchers: Option<u32>,
    /// Open watch and lease keep-alive streams.
    pub streams: Option<u32>,
    /// Leases, which all members share.
    pub leases: Option<u32>,
    /// Automatic restarts since the last manual start.
    pub restarts: Option<u32>,
    /// The other services that use the most disk and CPU on the host.
    pub processes: Vec<ProcessActivity>,
    #[serde(skip)]
    pub symptoms: MemberSymptoms,
}

/// Rates from a member's metrics, per second.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MemberRates {
    /// Requests from the member's own clients.
    pub requests: f64,
    /// Range requests.
    pub reads: f64,
    /// Password checks.
    pub logins: f64,
    /// Requests for a new lease.
    pub lease_grants: f64,
    /// Growth in the number of watchers.
    pub new_watchers: f64,
    /// Keys written or deleted through any member.
    pub writes: f64,
    /// Bytes of the keys and values written through any member.
    pub written_bytes: f64,
    /// Bytes sent to clients, less an estimate for watch events; 0 while a snapshot is being sent.
    pub read_bytes: f64,
    /// CPU time; 1 is one core.
    pub cpu_seconds: f64,
    /// Late heartbeats, slow applies and slow read indexes.
    pub delays: f64,
    /// Mean duration of a WAL fsync, not a rate; null without writes.
    pub fsync_millis: Option<f64>,
}

/// Measurements that appear only in findings.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MemberSymptoms {
    pub slow_watchers: u32,
    /// The traffic of all processes on the disks below the WAL, if its file system has a block device.
    pub wal_disk_bytes_per_second: Option<f64>,
    /// The growth of the database file. It is 0 while compaction frees enough pages.
    pub growth_bytes_per_second: f64,
    /// Whether the member's metrics came late or not at all.
    pub responds_slowly: bool,
    pub stall: Stall,
    pub links: Vec<LinkQuality>,
    pub inactive_peers: Vec<MemberId>,
    /// A description of the network fault towards an inactive peer that is healthy.
    pub link_fault: Option<String>,
    /// The member at the blocked end of that link, and the firewall on its host.
    pub firewall: Option<(String, super::diagnosis::Firewall)>,
    /// The user with the most wrong passwords in the last minute, and their number.
    pub failed_logins: Option<(String, u32)>,
    /// Whether that user also failed during the sample.
    pub login_still_fails: bool,
    /// The age of each crash of the last hour in seconds, newest first.
    pub crash_ages: Vec<f64>,
    pub fatal_line: Option<String>,
}

/// The ways in which a host keeps etcd from running. A share is a fraction of the sample's duration.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Stall {
    /// The longest time for which the whole host did not run.
    pub pause_seconds: f64,
    pub is_suspended: bool,
    pub running_share: f64,
    /// The time that etcd's threads waited for a CPU.
    pub waiting_share: f64,
    pub throttled_share: f64,
    pub stolen_share: f64,
    pub major_faults_per_second: f64,
}

/// TCP's measurements of the connections to one peer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LinkQuality {
    pub peer: String,
    pub rtt_millis: f64,
    pub packets: f64,
    pub retransmissions: f64,
}

/// The traffic between one client and one member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ClientActivity {
    /// Member name.
    pub member: String,
    /// The client's IP address, as the member sees it.
    pub address: String,
    /// The name of the registered host with that address.
    pub host: Option<String>,
    /// The client's process, if it runs on a member's host.
    pub process: Option<String>,
    /// Whether this is the console's own traffic.
    pub console: bool,
    /// Open connections.
    pub connections: u32,
    /// Connections that ended.
    pub closed_per_second: f64,
    /// Traffic from etcd to the client.
    pub sent_bytes_per_second: f64,
    /// Traffic from the client to etcd.
    pub received_bytes_per_second: f64,
    /// Data packets from the client to etcd.
    pub packets_per_second: f64,
    /// Data that waits on the member for the client to read it.
    pub unread_bytes: f64,
    /// Failed TLS handshakes in the last minute.
    pub rejected_handshakes: u32,
    /// etcd's error for the latest failed handshake.
    pub rejection: Option<String>,
    /// All that the client has sent on its open connections.
    #[serde(skip)]
    pub total_received_bytes: f64,
    #[serde(skip)]
    pub is_still_rejected: bool,
}

impl ClientActivity {
    /// False for a TCP health check, which closes its connection without a handshake.
    pub fn has_tls_error(&self) -> bool {
        self.rejection.as_ref().is_some_and(|error| error.contains("tls:"))
    }

    /// The address with all that is known about it, such as `10.0.4.17 (patroni on db2)`.
    pub fn label(&self) -> String {
        let address = &self.address;
        match (&self.process, &self.host) {
            _ if self.console => format!("{address} (this console)"),
            (Some(process), Some(host)) => format!("{address} ({process} on {host})"),
            (Some(name), None) | (None, Some(name)) => format!("{address} ({name})"),
            (None, None) => address.clone(),
        }
    }
}

/// The writes to one key or prefix.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KeyActivity {
    /// The key or prefix, truncated to 256 bytes.
    pub key: Key,
    /// Puts and deletions.
    pub writes_per_second: f64,
    /// Bytes of keys and values.
    pub bytes_per_second: f64,
}

/// Slow requests from one client for one key or range.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RequestGroup {
    /// Member name.
    pub member: String,
    /// The client's address. etcd logs it only from 300 ms, and not for the JSON gateway.
    pub client: Option<String>,
    /// The kind of request, such as `Range` or `Put`.
    pub method: String,
    /// The key, or the start of the range; null if it is unknown or the caller may not see it.
    pub key: Option<Key>,
    /// Whether the request covers a range of keys.
    pub range: bool,
    /// Number of requests.
    pub count: u32,
    /// Total size of the requests and responses.
    pub bytes: f64,
    /// The most keys in one response.
    pub max_keys: u32,
    /// The longest duration.
    pub max_seconds: f64,
}

/// The processes of one service, login session or container on a member's host.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ProcessActivity {
    /// The systemd unit or control group.
    pub unit: String,
    /// The name of its busiest process, without arguments.
    pub command: String,
    /// CPU use; 100 is one core.
    pub cpu_percent: f64,
    /// Reads and writes, on any disk of the host.
    pub disk_bytes_per_second: f64,
    /// Number of its processes that were waiting for a disk.
    pub blocked: f64,
}

impl ProcessActivity {
    pub fn label(&self) -> String {
        if self.unit.is_empty() { self.command.clone() } else { format!("{} in {}", self.command, self.unit) }
    }
}

/// The content of a database that is near its quota. Support bundles store it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SpaceUse {
    pub measured_at: Timestamp,
    pub database_bytes: u64,
    /// The predicted size after a compaction and a defragmentation.
    #[serde(alias = "live_bytes")]
    pub reclaimed_bytes: u64,
    pub most_current: Option<SpaceHolder>,
    pub most_history: Option<SpaceHolder>,
    /// With the time of the older analysis.
    pub most_growth: Option<(SpaceHolder, Timestamp)>,
    /// Whether a Kubernetes API server compacts the history.
    pub is_compacted_by_client: bool,
    /// The quota at the time of the analysis.
    pub quota: u64,
    /// Whether history had filled the same quota before, and the space was reclaimed in between.
    pub has_refilled: bool,
    /// Whether the database has been far from its quota since the analysis.
    pub is_past: bool,
}

/// The part of a database that leads by one measure.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SpaceHolder {
    pub part: SpacePart,
    pub prefix: Key,
    pub bytes: u64,
    /// The table of the Space page that shows it.
    pub query: SpaceQuery,
}

impl SpaceUse {
    /// Relates this analysis to the `previous` one.
    pub fn following(self, previous: Option<&Self>) -> Self {
        let previous = previous.filter(|previous| previous.quota == self.quota && previous.is_reclaimable(false));
        Self { has_refilled: previous.is_some_and(|previous| previous.is_past || previous.has_refilled), ..self }
    }

    pub fn is_reclaimable(&self, has_alarm: bool) -> bool {
        frees_enough(self.database_bytes, self.reclaimed_bytes, self.quota, has_alarm)
    }

    pub fn holders_mut(&mut self) -> impl Iterator<Item = &mut SpaceHolder> {
        let grown = self.most_growth.iter_mut().map(|(holder, _)| holder);
        self.most_current.iter_mut().chain(&mut self.most_history).chain(grown)
    }
}

/// A measurement that is a reason to take a sample once it reaches 1.
pub type Signal = (&'static str, f64);
