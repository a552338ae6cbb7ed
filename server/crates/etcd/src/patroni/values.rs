//! Interprets the values of one Patroni cluster's keys. Roles and lag are the ones that `patronictl list` shows.

use super::{INITIALIZE_KEY, ScopeName};
use crate::kv::Pair;
use quorate_domain::clusters::patroni::{PatroniCluster, PatroniNode, PatroniRole, PatroniScope};
use serde_json::Value;
use std::collections::BTreeMap;

const DEFAULT_MAX_LAG_BYTES: u64 = 1 << 20;

/// The pairs by their keys below the cluster's prefix.
pub(super) struct ScopeKeys<'a>(BTreeMap<&'a [u8], &'a Pair>);

impl<'a> ScopeKeys<'a> {
    pub fn new(prefix: &str, pairs: &'a [Pair]) -> Self {
        let entry = |pair: &'a Pair| Some((pair.key.strip_prefix(prefix.as_bytes())?, pair));
        Self(pairs.iter().filter_map(entry).collect())
    }

    pub fn has(&self, name: &str) -> bool {
        self.0.contains_key(name.as_bytes())
    }

    fn json(&self, name: &str) -> Value {
        self.0.get(name.as_bytes()).and_then(|pair| serde_json::from_slice(&pair.value).ok()).unwrap_or_default()
    }

    pub fn cluster(&self, (namespace, scope, group): ScopeName<'_>) -> PatroniCluster {
        let config = self.json("config");
        let is_quorum = setting(&config["synchronous_mode"]) == "quorum";
        let is_standby = ["host", "port", "restore_command"]
            .into_iter()
            .any(|key| !matches!(setting(&config["standby_cluster"][key]).as_str(), "null" | ""));
        // A standby cluster has no commits of its own.
        let is_synchronous = (is_on(&config["synchronous_mode"]) || is_quorum) && !is_standby;

        let scope = PatroniScope {
            scope: scope.to_owned(),
            namespace: namespace.to_owned(),
            group,
            ttl: setting(&config["ttl"]).parse().unwrap_or(30),
            retry_timeout: setting(&config["retry_timeout"]).parse().unwrap_or(10),
            failsafe_mode: is_on(&config["failsafe_mode"]),
            leader: self.0.get(b"leader".as_slice()).map(|pair| String::from_utf8_lossy(&pair.value).into_owned()),
            initialized: self.has(INITIALIZE_KEY),
            paused: is_on(&config["pause"]),
            synchronous_mode_strict: is_synchronous && is_on(&config["synchronous_mode_strict"]),
            uses_v2_api: false,
        };

        let sync = self.json("sync");
        let synchronous = sync["sync_standby"].as_str().filter(|_| is_synchronous).unwrap_or_default();
        let role = |name: &str| match scope.leader.as_deref() == Some(name) {
            true if is_standby => PatroniRole::StandbyLeader,
            true => PatroniRole::Leader,
            false if !synchronous.split(',').any(|other| other.trim().eq_ignore_ascii_case(name)) => {
                PatroniRole::Replica
            }
            false if is_quorum => PatroniRole::QuorumStandby,
            false => PatroniRole::SyncStandby,
        };

        // In quorum mode, any replica can win with the votes of the synchronous ones.
        let has_votes = is_quorum && !synchronous.is_empty();
        let leader = scope.leader.as_ref().map(|name| self.json(&format!("members/{name}"))).unwrap_or_default();
        let limits = Limits {
            leader_position: self.leader_position(),
            max_lag: setting(&config["maximum_lag_on_failover"]).parse().unwrap_or(DEFAULT_MAX_LAG_BYTES),
            needs_synchronous_role: is_synchronous && sync["leader"].is_string() && !has_votes,
            cross_site: setting(&config["synchronous_cross_site"]),
            leader_site: leader["site"].as_str(),
        };

        let nodes = self.0.iter().filter_map(|(key, pair)| {
            let name = String::from_utf8_lossy(key.strip_prefix(b"members/")?);
            Some(node(&name, role(&name), pair, &limits))
        });
        let nodes = nodes.collect();
        PatroniCluster { scope, nodes }
    }

    /// The leader's WAL position. Before Patroni 2.1, it had a key of its own.
    fn leader_position(&self) -> Option<u64> {
        let status = self.json(if self.has("status") { "status" } else { "optime/leader" });
        position(&status["optime"]).or(position(&status))
    }
}

/// What Patroni compares a replica with.
struct Limits<'a> {
    leader_position: Option<u64>,
    max_lag: u64,
    needs_synchronous_role: bool,
    cross_site: String,
    leader_site: Option<&'a str>,
}

impl Limits<'_> {
    /// Whether a replica at `site` may become synchronous.
    fn allows_site(&self, site: Option<&str>) -> bool {
        match self.cross_site.as_str() {
            _ if self.leader_site.is_none() => true,
            "local_only" => site == self.leader_site,
            "remote_only" => site.is_some() && site != self.leader_site,
            _ => true,
        }
    }
}

fn node(name: &str, role: PatroniRole, pair: &Pair, limits: &Limits<'_>) -> PatroniNode {
    let member: Value = serde_json::from_slice(&pair.value).unwrap_or_default();
    let text = |field: &str| member[field].as_str();
    let state = match role {
        PatroniRole::Leader if text("role") == Some("promoted") => Some("promoting"),
        PatroniRole::Leader => text("state"),
        _ => text("replication_state").or(text("state")),
    };
    let leader_position = limits.leader_position.filter(|_| !role.is_leader());
    let lag = |field: &str| Some(leader_position?.saturating_sub(position(&member[field])?));
    // A failover considers the received WAL, because a promotion replays it first. Each new position of the leader wakes
    // the replicas, which then publish theirs, so steady writes cause no apparent lag.
    let lag_bytes = lag("xlog_location");

    PatroniNode {
        name: name.to_owned(),
        role,
        version: text("version").and_then(|version| version.parse().ok()),
        addresses: ["conn_url", "api_url"].into_iter().filter_map(text).filter_map(url_address).collect(),
        state: state.unwrap_or_default().to_owned(),
        lag_bytes,
        replay_lag_bytes: lag("replay_lsn"),
        exceeds_lag_limit: lag_bytes.is_some_and(|lag| lag > limits.max_lag),
        timeline: member["timeline"].as_u64(),
        pending_restart: is_on(&member["pending_restart"]),
        nosync: is_excluded(&member["tags"], "nosync", "sync_priority")
            || !(role.is_leader() || limits.allows_site(text("site"))),
        nofailover: is_excluded(&member["tags"], "nofailover", "failover_priority"),
        out_of_sync: limits.needs_synchronous_role && role == PatroniRole::Replica,
    }
}

/// Patroni writes 0 for an unknown position.
fn position(value: &Value) -> Option<u64> {
    setting(value).parse().ok().filter(|position| *position > 0)
}

/// Patroni also accepts numbers and Booleans as strings.
fn setting(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_ascii_lowercase)
}

fn is_on(value: &Value) -> bool {
    matches!(setting(value).as_str(), "on" | "true" | "yes" | "1")
}

fn is_excluded(tags: &Value, flag: &str, priority: &str) -> bool {
    match &tags[flag] {
        Value::Null => setting(&tags[priority]).parse::<i64>().is_ok_and(|priority| priority <= 0),
        flag => is_on(flag),
    }
}

fn url_address(url: &str) -> Option<String> {
    Some(url.parse::<http::Uri>().ok()?.host()?.trim_matches(['[', ']']).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn cluster(keys: &[(&str, Value)]) -> PatroniCluster {
        let pair = |(name, value): &(&str, Value)| Pair {
            key: format!("/service/pg/{name}").into_bytes(),
            value: value.as_str().map_or_else(|| value.to_string(), str::to_owned).into_bytes(),
            ..Pair::default()
        };
        ScopeKeys::new("/service/pg/", &Vec::from_iter(keys.iter().map(pair))).cluster(("/service/", "pg", None))
    }

    #[test]
    fn modes_and_tags_are_read_in_all_their_spellings() {
        let scope = cluster(&[("config", json!({"ttl": "20", "pause": true, "failsafe_mode": "On"}))]).scope;
        assert!(scope.ttl == 20 && scope.retry_timeout == 10 && scope.paused && scope.failsafe_mode);
        assert_eq!(cluster(&[("config", json!("not json"))]).scope.ttl, 30);

        let tags = [json!({"nosync": true}), json!({"sync_priority": 0}), json!({"sync_priority": 1}), Value::Null];
        assert_eq!(tags.map(|tags| is_excluded(&tags, "nosync", "sync_priority")), [true, true, false, false]);
    }

    #[test]
    fn roles_and_strict_mode_follow_the_synchronous_and_standby_settings() {
        use PatroniRole::{Leader, QuorumStandby, Replica, StandbyLeader, SyncStandby};
        for (mode, strict, standby_host, is_strict, roles) in [
            (json!(true), true, "", true, [Leader, SyncStandby, Replica]),
            (json!("quorum"), true, "", true, [Leader, QuorumStandby, Replica]),
            (json!("on"), false, "", false, [Leader, SyncStandby, Replica]),
            (json!("off"), true, "", false, [Leader, Replica, Replica]),
            (json!(true), true, "db9", false, [StandbyLeader, Replica, Replica]),
        ] {
            let config = json!({"synchronous_mode": mode, "synchronous_mode_strict": strict, "standby_cluster": {"host": standby_host}});
            let cluster = cluster(&[
                ("config", config.clone()),
                ("leader", json!("a")),
                ("sync", json!({"leader": "a", "sync_standby": "gone, B"})),
                ("members/a", json!({})),
                ("members/b", json!({})),
                ("members/c", json!("not json")),
            ]);
            assert_eq!(cluster.scope.synchronous_mode_strict, is_strict, "{config}");
            assert_eq!(Vec::from_iter(cluster.nodes.iter().map(|node| node.role)), roles, "{config}");
        }
    }

    /// A cluster with the leader `a` at site `x`, and the replica `b`.
    fn with_replica(config: Value, sync_standby: Value, replica: Value) -> PatroniCluster {
        cluster(&[
            ("config", config),
            ("leader", json!("a")),
            ("status", json!({"optime": 9 << 20})),
            ("sync", json!({"leader": "a", "sync_standby": sync_standby})),
            ("members/a", json!({"state": "running", "role": "promoted", "site": "x"})),
            ("members/b", replica),
        ])
    }

    #[test]
    fn replica_is_a_candidate_only_if_patroni_would_promote_it() {
        for (config, sync_standby, lag, expected) in [
            (json!({}), Value::Null, 1 << 20, true),
            (json!({}), Value::Null, (1 << 20) + 1, false),
            (json!({"maximum_lag_on_failover": "4194304"}), Value::Null, 3 << 20, true),
            (json!({"maximum_lag_on_failover": 0}), Value::Null, 1, false),
            (json!({"synchronous_mode": true}), json!("b"), 0, true),
            (json!({"synchronous_mode": true}), json!("c"), 0, false),
            (json!({"synchronous_mode": "quorum"}), json!("c"), 0, true),
            (json!({"synchronous_mode": "quorum"}), Value::Null, 0, false),
        ] {
            let replica = json!({"replication_state": "in archive recovery", "xlog_location": (9 << 20) - lag, "replay_lsn": 1 << 20});
            let cluster = with_replica(config.clone(), sync_standby, replica);
            assert_eq!(cluster.has_failover_candidate(), expected, "{config} with lag {lag}");
            assert_eq!(cluster.nodes[1].replay_lag_bytes, Some(8 << 20));
            assert_eq!(cluster.nodes[0].state, "promoting");
        }
    }

    #[test]
    fn replica_at_an_excluded_site_never_becomes_synchronous() {
        let excluded = |mode: &str| {
            [json!("x"), json!("y"), Value::Null].map(|site| {
                let cluster = with_replica(json!({"synchronous_cross_site": mode}), Value::Null, json!({"site": site}));
                assert!(!cluster.nodes[0].nosync);
                cluster.nodes[1].nosync
            })
        };
        assert_eq!(excluded("local_only"), [false, true, true]);
        assert_eq!(excluded("remote_only"), [true, false, true]);
        assert_eq!(excluded("prefer_local"), [false; 3]);
    }

    #[test]
    fn lag_is_measured_from_the_leader_position_of_any_patroni_release() {
        let lags = |status: (&'static str, Value)| {
            let member = |key: &'static str, position: u64| (key, json!({"xlog_location": position}));
            let members =
                [member("members/a", 1), member("members/b", 400), member("members/c", 600), member("members/d", 0)];
            let keys = [&members[..], &[("leader", json!("a")), status][..]].concat();
            Vec::from_iter(cluster(&keys).nodes.into_iter().map(|node| node.lag_bytes))
        };
        for status in [("status", json!({"optime": 500})), ("status", json!(500)), ("optime/leader", json!(500))] {
            assert_eq!(lags(status), [None, Some(100), Some(0), None]);
        }
        assert_eq!(lags(("status", json!({}))), [None; 4]);
    }
}
