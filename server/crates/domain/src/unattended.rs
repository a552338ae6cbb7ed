//! The setting that lets the console reclaim space by itself.

use crate::operations::OperationSummary;
use serde::{Deserialize, Serialize};

/// The setting that lets the console reclaim space by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AutoReclaimSetting {
    /// Whether a NOSPACE alarm starts `reclaim_space`.
    pub enabled: bool,
}

/// The state of automatic space reclamation in a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct AutoReclaim {
    /// Whether a NOSPACE alarm starts `reclaim_space`. False by default.
    pub enabled: bool,
    /// The operation that the console started in the last 24 hours, which prevents another attempt; null if there is none.
    pub attempt: Option<OperationSummary>,
    /// Why the current alarm has started nothing; otherwise empty.
    pub blocked: String,
}
