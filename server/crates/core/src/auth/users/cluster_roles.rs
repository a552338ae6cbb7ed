//! Cluster roles. Changing them replaces all of a user's cluster roles and ends the user's sessions.
//!
//! They keep a global admin from mistakes and not from taking them back: whoever manages users can change the own ones.

use super::{is_narrowed, user_in};
use crate::{
    audit::AuditDraft,
    auth::Auth,
    error::CoreError,
    permit::{Permit, act},
};
use quorate_domain::{ClusterId, ClusterRole, Problem, Role, RoleIn, SnapshotId, UserId, problem::FieldError};
use quorate_operations::Plan;
use quorate_store::{Handed, Tx};

/// The most clusters in which one user has a role of its own.
const ROLES_MAX: usize = 500;

impl Auth {
    /// The clusters in which a user has a role of its own.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn cluster_roles(
        &self,
        _permit: &Permit<act::ViewUsers>,
        user: &UserId,
    ) -> Result<Vec<RoleIn>, CoreError> {
        self.store.user(user).await?.ok_or_else(|| CoreError::not_found("user", user))?;
        Ok(self.store.cluster_roles(user).await?)
    }

    /// Says in which clusters a user has a role of its own, and which; everywhere else it is the one in the console. All
    /// sessions of the user end. Making an admin of a cluster takes the own password again.
    ///
    /// # Errors
    /// `NotFound`; `Invalid` at `roles` or at one's `cluster`; `Conflict` where it would narrow the last active admin;
    /// `Reauthenticate`.
    pub async fn set_cluster_roles(
        &self,
        permit: &Permit<act::ManageUsers>,
        user: &UserId,
        roles: &[RoleIn],
    ) -> Result<(), CoreError> {
        if self.makes_an_admin(user, roles).await? {
            self.check_person(permit.actor(), "user.cluster_roles", user.as_str()).await?;
        }
        let mut tx = self.store.begin().await?;
        let row = user_in(&mut tx, user).await?;
        let (mut wanted, before) = (roles.to_vec(), tx.cluster_roles(user).await?);
        wanted.sort_by(|a, b| a.cluster.cmp(&b.cluster));
        if wanted == before {
            tx.rollback().await?;
            return Ok(());
        }
        if let Err(problem) = check(&mut tx, roles, &before).await? {
            tx.rollback().await?;
            return Err(problem.into());
        }
        if is_narrowed(&wanted) && !is_narrowed(&before) {
            self.keep_an_admin(&mut tx, &row).await?;
        }
        tx.set_cluster_roles(user, &wanted).await?;
        tx.delete_sessions_of(user).await?;
        let words = words(&mut tx, &wanted).await?;
        let draft = AuditDraft::by(permit.actor(), "user.cluster_roles", &row.name).detail(&words);
        draft.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(())
    }

    /// Whether `roles` make `user`, who is no admin in the console, one in a cluster in which that was not so.
    async fn makes_an_admin(&self, user: &UserId, roles: &[RoleIn]) -> Result<bool, CoreError> {
        if self.store.user(user).await?.is_none_or(|row| row.role == Role::Admin) {
            return Ok(false);
        }
        let before = self.store.cluster_roles(user).await?;
        Ok(roles.iter().any(|of| of.role == ClusterRole::Admin && !before.contains(of)))
    }
}

impl Auth {
    /// The clusters whose roles count in a cluster that `plan` brings into the console: that of the snapshot it is made from, and
    /// those that carried its name. Who did not see that cluster does not see it because it has another id now; who was more in one
    /// that had this name alone is not, or everybody could choose a name and be it.
    pub(crate) async fn forebears(&self, plan: &Plan) -> Result<Vec<(ClusterId, Handed)>, CoreError> {
        let mut forebears = Vec::new();
        if plan.cluster.is_some() {
            return Ok(forebears);
        }
        if let Some(id) = plan.params.get("snapshot").and_then(|id| id.as_str()?.parse::<SnapshotId>().ok()) {
            let of = self.store.snapshot(&id).await?.and_then(|snapshot| snapshot.whose().cloned());
            forebears.extend(of.map(|cluster| (cluster, Handed::All)));
        }
        let named = self.store.clusters_once_named(&plan.cluster_name).await?;
        forebears.extend(named.into_iter().map(|cluster| (cluster, Handed::Limits)));
        Ok(forebears)
    }
}

/// What is wrong, all of it. A cluster that is gone may stay where it stood: its snapshots and operations may be there yet.
async fn check(tx: &mut Tx, roles: &[RoleIn], before: &[RoleIn]) -> Result<Result<(), Problem>, CoreError> {
    if roles.len() > ROLES_MAX {
        return Ok(Err(Problem::field("roles", format!("A user can have at most {ROLES_MAX} cluster roles"))));
    }
    let mut wrong = Vec::new();
    for (at, RoleIn { cluster, .. }) in roles.iter().enumerate() {
        let mut at_cluster = |message: String| wrong.push(FieldError { field: format!("roles.{at}.cluster"), message });
        if roles.iter().take(at).any(|other| other.cluster == *cluster) {
            at_cluster(format!("The cluster {cluster} is listed twice"));
        } else if !before.iter().any(|known| known.cluster == *cluster) && tx.cluster(cluster).await?.is_none() {
            at_cluster(format!("Cluster {cluster} not found"));
        }
    }
    Ok(if wrong.is_empty() { Ok(()) } else { Err(Problem::invalid(wrong)) })
}

/// `orders: none, payments: operator`, as rows of the trail say it.
async fn words(tx: &mut Tx, roles: &[RoleIn]) -> Result<String, CoreError> {
    if roles.is_empty() {
        return Ok("none: the console role applies to all clusters".to_owned());
    }
    let mut words = Vec::new();
    for of in roles {
        let name = tx.cluster(&of.cluster).await?.map_or_else(|| of.cluster.to_string(), |record| record.name);
        words.push(format!("{name}: {}", of.role));
    }
    Ok(words.join(", "))
}
