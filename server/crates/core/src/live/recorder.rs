//! Stores events and then publishes them, in order and with their sequence numbers. A busy store delays events but does
//! not lose them while the console runs.

use super::hub::Hub;
use super::{EventSink, NewEvent};
use crate::retry_delays::RetryDelays;
use quorate_domain::live::LiveMessage;
use quorate_domain::{ClusterId, Timestamp};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const RETRY_DELAYS: RetryDelays = RetryDelays::new(Duration::from_millis(250), Duration::from_secs(10));

/// The events derived from one view.
pub(super) struct EventBatch {
    pub cluster: ClusterId,
    pub at: Timestamp,
    pub events: Vec<NewEvent>,
}

pub(super) struct EventRecorder {
    sink: Arc<dyn EventSink>,
    hub: Arc<Hub>,
    stop: CancellationToken,
}

#[quorate_macros::boxed_futures]
impl EventRecorder {
    pub fn new(sink: Arc<dyn EventSink>, hub: Arc<Hub>, stop: CancellationToken) -> Self {
        Self { sink, hub, stop }
    }

    pub async fn run(self, mut batches: mpsc::UnboundedReceiver<EventBatch>) {
        loop {
            let batch = tokio::select! {
                biased;
                batch = batches.recv() => batch,
                () = self.stop.cancelled() => None,
            };
            let Some(batch) = batch else { return };
            self.store_and_publish(batch).await;
        }
    }

    async fn store_and_publish(&self, batch: EventBatch) {
        let mut backoff = RETRY_DELAYS.nth(0);
        loop {
            match self.sink.store_events(&batch.cluster, batch.at, &batch.events).await {
                Ok(stored) => {
                    stored.into_iter().for_each(|event| self.hub.publish(LiveMessage::ClusterEvent { event }));
                    return;
                }
                Err(reason) => {
                    tracing::warn!(cluster = %batch.cluster, %reason, "cannot store cluster events; will retry");
                }
            }
            tokio::select! {
                () = sleep(backoff) => backoff = RETRY_DELAYS.after(backoff),
                () = self.stop.cancelled() => return,
            }
        }
    }
}
