//! Parses the lines about load in a member's `/metrics`.

use quorate_domain::monitoring::activity::MemberRates;
use quorate_etcd::MetricLine;

/// A member's counters and gauges at one moment. A missing metric is 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Load {
    pub started_at: f64,
    pub descriptors: f64,
    pub descriptor_limit: f64,
    pub memory: f64,
    pub watchers: f64,
    pub slow_watchers: f64,
    pub streams: f64,
    /// The growth in the number of leases since etcd started.
    pub leases: f64,
    pub database_bytes: f64,
    /// The bytes of the keep-alive messages from all peers.
    pub link_heartbeats: f64,
    requests: f64,
    reads: f64,
    logins: f64,
    lease_grants: f64,
    snapshots_started: f64,
    snapshots_ended: f64,
    writes: f64,
    written_bytes: f64,
    sent_bytes: f64,
    events: f64,
    cpu_seconds: f64,
    delays: f64,
    fsync_seconds: f64,
    fsyncs: f64,
}

impl Load {
    pub fn parse(text: &str) -> Self {
        let mut load = Self::default();
        MetricLine::all(text).for_each(|line| _ = load.add(line));
        load
    }

    pub(super) fn add(&mut self, line: MetricLine<'_>) -> Option<()> {
        // Most lines are counters for errors that never occurred.
        if line.is_zero() {
            return None;
        }
        let (field, sign) = match line.name {
            "grpc_server_started_total" => return self.add_requests(line.label("grpc_method")?, line.value()?),
            "grpc_server_handled_total" => match line.label("grpc_method")? {
                "Watch" | "LeaseKeepAlive" => (&mut self.streams, -1.0),
                "Snapshot" => (&mut self.snapshots_ended, 1.0),
                _ => return None,
            },
            "etcd_network_peer_received_bytes_total" if line.label("From") == Some("0") => {
                (&mut self.link_heartbeats, 1.0)
            }
            "etcd_debugging_lease_revoked_total" => (&mut self.leases, -1.0),
            name => (self.field(name)?, 1.0),
        };
        *field += sign * line.value()?;
        Some(())
    }

    fn add_requests(&mut self, method: &str, count: f64) -> Option<()> {
        match method {
            "Status" | "MemberList" => return None,
            "Range" => self.reads += count,
            "Authenticate" => self.logins += count,
            "LeaseGrant" => self.lease_grants += count,
            "Watch" | "LeaseKeepAlive" => self.streams += count,
            "Snapshot" => self.snapshots_started += count,
            _ => {}
        }
        self.requests += count;
        Some(())
    }

    fn field(&mut self, name: &str) -> Option<&mut f64> {
        Some(match name {
            "process_start_time_seconds" => &mut self.started_at,
            "etcd_mvcc_db_total_size_in_bytes" => &mut self.database_bytes,
            "process_open_fds" => &mut self.descriptors,
            "process_max_fds" => &mut self.descriptor_limit,
            "process_resident_memory_bytes" => &mut self.memory,
            "process_cpu_seconds_total" => &mut self.cpu_seconds,
            "etcd_debugging_mvcc_watcher_total" => &mut self.watchers,
            "etcd_debugging_mvcc_slow_watcher_total" => &mut self.slow_watchers,
            "etcd_debugging_mvcc_events_total" => &mut self.events,
            "etcd_debugging_mvcc_total_put_size_in_bytes" => &mut self.written_bytes,
            "etcd_debugging_lease_granted_total" => &mut self.leases,
            "etcd_mvcc_put_total" | "etcd_mvcc_delete_total" => &mut self.writes,
            "etcd_network_client_grpc_sent_bytes_total" => &mut self.sent_bytes,
            "etcd_disk_wal_fsync_duration_seconds_sum" => &mut self.fsync_seconds,
            "etcd_disk_wal_fsync_duration_seconds_count" => &mut self.fsyncs,
            "etcd_server_heartbeat_send_failures_total"
            | "etcd_server_slow_apply_total"
            | "etcd_server_slow_read_indexes_total" => &mut self.delays,
            _ => return None,
        })
    }

    pub fn has_restarted_since(&self, before: &Self) -> bool {
        // The start time follows corrections of the host's clock.
        (self.started_at - before.started_at).abs() > 2.0
    }

    pub fn rates_since(&self, before: &Self, seconds: f64) -> MemberRates {
        let before = if self.has_restarted_since(before) { &Self::default() } else { before };
        let rate = |field: fn(&Self) -> f64| (field(self) - field(before)).max(0.0) / seconds;

        let writes = rate(|load| load.writes);
        let written_bytes = rate(|load| load.written_bytes);
        // An event can carry the previous value too.
        let event_bytes =
            if writes > 0.0 { rate(|load| load.events) * (2.0 * written_bytes / writes + 64.0) } else { 0.0 };
        let sends_snapshot = self.snapshots_started > before.snapshots_ended;
        let fsyncs = rate(|load| load.fsyncs);
        MemberRates {
            requests: rate(|load| load.requests),
            reads: rate(|load| load.reads),
            logins: rate(|load| load.logins),
            lease_grants: rate(|load| load.lease_grants),
            new_watchers: rate(|load| load.watchers),
            writes,
            written_bytes,
            read_bytes: if sends_snapshot { 0.0 } else { (rate(|load| load.sent_bytes) - event_bytes).max(0.0) },
            cpu_seconds: rate(|load| load.cpu_seconds),
            delays: rate(|load| load.delays),
            fsync_millis: (fsyncs > 0.0).then(|| 1000.0 * rate(|load| load.fsync_seconds) / fsyncs),
        }
    }
}
