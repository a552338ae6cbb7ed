//! Lists, grants, renews and revokes leases.
//!
//! A lease's key count is unknown if the console's etcd user cannot access all of its keys. Keys that the user may not
//! see are counted but not named. Revoking requires permission to delete every attached key, and saves their values
//! first. The audit record gives the number of keys and the file that holds them.

use super::edit::read::REQUEST_TIMEOUT;
use super::rules::may_access_key;
use crate::actor::Actor;
use crate::audit::AuditDraft;
use crate::error::CoreError;
use crate::keys::Keys;
use crate::keys::client::etcd_error_to_problem;
use crate::permit::{Permit, act};
use futures::{StreamExt, TryStreamExt, stream};
use quorate_domain::audit::AuditOutcome;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::{GrantLease, Key, KeyFile, Lease, LeasePage};
use quorate_domain::{Action, ClusterId, LeaseId, Problem, ProblemKind};
use quorate_etcd::{EtcdError, LeaseReply, MemberClient};
use quorate_keys::VisibleKeys;
use quorate_keys::bulk::count_all_keys;
use quorate_rules::keys::needs_cluster_name;
use quorate_store::KeyWriter;
use tokio::time::Instant;

const DEFAULT_PAGE_SIZE: u32 = 100;
const MAX_PAGE_SIZE: u32 = 500;
const CONCURRENT_REQUESTS: usize = 16;
const MAX_KEYS_IN_LIST: usize = 20;
const MAX_KEYS_IN_DETAIL: usize = 1000;
/// The maximum TTL that etcd accepts (`lease.MaxLeaseTTL`), in seconds.
const MAX_LEASE_TTL_SECONDS: i64 = 9_000_000_000;

#[quorate_macros::boxed_futures]
impl Keys {
    /// Lists the leases after `after`, ordered by ID, each with its TTL and up to 20 keys. `limit` is capped at 500,
    /// and 0 means 100.
    pub async fn leases(
        &self,
        permit: &Permit<act::ViewKeys>,
        after: Option<LeaseId>,
        limit: u32,
    ) -> Result<LeasePage, CoreError> {
        let cluster = permit.cluster()?;
        let visible = self.listable_keys(permit.actor(), cluster).await?;
        let limit = if limit == 0 { DEFAULT_PAGE_SIZE } else { limit.min(MAX_PAGE_SIZE) } as usize;
        self.read_with_failover(cluster, async |client| read_lease_page(&client, &visible, after, limit).await).await
    }

    /// Returns a lease with up to 1000 of its keys. Fails with `NotFound` if the lease has expired or does not exist.
    pub async fn lease(&self, permit: &Permit<act::ViewKeys>, id: LeaseId) -> Result<Lease, CoreError> {
        let cluster = permit.cluster()?;
        let visible = self.listable_keys(permit.actor(), cluster).await?;
        let reply = self.read_lease(cluster, id).await?.ok_or_else(|| lease_not_found(id))?;
        Ok(lease_view(reply, &visible, MAX_KEYS_IN_DETAIL))
    }

    /// Grants a lease. If the response is lost, an unused lease may remain until it expires.
    pub async fn grant_lease(&self, permit: &Permit<act::WriteKeys>, grant: &GrantLease) -> Result<Lease, CoreError> {
        let (cluster, actor) = (permit.cluster()?, permit.actor());
        if !(1..=MAX_LEASE_TTL_SECONDS).contains(&grant.ttl) {
            return Err(Problem::field(
                "ttl",
                format!("The TTL must be between 1 and {MAX_LEASE_TTL_SECONDS} seconds"),
            )
            .into());
        }
        let client = self.writable_key_client(cluster).await?;
        let (object, detail) = (self.audit.format_cluster_object(cluster).await?, format!("{} s", grant.ttl));
        self.audit.record(AuditDraft::by(actor, "lease.grant", &object).detail(&detail)).await?;
        match client.member().grant_lease(grant.ttl, REQUEST_TIMEOUT).await {
            Ok(id) => {
                let id = LeaseId(id.cast_unsigned());
                self.audit
                    .record(AuditDraft::by(actor, "lease.grant", &object).detail(&format!("{detail}, lease {id}")))
                    .await?;
                Ok(Lease { id, ttl: grant.ttl, granted: grant.ttl, keys: Vec::new(), key_count: Some(0) })
            }
            Err(error) => Err(self.audit_lease_failure(AuditDraft::by(actor, "lease.grant", &object), error).await?),
        }
    }

    /// Renews a lease once. Requires permission to write all attached keys.
    pub async fn keep_lease_alive(&self, permit: &Permit<act::WriteKeys>, id: LeaseId) -> Result<Lease, CoreError> {
        let (cluster, actor) = (permit.cluster()?, permit.actor());
        let visible = self.listable_keys(actor, cluster).await?;
        let lease = self.read_lease(cluster, id).await?.ok_or_else(|| lease_not_found(id))?;
        let (object, detail) = (self.audit.format_cluster_object(cluster).await?, format!("lease {id}"));
        if let Some(reason) = denial_reason(actor, Action::WriteKeys, cluster, &lease) {
            self.audit.record_denial(actor, "lease.keep_alive", &object, &format!("{detail}: {reason}")).await;
            return Err(Problem::new(ProblemKind::Forbidden, reason).into());
        }
        let client = self.writable_key_client(cluster).await?;
        self.audit.record(AuditDraft::by(actor, "lease.keep_alive", &object).detail(&detail)).await?;
        self.caches.own_renewals.record(cluster, id.0.cast_signed(), Instant::now() + REQUEST_TIMEOUT);
        match client.member().keep_lease_alive(id.0.cast_signed(), REQUEST_TIMEOUT).await {
            Ok(ttl) if ttl > 0 => {}
            Ok(_) => {
                let failed = AuditDraft::by(actor, "lease.keep_alive", &object).outcome(AuditOutcome::Failed);
                self.audit.record(failed.detail(&format!("{detail} has expired or was revoked"))).await?;
                return Err(lease_not_found(id));
            }
            Err(error) => {
                return Err(self
                    .audit_lease_failure(AuditDraft::by(actor, "lease.keep_alive", &object).detail(&detail), error)
                    .await?);
            }
        }
        let reply = self.read_lease(cluster, id).await?.ok_or_else(|| lease_not_found(id))?;
        Ok(lease_view(reply, &visible, MAX_KEYS_IN_LIST))
    }

    /// Whether a user can have renewed the lease in the console since `since`.
    pub(crate) fn has_renewed_lease(&self, cluster: &ClusterId, lease: i64, since: Instant) -> bool {
        self.caches.own_renewals.has_since(cluster, lease, since)
    }

    /// Revokes a lease, which deletes its keys. Their values are first saved in a key export; importing it with
    /// `allow_permanent` recreates them without a lease.
    ///
    /// Requires permission to delete all attached keys. Fails with `Conflict` if there is no space for the file or the
    /// attached keys change in the meantime. An `Unreachable` error says whether the lease was revoked.
    ///
    /// If the lease has most of the cluster's keys, `confirm` must be the cluster's name.
    pub async fn revoke_lease(
        &self,
        permit: &Permit<act::DeleteKeys>,
        id: LeaseId,
        confirm: Option<&str>,
    ) -> Result<(), CoreError> {
        let (cluster, actor) = (permit.cluster()?, permit.actor());
        let mut lease = self.read_lease(cluster, id).await?.ok_or_else(|| lease_not_found(id))?;
        // etcd returns the keys in no particular order.
        lease.keys.sort_unstable();
        let object = self.audit.format_cluster_object(cluster).await?;
        let draft = || AuditDraft::by(actor, "lease.revoke", &object);
        if let Some(reason) = denial_reason(actor, Action::DeleteKeys, cluster, &lease) {
            self.audit.record_denial(actor, "lease.revoke", &object, &format!("lease {id}: {reason}")).await;
            return Err(Problem::new(ProblemKind::Forbidden, reason).into());
        }
        let client = self.writable_key_client(cluster).await?;
        let total = count_all_keys(client.member(), None, REQUEST_TIMEOUT).await;
        if needs_cluster_name(lease.keys.len() as u64, total) && confirm != Some(object.as_str()) {
            let verb = if total.is_some() { "deletes" } else { "may delete" };
            let message = format!("This {verb} most of the cluster's keys. Type the name {object} to confirm");
            return Err(Problem::field("confirm", message).into());
        }
        let (backup, detail) = self.back_up_attached_keys(actor, cluster, &lease, draft()).await?;
        // A client may have attached more keys while the values were being saved.
        if self.read_lease(cluster, id).await?.is_some_and(|current| attached_keys_changed(&lease, current)) {
            let title =
                format!("The keys attached to lease {id} have changed: review them, then revoke the lease again");
            self.audit.record(draft().detail(&title).outcome(AuditOutcome::Failed)).await?;
            return self.abort_revoke(backup, CoreError::conflict(title)).await;
        }
        let deletions: Vec<(&[u8], Option<&[u8]>)> = lease.keys.iter().map(|key| (key.as_slice(), None)).collect();
        let mut tx = self.store.begin().await?;
        let write = tx.insert_key_write(cluster, KeyWriter::Actor(actor.label()), &deletions, self.now()).await?;
        tx.commit().await?;

        let response = client.member().revoke_lease(id.0.cast_signed(), REQUEST_TIMEOUT).await;
        if !response.as_ref().is_err_and(EtcdError::may_have_been_applied) {
            let mut tx = self.store.begin().await?;
            tx.finish_key_write(write, response.as_ref().ok().copied()).await?;
            tx.commit().await?;
        }
        let Err(error) = response else { return Ok(()) };
        if error.is_unresponsive() {
            client.mark_unreachable();
        }
        // If the response was lost, read the lease to learn the outcome. A lease that no longer exists counts as
        // success.
        if error.is_lease_not_found()
            || (error.may_have_been_applied() && self.read_lease(cluster, id).await?.is_none())
        {
            return Ok(());
        }
        let may_be_revoked = error.may_have_been_applied();
        let problem = self.audit_lease_failure(draft().detail(&detail), error).await?;
        self.abort_revoke(backup.filter(|_| !may_be_revoked), problem).await
    }

    /// Deletes the backup, which is unnecessary because no key was deleted, and returns `error`.
    async fn abort_revoke(&self, backup: Option<KeyFile>, error: CoreError) -> Result<(), CoreError> {
        match backup {
            Some(file) => self.discard_key_file(&file.id, error).await.map(drop),
            None => Err(error),
        }
    }

    /// Saves the values of the attached keys, if any, and writes the audit record of the revocation. Returns the file
    /// and the record's detail.
    async fn back_up_attached_keys(
        &self,
        actor: &Actor,
        cluster: &ClusterId,
        lease: &LeaseReply,
        draft: AuditDraft,
    ) -> Result<(Option<KeyFile>, String), CoreError> {
        let id = LeaseId(lease.id.cast_unsigned());
        let key_count = match lease.keys.len() {
            0 => {
                let detail = format!("lease {id}, no keys attached");
                self.audit.record(draft.detail(&detail)).await?;
                return Ok((None, detail));
            }
            1 => "1 key".to_owned(),
            count => format!("{count} keys"),
        };
        let reason = format!("before lease {id} was revoked");
        let file = self.new_key_file(actor, cluster, format!("lease-{id}.ndjson"), reason);
        let names = self.audit.format_key_names(cluster, &lease.keys).await?;
        let detail = format!("lease {id}, {key_count} attached, saved as {}: {names}", file.id);
        let file = self.back_up_values(file, &lease.keys, draft.detail(&detail)).await?;
        Ok((Some(file), detail))
    }

    async fn audit_lease_failure(&self, draft: AuditDraft, error: EtcdError) -> Result<CoreError, CoreError> {
        self.audit.record(draft.outcome(AuditOutcome::Failed)).await?;
        Ok(etcd_error_to_problem(error))
    }

    async fn read_lease(&self, cluster: &ClusterId, id: LeaseId) -> Result<Option<LeaseReply>, CoreError> {
        let id = id.0.cast_signed();
        let reply =
            self.read_with_failover(cluster, async |client| client.lease(id, true, REQUEST_TIMEOUT).await).await?;
        Ok(Some(reply).filter(|lease| lease.ttl >= 0))
    }
}

/// Whether the attached keys differ. The keys of `previous` must be sorted.
fn attached_keys_changed(previous: &LeaseReply, mut current: LeaseReply) -> bool {
    current.keys.sort_unstable();
    current.keys != previous.keys
}

fn denial_reason(actor: &Actor, action: Action, cluster: &ClusterId, lease: &LeaseReply) -> Option<String> {
    let forbidden = lease.keys.iter().filter(|key| !may_access_key(actor, action, cluster, key)).count();
    let verb = if action == Action::DeleteKeys { "delete" } else { "write" };
    (forbidden > 0).then(|| {
        format!(
            "Permission denied: you cannot {verb} {forbidden} of the {} keys attached to this lease",
            lease.keys.len()
        )
    })
}

/// Reads a page of leases. etcd lists only the lease IDs, in no particular order, so each lease needs its own request.
async fn read_lease_page(
    client: &MemberClient,
    visible: &VisibleKeys,
    after: Option<LeaseId>,
    limit: usize,
) -> Result<LeasePage, EtcdError> {
    let mut ids: Vec<LeaseId> =
        client.leases(REQUEST_TIMEOUT).await?.into_iter().map(|id| LeaseId(id.cast_unsigned())).collect();
    ids.sort_unstable();
    let total = JsonU64(ids.len() as u64);
    let start = after.map_or(0, |after| ids.partition_point(|id| *id <= after));
    let page_ids = ids.get(start..ids.len().min(start + limit)).unwrap_or_default();
    let next = page_ids.last().copied().filter(|_| start + limit < ids.len());
    let requests = page_ids.iter().map(|id| read_list_entry(client.clone(), *id, visible.clone())).collect::<Vec<_>>();
    let leases: Vec<Option<Lease>> = stream::iter(requests).buffered(CONCURRENT_REQUESTS).try_collect().await?;
    Ok(LeasePage { leases: leases.into_iter().flatten().collect(), next, total })
}

/// Reads one entry of the lease list. Returns `None` if the lease has ended since the IDs were listed.
async fn read_list_entry(client: MemberClient, id: LeaseId, visible: VisibleKeys) -> Result<Option<Lease>, EtcdError> {
    let etcd_id = id.0.cast_signed();
    let (reply, with_keys) = match client.lease(etcd_id, true, REQUEST_TIMEOUT).await {
        // If the console's etcd user cannot access one of the keys, etcd returns only the TTL.
        Err(error) if error.is_denied() => (client.lease(etcd_id, false, REQUEST_TIMEOUT).await?, false),
        reply => (reply?, true),
    };
    let is_alive = reply.ttl >= 0;
    let lease = lease_view(reply, &visible, MAX_KEYS_IN_LIST);
    Ok(is_alive.then(|| Lease { key_count: lease.key_count.filter(|_| with_keys), ..lease }))
}

fn lease_not_found(id: LeaseId) -> CoreError {
    Problem::new(ProblemKind::NotFound, format!("Lease {id} not found: it may have expired or been revoked")).into()
}

fn lease_view(reply: LeaseReply, visible: &VisibleKeys, max_keys: usize) -> Lease {
    let key_count = Some(reply.keys.len() as u64);
    // etcd returns the keys in a different order each time.
    let mut keys: Vec<Key> = reply.keys.into_iter().filter(|key| visible.contains(key)).map(Key).collect();
    if keys.len() > max_keys {
        keys.select_nth_unstable(max_keys);
        keys.truncate(max_keys);
    }
    keys.sort_unstable();
    Lease { id: LeaseId(reply.id.cast_unsigned()), ttl: reply.ttl, granted: reply.granted, keys, key_count }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::auth::key_rules::KeyRule;
    use quorate_domain::{Rights, Role};

    #[test]
    fn renewing_or_revoking_a_lease_requires_permission_for_every_attached_key() {
        let rule = KeyRule { cluster: None, prefix: Key::raw("/a/"), read: true, write: true, delete: false };
        let rights = Rights { key_rules: vec![rule], ..Rights::from_role(Role::Operator) };
        let anna = Actor { rights, ..Actor::cli() };
        let cluster = ClusterId::from_random([1; 10]);
        let lease = |keys: &[&str]| {
            let keys = keys.iter().map(|key| key.as_bytes().to_vec()).collect();
            LeaseReply { id: 1, ttl: 5, granted: 9, keys }
        };
        assert!(denial_reason(&anna, Action::WriteKeys, &cluster, &lease(&["/a/1"])).is_none());
        let reason = denial_reason(&anna, Action::WriteKeys, &cluster, &lease(&["/a/1", "/b/1"])).expect("a reason");
        assert_eq!(reason, "Permission denied: you cannot write 1 of the 2 keys attached to this lease");
        assert!(denial_reason(&anna, Action::DeleteKeys, &cluster, &lease(&["/a/1"])).is_some());
    }

    #[test]
    fn lease_view_counts_hidden_keys_but_does_not_list_them() {
        let keys = vec![b"/a/1".to_vec(), b"/b/1".to_vec(), b"/a/2".to_vec()];
        let reply = LeaseReply { id: -1, ttl: 5, granted: 9, keys };
        let lease = lease_view(reply, &VisibleKeys::from_prefixes([Key::raw("/a/")]), 1);
        assert_eq!((lease.keys, lease.key_count), (vec![Key::raw("/a/1")], Some(3)));
        assert_eq!(lease.id.to_string(), "ffffffffffffffff");
    }

    #[test]
    fn attached_keys_comparison_detects_added_and_removed_keys_but_ignores_order() {
        let lease = |keys: &[&[u8]]| LeaseReply {
            id: 1,
            ttl: 5,
            granted: 9,
            keys: keys.iter().map(|key| key.to_vec()).collect(),
        };
        let previous = lease(&[b"a", b"b"]);
        assert!(!attached_keys_changed(&previous, lease(&[b"b", b"a"])));
        assert!(
            attached_keys_changed(&previous, lease(&[b"b", b"a", b"c"]))
                && attached_keys_changed(&previous, lease(&[b"b"]))
        );
    }
}
