//! Determines which keys a user can see, and manages key rules.
//!
//! `domain::access` evaluates the actor's key rules. Ranges that the console's etcd user cannot read are never
//! requested.

use crate::actor::Actor;
use crate::audit::AuditDraft;
use crate::context::OpenedSnapshots;
use crate::error::CoreError;
use crate::keys::Keys;
use crate::permit::{Permit, act};
use quorate_domain::auth::key_rules::{KeyRule, MAX_RULES_PER_USER};
use quorate_domain::keys::Key;
use quorate_domain::problem::FieldError;
use quorate_domain::{Action, ClusterId, Problem, Rights, UserId};
use quorate_keys::VisibleKeys;
use quorate_store::Tx;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

const GRANT_CACHE_TTL: Duration = Duration::from_secs(60);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The keys that the console's etcd user may read in each cluster, with the time they were fetched.
#[derive(Default)]
pub(super) struct EtcdGrantCache(Mutex<BTreeMap<ClusterId, (VisibleKeys, Instant)>>);

impl EtcdGrantCache {
    pub(super) fn evict_cluster(&self, cluster: &ClusterId) {
        self.lock().remove(cluster);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<ClusterId, (VisibleKeys, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[quorate_macros::boxed_futures]
impl Keys {
    /// Returns the keys on which `actor` may perform `action`, limited to those that the console's etcd user can read.
    ///
    /// Fails with `Unreachable` only if etcd does not respond and no earlier permissions are cached.
    pub(crate) async fn permitted_keys(
        &self,
        actor: &Actor,
        cluster: &ClusterId,
        action: Action,
    ) -> Result<VisibleKeys, CoreError> {
        let actor_keys = match self.key_prefixes(actor, action, cluster) {
            None => VisibleKeys::all(),
            Some(prefixes) => VisibleKeys::from_prefixes(prefixes),
        };
        Ok(actor_keys.intersect(&self.etcd_readable_keys(cluster).await?))
    }

    /// Returns the prefixes under which `actor` may perform `action`, or `None` if there is no restriction. A permit
    /// for an opened snapshot covers all of its keys.
    pub(super) fn key_prefixes(&self, actor: &Actor, action: Action, cluster: &ClusterId) -> Option<Vec<Key>> {
        match self.opened.source(cluster) {
            Some(_) => None,
            None => actor.rights.prefixes(action, cluster),
        }
    }

    pub(crate) async fn listable_keys(&self, actor: &Actor, cluster: &ClusterId) -> Result<VisibleKeys, CoreError> {
        self.permitted_keys(actor, cluster, Action::ViewKeys).await
    }

    async fn etcd_readable_keys(&self, cluster: &ClusterId) -> Result<VisibleKeys, CoreError> {
        // Skip the permission lookup for an opened snapshot. Its temporary etcd is queried with the credentials that
        // opened the snapshot, and any restrictions of those credentials were reported at that time.
        let opened = self.opened.source(cluster).is_some();
        if opened || self.clusters.load_cluster_record(cluster).await?.access.is_none() {
            return Ok(VisibleKeys::all());
        }
        let caches = &self.caches;
        let cached = caches.etcd_grants.lock().get(cluster).cloned();
        if let Some((visible, fetched_at)) = &cached
            && fetched_at.elapsed() < GRANT_CACHE_TTL
        {
            return Ok(visible.clone());
        }
        match self
            .read_with_failover(cluster, async |client| VisibleKeys::readable_by(&client, REQUEST_TIMEOUT).await)
            .await
        {
            Ok(visible) => {
                caches.etcd_grants.lock().insert(cluster.clone(), (visible.clone(), Instant::now()));
                Ok(visible)
            }
            // Fall back to the cached permissions, so that a stale index stays readable.
            Err(error) => cached.map(|(visible, _)| visible).ok_or(error),
        }
    }

    pub async fn key_rules(&self, _permit: &Permit<act::ManageKeys>, user: &UserId) -> Result<Vec<KeyRule>, CoreError> {
        self.store.user(user).await?.ok_or_else(|| CoreError::not_found("user", user))?;
        Ok(self.store.key_rules(user).await?)
    }

    /// Replaces a user's key rules. If this changes the user's permissions, all of the user's sessions end.
    ///
    /// This is account management, so it fails with `Forbidden` for a token that was not created on the command line.
    pub async fn set_key_rules(
        &self,
        permit: &Permit<act::ManageKeys>,
        user: &UserId,
        rules: &[KeyRule],
    ) -> Result<(), CoreError> {
        let account = self.store.user(user).await?.ok_or_else(|| CoreError::not_found("user", user))?;
        self.auth.check_account_access(permit.actor(), "user.key_rules", &account.name).await?;
        let mut tx = self.store.begin().await?;
        let before = tx.key_rules(user).await?;
        if let Err(problem) = check_rules(&mut tx, rules, &before).await? {
            tx.rollback().await?;
            return Err(problem.into());
        }
        if before == rules {
            tx.rollback().await?;
            return Ok(());
        }
        tx.set_key_rules(user, rules).await?;
        let clusters = tx.cluster_roles(user).await?;
        if !(Rights { clusters, ..Rights::from_role(account.role) }).is_admin_everywhere() {
            // As for a role change, end the sessions: open streams still filter keys by the old rules.
            tx.increment_auth_epoch(user).await?;
            tx.delete_user_sessions(user).await?;
        }
        let draft = AuditDraft::by(permit.actor(), "user.key_rules", &account.name).detail(&describe_rules(rules));
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(())
    }
}

/// Validates rules and reports all errors. Runs in the transaction of the change, so that no cluster can be deleted in
/// between. Rules for a removed cluster may stay, because they return if it is adopted again.
async fn check_rules(tx: &mut Tx, rules: &[KeyRule], before: &[KeyRule]) -> Result<Result<(), Problem>, CoreError> {
    if rules.len() > MAX_RULES_PER_USER {
        return Ok(Err(Problem::field("rules", format!("A user can have at most {MAX_RULES_PER_USER} rules"))));
    }
    let mut errors = Vec::new();
    for (index, rule) in rules.iter().enumerate() {
        if let Some(message) = rule.validation_error() {
            errors.push(FieldError { field: format!("rules.{index}.prefix"), message });
        }
        if let Some(cluster) = &rule.cluster
            && !before.iter().any(|existing| existing.cluster == rule.cluster)
            && tx.cluster(cluster).await?.is_none()
        {
            let message = format!("Cluster {cluster} not found: choose another cluster or remove the rule");
            errors.push(FieldError { field: format!("rules.{index}.cluster"), message });
        }
    }
    Ok(if errors.is_empty() { Ok(()) } else { Err(Problem::invalid(errors)) })
}

pub(super) fn may_access_key(actor: &Actor, action: Action, cluster: &ClusterId, key: &[u8]) -> bool {
    actor.rights.allows_key(action, cluster, key)
}

/// Describes rules for the audit log, such as `/app/ read, write; /tmp/ (c-…) list`.
fn describe_rules(rules: &[KeyRule]) -> String {
    if rules.is_empty() {
        return "none: the role applies".to_owned();
    }
    let describe = |rule: &KeyRule| {
        let rights = [("read", rule.read), ("write", rule.write), ("delete", rule.delete)];
        let rights: Vec<&str> = rights.into_iter().filter(|(_, allowed)| *allowed).map(|(name, _)| name).collect();
        let prefix = if rule.prefix.is_empty() { "all keys".to_owned() } else { rule.prefix.to_string() };
        let cluster_suffix = rule.cluster.as_ref().map_or_else(String::new, |cluster| format!(" ({cluster})"));
        format!("{prefix}{cluster_suffix} {}", if rights.is_empty() { "list".to_owned() } else { rights.join(", ") })
    };
    rules.iter().map(describe).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn describes_rules_for_the_audit_log() {
        let rule =
            |prefix: &str, read, write| KeyRule { cluster: None, prefix: Key::raw(prefix), read, write, delete: false };
        assert_eq!(describe_rules(&[]), "none: the role applies");
        assert_eq!(
            describe_rules(&[rule("/app/", true, true), rule("", false, false)]),
            "/app/ read, write; all keys list"
        );
    }
}
