//! Line diffs of files and values.

use serde::{Deserialize, Serialize};

/// A line of a diff.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DiffLine {
    /// Same, added or removed.
    pub change: DiffChange,
    /// The line without its line ending.
    pub text: String,
}

/// The type of a diff line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum DiffChange {
    /// Unchanged.
    Same,
    /// Added.
    Added,
    /// Removed.
    Removed,
}
