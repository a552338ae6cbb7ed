//! Key usage statistics: the prefixes that use the most space and receive the most writes.

use super::Key;
use crate::json_u64::JsonU64;
use serde::{Deserialize, Serialize};

/// The usage of one prefix. A key counts toward its folder, truncated to two levels: `/a/b/c/d` counts toward `/a/b/`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PrefixUsage {
    /// The prefix; empty for keys that are in no folder.
    pub prefix: Key,
    /// Number of keys.
    pub keys: JsonU64,
    /// Bytes of the keys and their current values, without history.
    pub bytes: JsonU64,
    /// Number of writes to these keys since they were created. Deleted keys are not counted.
    pub writes: JsonU64,
}

/// The top prefixes among the keys that the caller can see.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KeyUsage {
    /// Number of keys that were read.
    pub keys: JsonU64,
    /// Total bytes of the keys that were read and of their values.
    pub bytes: JsonU64,
    /// False if the time limit ended the scan before the last key.
    pub complete: bool,
    /// The ten prefixes with the most bytes, largest first.
    pub largest: Vec<PrefixUsage>,
    /// The ten prefixes with the most writes, most first.
    pub most_written: Vec<PrefixUsage>,
}
