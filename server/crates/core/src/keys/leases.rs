//! Leases: which there are, what hangs on them, and their beginning and end. Invariant: what is not known of a lease is not told
//! as if it were; keys that somebody may not see are counted and not named; a lease is ended only by whoever may delete every key
//! that goes with it, and not before what is under them is kept. The audit row says how many went and where they are.

use super::{edit::read::ANSWER, rules::may};
use crate::{
    actor::Actor,
    audit::AuditDraft,
    error::CoreError,
    keys::{Keys, client::key_problem},
    permit::{Permit, act},
};
use futures::{StreamExt, TryStreamExt, stream};
use quorate_domain::{
    Action, ClusterId, LeaseId, Problem, ProblemKind,
    audit::AuditOutcome,
    keys::{GrantLease, Key, KeyFile, Lease, LeasePage},
    wide::Wide,
};
use quorate_etcd::{EtcdError, LeaseReply, MemberClient};
use quorate_keys::Visible;

/// Leases of a page where nothing is said, and at most.
const PAGE: u32 = 100;
const PAGE_MAX: u32 = 500;
/// How many are asked at once.
const AT_ONCE: usize = 16;
/// Keys of each lease in the list.
const KEYS_LISTED: usize = 20;
/// Keys of a lease that is looked at by itself.
const KEYS_SHOWN: usize = 1000;
/// etcd's limit (`lease.MaxLeaseTTL`), in seconds.
const TTL_MAX: i64 = 9_000_000_000;

impl Keys {
    /// A page of the leases of the permit's cluster, by id, behind `after`: each with its time and 20 of its keys. `limit` is 500 at
    /// most, and 100 if zero.
    ///
    /// # Errors
    /// The cluster does not answer.
    pub async fn leases(
        &self,
        permit: &Permit<act::ViewKeys>,
        after: Option<LeaseId>,
        limit: u32,
    ) -> Result<LeasePage, CoreError> {
        let cluster = permit.cluster()?;
        let visible = self.visible_to(permit.actor(), cluster).await?;
        let limit = if limit == 0 { PAGE } else { limit.min(PAGE_MAX) } as usize;
        self.ask_for_keys(cluster, async |client| page(&client, &visible, after, limit).await).await
    }

    /// One lease of the permit's cluster with up to 1000 of its keys.
    ///
    /// # Errors
    /// `NotFound` when it has ended or never was.
    pub async fn lease(&self, permit: &Permit<act::ViewKeys>, id: LeaseId) -> Result<Lease, CoreError> {
        let cluster = permit.cluster()?;
        let visible = self.visible_to(permit.actor(), cluster).await?;
        let reply = self.read_lease(cluster, id).await?.ok_or_else(|| gone(id))?;
        Ok(shown(reply, &visible, KEYS_SHOWN))
    }

    /// Makes a lease in the permit's cluster.
    ///
    /// # Errors
    /// `Invalid` at `ttl`; the cluster does not answer, and then there may be a lease that nobody uses and that ends by itself.
    pub async fn grant_lease(&self, permit: &Permit<act::WriteKeys>, grant: &GrantLease) -> Result<Lease, CoreError> {
        let (cluster, actor) = (permit.cluster()?, permit.actor());
        if !(1..=TTL_MAX).contains(&grant.ttl) {
            return Err(Problem::field("ttl", format!("The TTL must be between 1 and {TTL_MAX} seconds")).into());
        }
        let client = self.key_client(cluster).await?;
        let (object, told) = (self.audit.cluster_object(cluster).await?, format!("{} s", grant.ttl));
        self.audit.record(AuditDraft::by(actor, "lease.grant", &object).detail(&told)).await?;
        match client.member().grant_lease(grant.ttl, ANSWER).await {
            Ok(id) => {
                let id = LeaseId(id.cast_unsigned());
                self.audit
                    .record(AuditDraft::by(actor, "lease.grant", &object).detail(&format!("{told}, lease {id}")))
                    .await?;
                Ok(Lease { id, ttl: grant.ttl, granted: grant.ttl, keys: Vec::new(), key_count: Some(0) })
            }
            Err(error) => Err(self.refused(AuditDraft::by(actor, "lease.grant", &object), error).await?),
        }
    }

    /// Lets a lease of the permit's cluster begin anew once.
    ///
    /// # Errors
    /// `NotFound` when it has ended; `Forbidden` when the actor may not write one of its keys.
    pub async fn keep_lease_alive(&self, permit: &Permit<act::WriteKeys>, id: LeaseId) -> Result<Lease, CoreError> {
        let (cluster, actor) = (permit.cluster()?, permit.actor());
        let visible = self.visible_to(actor, cluster).await?;
        let lease = self.read_lease(cluster, id).await?.ok_or_else(|| gone(id))?;
        let (object, told) = (self.audit.cluster_object(cluster).await?, format!("lease {id}"));
        if let Some(why) = not_mine(actor, Action::WriteKeys, cluster, &lease) {
            self.audit.record_denial(actor, "lease.keep_alive", &object, &format!("{told}: {why}")).await;
            return Err(Problem::new(ProblemKind::Forbidden, why).into());
        }
        let client = self.key_client(cluster).await?;
        self.audit.record(AuditDraft::by(actor, "lease.keep_alive", &object).detail(&told)).await?;
        match client.member().keep_lease_alive(id.0.cast_signed(), ANSWER).await {
            Ok(ttl) if ttl > 0 => {}
            Ok(_) => {
                let failed = AuditDraft::by(actor, "lease.keep_alive", &object).outcome(AuditOutcome::Failed);
                self.audit.record(failed.detail(&format!("{told} has expired or was revoked"))).await?;
                return Err(gone(id));
            }
            Err(error) => {
                return Err(self
                    .refused(AuditDraft::by(actor, "lease.keep_alive", &object).detail(&told), error)
                    .await?);
            }
        }
        let reply = self.read_lease(cluster, id).await?.ok_or_else(|| gone(id))?;
        Ok(shown(reply, &visible, KEYS_LISTED))
    }

    /// Ends a lease of the permit's cluster; its keys go with it. What is under them is kept in a file before: an import of it makes them
    /// again, without a lease.
    ///
    /// # Errors
    /// `NotFound` when it has ended; `Forbidden` when the actor may not delete one of its keys; `Conflict` when there is no room to
    /// keep them, or others hang on it by then; `Unreachable`, and whether it has ended is said.
    pub async fn revoke_lease(&self, permit: &Permit<act::DeleteKeys>, id: LeaseId) -> Result<(), CoreError> {
        let (cluster, actor) = (permit.cluster()?, permit.actor());
        let mut lease = self.read_lease(cluster, id).await?.ok_or_else(|| gone(id))?;
        // etcd tells them in no order.
        lease.keys.sort_unstable();
        let object = self.audit.cluster_object(cluster).await?;
        let draft = || AuditDraft::by(actor, "lease.revoke", &object);
        if let Some(why) = not_mine(actor, Action::DeleteKeys, cluster, &lease) {
            self.audit.record_denial(actor, "lease.revoke", &object, &format!("lease {id}: {why}")).await;
            return Err(Problem::new(ProblemKind::Forbidden, why).into());
        }
        let client = self.key_client(cluster).await?;
        let (kept, told) = self.keep_attached(actor, cluster, &lease, draft()).await?;
        // Keeping them takes its time, and whoever uses the lease may have hung more on it.
        if self.read_lease(cluster, id).await?.is_some_and(|now| other_keys(&lease, now)) {
            let title =
                format!("The keys attached to lease {id} have changed: review them, then revoke the lease again");
            self.audit.record(draft().detail(&title).outcome(AuditOutcome::Failed)).await?;
            return self.revoked_nothing(kept, CoreError::conflict(title)).await;
        }
        let Err(error) = client.member().revoke_lease(id.0.cast_signed(), ANSWER).await else { return Ok(()) };
        if error.is_silence() {
            client.silent();
        }
        // What became of an end whose answer was lost can be read; a lease that is gone is what was wanted.
        if error.is_lease_gone() || (error.may_have_happened() && self.read_lease(cluster, id).await?.is_none()) {
            return Ok(());
        }
        let sent = error.may_have_happened();
        let refused = self.refused(draft().detail(&told), error).await?;
        self.revoked_nothing(kept.filter(|_| !sent), refused).await
    }

    /// No key went, so there is nothing to bring back.
    async fn revoked_nothing(&self, kept: Option<KeyFile>, why: CoreError) -> Result<(), CoreError> {
        match kept {
            Some(file) => self.forget_key_file(&file.id, why).await.map(drop),
            None => Err(why),
        }
    }

    /// Keeps what is under the keys of a lease that is about to end, if it has any, and writes the audit row of that end. The file, and what
    /// the row says.
    async fn keep_attached(
        &self,
        actor: &Actor,
        cluster: &ClusterId,
        lease: &LeaseReply,
        row: AuditDraft,
    ) -> Result<(Option<KeyFile>, String), CoreError> {
        let id = LeaseId(lease.id.cast_unsigned());
        let going = match lease.keys.len() {
            0 => {
                let told = format!("lease {id}, no keys attached");
                self.audit.record(row.detail(&told)).await?;
                return Ok((None, told));
            }
            1 => "1 key".to_owned(),
            count => format!("{count} keys"),
        };
        let why = format!("before lease {id} was revoked");
        let file = self.new_key_file(actor, cluster, format!("lease-{id}.ndjson"), why);
        let names = self.audit.keys_in_audit(cluster, &lease.keys).await?;
        let told = format!("lease {id}, {going} attached, saved as {}: {names}", file.id);
        let file = self.keep_values(file, &lease.keys, row.detail(&told)).await?;
        Ok((Some(file), told))
    }

    /// Notes that etcd refused, and what a person is told of it.
    async fn refused(&self, draft: AuditDraft, error: EtcdError) -> Result<CoreError, CoreError> {
        self.audit.record(draft.outcome(AuditOutcome::Failed)).await?;
        Ok(key_problem(error))
    }

    /// A lease with its keys; none when it has ended. Another member is asked when one is silent.
    async fn read_lease(&self, cluster: &ClusterId, id: LeaseId) -> Result<Option<LeaseReply>, CoreError> {
        let id = id.0.cast_signed();
        let reply = self.ask_for_keys(cluster, async |client| client.lease(id, true, ANSWER).await).await?;
        Ok(Some(reply).filter(|lease| lease.ttl >= 0))
    }
}

/// Whether other keys hang on a lease `now` than when it was seen, in the order of their names.
fn other_keys(seen: &LeaseReply, mut now: LeaseReply) -> bool {
    now.keys.sort_unstable();
    now.keys != seen.keys
}

/// Why `actor` may not do `action` with all keys of a lease; none if it may.
fn not_mine(actor: &Actor, action: Action, cluster: &ClusterId, lease: &LeaseReply) -> Option<String> {
    let foreign = lease.keys.iter().filter(|key| !may(actor, action, cluster, key)).count();
    let what = if action == Action::DeleteKeys { "delete" } else { "write" };
    (foreign > 0).then(|| {
        format!(
            "Permission denied: you cannot {what} {foreign} of the {} keys attached to this lease",
            lease.keys.len()
        )
    })
}

/// etcd gives the ids of all leases at once, in no order, and nothing else of them: each is asked for by itself.
async fn page(
    client: &MemberClient,
    visible: &Visible,
    after: Option<LeaseId>,
    limit: usize,
) -> Result<LeasePage, EtcdError> {
    let mut ids: Vec<LeaseId> =
        client.leases(ANSWER).await?.into_iter().map(|id| LeaseId(id.cast_unsigned())).collect();
    ids.sort_unstable();
    let all = Wide(ids.len() as u64);
    let begin = after.map_or(0, |after| ids.partition_point(|id| *id <= after));
    let shown = ids.get(begin..ids.len().min(begin + limit)).unwrap_or_default();
    let next = shown.last().copied().filter(|_| begin + limit < ids.len());
    let asked = shown.iter().map(|id| told(client.clone(), *id, visible.clone())).collect::<Vec<_>>();
    let leases: Vec<Option<Lease>> = stream::iter(asked).buffered(AT_ONCE).try_collect().await?;
    Ok(LeasePage { leases: leases.into_iter().flatten().collect(), next, all })
}

/// What there is to say of a lease; none when it has ended since the ids were read.
async fn told(client: MemberClient, id: LeaseId, visible: Visible) -> Result<Option<Lease>, EtcdError> {
    let number = id.0.cast_signed();
    let (reply, with_keys) = match client.lease(number, true, ANSWER).await {
        // One of its keys is not the console's user's: etcd tells how long it lasts, and nothing of any key.
        Err(error) if error.is_denied() => (client.lease(number, false, ANSWER).await?, false),
        reply => (reply?, true),
    };
    let there = reply.ttl >= 0;
    let lease = shown(reply, &visible, KEYS_LISTED);
    Ok(there.then(|| Lease { key_count: lease.key_count.filter(|_| with_keys), ..lease }))
}

fn gone(id: LeaseId) -> CoreError {
    Problem::new(ProblemKind::NotFound, format!("Lease {id} not found: it may have expired or been revoked")).into()
}

fn shown(reply: LeaseReply, visible: &Visible, most: usize) -> Lease {
    let key_count = Some(reply.keys.len() as u64);
    // etcd tells them in no order, another one each time.
    let mut keys: Vec<Key> = reply.keys.into_iter().filter(|key| visible.shows(key)).map(Key).collect();
    if keys.len() > most {
        keys.select_nth_unstable(most);
        keys.truncate(most);
    }
    keys.sort_unstable();
    Lease { id: LeaseId(reply.id.cast_unsigned()), ttl: reply.ttl, granted: reply.granted, keys, key_count }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::{Rights, Role, keys::KeyRule};

    #[test]
    fn a_lease_is_kept_alive_and_ended_only_by_whom_all_its_keys_are() {
        let rule = KeyRule { cluster: None, prefix: Key::raw("/a/"), read: true, write: true, delete: false };
        let rights = Rights { key_rules: vec![rule], ..Rights::of(Role::Operator) };
        let anna = Actor { rights, ..Actor::cli() };
        let cluster = ClusterId::from_random([1; 10]);
        let lease = |keys: &[&str]| {
            let keys = keys.iter().map(|key| key.as_bytes().to_vec()).collect();
            LeaseReply { id: 1, ttl: 5, granted: 9, keys }
        };
        assert!(not_mine(&anna, Action::WriteKeys, &cluster, &lease(&["/a/1"])).is_none());
        let why = not_mine(&anna, Action::WriteKeys, &cluster, &lease(&["/a/1", "/b/1"])).expect("a reason");
        assert_eq!(why, "Permission denied: you cannot write 1 of the 2 keys attached to this lease");
        assert!(not_mine(&anna, Action::DeleteKeys, &cluster, &lease(&["/a/1"])).is_some());
    }

    #[test]
    fn keys_that_may_not_be_seen_are_counted_and_not_named() {
        let keys = vec![b"/a/1".to_vec(), b"/b/1".to_vec(), b"/a/2".to_vec()];
        let reply = LeaseReply { id: -1, ttl: 5, granted: 9, keys };
        let lease = shown(reply, &Visible::of_prefixes([Key::raw("/a/")]), 1);
        assert_eq!((lease.keys, lease.key_count), (vec![Key::raw("/a/1")], Some(3)));
        assert_eq!(lease.id.to_string(), "ffffffffffffffff");
    }

    #[test]
    fn a_key_that_came_or_went_is_noticed_and_another_order_is_none() {
        let lease = |keys: &[&[u8]]| LeaseReply {
            id: 1,
            ttl: 5,
            granted: 9,
            keys: keys.iter().map(|key| key.to_vec()).collect(),
        };
        let seen = lease(&[b"a", b"b"]);
        assert!(!other_keys(&seen, lease(&[b"b", b"a"])));
        assert!(other_keys(&seen, lease(&[b"b", b"a", b"c"])) && other_keys(&seen, lease(&[b"b"])));
    }
}
