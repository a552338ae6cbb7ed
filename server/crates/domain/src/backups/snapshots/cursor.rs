//! A pagination cursor for the snapshot list. It is self-contained, so pagination continues even if its row is deleted.

use super::Snapshot;
use crate::ids::SnapshotId;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The position after a snapshot. The list is sorted newest first, with ties broken by ID. The text form is the start
/// time and the ID: `1795000000000_sn-…`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotCursor {
    /// The snapshot's start time.
    pub at: Timestamp,
    pub id: SnapshotId,
}

impl SnapshotCursor {
    pub fn after(snapshot: &Snapshot) -> Self {
        Self { at: snapshot.at, id: snapshot.id.clone() }
    }
}

impl fmt::Display for SnapshotCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{}", self.at.0, self.id)
    }
}

/// The text is not a valid snapshot cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidCursor;

impl FromStr for SnapshotCursor {
    type Err = InvalidCursor;

    fn from_str(text: &str) -> Result<Self, InvalidCursor> {
        let (at, id) = text.split_once('_').ok_or(InvalidCursor)?;
        Ok(Self { at: Timestamp(at.parse().map_err(|_| InvalidCursor)?), id: id.parse().map_err(|_| InvalidCursor)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_cursor_round_trips() {
        let cursor = SnapshotCursor { at: Timestamp(-5), id: SnapshotId::from_random([3; 10]) };
        assert_eq!(cursor.to_string().parse(), Ok(cursor));
        for bad in ["", "5", "_sn-a", "5_c-a", "x_sn-a"] {
            assert_eq!(bad.parse::<SnapshotCursor>(), Err(InvalidCursor), "{bad}");
        }
    }
}
