//! Silences. A silence does for one finding what a maintenance window does for a whole cluster.

use super::{Finding, FindingCode};
use crate::ids::SilenceId;
use crate::problem::FieldError;
use crate::{ClusterId, Severity, Timestamp};
use serde::{Deserialize, Serialize};

const MAX_DAYS: i64 = 30;
const MAX_TEXT_CHARS: usize = 200;

/// A request to silence an alert. The alert need not be firing yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewSilence {
    /// The cluster; omit it for an alert about the console.
    pub cluster: Option<ClusterId>,
    /// The finding's code.
    pub code: FindingCode,
    /// The finding's exact subject, such as a member's name. An empty subject is not a wildcard.
    #[serde(default)]
    pub subject: String,
    /// The highest severity to silence.
    pub severity: Severity,
    /// End time, at most 30 days from now.
    pub until: Timestamp,
    /// Why the alert is silenced.
    pub reason: String,
}

impl NewSilence {
    pub fn validate(&self, now: Timestamp) -> Vec<FieldError> {
        let mut errors = Vec::new();
        let mut reject = |field: &str, message: String| errors.push(FieldError { field: field.into(), message });

        if self.code.policy().always_alerts {
            reject("code", format!("{} cannot be silenced, because data is at risk", self.code.name()));
        }
        if self.severity == Severity::Advice {
            reject("severity", "Advice fires no alert. Choose warning or critical".into());
        }
        if self.until <= now || self.until > now.plus_millis(MAX_DAYS * 86_400_000) {
            reject("until", format!("The end must be within the next {MAX_DAYS} days"));
        }
        if self.reason.trim().is_empty() {
            reject("reason", "Enter a reason".into());
        }
        for (field, text) in [("subject", &self.subject), ("reason", &self.reason)] {
            if text.chars().count() > MAX_TEXT_CHARS || text.chars().any(char::is_control) {
                reject(field, format!("The {field} must be one line of at most {MAX_TEXT_CHARS} characters"));
            }
        }
        errors
    }

    pub fn into_silence(self, id: SilenceId, cluster_name: String, actor: String) -> Silence {
        let Self { cluster, code, subject, severity, until, reason } = self;
        Silence { id, cluster, cluster_name, code, subject, severity, until, reason: reason.trim().to_owned(), actor }
    }
}

/// A period in which one finding fires no alert.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Silence {
    /// Silence ID, assigned by the console.
    pub id: SilenceId,
    /// The cluster; null for an alert about the console.
    pub cluster: Option<ClusterId>,
    /// The cluster's name; empty for an alert about the console.
    pub cluster_name: String,
    /// The finding's code.
    pub code: FindingCode,
    /// The finding's subject.
    pub subject: String,
    /// The highest severity that is silenced.
    pub severity: Severity,
    /// End time.
    pub until: Timestamp,
    /// Why the alert is silenced.
    pub reason: String,
    /// Who created the silence, as named in the audit log.
    pub actor: String,
}

impl Silence {
    /// Whether `finding` is the silenced problem, and no worse than the user accepted.
    pub fn covers(&self, cluster: Option<&ClusterId>, finding: &Finding) -> bool {
        let policy = finding.code.policy();
        // For example, a member that was down now keeps crashing.
        let is_milder_form = policy.incident == Some(self.code) && self.code.policy().escalates && !policy.is_hazard;

        (finding.code == self.code || is_milder_form)
            && self.cluster.as_ref() == cluster
            && finding.subject == self.subject
            && finding.severity <= self.severity
    }

    /// The silenced finding, without evidence.
    pub fn finding(&self) -> Finding {
        Finding::new(self.code, self.severity, "").with_subject(self.subject.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity::{Advice, Critical, Warning};
    use crate::monitoring::findings::FindingCode as C;

    fn request(code: C, severity: Severity) -> NewSilence {
        NewSilence { cluster: None, code, subject: "db1".into(), severity, until: Timestamp(1), reason: "disk".into() }
    }

    fn silence(code: C, severity: Severity) -> Silence {
        request(code, severity).into_silence(SilenceId::from_random([1; 10]), String::new(), "anna".into())
    }

    fn finding(code: C, severity: Severity) -> Finding {
        silence(code, severity).finding()
    }

    #[test]
    fn silence_covers_no_higher_severity_other_subject_or_other_cluster() {
        let (warning, low_disk) = (silence(C::LowDisk, Warning), finding(C::LowDisk, Warning));
        assert!(warning.covers(None, &low_disk));
        assert!(silence(C::LowDisk, Critical).covers(None, &low_disk));

        assert!(!warning.covers(None, &finding(C::LowDisk, Critical)));
        assert!(!warning.covers(Some(&ClusterId::from_random([1; 10])), &low_disk));
        assert!(!warning.covers(None, &low_disk.with_subject("db2")));
    }

    #[test]
    fn silence_covers_another_code_only_if_it_is_a_milder_form() {
        for (silenced, found, expected) in [
            (C::NoQuorum, C::Unreachable, true),
            (C::MemberDown, C::MemberFlapping, true),
            (C::Unreachable, C::NoQuorum, false),
            (C::MemberFlapping, C::MemberDown, false),
            (C::MemberDown, C::NoQuorum, false),
            (C::MemberDown, C::SplitCluster, false),
            (C::BackupFailed, C::BackupOverdue, false),
            (C::QuotaUsage, C::NoSpace, false),
        ] {
            let is_covered = silence(silenced, Critical).covers(None, &finding(found, Critical));
            assert_eq!(is_covered, expected, "{silenced:?}, {found:?}");
        }
    }

    #[test]
    fn silence_needs_an_end_a_reason_and_an_alert_that_can_wait() {
        let valid = || request(C::LowDisk, Warning);
        for (request, expected) in [
            (valid(), ""),
            (request(C::SplitBrain, Critical), "code"),
            (request(C::LowDisk, Advice), "severity"),
            (NewSilence { until: Timestamp(0), ..valid() }, "until"),
            (NewSilence { until: Timestamp(31 * 86_400_000), ..valid() }, "until"),
            (NewSilence { reason: " ".into(), ..valid() }, "reason"),
            (NewSilence { reason: "a\nb".into(), ..valid() }, "reason"),
            (NewSilence { subject: "a".repeat(201), ..valid() }, "subject"),
        ] {
            let fields: String = request.validate(Timestamp(0)).into_iter().map(|error| error.field).collect();
            assert_eq!(fields, expected, "{request:?}");
        }
    }
}
