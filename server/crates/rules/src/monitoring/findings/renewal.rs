//! Reports an automatic renewal that was rolled back. No paused operation is left to show it.

use super::{Finding, FindingCode as Code, Severity};

/// How long a failure is reported. Renewal is retried daily, so this matters only if it is no longer due or cannot start.
pub const FAILED_RENEWAL_MILLIS: i64 = 7 * 86_400_000;

/// The finding offers no fix, because another renewal would fail in the same way.
pub fn failed_renewal_finding(error: &str) -> Finding {
    let evidence = format!(
        "The automatic renewal failed, and the previous certificates were restored. The console retries once a day. \
         The error was: {error}"
    );
    Finding::new(Code::RenewalFailed, Severity::Warning, evidence)
}
