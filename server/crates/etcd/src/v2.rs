//! The keys of the v2 store, which etcd 3.6 removes.

use crate::client::MemberClient;
use crate::http;
use serde::Deserialize;
use std::time::Duration;
use tokio::time::timeout;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct V2Store {
    /// The keys, without directories.
    pub keys: Vec<String>,
    /// Whether the store has any entry, even an empty directory. etcd 3.6 does not start with such a store.
    pub used: bool,
}

#[derive(Deserialize)]
struct V2Listing {
    node: V2Node,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct V2Node {
    key: String,
    dir: bool,
    nodes: Vec<V2Node>,
}

impl V2Node {
    fn into_keys(self) -> Vec<String> {
        if self.dir { self.nodes.into_iter().flat_map(Self::into_keys).collect() } else { vec![self.key] }
    }
}

#[quorate_macros::boxed_futures]
impl MemberClient {
    /// The v2 store, or `None` if the v2 API is disabled, requires a login, or returns too much data.
    pub async fn v2_store(&self, deadline: Duration) -> Option<V2Store> {
        let request = http::get(self.endpoint(), "/v2/keys?recursive=true&sorted=true");
        let V2Listing { node } = serde_json::from_str(&timeout(deadline, request).await.ok()?.ok()?).ok()?;
        Some(V2Store { used: !node.nodes.is_empty(), keys: node.into_keys() })
    }
}
