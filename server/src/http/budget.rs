//! The memory that uploads, downloads and large requests share. `limits` has the share of each.
//!
//! A request reserves its share once, before it uses the memory, so two requests never wait for each other. Snapshots,
//! operations and alerts do not run in a request, and so never wait for the budget.

use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const BUDGET_MIB: u32 = 512;
/// The part of the budget that only smaller shares can use, so that transfers cannot prevent the saving of a value.
const SMALL_SHARES_MIB: u32 = 32;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone)]
pub(crate) struct Budget {
    mib: Arc<Semaphore>,
}

/// Returns its memory to the budget when it is dropped.
pub(crate) struct Share {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::limits::{LARGEST_KEY_FILE_MIB, Limits, STREAM_MIB};
    use futures::FutureExt;
    use quorate_app::rpc::Work;
    use std::pin::pin;

    const FOREVER: Duration = Duration::from_secs(3600);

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

        let save = Limits::of(Work::Ordinary).share_mib(&vec![0; 100_000], Some(100_000));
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
