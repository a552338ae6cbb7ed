//! Polling helpers. Tests never sleep for a guessed time: they poll until a condition holds, and fail with its
//! description at the deadline.

use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Polls `check` until it returns true. Panics with `description` at the deadline.
pub async fn until(timeout: Duration, description: &str, mut check: impl AsyncFnMut() -> bool) {
    until_some(timeout, description, async || check().await.then_some(())).await;
}

/// Polls `check` until it returns a value. Panics with `description` at the deadline.
pub async fn until_some<T>(timeout: Duration, description: &str, mut check: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline_at = Instant::now() + timeout;
    loop {
        if let Some(value) = check().await {
            return value;
        }
        assert!(Instant::now() < deadline_at, "{description}: not within {timeout:?}");
        sleep(POLL_INTERVAL).await;
    }
}
