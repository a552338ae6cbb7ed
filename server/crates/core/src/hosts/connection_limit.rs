//! Waits for a firewall's limit on new connections while a host is being added.
//!
//! `ufw limit` allows five connections in 30 s, and a key scan alone takes three. After the first login, all commands
//! share one connection.

use quorate_remote::RemoteError;
use std::collections::HashSet;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Refused attempts count too, so earlier retries would prolong the limit.
const LIMIT_PERIOD: Duration = Duration::from_secs(31);

/// The addresses and ports at which sshd has responded since the last login. Any other refusal is reported at once.
#[derive(Default)]
pub(super) struct ConnectionLimits(Mutex<HashSet<(String, u16)>>);

impl ConnectionLimits {
    /// Runs `connect`, and once more after the limit's period if a firewall seems to have blocked it.
    pub async fn retry<T, F>(&self, address: &str, port: u16, connect: impl Fn() -> F) -> Result<T, RemoteError>
    where
        F: Future<Output = Result<T, RemoteError>>,
    {
        let endpoint = (address.to_owned(), port);
        let has_responded = self.endpoints().contains(&endpoint);
        let mut result = connect().await;
        if has_responded
            && matches!(result, Err(RemoteError::ConnectionRefused { .. } | RemoteError::ConnectTimeout { .. }))
        {
            tokio::time::sleep(LIMIT_PERIOD).await;
            result = connect().await;
        }

        if result.as_ref().is_err_and(RemoteError::is_unreachable) {
            self.forget(address, port);
        } else {
            self.endpoints().insert(endpoint);
        }
        result
    }

    pub fn forget(&self, address: &str, port: u16) {
        self.endpoints().remove(&(address.to_owned(), port));
    }

    fn endpoints(&self) -> MutexGuard<'_, HashSet<(String, u16)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::future::ready;

    #[tokio::test]
    async fn refusal_waits_only_at_a_port_that_has_responded_since_the_last_login() {
        let limits = ConnectionLimits::default();
        let refused =
            || ready(Err::<(), _>(RemoteError::ConnectionRefused { host: "db1".into(), address: "db1".into() }));
        let waits = |port| limits.retry("db1", port, refused).now_or_never().is_none();
        assert!(!waits(22));

        limits.retry("db1", 22, || ready(Ok(()))).await.expect("a key scan");
        assert!(waits(22) && !waits(2222));
        limits.forget("db1", 22);
        assert!(!waits(22));
    }
}
