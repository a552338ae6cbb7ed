//! The consistency check: the hashes of all voting members at one revision.

use crate::context::Planner;
use crate::effect::ClusterTarget;
use crate::error::CallError;
use crate::observe::Observation;
use futures::future::join_all;
use quorate_domain::clusters::space::{ConsistencyReport, MemberHash};
use quorate_domain::json_u64::JsonU64;
use quorate_etcd::{EtcdError, KvHash, ListedMember, MemberClient};
use std::time::Duration;

const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for hashing, which reads the whole database.
const HASH_TIMEOUT: Duration = Duration::from_secs(120);
/// The maximum number of attempts. A compaction during the check makes hashes incomparable, so the check starts again.
const MAX_ATTEMPTS: usize = 3;

struct HashFailure {
    message: String,
    lacks_revision: bool,
    compacted: bool,
}

impl From<String> for HashFailure {
    fn from(message: String) -> Self {
        Self { message, lacks_revision: false, compacted: false }
    }
}

impl From<EtcdError> for HashFailure {
    fn from(error: EtcdError) -> Self {
        Self { message: error.to_string(), lacks_revision: error.is_future_revision(), compacted: error.is_compacted() }
    }
}

#[quorate_macros::boxed_futures]
impl Planner {
    /// Compares the hashes of all voting members. Changes nothing.
    ///
    /// # Errors
    /// The cluster has no quorum.
    pub async fn compare_hashes(&self, cluster: &ClusterTarget) -> Result<ConsistencyReport, CallError> {
        let mut attempt = 1;
        loop {
            let observation = self.observe(cluster).await?;
            let voters: Vec<&ListedMember> =
                observation.list.members.iter().filter(|member| !member.is_learner).collect();
            // Use the median revision, because a corrupt member can report any revision.
            let mut revisions: Vec<JsonU64> = voters
                .iter()
                .filter_map(|member| Some(observation.statuses.get(&member.id)?.status.revision))
                .collect();
            revisions.sort();
            let revision = revisions.get(revisions.len() / 2).copied().unwrap_or_default();
            let clients =
                join_all(voters.iter().map(|member| self.caught_up_client(cluster, &observation, member, revision)))
                    .await;
            // Do not request a hash at the compact revision: etcd 3.4 rejects the request, and later versions return a
            // cached hash unless they have restarted.
            let hash_revision = (!clients.iter().flatten().any(|(_, compacted)| *compacted)).then_some(revision);
            let hashes = join_all(clients.into_iter().map(|client| hash(client, hash_revision))).await;
            if attempt == MAX_ATTEMPTS || hashes_are_comparable(&hashes) {
                return Ok(ConsistencyReport::compare(
                    revision,
                    voters.into_iter().zip(hashes).map(member_hash).collect(),
                ));
            }
            attempt += 1;
        }
    }

    /// Waits until `member` has applied `revision`. Returns its client, and whether the history is compacted up to that
    /// revision.
    async fn caught_up_client(
        &self,
        cluster: &ClusterTarget,
        observation: &Observation,
        member: &ListedMember,
        revision: JsonU64,
    ) -> Result<(MemberClient, bool), HashFailure> {
        let Some(target) = observation.targets.get(&member.id) else {
            return Err(observation.errors.get(&member.id).cloned().unwrap_or_default().into());
        };
        let client = self.client(cluster, target).await.map_err(String::from)?;
        let compacted = client.is_compacted_to(revision, READ_TIMEOUT).await?;
        Ok((client, compacted))
    }
}

async fn hash(
    client: Result<(MemberClient, bool), HashFailure>,
    revision: Option<JsonU64>,
) -> Result<KvHash, HashFailure> {
    let (client, _) = client?;
    Ok(client.hash_kv(revision, HASH_TIMEOUT).await?)
}

/// Whether all hashes cover the same revisions.
fn hashes_are_comparable(hashes: &[Result<KvHash, HashFailure>]) -> bool {
    let ranges: Vec<_> = hashes.iter().flatten().map(|hash| (hash.compact_revision, hash.revision)).collect();
    let compacted = hashes.iter().any(|hash| hash.as_ref().is_err_and(|failure| failure.compacted));
    !compacted && ranges.windows(2).all(|pair| pair[0] == pair[1])
}

fn member_hash((member, hash): (&ListedMember, Result<KvHash, HashFailure>)) -> MemberHash {
    let (kv_hash, failure) = (hash.as_ref().ok(), hash.as_ref().err());
    MemberHash {
        id: member.id,
        name: member.name.clone(),
        hash: kv_hash.map(|kv_hash| kv_hash.hash),
        compact_revision: kv_hash.map(|kv_hash| kv_hash.compact_revision).unwrap_or_default(),
        error: failure.map(|failure| failure.message.clone()).unwrap_or_default(),
        lacks_revision: failure.is_some_and(|failure| failure.lacks_revision),
        differs: false,
    }
}
