//! How much memory indexes may take. Invariant: what is counted as taken is the sum of the shares that live, and a share
//! gives back what it took when it is dropped. What an index weighs it says itself (`Index::bytes`).

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

/// The limits, and what is taken of them; one for all indexes.
#[derive(Debug)]
pub struct IndexMemoryBudget {
    per_index_limit: usize,
    total_limit: usize,
    used: AtomicUsize,
}

impl IndexMemoryBudget {
    /// At most `each` bytes for the index of one cluster, and `all` bytes for those of all clusters.
    pub fn new(per_index_limit: usize, total_limit: usize) -> Self {
        Self { per_index_limit, total_limit, used: AtomicUsize::new(0) }
    }

    /// Bytes that are taken now.
    pub fn used_bytes(&self) -> usize {
        self.used.load(Ordering::Acquire)
    }
}

/// Which limit was met, in words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct OverBudget(pub String);

/// What one index takes.
#[derive(Debug)]
pub(crate) struct MemoryReservation {
    budget: Arc<IndexMemoryBudget>,
    bytes: usize,
}

impl MemoryReservation {
    pub fn new(budget: Arc<IndexMemoryBudget>) -> Self {
        Self { budget, bytes: 0 }
    }

    /// Takes `bytes` in place of what it took before.
    ///
    /// # Errors
    /// There is not so much; the share is as before.
    pub fn resize(&mut self, bytes: usize) -> Result<(), OverBudget> {
        let IndexMemoryBudget { per_index_limit, total_limit, used } = &*self.budget;
        if bytes > self.bytes && bytes > *per_index_limit {
            return Err(OverBudget(format!(
                "the keys exceed the index memory limit of {} MiB per cluster",
                per_index_limit >> 20
            )));
        }
        let fits = |current: usize| {
            let new = current.saturating_sub(self.bytes).saturating_add(bytes);
            (bytes <= self.bytes || new <= *total_limit).then_some(new)
        };
        match used.fetch_update(Ordering::AcqRel, Ordering::Acquire, fits) {
            Ok(_) => self.bytes = bytes,
            Err(_) => {
                let message = format!("the memory limit of {} MiB for all key indexes is reached", total_limit >> 20);
                return Err(OverBudget(message));
            }
        }
        Ok(())
    }
}

impl MemoryReservation {
    /// Whether so many bytes would fit in place of what it takes.
    pub fn would_fit(&self, bytes: usize) -> bool {
        bytes <= self.budget.per_index_limit
            && self.budget.used_bytes().saturating_sub(self.bytes).saturating_add(bytes) <= self.budget.total_limit
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservations_respect_both_limits_and_are_released_on_drop() {
        let budget = Arc::new(IndexMemoryBudget::new(100, 150));
        let (mut first, mut second) = (MemoryReservation::new(budget.clone()), MemoryReservation::new(budget.clone()));
        assert!(first.resize(101).is_err());
        first.resize(100).expect("its own limit");
        assert!(second.resize(51).is_err() && !second.would_fit(51) && second.would_fit(50));
        second.resize(50).expect("the limit of all");
        assert_eq!(budget.used_bytes(), 150);
        first.resize(10).expect("less");
        drop(second);
        assert_eq!(budget.used_bytes(), 10);
        drop(first);
        assert_eq!(budget.used_bytes(), 0);
    }
}
