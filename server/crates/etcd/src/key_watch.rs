//! A key watch on one member. Events arrive in revision order, without gaps. A watch that cannot continue ends with the
//! reason, and the caller resumes it at the last revision that it received.

use crate::client::MemberClient;
use crate::error::EtcdError;
use crate::kv::{MAX_RESPONSE_BYTES, Pair, RangeEnd, header_revision};
use crate::revision_watch::MAX_WATCH_RESPONSE_BYTES;
use etcd_client::{EventType, WatchOptions, WatchStream};
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct WatchRange {
    pub from: Vec<u8>,
    pub end: RangeEnd,
    /// The start revision, or 0 for future changes only.
    pub start: i64,
    pub with_prev_kv: bool,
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
    /// The revision of the last event or, without events, of the progress notification. Large responses can be fragmented,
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
///
/// A watch on a range starts without fragmentation, because etcd measures the whole fragment again for each event,
/// which makes a mass deletion expensive. It restarts with fragmentation if a response is too large.
pub struct KeyWatch {
    /// `None` between an oversized response and the restart.
    stream: Option<WatchStream>,
    client: MemberClient,
    /// The watched range, starting after the last event.
    remaining: WatchRange,
    deadline: Duration,
    fragmented: bool,
}

#[quorate_macros::boxed_futures]
impl MemberClient {
    /// Starts a watch. The deadline applies only to its creation.
    pub async fn watch(&self, range: &WatchRange, deadline: Duration) -> Result<KeyWatch, WatchEnd> {
        // A watch on a single key has few events per fragment, so fragmentation is cheap and is enabled at once.
        let fragmented = range.end == RangeEnd::Single;
        let (stream, revision) = self.watch_stream(range, fragmented, deadline).await?;
        let start = if range.start == 0 { revision + 1 } else { range.start };
        let remaining = WatchRange { start, ..range.clone() };
        Ok(KeyWatch { stream: Some(stream), client: self.clone(), remaining, deadline, fragmented })
    }

    /// Returns the stream, and the revision at which it was created.
    async fn watch_stream(
        &self,
        range: &WatchRange,
        fragmented: bool,
        deadline: Duration,
    ) -> Result<(WatchStream, i64), WatchEnd> {
        let started = self.call(deadline, async |etcd| {
            let mut options = WatchOptions::new().with_start_revision(range.start).with_progress_notify();
            if fragmented {
                options = options.with_fragment();
            }
            let mut from = range.from.clone();
            if range.end != RangeEnd::Single {
                options = options.with_range(range.end.to_wire());
                if from.is_empty() {
                    from.push(0);
                }
            }
            if range.with_prev_kv {
                options = options.with_prev_key();
            }
            // Without previous values, a mass deletion has many small events, which are the slowest to fragment.
            let limit = if range.with_prev_kv { MAX_RESPONSE_BYTES } else { MAX_WATCH_RESPONSE_BYTES };
            let mut client = etcd.watch_client().max_decoding_message_size(limit);
            let mut stream = client.watch(from, Some(options)).await?;
            let first = stream.message().await?;
            let first = first
                .ok_or_else(|| EtcdError::Malformed("the watch stream closed before the watch was created".into()))?;
            // etcd refuses a watch inside the stream. Only an error makes `call` log in.
            if first.canceled() && first.compact_revision() <= 0 {
                return Err(EtcdError::watch_canceled(first.cancel_reason().to_owned()));
            }
            let revision = first.header().map_or(0, etcd_client::ResponseHeader::revision);
            Ok(((stream, revision), first.canceled().then(|| first.compact_revision())))
        });
        match started.await.map_err(WatchEnd::Broken)? {
            (created, None) => Ok(created),
            (_, Some(compacted)) => Err(WatchEnd::Compacted(compacted)),
        }
    }
}

#[quorate_macros::boxed_futures]
impl KeyWatch {
    /// Waits for the next batch of events. Cancel-safe. After an error, the watch has ended.
    pub async fn next(&mut self) -> Result<WatchBatch, WatchEnd> {
        let message = loop {
            let Some(stream) = &mut self.stream else {
                let (stream, _) = Box::pin(self.client.watch_stream(&self.remaining, true, self.deadline)).await?;
                (self.stream, self.fragmented) = (Some(stream), true);
                continue;
            };
            match stream.message().await.map_err(EtcdError::from) {
                Err(error) if !self.fragmented && error.is_response_too_large() => self.stream = None,
                result => break result.map_err(WatchEnd::Broken)?,
            }
        };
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
            Some(last) => {
                // Without fragmentation, a response contains all events of its revisions.
                self.remaining.start = last.pair.mod_revision + 1;
                last.pair.mod_revision
            }
            None => header_revision(response.header()).map_err(WatchEnd::Broken)?,
        };
        Ok(WatchBatch { revision, events })
    }

    /// Requests a progress notification. It arrives as a [`WatchBatch`] without events, after all earlier events.
    pub async fn request_progress(&mut self) -> Result<(), EtcdError> {
        // No request is needed while a restart is pending: the restarted watch delivers events, which show its
        // progress.
        let Some(stream) = &mut self.stream else { return Ok(()) };
        Ok(stream.request_progress().await?)
    }
}
