//! A cluster's thresholds and dismissed findings.

use super::Finding;
use crate::Severity;
use crate::clusters::is_local_url;
use crate::keys::Key;
use crate::monitoring::findings::FindingCode;
use crate::monitoring::readiness::StepCode;
use crate::problem::FieldError;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy)]
pub struct ThresholdField {
    /// The JSON field.
    pub name: &'static str,
    /// The form label, with the unit.
    pub label: &'static str,
    pub min: u32,
    pub max: u32,
    /// Returns this threshold's field in `Thresholds`.
    pub value: fn(&mut Thresholds) -> &mut u32,
}

macro_rules! thresholds {
    ($($name:ident = $default:literal, $min:literal..=$max:literal, $label:literal;)+) => {
        /// The values at which findings appear.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
        #[serde(default, deny_unknown_fields)]
        pub struct Thresholds {
            $(#[doc = $label] pub $name: u32,)+
        }

        impl Default for Thresholds {
            fn default() -> Self {
                Self { $($name: $default,)+ }
            }
        }

        impl Thresholds {
            pub const FIELDS: &[ThresholdField] =
                &[$(ThresholdField { name: stringify!($name), label: $label, min: $min, max: $max, value: |all| &mut all.$name },)+];
        }
    };
}

// The defaults follow etcd's monitoring mixin, except for quota use, where they follow OpenShift: 95% leaves no time to
// act.
thresholds! {
    quota_warning_percent = 75, 1..=100, "Quota used, warning (%)";
    quota_critical_percent = 85, 1..=100, "Quota used, critical (%)";
    quota_full_hours = 4, 1..=720, "Time until the quota is full (hours)";
    fragmentation_percent = 50, 1..=100, "Fragmentation (%)";
    fsync_millis = 500, 1..=60_000, "WAL fsync p99 (ms)";
    commit_millis = 250, 1..=60_000, "Backend commit p99 (ms)";
    peer_rtt_millis = 150, 1..=60_000, "Peer round trip p99 (ms)";
    elections_per_hour = 4, 1..=1000, "Leader elections per hour";
    traffic_mib_per_second = 5, 1..=100_000, "Reads or writes (MiB per second)";
    requests_per_second = 5000, 1..=10_000_000, "Reads or writes per second";
    client_connections = 1000, 1..=10_000_000, "Connections of one client";
    watchers = 10_000, 1..=100_000_000, "Watchers of one member";
    leases = 10_000, 1..=100_000_000, "Leases";
    disk_free_percent = 10, 1..=100, "Free disk space (%)";
    certificate_days = 30, 1..=3650, "Time until a certificate expires (days)";
    member_lost_minutes = 10, 1..=10_080, "Time until a silent member is lost (minutes)";
    deliberate_stop_minutes = 60, 0..=10_080, "Time without destructive fixes after a deliberate stop (minutes)";
    maintenance_minutes = 60, 1..=10_080, "Time until a host's maintenance is overdue (minutes)";
    hash_comparison_hours = 24, 0..=8760, "Hash comparison interval (hours; 0 is off)";
    hash_comparison_utc_hour = 24, 0..=24, "Hash comparison hour (UTC; 24 is automatic)";
}

impl Thresholds {
    pub fn traffic_bytes(&self) -> f64 {
        f64::from(self.traffic_mib_per_second) * f64::from(1 << 20)
    }

    /// A sample is too short for a percentile, so its mean is compared with a part of the threshold.
    pub fn mean_fsync_millis(&self) -> f64 {
        f64::from(self.fsync_millis) / 5.0
    }
}

/// A cluster's settings for findings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct FindingSettings {
    /// The values at which findings appear.
    pub thresholds: Thresholds,
    /// Dismissed codes. The manual's table of findings marks the codes that can be dismissed.
    pub dismissed: Vec<FindingCode>,
    /// The readiness steps that this cluster does not need. Their advice counts as dismissed, but their warnings do not.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub not_needed: Vec<StepCode>,
    /// Where all members serve `/metrics`, such as `http://0.0.0.0:2381`. `0.0.0.0` stands for each member's address,
    /// and `127.0.0.1` is reached over SSH. If empty, the console uses the client URL or the member's configuration.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub metrics_url: String,
}

impl FindingSettings {
    pub fn validate(&self) -> Vec<FieldError> {
        let mut errors = Vec::new();
        let mut thresholds = self.thresholds;
        for field in Thresholds::FIELDS {
            if !(field.min..=field.max).contains((field.value)(&mut thresholds)) {
                let message = format!("Enter a whole number from {} to {}", field.min, field.max);
                errors.push(FieldError { field: format!("thresholds.{}", field.name), message });
            }
        }
        if errors.is_empty() && thresholds.quota_critical_percent < thresholds.quota_warning_percent {
            let message = "The critical threshold must not be lower than the warning threshold".into();
            errors.push(FieldError { field: "thresholds.quota_critical_percent".into(), message });
        }
        if let Some(code) = self.dismissed.iter().find(|code| !code.policy().is_dismissible) {
            let advice = match code.policy().is_loss {
                true => "Repair the loss, or accept it",
                false => "Change its threshold or use a maintenance window",
            };
            let message = format!("{} cannot be dismissed. {advice}", code.name());
            errors.push(FieldError { field: "dismissed".into(), message });
        }
        if let Err(message) = check_metrics_url(&self.metrics_url) {
            errors.push(FieldError { field: "metrics_url".into(), message });
        }
        errors
    }

    /// Whether `finding` is dismissed. A critical finding never is.
    pub fn dismisses(&self, finding: &Finding) -> bool {
        (finding.severity < Severity::Critical && self.dismissed.contains(&finding.code))
            || StepCode::covering(finding).is_some_and(|step| self.not_needed.contains(&step))
    }

    /// A step that is needed again also ends an earlier dismissal of its advice, which has the same effect.
    pub fn set_needed(&mut self, step: StepCode, is_needed: bool) {
        self.not_needed.retain(|other| *other != step);
        match is_needed {
            true => self.dismissed.retain(|code| !step.advice().contains(code)),
            false => self.not_needed.push(step),
        }
    }

    /// The differences from the defaults, for the audit log.
    pub fn summary(&self) -> String {
        let (mut current, mut defaults) = (self.thresholds, Thresholds::default());
        let mut parts = Vec::new();
        for field in Thresholds::FIELDS {
            let value = *(field.value)(&mut current);
            if value != *(field.value)(&mut defaults) {
                parts.push(format!("{}={value}", field.name));
            }
        }
        parts.extend(self.dismissed.iter().map(|code| format!("{} dismissed", code.name())));
        parts.extend(self.not_needed.iter().map(|step| format!("{} not needed", step.name())));
        if !self.metrics_url.is_empty() {
            parts.push(format!("metrics_url={}", self.metrics_url));
        }
        if parts.is_empty() { "defaults".to_owned() } else { parts.join(", ") }
    }
}

/// A request to accept a loss as intended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AcceptLoss {
    /// The finding: `data_lost`, `keys_deleted`, `tolerance_lost`, `volume_lost`, `patroni_leader_lost` or
    /// `patroni_replica_lost`.
    pub code: FindingCode,
    /// The finding's subject. Null accepts only the oldest `data_lost` or `keys_deleted`, and all findings of another code.
    #[serde(default)]
    pub subject: Option<String>,
}

/// A folder whose keys come and go, so that their deletion is no loss.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Queue {
    /// Key prefix, such as `/jobs/`.
    pub prefix: Key,
}

/// Validates a cluster's `metrics_url`. It applies to all members, so it cannot name one host.
pub fn check_metrics_url(url: &str) -> Result<(), String> {
    let has_scheme = url.starts_with("http://") || url.starts_with("https://");
    if url.is_empty() || (has_scheme && is_local_url(url)) {
        return Ok(());
    }
    Err("Enter a URL such as http://0.0.0.0:2381, without a path. 0.0.0.0 stands for each member's address, and \
         127.0.0.1 is reached over SSH"
        .into())
}
