//! The position in the paged lease list.
//!
//! Going back revisits the same pages. Leases that are added to a page by a grant or a search do not affect the
//! numbering.

use crate::format;
use quorate_domain::LeaseId;
use quorate_domain::keys::LeasePage;

/// The start of a page: the ID of the last lease on the previous page, and the number of leases on all previous pages.
type PageStart = (Option<LeaseId>, u64);

/// The current page and the pages before it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct LeasePager {
    previous_pages: Vec<PageStart>,
    start: PageStart,
    page_len: u64,
    /// The ID of the last lease on this page, if more leases follow.
    next: Option<LeaseId>,
    /// The total number of leases.
    pub(super) total: u64,
}

impl LeasePager {
    /// Returns this position updated with the length, cursor and total of the loaded `page`.
    pub(super) fn with_page(self, page: &LeasePage) -> Self {
        Self { page_len: page.leases.len() as u64, next: page.next, total: page.total.0, ..self }
    }

    /// The lease after which the page starts.
    pub(super) fn after(&self) -> Option<LeaseId> {
        self.start.0
    }

    pub(super) fn is_first(&self) -> bool {
        self.previous_pages.is_empty()
    }

    pub(super) fn is_last(&self) -> bool {
        self.next.is_none()
    }

    pub(super) fn has_several_pages(&self) -> bool {
        !self.is_first() || !self.is_last()
    }

    /// The position of the next page.
    pub(super) fn forward(&self) -> Self {
        let previous_pages = self.previous_pages.iter().copied().chain([self.start]).collect();
        Self { previous_pages, start: (self.next, self.start.1 + self.page_len), ..self.clone() }
    }

    /// The position of the previous page.
    pub(super) fn back(&self) -> Self {
        let mut back = self.clone();
        back.start = back.previous_pages.pop().unwrap_or_default();
        back
    }

    /// Formats the range, such as `101 to 200 of 12 345`.
    pub(super) fn range_text(&self) -> String {
        let (first, last) = (self.start.1 + 1, self.start.1 + self.page_len);
        format!("{} to {} of {}", format::count(first), format::count(last), format::count(self.total))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::json_u64::JsonU64;
    use quorate_domain::keys::Lease;

    fn page(count: usize, next: Option<u64>) -> LeasePage {
        let lease = Lease { id: LeaseId(1), ttl: 1, granted: 1, keys: Vec::new(), key_count: Some(0) };
        LeasePage { leases: vec![lease; count], next: next.map(LeaseId), total: JsonU64(250) }
    }

    #[test]
    fn lease_pager_returns_to_the_same_pages_when_going_forward_and_back() {
        let first = LeasePager::default().with_page(&page(100, Some(9)));
        assert!(first.range_text() == "1 to 100 of 250" && first.is_first() && first.has_several_pages());
        let second = first.forward().with_page(&page(100, Some(20)));
        assert_eq!((second.after(), second.range_text().as_str()), (Some(LeaseId(9)), "101 to 200 of 250"));
        let third = second.forward().with_page(&page(50, None));
        assert!(third.range_text() == "201 to 250 of 250" && third.is_last());
        assert_eq!(third.back().with_page(&page(100, Some(20))), second);
        assert_eq!(third.back().back().with_page(&page(100, Some(9))), first);
        assert!(!LeasePager::default().with_page(&page(3, None)).has_several_pages());
    }
}
