//! Slows down logins to a host that keeps refusing connections.
//!
//! A firewall can limit new connections: `ufw limit` allows five in 30 s. It counts refused attempts too, so frequent
//! retries would keep the console locked out.

use crate::error::RemoteError;
use std::time::Duration;
use tokio::time::Instant;

/// A host that boots refuses connections for a shorter time.
const GRACE_PERIOD: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(12);

/// The times of the first and the last refusal in a series, and the error.
#[derive(Default)]
pub(crate) struct Refusals(Option<(Instant, Instant, RemoteError)>);

impl Refusals {
    /// Repeats the last error while it is too early for another attempt.
    pub fn check(&self, now: Instant) -> Result<(), RemoteError> {
        match &self.0 {
            Some((first, last, error)) if *last - *first >= GRACE_PERIOD && now - *last < RETRY_INTERVAL => {
                Err(error.clone())
            }
            _ => Ok(()),
        }
    }

    pub fn record(&mut self, error: Option<&RemoteError>, now: Instant) {
        let first = self.0.take().map_or(now, |(first, ..)| first);
        let refusal = error.filter(|error| matches!(error, RemoteError::ConnectionRefused { .. }));
        self.0 = refusal.map(|error| (first, now, error.clone()));
    }
}
