//! etcd's defaults, as `etcd --help` states them.

use super::{Value, find};
use crate::etcd::version::Version;

/// The value that etcd uses for a setting that is not set; `None` if it has none, or derives it from other settings.
pub fn default_value(name: &str, version: Version) -> Option<&'static str> {
    Some(match name.trim_start_matches("experimental-") {
        "name" | "log-outputs" => "default",
        "quota-backend-bytes" => "2147483648",
        "auto-compaction-mode" => "periodic",
        "auto-compaction-retention" => "0",
        "heartbeat-interval" => "100",
        "election-timeout" | "compaction-batch-limit" => "1000",
        "snapshot-count" if version.minor < 6 => "100000",
        "snapshot-count" => "10000",
        "snapshot-catchup-entries" => "5000",
        "max-snapshots" | "max-wals" => "5",
        "max-txn-ops" => "128",
        "max-request-bytes" => "1572864",
        "max-learners" | "self-signed-cert-validity" => "1",
        "listen-client-urls" | "advertise-client-urls" => "http://localhost:2379",
        "listen-peer-urls" | "initial-advertise-peer-urls" => "http://localhost:2380",
        "initial-cluster-state" => "new",
        "initial-cluster-token" => "etcd-cluster",
        "log-level" => "info",
        "log-format" => "json",
        "metrics" => "basic",
        "auth-token" => "simple",
        "auth-token-ttl" => "300",
        "bcrypt-cost" => "10",
        "tls-min-version" => "TLS1.2",
        "grpc-keepalive-min-time" => "5s",
        "grpc-keepalive-interval" => "2h",
        "grpc-keepalive-timeout" => "20s",
        "warning-apply-duration" => "100ms",
        "watch-progress-notify-interval" => "10m",
        "pre-vote" if version.minor > 4 => "true",
        "strict-reconfig-check" | "initial-election-tick-advance" | "txn-mode-write-with-shared-buffer" => "true",
        // The default differs between flags and a YAML file.
        "enable-grpc-gateway" => return None,
        "client-cert-auth" | "peer-client-cert-auth" | "auto-tls" | "peer-auto-tls" | "force-new-cluster" => "false",
        _ => return matches!(find(name)?.value, Value::Bool).then_some("false"),
    })
}

/// Before 3.6, only the flag has a default mode. Without a mode, etcd does not compact.
pub fn default_compaction_mode(is_yaml: bool, version: Version) -> &'static str {
    if is_yaml && version.minor < 6 { "" } else { "periodic" }
}
