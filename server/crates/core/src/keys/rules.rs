//! Which keys somebody gets to see, and the rules that say so. Invariant: what may be done is asked of `domain::access`, with
//! the rules that the actor came with; what etcd itself does not let the console's user read is never asked for.

use crate::{
    actor::Actor,
    audit::AuditDraft,
    context::OpenedSnapshots,
    error::CoreError,
    keys::Keys,
    permit::{Permit, act},
};
use quorate_domain::{
    Action, ClusterId, Problem, Rights, UserId,
    keys::{Key, KeyRule, MAX_RULES_PER_USER},
    problem::FieldError,
};
use quorate_keys::VisibleKeys;
use quorate_store::Tx;
use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// For how long etcd's answer about permissions holds.
const GRANT_CACHE_TTL: Duration = Duration::from_secs(60);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// What etcd lets the console's user read of each cluster, and since when that is known.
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

impl Keys {
    /// The keys with which `actor` may do `action`, as far as etcd lets the console's own user read them.
    ///
    /// # Errors
    /// `NotFound`; `Unreachable` when etcd was never asked what the console may see and does not answer.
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

    /// The prefixes below which `actor` may do `action` with keys of `cluster`; none for everywhere. Whoever got a permit for an
    /// opened snapshot reads all of it.
    pub(super) fn key_prefixes(&self, actor: &Actor, action: Action, cluster: &ClusterId) -> Option<Vec<Key>> {
        match self.opened.source(cluster) {
            Some(_) => None,
            None => actor.rights.prefixes(action, cluster),
        }
    }

    /// The keys whose names `actor` may see.
    ///
    /// # Errors
    /// As [`Keys::visible`].
    pub(crate) async fn listable_keys(&self, actor: &Actor, cluster: &ClusterId) -> Result<VisibleKeys, CoreError> {
        self.permitted_keys(actor, cluster, Action::ViewKeys).await
    }

    async fn etcd_readable_keys(&self, cluster: &ClusterId) -> Result<VisibleKeys, CoreError> {
        // A throw-away etcd is asked with the login that opened it; what that may not read was said when it was opened.
        let opened = self.opened.source(cluster).is_some();
        if opened || self.clusters.record_of(cluster).await?.access.is_none() {
            return Ok(VisibleKeys::all());
        }
        let caches = &self.caches;
        let cached = caches.etcd_grants.lock().get(cluster).cloned();
        if let Some((visible, fetched_at)) = &cached
            && fetched_at.elapsed() < GRANT_CACHE_TTL
        {
            return Ok(visible.clone());
        }
        match self.read_with_failover(cluster, async |client| client.granted_ranges(REQUEST_TIMEOUT).await).await {
            Ok(granted) => {
                let visible = match granted {
                    None => VisibleKeys::all(),
                    Some(ranges) => VisibleKeys::from_ranges(
                        ranges.into_iter().filter(|range| range.read).map(|range| (range.from, range.end)),
                    ),
                };
                caches.etcd_grants.lock().insert(cluster.clone(), (visible.clone(), Instant::now()));
                Ok(visible)
            }
            // An index that is behind can still be read; what etcd said last is the best there is.
            Err(error) => cached.map(|(visible, _)| visible).ok_or(error),
        }
    }

    /// The rules of a user.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn key_rules(&self, _permit: &Permit<act::ManageKeys>, user: &UserId) -> Result<Vec<KeyRule>, CoreError> {
        self.store.user(user).await?.ok_or_else(|| CoreError::not_found("user", user))?;
        Ok(self.store.key_rules(user).await?)
    }

    /// Replaces the rules of a user. Where that changes what the user may, all sessions of the user end.
    ///
    /// # Errors
    /// `NotFound`; `Invalid` at `rules` or at one's `cluster` or `prefix`; `Forbidden` for a token that the command line did not
    /// make: whose rights are whose is a matter of accounts.
    pub async fn set_key_rules(
        &self,
        permit: &Permit<act::ManageKeys>,
        user: &UserId,
        rules: &[KeyRule],
    ) -> Result<(), CoreError> {
        let account = self.store.user(user).await?.ok_or_else(|| CoreError::not_found("user", user))?;
        self.auth.check_account_access(permit.actor(), "user.key_rules", &account.name).await?;
        let mut tx = self.store.begin().await?;
        if let Err(problem) = check_rules(&mut tx, rules).await? {
            tx.rollback().await?;
            return Err(problem.into());
        }
        if tx.key_rules(user).await? == rules {
            tx.rollback().await?;
            return Ok(());
        }
        tx.set_key_rules(user, rules).await?;
        let clusters = tx.cluster_roles(user).await?;
        if !(Rights { clusters, ..Rights::from_role(account.role) }).is_admin_everywhere() {
            // As a change of the role itself does: open streams tell keys by the old rules.
            tx.increment_epoch(user).await?;
            tx.delete_sessions_of(user).await?;
        }
        let draft = AuditDraft::by(permit.actor(), "user.key_rules", &account.name).detail(&describe_rules(rules));
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(())
    }
}

/// What is wrong with rules, all of it. Asked within the change, so that no cluster is forgotten between.
async fn check_rules(tx: &mut Tx, rules: &[KeyRule]) -> Result<Result<(), Problem>, CoreError> {
    if rules.len() > MAX_RULES_PER_USER {
        return Ok(Err(Problem::field("rules", format!("A user can have at most {MAX_RULES_PER_USER} rules"))));
    }
    let mut errors = Vec::new();
    for (index, rule) in rules.iter().enumerate() {
        if let Some(message) = rule.validation_error() {
            errors.push(FieldError { field: format!("rules.{index}.prefix"), message });
        }
        if let Some(cluster) = &rule.cluster
            && tx.cluster(cluster).await?.is_none()
        {
            let message = format!("Cluster {cluster} not found: choose another cluster or remove the rule");
            errors.push(FieldError { field: format!("rules.{index}.cluster"), message });
        }
    }
    Ok(if errors.is_empty() { Ok(()) } else { Err(Problem::invalid(errors)) })
}

/// Whether `actor` may do `action` with `key`.
pub(super) fn may_access_key(actor: &Actor, action: Action, cluster: &ClusterId, key: &[u8]) -> bool {
    actor.rights.allows_key(action, cluster, key)
}

/// Rules in words: `/app/ read, write; /tmp/ (c-…) see`.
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
