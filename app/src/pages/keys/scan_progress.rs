//! The progress of a paged scan over many keys, shared by the search and the size scan.
//!
//! Each start or continuation reads at most `READ_BUDGET_BYTES` from etcd, plus one page.

use crate::format;
use quorate_domain::keys::SearchPage;

/// The bytes of keys and values to read before pausing. This is a few seconds of work for etcd.
const READ_BUDGET_BYTES: u64 = 256 << 20;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct ScanProgress {
    keys_scanned: u64,
    /// The total number of keys, if known.
    total_keys: Option<u64>,
    bytes_read: u64,
    /// The value of `bytes_read` when the scan was last resumed.
    bytes_at_resume: u64,
}

impl ScanProgress {
    /// Renews the read budget.
    pub(super) fn resume(&mut self) {
        self.bytes_at_resume = self.bytes_read;
    }

    pub(super) fn add_page(&mut self, page: &SearchPage) {
        self.keys_scanned += page.scanned.0;
        self.bytes_read += page.bytes_read.0;
        self.total_keys = page.total.map(|total| total.0).or(self.total_keys);
    }

    /// Whether the budget is used up, so that the user must choose to continue.
    pub(super) fn is_budget_spent(&self) -> bool {
        self.bytes_read - self.bytes_at_resume >= READ_BUDGET_BYTES
    }

    /// Formats the progress, such as `12 000 of 1 002 341 keys, 48 MiB read`.
    pub(super) fn summary(&self) -> String {
        let total = self
            .total_keys
            .map_or_else(String::new, |total| format!(" of {}", format::count(total.max(self.keys_scanned))));
        let read =
            if self.bytes_read > 0 { format!(", {} read", format::bytes(self.bytes_read)) } else { String::new() };
        let keys = if (self.keys_scanned, self.total_keys) == (1, None) { "key" } else { "keys" };
        format!("{}{total} {keys}{read}", format::count(self.keys_scanned))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::json_u64::JsonU64;

    fn page(scanned: u64, read: u64, total: Option<u64>) -> SearchPage {
        let (scanned, read, total) = (JsonU64(scanned), JsonU64(read), total.map(JsonU64));
        SearchPage { hits: Vec::new(), next: None, scanned, bytes_read: read, total, note: String::new() }
    }

    #[test]
    fn summary_shows_keys_scanned_and_bytes_read() {
        let mut progress = ScanProgress::default();
        assert_eq!(progress.summary(), "0 keys");
        assert_eq!(ScanProgress { keys_scanned: 1, ..ScanProgress::default() }.summary(), "1 key");
        progress.add_page(&page(10_000, 40 << 20, Some(1_002_341)));
        progress.add_page(&page(2000, 8 << 20, None));
        assert_eq!(progress.summary().replace('\u{202f}', " "), "12 000 of 1 002 341 keys, 48 MiB read");
    }

    #[test]
    fn resuming_a_scan_resets_the_read_budget() {
        let mut progress = ScanProgress::default();
        progress.add_page(&page(1, READ_BUDGET_BYTES - 1, None));
        assert!(!progress.is_budget_spent());
        progress.add_page(&page(1, 1, None));
        assert!(progress.is_budget_spent());
        progress.resume();
        assert!(!progress.is_budget_spent());
        progress.add_page(&page(1000, 0, None));
        assert!(!progress.is_budget_spent(), "results from the key index do not use the read budget");
    }
}
