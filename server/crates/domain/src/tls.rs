//! Parameters of the operations that change a cluster's certificates.

use crate::ClusterId;
use serde::{Deserialize, Serialize};

/// Parameters of `enable_tls`, `renew_certificates` and `rotate_ca`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct TlsParams {
    /// The cluster.
    pub cluster: ClusterId,
    /// Unique name for the files that the operation saves on hosts; generated if empty.
    #[serde(default)]
    pub token: String,
}
