//! Returns members to the files with which they last worked.

use crate::ids::ClusterId;
use serde::{Deserialize, Serialize};

/// Parameters of `revert_change`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RevertChangeParams {
    /// ID of the cluster whose files are reverted.
    pub cluster: ClusterId,
    /// Names of the members to revert; empty for every member that the latest change affected.
    #[serde(default)]
    pub members: Vec<String>,
    /// Unique name for the files that the operation saves on hosts; generated if empty.
    #[serde(default)]
    pub token: String,
}
