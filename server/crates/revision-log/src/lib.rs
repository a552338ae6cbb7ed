//! The log of a continuous backup: its segment format, and the snapshots and change lists that are built from it.
//!
//! All functions block. An error of the kind `InvalidData` means that the input is damaged or incomplete.

mod build;
mod changes;
mod history;
mod key_events;
mod key_table;
mod segment;
mod spool;
#[cfg(test)]
mod tests;

pub use changes::{ChangedKey, ChangedKeys, MarkTest};
pub use history::History;
pub use key_events::{KeyEvent, key_events};
pub use segment::{Event, KeyValue, Revision, Segment};

use std::io;

fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

fn decode<M: prost::Message + Default>(bytes: &[u8]) -> io::Result<M> {
    M::decode(bytes).map_err(|error| invalid(error.to_string()))
}
