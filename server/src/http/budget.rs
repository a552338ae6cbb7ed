//! The memory that uploads, downloads and large requests share, and the share of each.
//!
//! A request reserves its share once, before its handler runs, so two requests never wait for each other. Snapshots,
//! operations and alerts do not run in a request, and so never wait for the budget.

use flate2::read::MultiGzDecoder;
use http::Method;
use quorate_domain::operations::OperationKind;
use serde_json::Value;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const BUDGET_MIB: u32 = 512;
/// The part of the budget that only smaller shares can use, so that transfers cannot prevent the saving of a value.
const SMALL_SHARES_MIB: u32 = 32;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The parser's peak: the tree of the largest map, or the hashes of ten million keys.
const LARGEST_KEY_FILE_MIB: u32 = 384;
/// A few pages of keys, or a few parts of a stored file. An unread export was measured at about 27 MiB.
const STREAM_MIB: u32 = 40;
/// A page of keys from each side of a comparison. As a small share, it lets a search run beside transfers.
const PAGE_SCAN_MIB: u32 = 24;
/// The parts of an S3 upload. This share also limits the blocking threads, of which an upload holds up to three.
const SNAPSHOT_UPLOAD_MIB: u32 = 48;
/// A node of a document's tree can take two bytes in the file, and over a hundred in memory.
const KEY_FILE_EXPANSION: u64 = 64;
/// A JSON body, its decoded form and the request to etcd.
const BODY_EXPANSION: u64 = 6;
/// The router refuses a larger JSON body.
const LARGEST_BODY_MIB: u32 = 96;
/// A key file of up to this size is received before its share is calculated. Exports compress by 10 to 50 times, so a
/// larger gzip file often needs the largest share anyway.
const MEASURED_FILE_BYTES: usize = 256 << 10;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// A body of up to this size needs no share, so that a login or a recovery never waits.
pub(super) const SMALL_BODY_BYTES: usize = 64 << 10;

#[derive(Clone)]
pub(crate) struct Budget {
    mib: Arc<Semaphore>,
}

/// Returns its memory to the budget when it is dropped.
pub(super) struct Share {
    _mib: OwnedSemaphorePermit,
}

impl Default for Budget {
    fn default() -> Self {
        Self { mib: Arc::new(Semaphore::new(BUDGET_MIB as usize)) }
    }
}

impl Budget {
    /// Returns `None` if the share is not free within `max_wait`.
    pub(super) async fn reserve(&self, mib: u32, max_wait: Duration) -> Option<Share> {
        let headroom = if mib < SMALL_SHARES_MIB { 0 } else { SMALL_SHARES_MIB };
        // In the semaphore's own queue, a large share would hold up smaller shares that fit.
        let poll = async {
            loop {
                if let Ok(mut permit) = self.mib.clone().try_acquire_many_owned(mib + headroom) {
                    drop(permit.split(headroom as usize));
                    return Share { _mib: permit };
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(max_wait, poll).await.ok()
    }
}

/// The kinds of requests that differ in their use of memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    KeyFileUpload,
    SnapshotUpload,
    Download,
    /// Reads a stored key file, or writes one from an opened snapshot.
    KeyFileScan,
    /// Holds many versions of a value.
    KeyHistory,
    /// Reads values page by page.
    PageScan,
    /// Plans an operation. A start plans it again.
    Plan,
    Other,
}

impl Work {
    /// `path` can also be a route's template.
    pub(crate) fn of(method: &Method, path: &str) -> Self {
        let segments: Vec<&str> = path.strip_prefix("/api/v1").unwrap_or(path).split('/').skip(1).take(8).collect();
        match (method.as_str(), segments.as_slice()) {
            ("POST", ["clusters", _, "keys", "files"] | ["transfers", "clusters", _, "keys", "files"]) => {
                Self::KeyFileUpload
            }
            ("POST", ["snapshots"] | ["transfers", "snapshots"]) => Self::SnapshotUpload,
            ("GET" | "HEAD", ["transfers", "recovery-sheet"]) => Self::Other,
            // A page sends `HEAD` to learn whether the download would be refused.
            ("GET" | "HEAD", ["transfers", ..]) => Self::Download,
            // Pages have similar paths.
            (_, [first, ..]) if *first != "rpc" && !path.starts_with("/api/") => Self::Other,
            (
                "GET" | "HEAD",
                ["audit", "export"]
                | ["snapshots", _, "file"]
                | ["clusters", _, "support-bundle"]
                | ["clusters", _, "keys", "export"]
                | ["clusters", _, "keys", "files", _]
                | ["clusters", _, "keys", "value", "raw"],
            ) => Self::Download,
            (
                _,
                ["clusters", _, "keys", "files", _, "diff" | "preview"]
                | ["opened-snapshots", _, "key-files"]
                | ["plans", "differences"]
                | ["rpc", "preview_import" | "import_diff" | "keys_from_snapshot" | "plan_differences"],
            ) => Self::KeyFileScan,
            ("GET" | "HEAD", ["clusters", _, "keys", "history"]) | (_, ["rpc", "key_history"]) => Self::KeyHistory,
            (
                "POST",
                ["clusters", _, "keys", "compare" | "search" | "sizes"]
                | ["rpc", "compare_keys" | "search_keys" | "scan_key_sizes"],
            ) => Self::PageScan,
            ("POST", ["plans" | "operations"] | ["rpc", "plan" | "start"]) => Self::Plan,
            _ => Self::Other,
        }
    }

    pub(super) fn is_upload(self) -> bool {
        matches!(self, Self::KeyFileUpload | Self::SnapshotUpload)
    }

    /// How much of the body `share_mib` needs.
    pub(super) fn head_bytes(self, length: Option<u64>, is_authenticated: bool) -> usize {
        match self {
            Self::KeyFileUpload if !is_authenticated => 0,
            Self::KeyFileUpload if length > Some(MEASURED_FILE_BYTES as u64) => GZIP_MAGIC.len(),
            Self::KeyFileUpload => MEASURED_FILE_BYTES + 1,
            Self::SnapshotUpload => 0,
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
        match self {
            Self::KeyFileUpload => {
                STREAM_MIB
                    + expanded(key_file_bytes(head, length), KEY_FILE_EXPANSION, LARGEST_KEY_FILE_MIB - STREAM_MIB)
            }
            Self::SnapshotUpload => SNAPSHOT_UPLOAD_MIB,
            Self::Download | Self::KeyFileScan | Self::KeyHistory => STREAM_MIB + body,
            Self::PageScan => PAGE_SCAN_MIB + body,
            Self::Plan if body > 0 || plans_key_transfer(head) => STREAM_MIB + body,
            Self::Plan | Self::Other => body,
        }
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

/// Whether a plan request is for a kind whose planner reads all the values that it would write.
fn plans_key_transfer(body: &[u8]) -> bool {
    let request: Value = serde_json::from_slice(body).unwrap_or_default();
    let kinds = [&request["kind"], &request["plan"]["kind"], &request["start"]["kind"]];
    let is_requested = |kind: &OperationKind| kinds.iter().any(|requested| requested.as_str() == Some(kind.name()));
    [OperationKind::ImportKeys, OperationKind::CopyKeys].iter().any(is_requested)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::pin::pin;

    const FOREVER: Duration = Duration::from_secs(3600);

    #[test]
    fn transfers_need_a_share_but_logins_snapshots_and_recoveries_do_not() {
        let share = |method, path, body: &str| Work::of(&method, path).share_mib(body.as_bytes(), Some(100));
        for path in ["/transfers/audit", "/api/v1/clusters/c/keys/export", "/api/v1/clusters/c/keys/files/f/diff"] {
            assert_eq!(share(Method::GET, path, ""), STREAM_MIB, "{path}");
            assert_eq!(share(Method::HEAD, path, ""), STREAM_MIB, "HEAD runs the handler of {path} too");
        }
        for path in ["/api/v1/clusters/c/keys/files", "/api/v1/snapshots", "/clusters/c/keys/export", "/events"] {
            assert_eq!(share(Method::GET, path, ""), 0, "{path}");
        }
        for path in ["/rpc/login", "/api/v1/clusters/c/snapshots", "/api/v1/plans", "/api/v1/operations"] {
            assert_eq!(share(Method::POST, path, r#"{"kind": "restore_in_place"}"#), 0, "{path}");
        }
        assert_eq!(share(Method::POST, "/api/v1/plans", r#"{"kind": "import_keys"}"#), STREAM_MIB);
        assert_eq!(share(Method::POST, "/rpc/plan", r#"{"plan": {"kind": "copy_keys"}}"#), STREAM_MIB);
        assert_eq!(share(Method::POST, "/api/v1/operations", r#"{"kind": "import_keys"}"#), STREAM_MIB);
        assert_eq!(share(Method::POST, "/rpc/start", r#"{"start": {"kind": "copy_keys"}}"#), STREAM_MIB);
        assert_eq!(share(Method::GET, "/api/v1/clusters/c/keys/history", ""), STREAM_MIB);
        assert_eq!(share(Method::POST, "/rpc/key_history", ""), STREAM_MIB);
        for path in ["/api/v1/clusters/c/keys/compare", "/api/v1/clusters/c/keys/sizes", "/rpc/search_keys"] {
            assert_eq!(share(Method::POST, path, ""), PAGE_SCAN_MIB, "{path}");
        }
        assert_eq!(share(Method::POST, "/transfers/snapshots", ""), SNAPSHOT_UPLOAD_MIB);
    }

    #[test]
    fn share_of_a_key_file_grows_with_its_size_and_assumes_the_worst_if_that_is_unknown() {
        let share = |head: &[u8], length| Work::KeyFileUpload.share_mib(head, length);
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
        let share = |file: &[u8]| Work::KeyFileUpload.share_mib(file, Some(file.len() as u64));
        assert_eq!([1, 2, 7].map(|count| share(&member.repeat(count))), [104, 168, LARGEST_KEY_FILE_MIB]);
        assert_eq!(share(&[&member[..], b"damaged"].concat()), 104);
    }

    #[tokio::test]
    async fn large_shares_take_turns_without_holding_up_small_shares() {
        let budget = Budget::default();
        let first = budget.reserve(LARGEST_KEY_FILE_MIB, Duration::ZERO).await.expect("the largest file fits alone");
        let mut second = pin!(budget.reserve(LARGEST_KEY_FILE_MIB, FOREVER));
        assert!(second.as_mut().now_or_never().is_none());
        assert!(budget.reserve(STREAM_MIB, Duration::ZERO).await.is_some());

        drop(first);
        assert!(second.await.is_some());
    }

    #[tokio::test]
    async fn large_share_that_waits_for_exports_does_not_hold_up_a_share_that_fits() {
        let budget = Budget::default();
        let exports = budget.reserve(6 * STREAM_MIB, FOREVER).await;
        let mut upload = pin!(budget.reserve(LARGEST_KEY_FILE_MIB, FOREVER));
        assert!(upload.as_mut().now_or_never().is_none());
        assert!(budget.reserve(STREAM_MIB, Duration::ZERO).await.is_some());

        drop(exports);
        assert!(upload.await.is_some());
    }

    #[tokio::test]
    async fn transfers_leave_memory_for_saving_a_value() {
        let budget = Budget::default();
        let transfers = budget.reserve(BUDGET_MIB - SMALL_SHARES_MIB, Duration::ZERO).await;
        assert!(transfers.is_some());
        assert!(budget.reserve(SMALL_SHARES_MIB, Duration::ZERO).await.is_none());

        let save = Work::Other.share_mib(&vec![0; 100_000], Some(100_000));
        assert!(budget.reserve(save, Duration::ZERO).await.is_some());
    }

    #[tokio::test]
    async fn refused_request_keeps_no_part_of_the_budget() {
        let budget = Budget::default();
        let held = (budget.reserve(100, FOREVER).await, budget.reserve(100, FOREVER).await);
        assert!(budget.reserve(LARGEST_KEY_FILE_MIB, Duration::ZERO).await.is_none());

        drop(held);
        assert!(budget.reserve(BUDGET_MIB - SMALL_SHARES_MIB, Duration::ZERO).await.is_some());
    }
}
