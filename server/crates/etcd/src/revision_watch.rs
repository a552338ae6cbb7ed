//! A watch of all keys that delivers complete revisions. It uses the gRPC method directly, so that the events of a large
//! response are not copied. The field numbers are those of etcd's `rpc.proto` and `kv.proto`.

use crate::client::MemberClient;
use crate::connection::Connection;
use crate::error::EtcdError;
use crate::kv::Pair;
use std::time::Duration;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;

/// The usual limit for one watch response. A deletion of a million keys of 250 bytes fits.
pub const MAX_WATCH_RESPONSE_BYTES: usize = 256 << 20;

#[derive(Clone, PartialEq, prost::Message)]
struct WatchRequest {
    #[prost(message, optional, tag = "1")]
    create: Option<CreateRequest>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct CreateRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    range_end: Vec<u8>,
    #[prost(uint64, tag = "3")]
    start_revision: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct WatchResponse {
    #[prost(bool, tag = "4")]
    canceled: bool,
    #[prost(int64, tag = "5")]
    compact_revision: i64,
    #[prost(string, tag = "6")]
    cancel_reason: String,
    #[prost(message, repeated, tag = "11")]
    events: Vec<Event>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Event {
    /// The event type: 0 is a put, and 1 is a delete.
    #[prost(bool, tag = "1")]
    deleted: bool,
    #[prost(message, optional, tag = "2")]
    kv: Option<KeyValue>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct KeyValue {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(int64, tag = "2")]
    create_revision: i64,
    #[prost(int64, tag = "3")]
    mod_revision: i64,
    #[prost(int64, tag = "4")]
    version: i64,
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
    #[prost(int64, tag = "6")]
    lease: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchedRevision {
    pub number: u64,
    /// Each changed key, and whether it was deleted.
    pub events: Vec<(Pair, bool)>,
}

/// Dropping this value cancels the watch.
pub struct RevisionWatch {
    stream: Streaming<WatchResponse>,
}

async fn open(connection: Connection, start: u64, max_bytes: usize) -> Result<Streaming<WatchResponse>, EtcdError> {
    let mut grpc = Grpc::new(connection).max_decoding_message_size(max_bytes);
    grpc.ready().await.map_err(|e| EtcdError::unreachable(Box::new(e)))?;
    let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
    let create = Some(CreateRequest { key: vec![0], range_end: vec![0], start_revision: start });
    let codec = ProstCodec::<WatchRequest, WatchResponse>::default();
    // etcd continues a watch after the client has closed its side of the stream.
    Ok(grpc.server_streaming(Request::new(WatchRequest { create }), path, codec).await?.into_inner())
}

#[quorate_macros::boxed_futures]
impl MemberClient {
    /// Starts a watch at revision `start`. A response over `max_bytes` ends the watch. Fragments are no alternative,
    /// because etcd needs minutes of CPU time to split a mass deletion.
    pub async fn watch_revisions(
        &self,
        start: u64,
        max_bytes: usize,
        deadline: Duration,
    ) -> Result<RevisionWatch, EtcdError> {
        let stream = self.call_raw(deadline, async move |connection| open(connection, start, max_bytes).await).await?;
        Ok(RevisionWatch { stream })
    }
}

#[quorate_macros::boxed_futures]
impl RevisionWatch {
    /// Waits for a response and returns its revisions, which can be none. Cancel-safe.
    pub async fn next(&mut self) -> Result<Vec<WatchedRevision>, EtcdError> {
        let closed = || EtcdError::watch_canceled("the member closed the watch".into());
        let response = self.stream.message().await?.ok_or_else(closed)?;
        if response.canceled {
            return Err(EtcdError::watch_canceled(match response.compact_revision {
                0 => response.cancel_reason,
                revision => format!("the history before revision {revision} is compacted"),
            }));
        }

        let mut revisions: Vec<WatchedRevision> = Vec::new();
        for Event { deleted, kv } in response.events {
            let KeyValue { key, create_revision, mod_revision, version, value, lease } = kv.unwrap_or_default();
            let number = mod_revision.unsigned_abs();
            let event = (Pair { key, value, create_revision, mod_revision, version, lease }, deleted);
            match revisions.last_mut() {
                Some(last) if last.number == number => last.events.push(event),
                _ => revisions.push(WatchedRevision { number, events: vec![event] }),
            }
        }
        Ok(revisions)
    }
}
