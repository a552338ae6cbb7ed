//! Checks replication by reading one key from every member.
//!
//! Each member is queried directly with a serializable read. Before a disagreement is reported, lagging members are
//! queried again at the highest revision that any member returned.

use super::edit::permitted_key;
use super::edit::read::to_api_revision;
use crate::error::CoreError;
use crate::keys::Keys;
use crate::permit::{Permit, act};
use futures::future::join_all;
use quorate_domain::Scope;
use quorate_domain::clusters::{ClusterRecord, MemberView};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{Key, MemberReading, ReplicationCheck};
use quorate_etcd::{EtcdError, Range};
use sha2::{Digest, Sha256};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The timeout per member, including the time to connect.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_RETRIES: usize = 3;
const RETRY_DELAY: Duration = Duration::from_millis(300);

#[quorate_macros::boxed_futures]
impl Keys {
    /// Reads the permit's key from every member, including learners, and reports whether they agree. An unreachable
    /// member is listed in the result and is not an error.
    pub async fn read_key_on_all_members(
        &self,
        permit: &Permit<act::ReadValues>,
    ) -> Result<ReplicationCheck, CoreError> {
        let requested = match permit.scope() {
            Scope::Keys(_, key) => Key(key.clone()),
            _ => Key::default(),
        };
        let (cluster, key) = permitted_key(permit, &requested)?;
        self.ensure_open(cluster).await?;
        let (view, record) = (self.clusters.latest_view(cluster)?, self.clusters.load_cluster_record(cluster).await?);
        let at = self.clock.now();
        // A secret salt lets the digest of a masked value show whether members agree, without revealing the value.
        let masked = self.load_key_settings(cluster).await?.masks(key.as_bytes());
        let salt = if masked { [self.random(), self.random()].concat() } else { Vec::new() };
        let salt = salt.as_slice();
        let read = |member, revision| self.read_from_member(&record, member, key, revision, salt);
        let mut readings: Vec<MemberReading> = join_all(view.members.iter().map(|member| read(member, 0))).await;
        for _ in 0..MAX_RETRIES {
            let max_revision = highest_revision(&readings);
            let lagging = lagging_member_indexes(&readings);
            if lagging.is_empty() {
                break;
            }
            sleep(RETRY_DELAY).await;
            let retries = join_all(lagging.iter().map(|&i| read(&view.members[i], max_revision))).await;
            for (i, reading) in lagging.into_iter().zip(retries) {
                // A member that has not reached this revision keeps its previous reading.
                if reading.problem.is_empty() {
                    readings[i] = reading;
                }
            }
        }
        let (agree, message) = agreement_verdict(&readings);
        Ok(ReplicationCheck { members: readings, agree, summary: message, at })
    }

    /// Reads `key` from one member's local store at `revision` (0 for the member's latest).
    async fn read_from_member(
        &self,
        record: &ClusterRecord,
        member: &MemberView,
        key: &Key,
        revision: i64,
        salt: &[u8],
    ) -> MemberReading {
        let range = Range { revision, serializable: true, ..Range::single(key.0.clone()) };
        let result = timeout(MEMBER_TIMEOUT, async {
            let client = self.member_key_client(record, member).await?;
            client.member().range(&range, MEMBER_TIMEOUT).await.map_err(|error| {
                if error.is_unresponsive() {
                    client.mark_unreachable();
                }
                error_message(&error)
            })
        });
        let result = result.await.unwrap_or_else(|_| Err(EtcdError::Deadline { deadline: MEMBER_TIMEOUT }.to_string()));
        let mut reading = MemberReading {
            member: member.id,
            name: member.name.clone(),
            revision: JsonU64(0),
            mod_revision: None,
            size: None,
            digest: String::new(),
            problem: String::new(),
        };
        match result {
            Err(problem) => reading.problem = problem,
            Ok(reply) => {
                // Report the requested revision, because a historical read does not reflect later changes.
                let read_revision = if revision > 0 { revision } else { reply.revision };
                reading.revision = to_api_revision(read_revision);
                if let Some(pair) = reply.pairs.first() {
                    reading.mod_revision = Some(to_api_revision(pair.mod_revision));
                    reading.size = Some(JsonU64(pair.value.len() as u64));
                    reading.digest = digest(salt, &pair.value);
                }
            }
        }
        reading
    }
}

fn digest(salt: &[u8], value: &[u8]) -> String {
    hex::encode(&Sha256::new().chain_update(salt).chain_update(value).finalize()[..8])
}

fn error_message(error: &EtcdError) -> String {
    match error.is_future_revision() {
        true => "the member is lagging".to_owned(),
        false => error.to_string(),
    }
}

/// Returns the fields that must be equal on all members.
fn key_state(reading: &MemberReading) -> (Option<JsonU64>, &str) {
    (reading.mod_revision, reading.digest.as_str())
}

fn successful_readings(readings: &[MemberReading]) -> impl Iterator<Item = (usize, &MemberReading)> {
    readings.iter().enumerate().filter(|(_, reading)| reading.problem.is_empty())
}

fn highest_revision(readings: &[MemberReading]) -> i64 {
    let max_revision = successful_readings(readings).map(|(_, reading)| reading.revision.0).max().unwrap_or_default();
    i64::try_from(max_revision).unwrap_or(i64::MAX)
}

/// Returns the indexes of the members whose revision is below the highest, or none if all members agree.
fn lagging_member_indexes(readings: &[MemberReading]) -> Vec<usize> {
    let max_revision = highest_revision(readings);
    let first = successful_readings(readings).next().map(|(_, reading)| key_state(reading));
    if successful_readings(readings).all(|(_, reading)| Some(key_state(reading)) == first) {
        return Vec::new();
    }
    let is_lagging =
        |reading: &MemberReading| i64::try_from(reading.revision.0).is_ok_and(|revision| revision < max_revision);
    successful_readings(readings).filter(|(_, reading)| is_lagging(reading)).map(|(i, _)| i).collect()
}

/// Returns whether all responding members agree, and a message that describes the result.
fn agreement_verdict(readings: &[MemberReading]) -> (Option<bool>, String) {
    let names = |members: Vec<&MemberReading>| members.iter().map(|m| m.name.as_str()).collect::<Vec<_>>().join(", ");
    let unreachable: Vec<&MemberReading> = readings.iter().filter(|reading| !reading.problem.is_empty()).collect();
    let unreachable =
        if unreachable.is_empty() { String::new() } else { format!(" No response from {}.", names(unreachable)) };
    let responses: Vec<&MemberReading> = successful_readings(readings).map(|(_, reading)| reading).collect();
    let Some(first) = responses.first().filter(|_| responses.len() > 1) else {
        return (None, format!("Cannot compare: fewer than two members responded.{unreachable}"));
    };
    let mut groups: Vec<Vec<&MemberReading>> = Vec::new();
    for reading in &responses {
        match groups.iter_mut().find(|group| key_state(group[0]) == key_state(reading)) {
            Some(group) => group.push(reading),
            None => groups.push(vec![reading]),
        }
    }
    if groups.len() == 1 {
        let agreement = match first.mod_revision {
            Some(revision) => format!("have the same value, written at revision {}", revision.0),
            None => "report that the key does not exist".to_owned(),
        };
        return (Some(true), format!("All {} members that responded {agreement}.{unreachable}", responses.len()));
    }
    let describe = |group: Vec<&MemberReading>| match group[0].mod_revision {
        Some(revision) => format!("revision {} on {}", revision.0, names(group)),
        None => format!("no such key on {}", names(group)),
    };
    let groups: Vec<String> = groups.into_iter().map(describe).collect();
    let lagging = lagging_member_indexes(readings).into_iter().map(|i| &readings[i]).collect::<Vec<_>>();
    let lagging = if lagging.is_empty() {
        String::new()
    } else {
        format!(" {} still lagged after {} attempts.", names(lagging), MAX_RETRIES + 1)
    };
    (Some(false), format!("The members do not agree: {}.{lagging}{unreachable}", groups.join("; ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::MemberId;

    fn reading(name: &str, revision: u64, mod_revision: Option<u64>, digest: &str) -> MemberReading {
        MemberReading {
            member: MemberId(1),
            name: name.into(),
            revision: JsonU64(revision),
            mod_revision: mod_revision.map(JsonU64),
            size: mod_revision.map(JsonU64),
            digest: digest.into(),
            problem: String::new(),
        }
    }

    fn unreachable(name: &str) -> MemberReading {
        MemberReading { problem: "connection refused".into(), ..reading(name, 0, None, "") }
    }

    #[test]
    fn members_with_the_same_value_agree_at_different_revisions() {
        let readings = [reading("a", 9, Some(4), "x"), reading("b", 7, Some(4), "x"), unreachable("c")];
        assert!(lagging_member_indexes(&readings).is_empty());
        let (agree, message) = agreement_verdict(&readings);
        assert_eq!(agree, Some(true));
        assert_eq!(
            message,
            "All 2 members that responded have the same value, written at revision 4. No response from c."
        );
    }

    #[test]
    fn only_lagging_members_are_retried() {
        let readings = [
            reading("a", 9, Some(8), "y"),
            reading("b", 7, Some(4), "x"),
            reading("c", 9, Some(8), "y"),
            unreachable("d"),
        ];
        assert_eq!((lagging_member_indexes(&readings), highest_revision(&readings)), (vec![1], 9));
        let (agree, message) = agreement_verdict(&readings);
        assert_eq!(agree, Some(false));
        assert!(message.contains("revision 8 on a, c; revision 4 on b"), "{message}");
        assert!(message.contains("b still lagged"), "{message}");
    }

    #[test]
    fn different_values_at_one_revision_are_reported_without_retry() {
        let readings = [reading("a", 9, Some(4), "x"), reading("b", 9, Some(4), "y"), reading("c", 9, None, "")];
        assert!(lagging_member_indexes(&readings).is_empty());
        let (agree, message) = agreement_verdict(&readings);
        assert!(agree == Some(false) && message.contains("no such key on c"), "{message}");
    }

    #[test]
    fn agreement_is_unknown_if_only_one_member_responds() {
        let (agree, message) = agreement_verdict(&[reading("a", 9, Some(4), "x"), unreachable("b")]);
        assert!(agree.is_none() && message.ends_with("No response from b."), "{message}");
    }
}
