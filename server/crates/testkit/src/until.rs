//! Polling helpers. Tests never sleep for a guessed time: they poll until a condition holds, and fail with its
//! description at the deadline.

use std::time::Duration;
use tokio::time::{Instant, sleep};

const MIN_POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Polls `check` until it returns true. Panics with `description` at the deadline.
pub async fn until(timeout: Duration, description: &str, mut check: impl AsyncFnMut() -> bool) {
    until_some(timeout, description, async || check().await.then_some(())).await;
}

/// Polls `check` until it returns a value. Panics with `description` at the deadline.
pub async fn until_some<T>(timeout: Duration, description: &str, mut check: impl AsyncFnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        let checked = Instant::now();
        if let Some(value) = check().await {
            return value;
        }
        assert!(started.elapsed() < timeout, "{description}: not within {timeout:?}");

        // In a long wait, an expensive check must not take the CPU from the work that it waits for.
        let interval = (checked.elapsed() * 20).min(started.elapsed() / 4);
        sleep(interval.clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)).await;
    }
}
