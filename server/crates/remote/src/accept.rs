//! The console's own sockets. Invariant: one that listens goes on listening: in a moment in which the process can open no more files a
//! connection waits, and only that moment is lost.

use std::time::Duration;
use tokio::{
    net::{UnixListener, UnixStream},
    time::sleep,
};

/// How long others have to give files back before it is tried again.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The next connection.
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
