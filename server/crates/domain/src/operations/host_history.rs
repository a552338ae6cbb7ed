//! The events of a host's history, which include the operations that ran on it.

use crate::ids::OperationId;
use crate::operations::OperationState;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The type of a host event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum HostEventKind {
    /// The host was registered.
    Added,
    /// The host key was trusted.
    Trusted,
    /// Trust in the host key was revoked.
    Distrusted,
    /// The host key differs from the trusted key.
    KeyChanged,
    /// The host presents the trusted key again.
    KeyBack,
    /// The name or the connection settings changed.
    Edited,
    /// The labels changed.
    Labelled,
    /// The sudo password was stored or removed.
    Password,
    /// The host became unreachable.
    Lost,
    /// The host became reachable again.
    Back,
    /// The hardware or the operating system changed.
    Machine,
    /// The installed etcd version changed.
    Etcd,
    /// An operation ran on the host.
    Operation,
}

/// A host event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HostEvent {
    /// Pagination cursor for requesting older events.
    pub mark: String,
    /// Event time; for an operation, its start time.
    pub at: Timestamp,
    /// Event type.
    pub kind: HostEventKind,
    /// The actor; empty for events that the console detected.
    pub actor: String,
    /// Human-readable description of the event.
    pub text: String,
    /// The related operation.
    #[serde(default)]
    pub operation: Option<OperationId>,
    /// The state of the related operation.
    #[serde(default)]
    pub state: Option<OperationState>,
}

/// A pagination cursor for the merged list of events and operations. A cursor with only a timestamp would skip entries
/// that have the same timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HistoryCursor {
    pub at: Timestamp,
    /// Whether the entry is an operation rather than an event.
    pub is_operation: bool,
    /// The sequence number among entries of the same type.
    pub seq: i64,
}

impl HistoryCursor {
    /// A cursor that sorts after every entry.
    pub const END: Self = Self { at: Timestamp(i64::MAX), is_operation: true, seq: i64::MAX };
}

impl fmt::Display for HistoryCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}", self.at.0, if self.is_operation { "o" } else { "e" }, self.seq)
    }
}

impl FromStr for HistoryCursor {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let read = || {
            let (at, rest) = text.split_once('-')?;
            let (kind, seq) = rest.split_once('-')?;
            let operation = match kind {
                "o" => true,
                "e" => false,
                _ => return None,
            };
            Some(Self { at: Timestamp(at.parse().ok()?), is_operation: operation, seq: seq.parse().ok()? })
        };
        read().ok_or_else(|| format!("Invalid event cursor “{text}”; use the mark of the last event that you received"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_cursor_round_trips_and_sorts_by_time() {
        let earlier = HistoryCursor { at: Timestamp(5), is_operation: false, seq: 12 };
        let later = HistoryCursor { at: Timestamp(7), is_operation: true, seq: 1 };
        assert_eq!(later.to_string(), "7-o-1");
        assert_eq!(later.to_string().parse(), Ok(later));
        assert!(earlier < later && later < HistoryCursor::END);
        for invalid in ["", "7", "7-x-1", "7-o-", "a-o-1"] {
            assert!(invalid.parse::<HistoryCursor>().is_err(), "{invalid}");
        }
    }
}
