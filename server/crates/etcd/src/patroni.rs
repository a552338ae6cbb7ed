//! Finds and reads Patroni's keys, in the v3 and the v2 store. Scopes are read serializably, so that this works without
//! quorum. The number of keys is bounded.

mod v2;
mod values;

pub use v2::merge_patroni_clusters;

use crate::client::MemberClient;
use crate::error::EtcdError;
use crate::kv::{GuardedTxn, Pair, PutLease, Range, RangeEnd, Write};
use quorate_domain::clusters::patroni::{PatroniCluster, PatroniNode, PatroniScope};
use quorate_domain::etcd::version::Version;
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;
use values::ScopeKeys;

const INITIALIZE_KEY: &str = "initialize";
const DEFAULT_NAMESPACE: &str = "/service/";
/// Maximum number of keys to list per prefix. A Patroni cluster has about ten keys.
const MAX_KEYS_PER_PREFIX: i64 = 10_000;
const MAX_SCOPES: usize = 50;
/// Allows for 100 nodes.
const MAX_KEYS_PER_SCOPE: i64 = 110;

/// The namespace, the scope and the Citus group.
type ScopeName<'a> = (&'a str, &'a str, Option<u32>);

#[quorate_macros::boxed_futures]
impl MemberClient {
    /// The Patroni clusters in `/service/` and `namespaces`, and in all other namespaces if the keyspace is small.
    pub async fn patroni_scopes(
        &self,
        namespaces: &[String],
        deadline: Duration,
    ) -> Result<Vec<PatroniScope>, EtcdError> {
        let clusters = self.find_patroni_clusters(namespaces, deadline).await?;
        Ok(clusters.into_iter().map(|cluster| cluster.scope).collect())
    }

    /// Like [`Self::patroni_scopes`], with the nodes as this member has them.
    pub async fn find_patroni_clusters(
        &self,
        namespaces: &[String],
        deadline: Duration,
    ) -> Result<Vec<PatroniCluster>, EtcdError> {
        self.find_patroni_clusters_on(None, namespaces, deadline).await
    }

    /// Like [`Self::find_patroni_clusters`], without the request to the v2 API if the member's `version` has none.
    pub async fn find_patroni_clusters_on(
        &self,
        version: Option<Version>,
        namespaces: &[String],
        deadline: Duration,
    ) -> Result<Vec<PatroniCluster>, EtcdError> {
        let v3 = self.v3_patroni_clusters(namespaces, deadline).await?;
        if version.is_some_and(|version| !version.can_serve_v2()) {
            return Ok(v3);
        }
        // A caller that allows `deadline` in total must still get the clusters on the v3 API.
        let v2 = self.search_v2_patroni_clusters(namespaces, deadline / 2).await;
        Ok(merge_patroni_clusters(v3, v2.unwrap_or_default()))
    }

    async fn v3_patroni_clusters(
        &self,
        namespaces: &[String],
        deadline: Duration,
    ) -> Result<Vec<PatroniCluster>, EtcdError> {
        let known_prefixes = namespace_prefixes(namespaces);
        let keys = self.list_patroni_candidate_keys(&known_prefixes, deadline).await?;

        let mut clusters = Vec::new();
        for (prefix, name) in scopes_among(&keys, &known_prefixes) {
            let pairs = self.read_ranges(&patroni_ranges(&prefix), None, deadline).await?;
            clusters.push(ScopeKeys::new(&prefix, &pairs).cluster(name));
        }
        Ok(clusters)
    }

    /// Returns each scope from [`Self::patroni_scopes`] with its current nodes. This needs quorum.
    pub async fn patroni_clusters(
        &self,
        namespaces: &[String],
        deadline: Duration,
    ) -> Result<Vec<(PatroniScope, Vec<PatroniNode>)>, EtcdError> {
        let mut clusters = Vec::new();
        for scope in self.patroni_scopes(namespaces, deadline).await? {
            let nodes = self.patroni_nodes(&scope, deadline).await?;
            clusters.push((scope, nodes));
        }
        Ok(clusters)
    }

    /// Deletes the key of any leader other than `leader`, which the running primary then acquires, and sets the pause.
    /// Returns the number of changed v3 keys. The writes have no guard, so no client may be connected.
    pub async fn keep_patroni_state(
        &self,
        prefix: &str,
        leader: Option<&str>,
        paused: bool,
        deadline: Duration,
    ) -> Result<usize, EtcdError> {
        let mut writes = Vec::new();
        let restored = self.range(&Range::single(format!("{prefix}leader")), deadline).await?.pairs.pop();
        let other = restored.filter(|restored| leader.is_some_and(|leader| restored.value != leader.as_bytes()));
        writes.extend(other.map(|other| Write::Delete { key: other.key }));

        if let Some(config) = self.range(&Range::single(format!("{prefix}config")), deadline).await?.pairs.pop()
            && paused
            && let Ok(Value::Object(mut settings)) = serde_json::from_slice(&config.value)
            && settings.insert("pause".into(), true.into()) != Some(true.into())
        {
            let value = Value::Object(settings).to_string().into_bytes();
            writes.push(Write::Put { key: config.key, value, lease: PutLease::None });
        }

        let count = writes.len();
        if count > 0 {
            self.guarded_txn(&GuardedTxn { guards: Vec::new(), writes }, deadline).await?;
        }
        Ok(count)
    }

    pub async fn patroni_nodes(&self, scope: &PatroniScope, deadline: Duration) -> Result<Vec<PatroniNode>, EtcdError> {
        let prefix = scope.prefix();
        let ranges = patroni_ranges(&prefix).map(|range| Range { serializable: false, ..range });
        let pairs = match self.read_ranges(&ranges, None, deadline).await {
            // The linearizable read has brought the member's v2 store up to date too.
            Ok(_) if scope.uses_v2_api => self.v2_pairs(&prefix, deadline).await?,
            Err(error) if scope.uses_v2_api && error.is_denied() => self.v2_pairs(&prefix, deadline).await?,
            result => result?,
        };
        Ok(ScopeKeys::new(&prefix, &pairs).cluster((&scope.namespace, &scope.scope, scope.group)).nodes)
    }

    /// Lists the keys that may belong to Patroni: all keys under `/` if there are few, otherwise only those under
    /// `known_prefixes`. The keys are counted first, because etcd reads the values even for a keys-only listing.
    async fn list_patroni_candidate_keys(
        &self,
        known_prefixes: &[String],
        deadline: Duration,
    ) -> Result<BTreeSet<String>, EtcdError> {
        let prefix_range = |prefix: &str| Range {
            end: RangeEnd::of_prefix(prefix.as_bytes()),
            limit: MAX_KEYS_PER_PREFIX,
            keys_only: true,
            serializable: true,
            ..Range::single(prefix)
        };
        let count = self.range(&Range { count_only: true, ..prefix_range("/") }, deadline).await;
        let can_list_all_keys = count.is_ok_and(|reply| reply.count <= MAX_KEYS_PER_PREFIX.unsigned_abs());
        let prefixes = if can_list_all_keys { vec!["/"] } else { known_prefixes.iter().map(String::as_str).collect() };
        let (mut keys, mut failure) = (BTreeSet::new(), None);
        for prefix in prefixes {
            // The etcd user may have access to only some of the namespaces.
            match self.range(&prefix_range(prefix), deadline).await {
                Ok(reply) => keys.extend(reply.pairs.into_iter().filter_map(|pair| String::from_utf8(pair.key).ok())),
                Err(error) => failure = Some(error),
            }
        }
        failure.filter(|_| keys.is_empty()).map_or(Ok(keys), Err)
    }
}

/// The key prefix of the Patroni cluster that `key` shows, in any namespace. The cluster must also have a `config` key.
/// Passed as a namespace, the prefix makes [`MemberClient::patroni_scopes`] find that cluster among any number of keys.
pub fn patroni_prefix(key: &[u8]) -> Option<&str> {
    let prefix = str::from_utf8(key).ok()?.strip_suffix(INITIALIZE_KEY)?;
    let is_scope = split_scope_directory(prefix.strip_suffix('/')?, &[], true).is_some();
    (is_scope && prefix.starts_with('/')).then_some(prefix)
}

/// The ranges that hold the state of the Patroni cluster under `prefix`. They omit `history`, which can be large.
pub fn patroni_ranges(prefix: &str) -> [Range; 2] {
    let from = |name: &str| Range { serializable: true, ..Range::single(format!("{prefix}{name}")) };
    let end = RangeEnd::Before(format!("{prefix}sync\0").into_bytes());
    [from("config"), Range { end, limit: MAX_KEYS_PER_SCOPE, ..from(INITIALIZE_KEY) }]
}

/// The initialized Patroni cluster under `prefix`, if `pairs` from [`patroni_ranges`] show one.
pub fn parse_patroni_cluster(prefix: &str, pairs: &[Pair]) -> Option<PatroniCluster> {
    let name = split_scope_directory(prefix.strip_suffix('/')?, &[DEFAULT_NAMESPACE.into()], true)?;
    let keys = ScopeKeys::new(prefix, pairs);
    (keys.has("config") && keys.has(INITIALIZE_KEY)).then(|| keys.cluster(name))
}

/// The key prefix and the name of each Patroni cluster among `keys`.
fn scopes_among<'a>(keys: &'a BTreeSet<String>, known_prefixes: &[String]) -> Vec<(String, ScopeName<'a>)> {
    let found = keys.iter().filter_map(|key| key.strip_suffix("/config")).filter_map(|directory| {
        let initialized = keys.contains(&format!("{directory}/{INITIALIZE_KEY}"));
        Some((format!("{directory}/"), split_scope_directory(directory, known_prefixes, initialized)?))
    });
    found.take(MAX_SCOPES).collect()
}

/// The key prefixes of `namespaces` and of the default namespace.
fn namespace_prefixes(namespaces: &[String]) -> Vec<String> {
    let prefixes = namespaces.iter().map(|namespace| namespace_prefix(namespace)).chain([DEFAULT_NAMESPACE.to_owned()]);
    Vec::from_iter(prefixes.collect::<BTreeSet<String>>())
}

/// Converts a namespace to a key prefix. As in Patroni, `db` and `/db` both become `/db/`.
fn namespace_prefix(namespace: &str) -> String {
    namespace
        .split('/')
        .filter(|segment| !segment.is_empty())
        .fold("/".to_owned(), |prefix, segment| format!("{prefix}{segment}/"))
}

/// Splits `/<namespace>/<scope>[/<group>]`. Outside the known namespaces, any application can have a `config` key, so
/// Patroni's `initialize` key is required too.
fn split_scope_directory<'a>(
    directory: &'a str,
    known_prefixes: &[String],
    initialized: bool,
) -> Option<ScopeName<'a>> {
    let split =
        |path: &'a str| path.rfind('/').map(|index| path.split_at(index + 1)).filter(|(_, name)| !name.is_empty());
    let (parent, name) = split(directory)?;
    let ungrouped_match = (parent, name, None);
    let citus_group_match = name.parse().ok().zip(split(parent.trim_end_matches('/')));
    let citus_group_match = citus_group_match.map(|(group, (namespace, scope))| (namespace, scope, Some(group)));
    let known_namespace_match = [Some(ungrouped_match), citus_group_match]
        .into_iter()
        .flatten()
        .find(|(namespace, ..)| known_prefixes.iter().any(|k| k == namespace));
    known_namespace_match.or_else(|| {
        initialized.then(|| citus_group_match.filter(|(namespace, ..)| *namespace != "/").unwrap_or(ungrouped_match))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_from_a_listing_is_found_again_as_a_namespace() {
        for (key, scope) in
            [("/db/main/initialize", "main"), ("/db/citus/1/initialize", "citus"), ("/pg/initialize", "pg")]
        {
            let prefix = patroni_prefix(key.as_bytes()).expect(key);
            assert_eq!(namespace_prefix(prefix), prefix);
            let found = split_scope_directory(prefix.trim_end_matches('/'), &[prefix.to_owned()], true);
            assert_eq!(found.map(|(_, scope, _)| scope), Some(scope));
        }
        for key in ["db/main/initialize", "/initialize", "/db/main/reinitialize", "/db/main/config"] {
            assert_eq!(patroni_prefix(key.as_bytes()), None, "{key}");
        }
    }

    #[test]
    fn a_directory_splits_into_namespace_scope_and_group() {
        let known_prefixes = [namespace_prefix("service")];
        assert_eq!(split_scope_directory("/service/pg", &known_prefixes, false), Some(("/service/", "pg", None)));
        assert_eq!(split_scope_directory("/service/15", &known_prefixes, false), Some(("/service/", "15", None)));
        assert_eq!(split_scope_directory("/service/pg/0", &known_prefixes, false), Some(("/service/", "pg", Some(0))));
        assert_eq!(split_scope_directory("/a/b/pg/12", &known_prefixes, true), Some(("/a/b/", "pg", Some(12))));
        assert_eq!(split_scope_directory("/db/15", &known_prefixes, true), Some(("/db/", "15", None)));
        assert_eq!(split_scope_directory("/pg", &known_prefixes, true), Some(("/", "pg", None)));
        for other in ["/service/pg/members", "/service/", "/app/web", ""] {
            assert_eq!(split_scope_directory(other, &known_prefixes, false), None, "{other}");
        }
    }
}
