//! Transfers of large files. They have no useful deadline, because the speed of the link is unknown, so they fail only
//! when they stop advancing.

use crate::command::{Command, Output};
use crate::error::RemoteError;
use crate::host::Host;
use std::time::Duration;
use tokio::fs::File;
use tokio::sync::Notify;
use tokio::time::timeout;

/// Ends the remote process of a transfer whose connection was never closed.
const MAX_TRANSFER_TIME: Duration = Duration::from_secs(48 * 3600);

#[quorate_macros::boxed_futures]
impl Host {
    /// Passes a file to `on_data`, reading it as root.
    pub async fn pull_file(
        &self,
        path: &str,
        stall_timeout: Duration,
        on_data: &mut (dyn FnMut(&[u8]) + Send),
    ) -> Result<(), RemoteError> {
        let advanced = Notify::new();
        let mut on_output = |bytes: &[u8]| {
            advanced.notify_one();
            on_data(bytes);
        };

        let read =
            self.run_streaming(Command::new(["cat", "--", path]).root().deadline(MAX_TRANSFER_TIME), &mut on_output);
        let output = self.until_stalled(&advanced, stall_timeout, read).await?;
        self.expect_success(output, "cat", path).map(drop)
    }

    /// Runs `command` as the login user, with `from` as its input.
    pub(super) async fn send(
        &self,
        command: Command,
        from: File,
        stall_timeout: Duration,
        on_progress: &mut (dyn FnMut(u64) + Send),
    ) -> Result<(Output, u64), RemoteError> {
        let (command, advanced) = (command.deadline(MAX_TRANSFER_TIME), Notify::new());
        let mut on_sent = |bytes| {
            advanced.notify_one();
            on_progress(bytes);
        };
        self.until_stalled(&advanced, stall_timeout, self.run_with_stream(&command, from, &mut on_sent)).await
    }
}

impl Host {
    async fn until_stalled<T>(
        &self,
        advanced: &Notify,
        after: Duration,
        work: impl Future<Output = Result<T, RemoteError>>,
    ) -> Result<T, RemoteError> {
        let stalled = async { while timeout(after, advanced.notified()).await.is_ok() {} };
        tokio::select! {
            result = work => result,
            () = stalled => Err(RemoteError::Deadline { host: self.name().to_owned(), action: "the next block of the transfer".into(), after }),
        }
    }
}
