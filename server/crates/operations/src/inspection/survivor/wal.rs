//! Parses a segment of etcd's write-ahead log (WAL) to find its last entry and its commit index. It takes chunks,
//! buffers at most one record, and stops at the first record that fails the running checksum.
//!
//! Like etcd, it distinguishes a torn write (a sector of zeros, or the end of the file within a record) from
//! corruption. etcd repairs a torn write but rejects a corrupt WAL.
//!
//! It also builds the record that commits the whole WAL. etcd stores the commit index lazily, and `force-new-cluster`
//! discards the entries after it, although clients may have seen them succeed. Two other records raise the index of a
//! restored WAL.

use prost::Message;
use quorate_domain::backups::snapshots::{LogPosition, WalCommit, WalState};
use quorate_domain::json_u64::JsonU64;

/// The frame header value that ends the WAL. Preallocated space reads as zeros, and a frame is never empty.
const END_OF_WAL_HEADER: i64 = 0;
/// The number of low bits of a frame's eight-byte header that hold the length. The top byte holds the padding.
const FRAME_LENGTH_BITS: u32 = 56;
/// The maximum size of a valid record. etcd accepts requests of a few megabytes at most.
const MAX_RECORD_BYTES: usize = 128 << 20;
/// The unit that a disk writes atomically.
const SECTOR_BYTES: u64 = 512;

/// `walpb.Record`.
#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, required, tag = "2")]
    crc: u32,
    #[prost(bytes = "vec", tag = "3")]
    data: Vec<u8>,
}

const METADATA_RECORD: i64 = 1;
const ENTRY_RECORD: i64 = 2;
const STATE_RECORD: i64 = 3;
const CRC_RECORD: i64 = 4;
const SNAPSHOT_RECORD: i64 = 5;

/// `etcdserverpb.Metadata`, which starts each segment.
#[derive(Clone, PartialEq, Message)]
struct Metadata {
    #[prost(uint64, tag = "2")]
    cluster: u64,
}

/// `raftpb.Entry`, without its payload.
#[derive(Clone, PartialEq, Message)]
struct Entry {
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
}

/// `raftpb.HardState`.
#[derive(Clone, PartialEq, Message)]
struct HardState {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "3")]
    commit: u64,
}

/// `walpb.Snapshot`.
#[derive(Clone, PartialEq, Message)]
struct Snapshot {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(bytes = "vec", tag = "3")]
    conf_state: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalSummary {
    /// The last entry, or the Raft snapshot if no entry follows it.
    pub last: Option<LogPosition>,
    pub commit: Option<JsonU64>,
    /// etcd's cluster ID, which changes with each restore.
    pub cluster_id: Option<u64>,
    pub end: WalState,
    /// Why the WAL is damaged; empty if it is not.
    pub problem: String,
    /// Whether the segment has an entry. If not, an older segment can end after `last`.
    pub has_entries: bool,
    /// The offset and the running checksum after the last record other than a `HardState`. These stay the same while
    /// a member without quorum holds elections.
    pub log_end: (u64, u32),
    /// The output of `cksum` for the file; empty if it is unknown.
    pub checksum: String,
}

impl WalSummary {
    /// The change that commits every entry, if this is the summary up to the newest segment.
    pub fn commit_all(&self, segment: &str) -> Option<WalCommit> {
        let last = self.last.filter(|last| self.end != WalState::Damaged && Some(last.index) >= self.commit)?;
        let (offset, crc) = self.log_end;

        let data = HardState { term: last.term.0, commit: last.index.0 }.encode_to_vec();
        let record = Record { kind: STATE_RECORD, crc: crc32c::crc32c_append(crc, &data), data };
        let torn_checksum = if self.end == WalState::PartialRecord { self.checksum.clone() } else { String::new() };
        Some(WalCommit { segment: segment.to_owned(), offset, frame: frame(&record), torn_checksum })
    }
}

/// The records with which a member takes a Raft snapshot from its leader, and their offset in the WAL that etcdutl has
/// written. `head` is the start of that WAL. Whatever follows etcdutl's last record is ignored, so a torn write of these
/// records does not change the result. `None` if that record is missing or damaged.
pub fn snapshot_records(head: &[u8], term: u64, index: u64, conf_state: Vec<u8>) -> Option<(u64, Vec<u8>)> {
    // Frames are aligned to eight bytes, so the parser stops after each of them.
    let (mut parser, mut words) = (SegmentParser::default(), head.chunks(8));
    while parser.snapshot.is_none_or(|snapshot| snapshot.index.0 == 0) {
        if !parser.feed(words.next()?) {
            return None;
        }
    }

    let ((offset, mut crc), mut frames) = (parser.log_end, Vec::new());
    let snapshot = Snapshot { index, term, conf_state }.encode_to_vec();
    for (kind, data) in [(SNAPSHOT_RECORD, snapshot), (STATE_RECORD, HardState { term, commit: index }.encode_to_vec())]
    {
        crc = crc32c::crc32c_append(crc, &data);
        frames.extend(frame(&Record { kind, crc, data }));
    }
    Some((offset, frames))
}

fn frame(record: &Record) -> Vec<u8> {
    let data = record.encode_to_vec();
    let pad = (8 - data.len() % 8) % 8;
    let mut length = data.len() as u64;
    if pad > 0 {
        length |= (0x80 | pad as u64) << FRAME_LENGTH_BITS;
    }
    [&length.to_le_bytes()[..], &data, &vec![0; pad]].concat()
}

#[derive(Default)]
pub struct SegmentParser {
    buffer: Vec<u8>,
    /// File offset of `buffer`.
    offset: u64,
    crc: u32,
    has_initial_crc: bool,
    log_end: (u64, u32),
    last: Option<LogPosition>,
    snapshot: Option<LogPosition>,
    commit: Option<JsonU64>,
    cluster_id: Option<u64>,
    end: Option<(WalState, String)>,
}

impl SegmentParser {
    /// Consumes the next bytes. Returns `false` once the rest of the file is not needed.
    pub fn feed(&mut self, bytes: &[u8]) -> bool {
        self.buffer.extend_from_slice(bytes);
        let mut consumed = 0;
        while self.end.is_none()
            && let Some(frame_len) = self.read_frame(consumed)
        {
            consumed += frame_len;
        }
        self.buffer.drain(..consumed.min(self.buffer.len()));
        self.offset += consumed as u64;
        self.end.is_none()
    }

    /// Parses the frame at `from` in the buffer. Returns its length, or `None` if it is incomplete or ends the WAL.
    fn read_frame(&mut self, from: usize) -> Option<usize> {
        let length: [u8; 8] = self.buffer.get(from..from + 8)?.try_into().ok()?;
        let length = i64::from_le_bytes(length);
        if length == END_OF_WAL_HEADER {
            self.end = Some((WalState::Intact, String::new()));
            return None;
        }
        let pad = if length < 0 { (length.cast_unsigned() >> FRAME_LENGTH_BITS) & 7 } else { 0 };
        let record_len = usize::try_from(length.cast_unsigned() & ((1 << FRAME_LENGTH_BITS) - 1)).unwrap_or(usize::MAX);
        if record_len > MAX_RECORD_BYTES {
            self.mark_damaged(from, "a record with an invalid length");
            return None;
        }
        let frame_len = 8 + record_len + usize::try_from(pad).unwrap_or_default();
        self.buffer.get(from..from + frame_len)?;
        let data = self.buffer.get(from + 8..from + 8 + record_len)?;
        let result = Record::decode(data)
            .map_err(|_| "a malformed record")
            .and_then(|record| self.apply_record(&record).map(|()| record.kind));
        match result {
            Ok(kind) => {
                if kind != STATE_RECORD {
                    self.log_end = (self.offset + (from + frame_len) as u64, self.crc);
                }
                Some(frame_len)
            }
            Err(_)
                if is_torn_write(self.offset + from as u64 + 8, self.buffer.get(from + 8..from + 8 + record_len)?) =>
            {
                self.end = Some((WalState::PartialRecord, String::new()));
                None
            }
            Err(reason) => {
                self.mark_damaged(from, reason);
                None
            }
        }
    }

    fn mark_damaged(&mut self, from: usize, reason: &str) {
        let at = self.offset + from as u64;
        self.end = Some((WalState::Damaged, format!("the WAL has {reason} at byte {at}, so etcd cannot open it")));
    }

    fn apply_record(&mut self, record: &Record) -> Result<(), &'static str> {
        if record.kind == CRC_RECORD {
            if self.has_initial_crc && record.crc != self.crc {
                return Err("a CRC mismatch");
            }
            (self.crc, self.has_initial_crc) = (record.crc, true);
            return Ok(());
        }
        if !self.has_initial_crc {
            return Err("no initial CRC record");
        }
        let crc = crc32c::crc32c_append(self.crc, &record.data);
        if crc != record.crc {
            return Err("a CRC mismatch");
        }
        self.crc = crc;
        let decode_error = |_| "a record that cannot be decoded";
        let data = record.data.as_slice();
        match record.kind {
            ENTRY_RECORD => {
                let Entry { term, index } = Entry::decode(data).map_err(decode_error)?;
                // Entries of a later leader replace uncommitted entries.
                self.last = Some(LogPosition { term: JsonU64(term), index: JsonU64(index) });
            }
            STATE_RECORD => self.commit = Some(JsonU64(HardState::decode(data).map_err(decode_error)?.commit)),
            SNAPSHOT_RECORD => {
                let Snapshot { index, term, .. } = Snapshot::decode(data).map_err(decode_error)?;
                self.snapshot = Some(LogPosition { term: JsonU64(term), index: JsonU64(index) });
            }
            METADATA_RECORD => {
                // Invalid metadata does not affect the other records.
                let cluster_id = Metadata::decode(data).ok().map(|metadata| metadata.cluster);
                self.cluster_id = cluster_id.filter(|cluster| *cluster > 0);
            }
            _ => return Err("a record of an unknown type"),
        }
        Ok(())
    }

    /// Returns the summary, after the end of the file or after `feed` returned `false`.
    pub fn finish(self) -> WalSummary {
        let (end, problem) = self.end.unwrap_or_else(|| match (self.buffer.is_empty(), self.has_initial_crc) {
            (true, true) => (WalState::Intact, String::new()),
            (_, false) if self.buffer.is_empty() => (WalState::Damaged, "the WAL is empty".into()),
            _ => (WalState::PartialRecord, String::new()),
        });
        // A Raft snapshot from the leader can be ahead of all entries.
        let last = self.last.max(self.snapshot.filter(|snapshot| snapshot.index > JsonU64(0)));
        WalSummary {
            last,
            commit: self.commit,
            cluster_id: self.cluster_id,
            end,
            problem,
            has_entries: self.last.is_some(),
            log_end: self.log_end,
            checksum: String::new(),
        }
    }
}

/// Whether `data`, which starts at file offset `offset`, can be a torn write: one of its sectors is all zeros.
fn is_torn_write(offset: u64, data: &[u8]) -> bool {
    let mut rest = data;
    let mut at = offset;
    while !rest.is_empty() {
        let to_boundary = usize::try_from(SECTOR_BYTES - at % SECTOR_BYTES).unwrap_or(rest.len()).min(rest.len());
        let (sector, after) = rest.split_at(to_boundary);
        if sector.iter().all(|byte| *byte == 0) {
            return true;
        }
        (rest, at) = (after, at + to_boundary as u64);
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn segment(entries: &[(u64, u64)], commit: u64) -> Vec<u8> {
        let mut crc = 77;
        let mut bytes = frame(&Record { kind: CRC_RECORD, crc, data: Vec::new() });
        let mut add = |kind, data: Vec<u8>| {
            crc = crc32c::crc32c_append(crc, &data);
            bytes.extend(frame(&Record { kind, crc, data }));
        };
        add(METADATA_RECORD, Metadata { cluster: 0xcafe }.encode_to_vec());
        for (term, index) in entries {
            add(ENTRY_RECORD, Entry { term: *term, index: *index }.encode_to_vec());
        }
        add(STATE_RECORD, HardState { term: 9, commit }.encode_to_vec());
        bytes
    }

    fn read(bytes: &[u8], chunk_size: usize) -> WalSummary {
        let mut segment = SegmentParser::default();
        for chunk in bytes.chunks(chunk_size) {
            if !segment.feed(chunk) {
                break;
            }
        }
        segment.finish()
    }

    fn position(term: u64, index: u64) -> Option<LogPosition> {
        Some(LogPosition { term: JsonU64(term), index: JsonU64(index) })
    }

    #[test]
    fn wal_parser_reports_the_last_entry_and_treats_trailing_zeros_as_the_end_of_the_log() {
        let mut bytes = segment(&[(2, 5), (2, 6), (3, 6)], 5);
        bytes.extend([0; 4096]);
        for chunk_size in [1, 7, 8, 1000, 1 << 20] {
            let summary = read(&bytes, chunk_size);
            assert_eq!(
                (summary.last, summary.commit, summary.cluster_id, summary.end),
                (position(3, 6), Some(JsonU64(5)), Some(0xcafe), WalState::Intact),
                "in steps of {chunk_size}"
            );
        }
    }

    #[test]
    fn flipped_bit_is_damage_and_a_zeroed_sector_is_a_torn_write() {
        let good = segment(&[(2, 5)], 5);
        let mut flipped = good.clone();
        let last = flipped.len() - 12;
        flipped[last] ^= 1;
        let summary = read(&flipped, 100);
        assert_eq!((summary.end, summary.last), (WalState::Damaged, position(2, 5)), "{summary:?}");
        assert!(summary.problem.contains("cannot open"), "{}", summary.problem);
        let data = vec![7; 2000];
        let record = Record { kind: METADATA_RECORD, crc: crc32c::crc32c_append(77, &data), data };
        let mut torn = [frame(&Record { kind: CRC_RECORD, crc: 77, data: vec![] }), frame(&record)].concat();
        torn[1024..1536].fill(0);
        assert_eq!(read(&torn, 100).end, WalState::PartialRecord);
    }

    #[test]
    fn snapshot_records_continue_a_restored_wal_and_replace_their_own_torn_write() {
        let (mut restored, mut crc) = (frame(&Record { kind: CRC_RECORD, crc: 0, data: Vec::new() }), 0);
        for (kind, data) in [
            (SNAPSHOT_RECORD, Snapshot::default().encode_to_vec()),
            (ENTRY_RECORD, Entry { term: 1, index: 1 }.encode_to_vec()),
            (STATE_RECORD, HardState { term: 1, commit: 1 }.encode_to_vec()),
            (SNAPSHOT_RECORD, Snapshot { index: 1, term: 1, conf_state: vec![8, 7] }.encode_to_vec()),
        ] {
            crc = crc32c::crc32c_append(crc, &data);
            restored.extend(frame(&Record { kind, crc, data }));
        }
        let raise = |head: &[u8]| snapshot_records(head, 1, 1 << 50, vec![8, 7]);

        let (offset, records) = raise(&restored).expect("a restored WAL");
        let summary = read(&[restored.as_slice(), &records].concat(), 64);
        assert_eq!(
            (offset, summary.last, summary.commit, summary.end),
            (restored.len() as u64, position(1, 1 << 50), Some(JsonU64(1 << 50)), WalState::Intact)
        );
        for written in 0..=records.len() {
            let torn = [restored.as_slice(), &records[..written], &[0; 64]].concat();
            assert_eq!(raise(&torn), Some((offset, records.clone())), "{written} bytes");
        }
        assert_eq!(raise(&restored[..restored.len() - 8]), None);
        assert_eq!(raise(&segment(&[(2, 5)], 5)), None, "no Raft snapshot");
    }

    proptest! {
        #[test]
        fn truncated_wal_is_not_reported_as_damaged(cut in 0_usize..400, chunk_size in 1_usize..50) {
            let bytes = segment(&[(2, 5), (2, 6), (3, 7)], 6);
            let cut = cut.min(bytes.len());
            let summary = read(&bytes[..cut], chunk_size);
            let intact = read(&bytes, chunk_size);
            prop_assert!(summary.last <= intact.last);
            prop_assert!(summary.end != WalState::Damaged || cut == 0, "{summary:?}");
        }

        #[test]
        fn commit_record_keeps_every_complete_entry_and_commits_the_last(
            terms in prop::collection::vec(1_u64..1 << 40, 1..30),
            first_index in 1_u64..1 << 60,
            missing_bytes in 0_usize..200,
        ) {
            let entries = Vec::from_iter(terms.into_iter().zip(first_index..));
            let mut bytes = segment(&entries, first_index - 1);
            bytes.truncate(bytes.len().saturating_sub(missing_bytes));
            let before = read(&bytes, 64);

            let commit = before.commit_all("0.wal");
            prop_assert_eq!(commit.is_some(), before.last.is_some());
            if let Some(commit) = commit {
                let after = read(&[&bytes[..usize::try_from(commit.offset).unwrap()], &commit.frame].concat(), 64);
                let expected = (before.last, before.last.map(|last| last.index), WalState::Intact);
                prop_assert_eq!((after.last, after.commit, after.end), expected);
                prop_assert_eq!(after.commit_all("0.wal"), Some(commit));
            }
        }

        #[test]
        fn wal_parser_does_not_panic_on_arbitrary_bytes(bytes in prop::collection::vec(any::<u8>(), 0..600), chunk_size in 1_usize..50) {
            let _ = read(&bytes, chunk_size);
        }
    }
}
