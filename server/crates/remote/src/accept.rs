//! Accepts connections on the console's local sockets. Errors, such as running out of file descriptors, are retried, so
//! a listener never stops.

use std::time::Duration;
use tokio::net::{UnixListener, UnixStream};
use tokio::time::sleep;

/// The delay before a failed accept is retried. It gives other tasks time to release file descriptors.
const RETRY_DELAY: Duration = Duration::from_millis(500);

pub(crate) async fn next_connection(listener: &UnixListener) -> UnixStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => return stream,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection on a local socket; retrying");
                sleep(RETRY_DELAY).await;
            }
        }
    }
}
