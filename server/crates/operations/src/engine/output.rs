//! Writes a step's output lines in ordered batches. A slow store delays the writer but never the step.

use crate::planner::EngineEvents;
use quorate_domain::OperationId;
use quorate_store::{NewOutputLine, Store};
use std::sync::Arc;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};
use tokio::task::JoinHandle;

/// A background task that writes lines until all senders are dropped.
pub(super) struct OutputWriter {
    sender: UnboundedSender<NewOutputLine>,
    task: JoinHandle<()>,
}

const MAX_BATCH_LINES: usize = 200;

impl OutputWriter {
    pub(super) fn start(store: Store, events: Arc<dyn EngineEvents>, operation: OperationId) -> Self {
        let (sender, receiver) = mpsc::unbounded_channel();
        let task = tokio::spawn(write_batches(store, events, operation, receiver));
        Self { sender, task }
    }

    pub(super) fn sender(&self) -> UnboundedSender<NewOutputLine> {
        self.sender.clone()
    }

    /// Waits until everything that was sent is written.
    pub(super) async fn finish(self) {
        drop(self.sender);
        if let Err(error) = self.task.await {
            tracing::error!(%error, "output writer stopped unexpectedly");
        }
    }
}

async fn write_batches(
    store: Store,
    events: Arc<dyn EngineEvents>,
    operation: OperationId,
    mut receiver: UnboundedReceiver<NewOutputLine>,
) {
    let mut batch = Vec::new();
    while receiver.recv_many(&mut batch, MAX_BATCH_LINES).await > 0 {
        match store.append_output(&operation, &std::mem::take(&mut batch)).await {
            Ok(written) => events.output(&operation, &written),
            // Output is not essential: a full disk must not interrupt a running step.
            Err(error) => tracing::warn!(%operation, %error, "cannot save operation output"),
        }
    }
}
