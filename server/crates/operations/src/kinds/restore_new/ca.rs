//! Decides whether a restored cluster gets the CA of the snapshot's cluster, so that clients keep their certificates.

use crate::error::PlanError;
use crate::planner::Planner;
use quorate_domain::clusters::{ClusterRecord, Scheme};
use quorate_domain::operations::acceptance::NEW_CA;
use quorate_domain::operations::plan::Check;
use quorate_domain::operations::restore::RestoreNewParams;
use quorate_pki::check_dates;

pub(super) enum InheritedCa<'a> {
    /// One of the clusters has no TLS, the source is unknown, or the caller asked for a copy or a new CA.
    Unused,
    Copied(&'a ClusterRecord),
    /// The console cannot issue certificates from the source's CA, for this reason.
    Unusable(&'a ClusterRecord, String),
}

impl<'a> InheritedCa<'a> {
    pub async fn find(
        planner: &Planner,
        params: &RestoreNewParams,
        source: Option<&'a ClusterRecord>,
    ) -> Result<Self, PlanError> {
        let is_wanted = params.install.scheme() == Scheme::Https && !params.new_ca && !params.is_copy();
        let Some(source) = source.filter(|source| is_wanted && source.scheme == Scheme::Https) else {
            return Ok(Self::Unused);
        };
        let pki = planner.secrets.pki(&source.id).await.map_err(|error| PlanError::field("new_ca", error))?;
        Ok(match pki.current.map(|ca| check_dates(&ca.pem, planner.environment.now())) {
            Some(Ok(_)) => Self::Copied(source),
            Some(Err(error)) => Self::Unusable(source, error.to_string()),
            None => Self::Unusable(source, "the console does not have its key".to_owned()),
        })
    }

    pub fn source(&self) -> Option<&'a ClusterRecord> {
        if let Self::Copied(source) = self { Some(source) } else { None }
    }

    pub fn note(&self) -> Option<String> {
        let name = &self.source()?.name;
        Some(format!("The cluster shares the CA of {name}. A client certificate of either cluster is valid for both."))
    }

    pub fn check(&self) -> Option<Check> {
        let Self::Unusable(source, reason) = self else { return None };
        let message =
            format!("cannot use the CA of {}: {reason}. Its clients' certificates would be rejected", source.name);
        let advice = format!("Import the CA with its key on the Security tab of {}", source.name);
        Some(NEW_CA.failure("", message, &advice))
    }
}
