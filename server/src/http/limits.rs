//! The body limit, the timeout and the memory share of each kind of [`Work`], which a route declares where it is defined.

use flate2::read::MultiGzDecoder;
use quorate_app::rpc::Work;
use quorate_domain::keys::MAX_FILE_BYTES;
use quorate_domain::operations::OperationKind;
use serde_json::Value;
use std::io::{self, Read};
use std::time::Duration;

/// The parser's peak: the tree of the largest map, or the hashes of ten million keys.
pub(super) const LARGEST_KEY_FILE_MIB: u32 = 384;
/// A few pages of keys, or a few parts of a stored file. An unread export was measured at about 27 MiB.
pub(super) const STREAM_MIB: u32 = 40;
/// A page of keys from each side of a comparison. As a small share, it lets a search run beside transfers.
const PAGE_SCAN_MIB: u32 = 24;
/// The parts of an S3 upload. This share also limits the blocking threads, of which an upload holds up to three.
const SNAPSHOT_UPLOAD_MIB: u32 = 48;
/// A node of a document's tree can take two bytes in the file, and over a hundred in memory.
const KEY_FILE_EXPANSION: u64 = 64;
/// A JSON body, its decoded form and the request to etcd.
const BODY_EXPANSION: u64 = 6;
/// The share of the largest JSON body.
const LARGEST_BODY_MIB: u32 = 96;
/// A key file of up to this size is received before its share is calculated. Exports compress by 10 to 50 times, so a
/// larger gzip file often needs the largest share anyway.
const MEASURED_FILE_BYTES: usize = 256 << 10;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// A body of up to this size needs no share, so that a login or a recovery never waits.
pub(super) const SMALL_BODY_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) work: Work,
    pub(super) body_bytes: usize,
    /// `None` if the time depends on the size of the data.
    pub(super) timeout: Option<Duration>,
    /// The share without the part that depends on the body.
    base_mib: u32,
}

impl Limits {
    pub(super) fn of(work: Work) -> Self {
        // The timeout must be long enough for bulk host checks, the slowest requests.
        let ordinary = Self { work, body_bytes: 1 << 20, timeout: Some(Duration::from_secs(90)), base_mib: 0 };
        let untimed = Self { timeout: None, ..ordinary };
        match work {
            Work::Ordinary | Work::Plan => ordinary,
            // etcd recommends a `--max-request-bytes` of at most 10 MiB, which is 13.4 MiB in base64.
            Work::ValueWrite => Self { body_bytes: 16 << 20, ..ordinary },
            // Three escaped texts of `MAX_MERGE_BYTES` bytes.
            Work::ValueMerge => Self { body_bytes: 12 << 20, ..ordinary },
            Work::ConsistencyCheck => untimed,
            // The limit exceeds that of the file, so that the parser can report the specific error.
            Work::KeyFileUpload => {
                Self { body_bytes: MAX_FILE_BYTES as usize + (1 << 20), base_mib: STREAM_MIB, ..untimed }
            }
            // The backup storage's size limit and free space apply instead.
            Work::SnapshotUpload => Self { body_bytes: usize::MAX, base_mib: SNAPSHOT_UPLOAD_MIB, ..untimed },
            Work::Download | Work::KeyFileScan | Work::KeyHistory => Self { base_mib: STREAM_MIB, ..ordinary },
            Work::PageScan => Self { base_mib: PAGE_SCAN_MIB, ..ordinary },
        }
    }

    pub(super) fn is_upload(self) -> bool {
        matches!(self.work, Work::KeyFileUpload | Work::SnapshotUpload)
    }

    /// How much of the body `share_mib` needs.
    pub(super) fn head_bytes(self, length: Option<u64>, is_authenticated: bool) -> usize {
        match self.work {
            Work::KeyFileUpload if !is_authenticated => 0,
            Work::KeyFileUpload if length > Some(MEASURED_FILE_BYTES as u64) => GZIP_MAGIC.len(),
            Work::KeyFileUpload => MEASURED_FILE_BYTES + 1,
            Work::SnapshotUpload => 0,
            _ => SMALL_BODY_BYTES + 1,
        }
    }

    /// The share of a request whose body begins with `head` and has the announced `length`. It can be 0.
    pub(super) fn share_mib(self, head: &[u8], length: Option<u64>) -> u32 {
        let expanded = |length: Option<u64>, factor: u64, max: u32| {
            let mib = length.unwrap_or(u64::MAX).saturating_mul(factor).div_ceil(1 << 20);
            u32::try_from(mib).map_or(max, |mib| mib.min(max))
        };
        let body = if head.len() > SMALL_BODY_BYTES { expanded(length, BODY_EXPANSION, LARGEST_BODY_MIB) } else { 0 };
        let variable = match self.work {
            Work::KeyFileUpload => {
                expanded(key_file_bytes(head, length), KEY_FILE_EXPANSION, LARGEST_KEY_FILE_MIB - STREAM_MIB)
            }
            Work::SnapshotUpload => 0,
            Work::Plan if body > 0 => STREAM_MIB + body,
            Work::Plan => requested_plan_mib(head),
            _ => body,
        };
        self.base_mib + variable
    }
}

/// The uncompressed size of a key file, if it is known. Counting stops where the largest share is certain.
fn key_file_bytes(head: &[u8], length: Option<u64>) -> Option<u64> {
    let is_whole_file = length.unwrap_or(head.len() as u64) <= MEASURED_FILE_BYTES as u64;
    match (head.starts_with(&GZIP_MAGIC), is_whole_file) {
        (true, true) => {
            let limit = (u64::from(LARGEST_KEY_FILE_MIB) << 20) / KEY_FILE_EXPANSION;
            let mut text = MultiGzDecoder::new(head).take(limit);
            // The parser stops at the same error, and reports it.
            let _ = io::copy(&mut text, &mut io::sink());
            Some(limit - text.limit())
        }
        (true, false) => None,
        (false, true) => Some(head.len() as u64),
        (false, false) => length,
    }
}

/// The planners of an import and a copy read all the values that they would write.
pub(super) fn plan_mib(kind: &str) -> u32 {
    if [OperationKind::ImportKeys.name(), OperationKind::CopyKeys.name()].contains(&kind) { STREAM_MIB } else { 0 }
}

fn requested_plan_mib(body: &[u8]) -> u32 {
    let request: Value = serde_json::from_slice(body).unwrap_or_default();
    let kinds = [&request["kind"], &request["plan"]["kind"], &request["start"]["kind"]];
    kinds.into_iter().filter_map(Value::as_str).map(plan_mib).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfers_need_a_share_but_logins_and_recoveries_do_not() {
        let share = |path: &str, body: &str| {
            let endpoint = quorate_app::rpc::endpoints().into_iter().find(|endpoint| endpoint.path == path);
            Limits::of(endpoint.expect(path).work).share_mib(body.as_bytes(), Some(100))
        };
        assert_eq!(share("/rpc/login", "{}"), 0);
        assert_eq!(share("/rpc/plan", r#"{"plan": {"kind": "restore_in_place"}}"#), 0);
        assert_eq!(share("/rpc/plan", r#"{"plan": {"kind": "import_keys"}}"#), STREAM_MIB);
        assert_eq!(share("/rpc/start", r#"{"start": {"kind": "copy_keys"}}"#), STREAM_MIB);
        assert_eq!(share("/rpc/key_history", "{}"), STREAM_MIB);
        assert_eq!(share("/rpc/search_keys", "{}"), PAGE_SCAN_MIB);
    }

    #[test]
    fn share_of_a_key_file_grows_with_its_size_and_assumes_the_worst_if_that_is_unknown() {
        let share = |head: &[u8], length| Limits::of(Work::KeyFileUpload).share_mib(head, length);
        assert_eq!(share(b"{\"", Some(1 << 20)), 104);
        assert_eq!(share(b"{\"", Some(512 << 20)), LARGEST_KEY_FILE_MIB);
        assert_eq!(share(&vec![b'{'; MEASURED_FILE_BYTES + 1], None), LARGEST_KEY_FILE_MIB);
        assert_eq!(share(b"{}", None), 41, "the head is the whole file");
        assert_eq!(share(&GZIP_MAGIC, Some(1 << 20)), LARGEST_KEY_FILE_MIB);
    }

    #[test]
    fn small_gzip_file_has_the_share_of_its_content() {
        let mut member = Vec::new();
        let text = io::repeat(b'a').take(1 << 20);
        flate2::read::GzEncoder::new(text, flate2::Compression::fast()).read_to_end(&mut member).unwrap();
        let share = |file: &[u8]| Limits::of(Work::KeyFileUpload).share_mib(file, Some(file.len() as u64));
        assert_eq!([1, 2, 7].map(|count| share(&member.repeat(count))), [104, 168, LARGEST_KEY_FILE_MIB]);
        assert_eq!(share(&[&member[..], b"damaged"].concat()), 104);
    }
}
