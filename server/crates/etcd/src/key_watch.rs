//! A key watch on one member. Events arrive in revision order, without gaps. A watch that cannot continue ends with the
//! reason, and the caller resumes it at the last revision that it received.

use crate::client::MemberClient;
use crate::error::EtcdError;
use crate::kv::{MAX_RESPONSE_BYTES, Pair, RangeEnd, header_revision};
use etcd_client::{EventType, WatchOptions, WatchStream};
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct WatchRange {
    pub from: Vec<u8>,
    pub end: RangeEnd,
    /// The start revision, or 0 for future changes only.
    pub start: i64,
    pub with_previous: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchedEvent {
    /// For a delete, only the key and `mod_revision` are set.
    pub pair: Pair,
    pub deleted: bool,
    /// The previous key-value pair, if it was requested and is not compacted.
    pub previous: Option<Pair>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchBatch {
    /// The revision of the last event or, without events, of the progress notification. Large responses are fragmented,
    /// so more events of this revision may follow: resume a watch at this revision, not after it.
    pub revision: i64,
    pub events: Vec<WatchedEvent>,
}

#[derive(Debug)]
pub enum WatchEnd {
    /// The start revision has been compacted. Contains the oldest available revision.
    Compacted(i64),
    /// The connection failed, or etcd canceled the watch.
    Broken(EtcdError),
}

/// A running watch. Dropping this value cancels the watch.
pub struct KeyWatch {
    stream: WatchStream,
}

impl MemberClient {
    /// Starts a watch. The deadline applies only to its creation.
    pub async fn watch(&self, range: &WatchRange, deadline: Duration) -> Result<KeyWatch, WatchEnd> {
        let started = self.call(deadline, async |etcd| {
            let mut options =
                WatchOptions::new().with_start_revision(range.start).with_progress_notify().with_fragment();
            let mut from = range.from.clone();
            if range.end != RangeEnd::Single {
                options = options.with_range(range.end.to_wire());
                if from.is_empty() {
                    from.push(0);
                }
            }
            if range.with_previous {
                options = options.with_prev_key();
            }
            let mut client = etcd.watch_client().max_decoding_message_size(MAX_RESPONSE_BYTES);
            let mut stream = client.watch(from, Some(options)).await?;
            let first = stream.message().await?;
            let first = first
                .ok_or_else(|| EtcdError::Malformed("the watch stream closed before the watch was created".into()))?;
            let cancellation = first.canceled().then(|| (first.compact_revision(), first.cancel_reason().to_owned()));
            Ok((stream, cancellation))
        });
        match started.await.map_err(WatchEnd::Broken)? {
            (stream, None) => Ok(KeyWatch { stream }),
            (_, Some((compacted, _))) if compacted > 0 => Err(WatchEnd::Compacted(compacted)),
            (_, Some((_, reason))) => Err(WatchEnd::Broken(EtcdError::watch_canceled(reason))),
        }
    }
}

impl KeyWatch {
    /// Waits for the next batch of events. Cancel-safe. After an error, the watch has ended.
    pub async fn next(&mut self) -> Result<WatchBatch, WatchEnd> {
        let message = self.stream.message().await.map_err(|e| WatchEnd::Broken(e.into()))?;
        let Some(response) = message else {
            return Err(WatchEnd::Broken(EtcdError::watch_canceled("the member closed the watch".into())));
        };
        if response.canceled() {
            return Err(match response.compact_revision() {
                0 => WatchEnd::Broken(EtcdError::watch_canceled(response.cancel_reason().to_owned())),
                compacted => WatchEnd::Compacted(compacted),
            });
        }
        let events = response.events().iter().filter_map(|event| {
            let pair = Pair::from(event.kv()?.clone());
            let previous = event.prev_kv().map(|kv| Pair::from(kv.clone()));
            Some(WatchedEvent { pair, deleted: event.event_type() == EventType::Delete, previous })
        });
        let events: Vec<WatchedEvent> = events.collect();
        let revision = match events.last() {
            Some(last) => last.pair.mod_revision,
            None => header_revision(response.header()).map_err(WatchEnd::Broken)?,
        };
        Ok(WatchBatch { revision, events })
    }

    /// Requests a progress notification. It arrives as a [`WatchBatch`] without events, after all earlier events.
    pub async fn request_progress(&mut self) -> Result<(), EtcdError> {
        Ok(self.stream.request_progress().await?)
    }
}
