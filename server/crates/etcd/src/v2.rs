//! The keys of the v2 store, which etcd 3.6 removes.

use crate::client::MemberClient;
use crate::error::EtcdError;
use crate::http;
use crate::kv::Pair;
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
#[serde(default, rename_all = "camelCase")]
struct V2Node {
    key: String,
    value: String,
    modified_index: u64,
    dir: bool,
    nodes: Vec<V2Node>,
}

impl V2Node {
    fn into_leaves(self) -> Vec<Self> {
        if self.dir { self.nodes.into_iter().flat_map(Self::into_leaves).collect() } else { vec![self] }
    }
}

#[quorate_macros::boxed_futures]
impl MemberClient {
    /// The v2 store, or `None` if the v2 API is disabled, requires a login, or returns too much data.
    pub async fn v2_store(&self, deadline: Duration) -> Option<V2Store> {
        let root = self.v2_node("/", true, deadline).await.ok()?;
        let used = !root.nodes.is_empty();
        Some(V2Store { used, keys: root.into_leaves().into_iter().map(|leaf| leaf.key).collect() })
    }

    /// The highest `modifiedIndex` of the v2 keys in the directory `prefix`, or 0 if it has none. `None` if the v2 API
    /// does not answer.
    pub async fn v2_modified_index(&self, prefix: &str, deadline: Duration) -> Option<u64> {
        match self.v2_node(prefix, true, deadline).await {
            Ok(node) => Some(node.into_leaves().iter().map(|leaf| leaf.modified_index).max().unwrap_or(0)),
            // A missing directory and a disabled API both give HTTP 404.
            Err(EtcdError::Malformed(_)) => self.v2_node("/", false, deadline).await.ok().map(|_| 0),
            Err(_) => None,
        }
    }

    /// The keys and values in the directory `prefix`.
    pub(crate) async fn v2_pairs(&self, prefix: &str, deadline: Duration) -> Result<Vec<Pair>, EtcdError> {
        let pair =
            |leaf: V2Node| Pair { key: leaf.key.into_bytes(), value: leaf.value.into_bytes(), ..Pair::default() };
        Ok(self.v2_node(prefix, true, deadline).await?.into_leaves().into_iter().map(pair).collect())
    }

    /// Reads the member's own copy. `quorum=true` would add a v2 request to the WAL, with which etcd 3.6 does not start.
    /// Fails with `Malformed` if the node is missing, or if the v2 API is disabled or requires a login.
    async fn v2_node(&self, key: &str, is_recursive: bool, deadline: Duration) -> Result<V2Node, EtcdError> {
        let path = format!("/v2/keys{}?recursive={is_recursive}&sorted=true", encode_path(key));
        let response = timeout(deadline, http::get(self.endpoint(), &path)).await;
        let body = response.unwrap_or(Err(EtcdError::Deadline { deadline }))?;
        let listing = serde_json::from_str::<V2Listing>(&body);
        listing.map(|listing| listing.node).map_err(|_| EtcdError::Malformed("the v2 API returned no keys".into()))
    }
}

fn encode_path(key: &str) -> String {
    let mut path = String::new();
    for byte in key.bytes() {
        if byte.is_ascii_alphanumeric() || byte == b'/' {
            path.push(char::from(byte));
        } else {
            path.push('%');
            path.push_str(&hex::encode_upper([byte]));
        }
    }
    path
}
