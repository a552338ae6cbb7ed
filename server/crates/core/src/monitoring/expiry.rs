//! The next certificate expiry of a cluster.

use super::Monitoring;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::Timestamp;

impl Monitoring {
    /// The label and the expiry time of the certificate that expires first. Uses the latest inspection, so it contacts
    /// no member.
    pub fn next_certificate_expiry(
        &self,
        permit: &Permit<act::ViewClusters>,
    ) -> Result<Option<(String, Timestamp)>, CoreError> {
        let inspection = self.inspections().result(permit.cluster()?).unwrap_or_default();
        let first = inspection.certificates.iter().min_by_key(|(.., expiry)| *expiry);
        Ok(first.map(|(label, _, expiry)| (label.clone(), *expiry)))
    }
}
