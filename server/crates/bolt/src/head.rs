//! Reads the meta pages at the start of a bbolt database to recognize the format and find its minimum size.
//! Accepts arbitrary bytes without panicking. Does not check that the other pages are consistent.

use crate::page::{HEADER_BYTES, META_BYTES, Meta, parse_meta};
#[cfg(any(test, feature = "sample"))]
use crate::page::{MAGIC, VERSION, checksum};

/// Number of leading bytes that contain both meta pages. The second starts at page 1, and a page is at most 64 KiB.
pub const HEAD_BYTES: usize = 65_536 + HEADER_BYTES + META_BYTES;

/// Returns the valid meta page with the highest transaction ID.
pub(crate) fn newest_meta(head: &[u8]) -> Option<Meta> {
    let second = (9..=16).map(|power| 1_usize << power).filter_map(|size| {
        let meta = parse_meta(head.get(size..)?)?;
        (meta.page_size == size as u64).then_some(meta)
    });
    parse_meta(head).into_iter().chain(second).max_by_key(|meta| meta.transaction)
}

/// Returns the minimum file size according to the newest valid meta page, or `None` if there is no valid meta page.
pub fn min_file_size(head: &[u8]) -> Option<u64> {
    let newest = newest_meta(head)?;
    newest.page_count.checked_mul(newest.page_size)
}

/// Builds a database with `pages` empty pages, for tests.
#[cfg(any(test, feature = "sample"))]
pub fn sample_database(pages: u64) -> Vec<u8> {
    const PAGE: usize = 4096;
    let mut bytes = vec![0; PAGE * usize::try_from(pages).expect("page count fits in usize")];
    for number in 0..2_usize {
        let page = &mut bytes[number * PAGE..];
        page[16..20].copy_from_slice(&MAGIC.to_le_bytes());
        page[20..24].copy_from_slice(&VERSION.to_le_bytes());
        page[24..28].copy_from_slice(&4096_u32.to_le_bytes());
        page[56..64].copy_from_slice(&pages.to_le_bytes());
        page[64..72].copy_from_slice(&(number as u64 + 7).to_le_bytes());
        let sum = checksum(&page[16..72]);
        page[72..80].copy_from_slice(&sum.to_le_bytes());
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn min_file_size_needs_only_one_valid_meta_page() {
        let mut bytes = sample_database(5);
        assert_eq!(min_file_size(&bytes), Some(5 * 4096));
        bytes[30] ^= 1;
        assert_eq!(min_file_size(&bytes), Some(5 * 4096), "the second meta page is still valid");
        bytes[4096 + 30] ^= 1;
        assert_eq!(min_file_size(&bytes), None);
    }

    proptest! {
        #[test]
        fn min_file_size_returns_none_for_arbitrary_bytes(bytes in proptest::collection::vec(any::<u8>(), 0..9000)) {
            prop_assert_eq!(min_file_size(&bytes), None);
        }
    }
}
