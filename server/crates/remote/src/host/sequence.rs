//! Runs several root commands in one round trip.

use super::Host;
use crate::command::{Branch, SequenceSink};
use crate::error::RemoteError;
use crate::root_shell::RootShellError;
use std::pin::pin;
use tokio::sync::mpsc;
use tokio::time::Instant;

#[quorate_macros::boxed_futures]
impl Host {
    /// Runs the first command, and its successors for as long as that needs no further round trip. The caller learns
    /// from `on_output` how far the sequence got. Each command has its own deadline.
    pub async fn run_sequence(&self, branches: &[Branch], on_output: SequenceSink<'_>) -> Result<(), RemoteError> {
        let Some(first) = branches.first() else { return Ok(()) };

        let is_valid = branches.iter().all(|branch| branch.command.is_valid());
        if branches.len() == 1 || !is_valid || !self.follow_sequence(branches, on_output).await? {
            on_output(0, self.run(first.command.clone()).await?);
        }
        Ok(())
    }

    /// Returns whether a root shell was available.
    async fn follow_sequence(&self, branches: &[Branch], on_output: SequenceSink<'_>) -> Result<bool, RemoteError> {
        let (sender, mut replies) = mpsc::unbounded_channel();
        let mut send = |position, output| _ = sender.send((position, output));
        let (mut exchange, mut result) = (pin!(self.run_in_root_shell(branches, &mut send)), None);

        let mut running = &branches[0].command;
        loop {
            let next_reply = async {
                if result.is_none() {
                    tokio::select! {
                        reply = replies.recv() => return Ok(reply),
                        ended = &mut exchange => result = Some(ended),
                    }
                }
                Ok(replies.try_recv().ok())
            };
            let started = Instant::now();
            let Some((position, output)) = self.with_timeout(running.deadline, &running.name(), next_reply).await?
            else {
                break;
            };

            let next = if output.success() { branches[position].on_success } else { branches[position].on_failure };
            on_output(position, self.check_timeout(output, running, started)?);
            running = branches.get(next).map_or(running, |branch| &branch.command);
        }

        match result {
            Some(Err(RootShellError::Interrupted(error))) => Err(self.connection_lost_error(&running.name(), error)),
            result => Ok(matches!(result, Some(Ok(())))),
        }
    }
}
