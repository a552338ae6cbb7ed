//! The flags of `etcdmain/config.go` and `embed/config.go` in etcd 3.4 to 3.7.

use super::Value::{self, Bool, Choice, Duration, Gates, Managed, Number, Retention, Text};
use super::{Setting, Successor};
use crate::etcd::version::Version;

/// Each feature gate with the first minor version that has it.
pub(super) const GATE_VERSIONS: [(&str, u16); 11] = [
    ("AllAlpha", 6),
    ("AllBeta", 6),
    ("CompactHashCheck", 6),
    ("FastLeaseKeepAlive", 7),
    ("InitialCorruptCheck", 6),
    ("LeaseCheckpoint", 6),
    ("LeaseCheckpointPersist", 6),
    ("PriorityRequest", 7),
    ("SetMemberLocalAddr", 6),
    ("StopGRPCServiceOnDefrag", 6),
    ("TxnModeWriteWithSharedBuffer", 6),
];

const ANY_U32: Value = Number(0, u32::MAX as u64);
const TLS_VERSION: Value = Choice(&["TLS1.2", "TLS1.3"]);
const FREELIST: Value = Choice(&["array", "map"]);
const MANAGED_IDENTITY: Value = Managed("It identifies the member or its data. Replace the member instead");
const MANAGED_BOOTSTRAP: Value = Managed("Membership operations maintain it");
const MANAGED_URLS: Value = Managed("Change the member's addresses instead");
const MANAGED_TLS: Value = Managed("Use the TLS operations on the Security tab");
const MANAGED_V2_PROXY: Value = Managed("It belongs to the v2 proxy, which is not a cluster member");

const fn setting(name: &'static str, value: Value) -> Setting {
    let since = Version::new(3, 0, 0);
    Setting { name, value, in_yaml: true, since, last_minor: u16::MAX, successor: Successor::None }
}

impl Setting {
    const fn since(self, minor: u16, patch: u16) -> Self {
        Self { since: Version::new(3, minor, patch), ..self }
    }

    const fn until(self, last_minor: u16) -> Self {
        Self { last_minor, ..self }
    }

    const fn obsolete(self) -> Self {
        Self { successor: Successor::Obsolete, ..self }
    }

    const fn renamed(self, name: &'static str) -> Self {
        Self { successor: Successor::Renamed(name), ..self }
    }

    const fn gate(self, gate: &'static str) -> Self {
        Self { successor: Successor::Gate(gate), ..self }
    }

    const fn not_in_yaml(self) -> Self {
        Self { in_yaml: false, ..self }
    }
}

/// Defines a setting that exists until etcd 3.6, because etcd 3.7 has no `experimental-` flags.
const fn experimental(name: &'static str, value: Value) -> Setting {
    setting(name, value).until(6)
}

pub(super) const SETTINGS: &[Setting] = &[
    // Storage and Raft
    setting("auto-compaction-mode", Choice(&["periodic", "revision"])),
    setting("auto-compaction-retention", Retention),
    setting("backend-batch-interval", Duration),
    setting("backend-batch-limit", ANY_U32),
    setting("backend-bbolt-freelist-type", FREELIST).since(5, 0),
    setting("bootstrap-defrag-threshold-megabytes", ANY_U32).since(6, 0),
    setting("compact-hash-check-time", Duration).since(6, 0),
    setting("compaction-batch-limit", ANY_U32).since(6, 0),
    setting("compaction-sleep-interval", Duration).since(6, 0),
    setting("corrupt-check-time", Duration).since(6, 0),
    setting("downgrade-check-time", Duration).since(6, 0),
    setting("election-timeout", Number(100, 50_000)),
    setting("feature-gates", Gates).since(6, 0),
    setting("heartbeat-interval", Number(10, 5000)),
    setting("initial-election-tick-advance", Bool),
    setting("max-learners", Number(1, 100)).since(6, 0),
    setting("max-snapshots", ANY_U32),
    setting("max-wals", ANY_U32),
    setting("memory-mlock", Bool).since(6, 0),
    setting("pre-vote", Bool),
    setting("quota-backend-bytes", Number(16 << 20, 1 << 40)),
    setting("snapshot-catchup-entries", ANY_U32).since(6, 0),
    setting("snapshot-count", ANY_U32),
    setting("strict-reconfig-check", Bool),
    setting("unsafe-no-fsync", Bool),
    // Requests and connections
    setting("cors", Text),
    setting("enable-grpc-gateway", Bool),
    setting("enable-v2", Bool).until(5),
    setting("grpc-keepalive-interval", Duration),
    setting("grpc-keepalive-min-time", Duration),
    setting("grpc-keepalive-timeout", Duration),
    setting("host-whitelist", Text),
    setting("max-concurrent-streams", ANY_U32).since(5, 5),
    setting("max-request-bytes", ANY_U32),
    setting("max-txn-ops", ANY_U32),
    setting("raft-read-timeout", Duration).since(5, 0).not_in_yaml(),
    setting("raft-write-timeout", Duration).since(5, 0).not_in_yaml(),
    setting("socket-reuse-address", Bool).since(5, 0).not_in_yaml(),
    setting("socket-reuse-port", Bool).since(5, 0).not_in_yaml(),
    setting("v2-deprecation", Text).since(5, 0).obsolete(),
    setting("watch-progress-notify-interval", Duration).since(6, 0),
    // Security
    setting("auth-token", Text),
    setting("auth-token-ttl", ANY_U32),
    setting("bcrypt-cost", Number(4, 31)),
    setting("cipher-suites", Text),
    setting("client-cert-allowed-hostname", Text),
    setting("client-crl-file", Text).not_in_yaml(),
    setting("peer-cert-allowed-cn", Text),
    setting("peer-cert-allowed-hostname", Text),
    setting("peer-crl-file", Text).not_in_yaml(),
    setting("peer-skip-client-san-verification", Bool).since(6, 0),
    setting("self-signed-cert-validity", Number(1, 100)).since(5, 0),
    setting("tls-max-version", TLS_VERSION).since(5, 8),
    setting("tls-min-version", TLS_VERSION).since(5, 8),
    // Logs, metrics and traces
    setting("distributed-tracing-address", Text).since(6, 0),
    setting("distributed-tracing-instance-id", Text).since(6, 0),
    setting("distributed-tracing-sampling-rate", Number(0, 1_000_000)).since(6, 0),
    setting("distributed-tracing-service-name", Text).since(6, 0),
    setting("enable-distributed-tracing", Bool).since(6, 0),
    setting("enable-log-rotation", Bool).since(5, 0),
    setting("enable-pprof", Bool),
    setting("listen-metrics-urls", Text),
    setting("log-format", Choice(&["json", "console"])).since(6, 0),
    setting("log-level", Choice(&["debug", "info", "warn", "error", "panic", "fatal"])),
    setting("log-outputs", Text),
    setting("log-rotation-config-json", Text).since(5, 0),
    setting("logger", Choice(&["zap"])),
    setting("metrics", Choice(&["basic", "extensive"])),
    setting("warning-apply-duration", Duration).since(6, 0),
    setting("warning-unary-request-duration", Duration).since(6, 0),
    // Removed in 3.5
    setting("debug", Bool).until(4).obsolete(),
    setting("experimental-backend-bbolt-freelist-type", FREELIST).until(4).renamed("backend-bbolt-freelist-type"),
    setting("log-output", Text).until(4).renamed("log-outputs"),
    setting("log-package-levels", Text).until(4),
    setting("next-cluster-version-compatible", Bool).until(4).obsolete(),
    // Experimental
    experimental("experimental-bootstrap-defrag-threshold-megabytes", ANY_U32)
        .since(5, 0)
        .renamed("bootstrap-defrag-threshold-megabytes"),
    experimental("experimental-compact-hash-check-enabled", Bool).since(5, 5).gate("CompactHashCheck"),
    experimental("experimental-compact-hash-check-time", Duration).since(5, 5).renamed("compact-hash-check-time"),
    experimental("experimental-compaction-batch-limit", ANY_U32).renamed("compaction-batch-limit"),
    experimental("experimental-compaction-sleep-interval", Duration).since(5, 16).renamed("compaction-sleep-interval"),
    experimental("experimental-corrupt-check-time", Duration).renamed("corrupt-check-time"),
    experimental("experimental-distributed-tracing-address", Text).since(5, 0).renamed("distributed-tracing-address"),
    experimental("experimental-distributed-tracing-instance-id", Text)
        .since(5, 0)
        .renamed("distributed-tracing-instance-id"),
    experimental("experimental-distributed-tracing-sampling-rate", Number(0, 1_000_000))
        .since(5, 11)
        .renamed("distributed-tracing-sampling-rate"),
    experimental("experimental-distributed-tracing-service-name", Text)
        .since(5, 0)
        .renamed("distributed-tracing-service-name"),
    experimental("experimental-downgrade-check-time", Duration).since(5, 0).renamed("downgrade-check-time"),
    experimental("experimental-enable-distributed-tracing", Bool).since(5, 0).renamed("enable-distributed-tracing"),
    experimental("experimental-enable-lease-checkpoint", Bool).gate("LeaseCheckpoint"),
    experimental("experimental-enable-lease-checkpoint-persist", Bool).since(5, 2).gate("LeaseCheckpointPersist"),
    experimental("experimental-enable-v2v3", Text).until(5),
    experimental("experimental-initial-corrupt-check", Bool).gate("InitialCorruptCheck"),
    experimental("experimental-memory-mlock", Bool).since(5, 0).renamed("memory-mlock"),
    experimental("experimental-peer-skip-client-san-verification", Bool)
        .not_in_yaml()
        .renamed("peer-skip-client-san-verification"),
    experimental("experimental-snapshot-catchup-entries", ANY_U32).since(5, 14).renamed("snapshot-catchup-entries"),
    experimental("experimental-stop-grpc-service-on-defrag", Bool).since(5, 14).gate("StopGRPCServiceOnDefrag"),
    experimental("experimental-txn-mode-write-with-shared-buffer", Bool)
        .since(5, 0)
        .gate("TxnModeWriteWithSharedBuffer"),
    experimental("experimental-warning-apply-duration", Duration).renamed("warning-apply-duration"),
    experimental("experimental-warning-unary-request-duration", Duration)
        .since(6, 0)
        .renamed("warning-unary-request-duration"),
    experimental("experimental-watch-progress-notify-interval", Duration).renamed("watch-progress-notify-interval"),
    // Managed by other operations
    setting("name", MANAGED_IDENTITY),
    setting("data-dir", MANAGED_IDENTITY),
    setting("wal-dir", MANAGED_IDENTITY),
    setting("config-file", Managed("It selects the source of all other settings")),
    setting("force-new-cluster", Managed("Use quorum recovery instead")),
    setting("initial-cluster*", MANAGED_BOOTSTRAP),
    setting("discovery", MANAGED_BOOTSTRAP).until(6).obsolete(),
    setting("discovery-fallback", MANAGED_BOOTSTRAP).until(5).obsolete(),
    setting("discovery-proxy", MANAGED_BOOTSTRAP).until(6).obsolete(),
    setting("discovery-srv*", MANAGED_BOOTSTRAP),
    setting("discovery-*", MANAGED_BOOTSTRAP).since(6, 0).obsolete(),
    setting("proxy*", MANAGED_V2_PROXY).until(5).obsolete(),
    setting("advertise-client-urls", MANAGED_URLS),
    setting("initial-advertise-peer-urls", MANAGED_URLS),
    setting("listen-client-http-urls", Managed("It moves the HTTP API away from the client URLs")).since(5, 8),
    setting("listen-client-urls", MANAGED_URLS),
    setting("listen-peer-urls", MANAGED_URLS),
    setting("auto-tls", MANAGED_TLS),
    setting("cert-file", MANAGED_TLS),
    setting("client-cert-auth", MANAGED_TLS),
    setting("client-cert-file", MANAGED_TLS),
    setting("client-key-file", MANAGED_TLS),
    setting("key-file", MANAGED_TLS),
    setting("trusted-ca-file", MANAGED_TLS),
    setting("peer-auto-tls", MANAGED_TLS),
    setting("peer-cert-file", MANAGED_TLS),
    setting("peer-client-*", MANAGED_TLS),
    setting("peer-key-file", MANAGED_TLS),
    setting("peer-trusted-ca-file", MANAGED_TLS),
];
