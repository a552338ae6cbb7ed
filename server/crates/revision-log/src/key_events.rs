//! Finds one key in a segment or a snapshot. Only the revisions that contain the key's bytes are decoded.

use crate::history::History;
use crate::segment::{KeyValue, Revision, verified_message};
use crate::{decode, invalid};
use memchr::memmem::Finder;
use prost::Message;
use std::io;

/// The tags of `Segment::timeline` and `Segment::revisions`. All fields of a segment have a length.
const TIMELINE_TAG: u8 = 0x0a;
const REVISION_TAG: u8 = 0x1a;

#[derive(Clone, Debug, PartialEq)]
pub struct KeyEvent {
    pub revision: u64,
    pub received_at: i64,
    /// `None` for a deletion.
    pub row: Option<KeyValue>,
}

/// The bytes with which every row of `key` begins.
fn row_prefix(key: &[u8]) -> Vec<u8> {
    KeyValue { key: key.to_vec(), ..KeyValue::default() }.encode_to_vec()
}

/// Verifies a segment file, and returns the changes of `key` in it, oldest first.
pub fn key_events(file: &[u8], timeline: &str, key: &[u8]) -> io::Result<Vec<KeyEvent>> {
    let (mut rest, prefix) = (verified_message(file)?, row_prefix(key));
    let finder = Finder::new(&prefix);
    let mut events = Vec::new();

    while let Some(offset) = finder.find(rest) {
        let from_match = rest.len() - offset;
        while rest.len() >= from_match {
            let (tag, field) = next_field(&mut rest).ok_or_else(|| invalid("a field is truncated"))?;
            if tag == TIMELINE_TAG && field != timeline.as_bytes() {
                return Err(invalid("the segment belongs to another timeline"));
            }
            if tag != REVISION_TAG || rest.len() >= from_match {
                continue;
            }

            let Revision { number, received_at, events: all } = decode(field)?;
            if let Some(event) = all.iter().rfind(|event| event.key_value.starts_with(&prefix)) {
                let row = if event.deleted { None } else { Some(decode(&event.key_value)?) };
                events.push(KeyEvent { revision: number, received_at, row });
            }
        }
    }
    Ok(events)
}

fn next_field<'a>(rest: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    let (tag, mut bytes) = rest.split_first()?;
    let length = prost::decode_length_delimiter(&mut bytes).ok()?;
    let (field, after) = bytes.split_at_checked(length)?;
    *rest = after;
    Some((*tag, field))
}

impl History {
    /// Returns `key` as it was at `revision`.
    pub fn key_at(&mut self, key: &[u8], revision: u64) -> io::Result<Option<KeyValue>> {
        let (prefix, mut found) = (row_prefix(key), None);
        self.scan(revision, |row| {
            if row.key_value.starts_with(&prefix) {
                found = (!row.is_delete()).then(|| row.key_value.to_vec());
            }
            Ok(())
        })?;
        found.map(|row| decode(&row)).transpose()
    }
}
