//! Decompresses gzip values, with a limit on the output size.

use flate2::read::MultiGzDecoder;
use std::borrow::Cow;
use std::io::Read;

const MAX_DECOMPRESSED_BYTES: u64 = 4 * 1024 * 1024;
/// The two gzip ID bytes and the only compression method (RFC 1952).
const MAGIC: [u8; 3] = [0x1f, 0x8b, 8];

pub(crate) struct Decompressed<'a> {
    /// The decompressed bytes, or the value itself if it is not gzip.
    pub bytes: Cow<'a, [u8]>,
    pub gzip: bool,
    pub truncated: bool,
}

/// Decompresses up to 4 MiB of a gzip value. Any other value, including invalid gzip, is returned unchanged.
pub(crate) fn decompress(value: &[u8]) -> Decompressed<'_> {
    if value.starts_with(&MAGIC) {
        let mut bytes = Vec::new();
        if MultiGzDecoder::new(value).take(MAX_DECOMPRESSED_BYTES + 1).read_to_end(&mut bytes).is_ok() {
            let limit = usize::try_from(MAX_DECOMPRESSED_BYTES).unwrap_or(usize::MAX);
            let truncated = bytes.len() > limit;
            bytes.truncate(limit);
            return Decompressed { bytes: Cow::Owned(bytes), gzip: true, truncated };
        }
    }
    Decompressed { bytes: Cow::Borrowed(value), gzip: false, truncated: false }
}
