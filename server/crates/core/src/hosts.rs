//! Hosts: registration, trust, SSH connections and keys. Removing a host from the console changes nothing on the host.
//! Sudo passwords are never returned.

mod add;
mod bulk;
mod connection;
mod connection_limit;
mod contact;
mod history;
mod host_cas;
mod in_use;
mod known_hosts;
mod reachability;
mod refresh;
mod releases;
pub mod ssh_keys;
mod sweep;
mod tasks;
mod trust;
mod trust_verdict;

pub(crate) use history::record_host_changes;

use crate::actor::Actor;
use crate::audit::{Audit, AuditDraft};
use crate::context::{area, init_component, require_started};
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::hosts::{ConsoleKey, Contact, Elevation, EtcdFacts, HostSummary, Trust};
use quorate_domain::live::LiveMessage;
use quorate_domain::names::{SshTarget, check_name};
use quorate_domain::operations::host_history::HostEventKind;
use quorate_domain::operations::plan::Check;
use quorate_domain::{HostId, Problem, SecretId, SshKeyId};
use quorate_remote::HostPool;
use quorate_rules::hosts::jump;
use quorate_store::{HostConnectionSettings, NewHostEvent, PastedHostKeys, StoreError, Tx};
use secrecy::{ExposeSecret, SecretString};
use std::sync::OnceLock;

/// The editable settings of a host.
#[derive(Clone)]
pub struct HostEdit {
    pub name: String,
    /// The SSH target as `user@address:port`.
    pub target: String,
    /// The jump host. `None` connects directly.
    pub jump: Option<HostId>,
    /// The SSH key for the login. `None` uses the console's key.
    pub key: Option<SshKeyId>,
    pub elevation: Elevation,
    /// The new sudo password. `None` keeps the stored password.
    pub sudo_password: Option<SecretString>,
}

area! {
    Hosts { audit: Audit }
    state { tasks: tasks::HostTasks, pool: OnceLock<HostPool> }
}

#[quorate_macros::boxed_futures]
impl Hosts {
    pub(crate) fn set_pool(&self, pool: HostPool) -> Result<(), CoreError> {
        self.follow_contact_events(&pool);
        init_component(&self.pool, pool)
    }

    pub(crate) fn pool(&self) -> Result<&HostPool, CoreError> {
        require_started(&self.pool)
    }

    /// Lists all hosts, sorted by name, each with its cluster and the operation that is using it.
    pub async fn hosts(&self, permit: &Permit<act::ViewHosts>) -> Result<Vec<HostSummary>, CoreError> {
        let hosts = self.store.hosts().await?;
        self.redact_hosts(permit.actor(), hosts).await
    }

    pub async fn host(&self, permit: &Permit<act::ViewHosts>, id: &HostId) -> Result<HostSummary, CoreError> {
        let host = self.host_summary(id).await?;
        self.redact_host(permit.actor(), host).await
    }

    /// Removes information about clusters that are hidden from `actor` from one host.
    async fn redact_host(&self, actor: &Actor, host: HostSummary) -> Result<HostSummary, CoreError> {
        let id = host.id.clone();
        let mut hosts = self.redact_hosts(actor, vec![host]).await?;
        hosts.pop().ok_or_else(|| CoreError::not_found("host", id))
    }

    /// Removes details of hidden clusters from each host: the cluster, the operation that locks the host, and the etcd
    /// facts.
    async fn redact_hosts(&self, actor: &Actor, mut hosts: Vec<HostSummary>) -> Result<Vec<HostSummary>, CoreError> {
        let visibility = actor.rights.visible_clusters();
        if visibility.is_all() {
            return Ok(hosts);
        }
        let mut hidden_locks = self.store.lock_holders_by_cluster().await?;
        hidden_locks.retain(|(cluster, _)| !visibility.can_see(cluster));
        for host in &mut hosts {
            let has_hidden_member = host.clusters.iter().any(|cluster| !visibility.can_see(cluster));
            host.clusters.retain(|cluster| visibility.can_see(cluster));
            host.cluster = host.clusters.first().cloned();
            let has_hidden_operation = host
                .operation
                .take_if(|operation| hidden_locks.iter().any(|(_, lock_holder)| lock_holder == operation))
                .is_some();
            if let Some(facts) = host.facts.as_mut().filter(|_| has_hidden_member || has_hidden_operation) {
                // The etcd facts include etcd.conf, which has the names and addresses of all members.
                facts.etcd = EtcdFacts::default();
                facts.ports_in_use.clear();
            }
        }
        Ok(hosts)
    }

    /// Runs the host checks on a host's latest facts. Returns no checks before the first inspection.
    pub async fn host_checks(&self, _permit: &Permit<act::ViewHosts>, id: &HostId) -> Result<Vec<Check>, CoreError> {
        // Use the unredacted host, so that a host with a member of a hidden cluster is not checked as if etcd were to
        // be installed on it.
        let host = self.host_summary(id).await?;
        Ok(host.checks())
    }

    /// Returns the console's public key, with a line to paste on hosts.
    pub async fn console_key(&self, _permit: &Permit<act::ViewHosts>) -> Result<ConsoleKey, CoreError> {
        Ok(self.pool()?.own_key().describe())
    }

    /// Updates a host's settings. A new address or port counts as a different machine, so trust and facts are reset.
    /// A host with a cluster member must remain the same machine, so it keeps its pinned keys.
    ///
    /// Returns `Conflict` while an operation uses this host, directly or as a jump host.
    pub async fn edit_host(
        &self,
        permit: &Permit<act::ManageHosts>,
        id: &HostId,
        edit: HostEdit,
    ) -> Result<HostSummary, CoreError> {
        check_sudo_password(edit.sudo_password.as_ref())?;
        check_name(&edit.name).map_err(|reason| Problem::field("name", reason))?;
        let target = SshTarget::parse(&edit.target).map_err(|reason| Problem::field("target", reason))?;
        self.ensure_ssh_key_exists("key", edit.key.as_ref()).await?;
        let row = self.host_summary(id).await?;
        let address_changed = target.address != row.address || target.port != row.port;
        if let Some(operation) = &row.operation {
            return Err(CoreError::conflict(format!(
                "Operation {operation} is using this host; edit the host after the operation ends"
            )));
        }
        // A host certificate is valid for an address, so trust through a CA must be established again.
        let is_pinned = matches!(row.trust, Trust::Trusted { ca: None, .. } | Trust::Changed { .. });
        let keeps_keys = row.cluster.is_some() && is_pinned;
        // The stored password belongs to the previous machine, and must not be sent to another.
        let drops_password = address_changed && !keeps_keys && row.has_password && edit.sudo_password.is_none();
        if drops_password && edit.elevation == Elevation::SudoPassword {
            let reason = "Enter the sudo password again, because the address changed";
            return Err(Problem::field("sudo_password", reason).into());
        }
        if address_changed {
            self.ensure_no_running_drill(id, &row.name).await?;
        }
        let now = self.clock.now();
        let SshTarget { user, address, port } = target;
        let HostEdit { name, jump, key, elevation, .. } = edit;
        // If the host still uses a console SSH key from before a rotation, keep that key even if the address changed,
        // because the host may still be the same machine.
        let key = self.effective_login_key(&row, key).await?;
        let changed = HostConnectionSettings { name, address, port, user, jump, key, elevation };
        let mut tx = self.store.begin().await?;
        let all_hosts = tx.hosts().await?;
        if let Some(busy) = jump::hosts_behind(&all_hosts, id).into_iter().find(|host| host.operation.is_some()) {
            let title = format!("An operation is using {}, which is reached through this host", busy.name);
            return Err(CoreError::conflict(title));
        }
        let updated = HostSummary {
            name: changed.name.clone(),
            address: changed.address.clone(),
            port,
            user: changed.user.clone(),
            jump: changed.jump.clone(),
            key: changed.key.clone(),
            elevation,
            ..row.clone()
        };
        jump::check_jump_host(&all_hosts, &updated).map_err(|reason| Problem::field("jump", reason))?;
        tx.edit_host(id, &changed).await.map_err(|error| conflict_to_field_error(error, ""))?;
        if address_changed {
            tx.set_host_contact(id, &Contact::Never).await?;
        }
        if address_changed && !keeps_keys {
            tx.set_host_trust(id, &Trust::Waiting { offered: Vec::new() }).await?;
            tx.set_host_facts(id, None).await?;
            // The pasted keys belong to the previous address.
            tx.set_pasted_keys(id, &PastedHostKeys::default()).await?;
        }
        let draft = AuditDraft::by(permit.actor(), "host.edit", &changed.name);
        draft.detail(&describe_route(&all_hosts, &updated)).write(&mut tx, now).await?;
        if let Some(before) = all_hosts.iter().find(|host| host.id == *id) {
            history::record_host_changes(&mut tx, before, &permit.actor().label(), now).await?;
        }
        if edit.sudo_password.is_some() || drops_password {
            self.store_sudo_password(permit, &mut tx, id, &changed.name, edit.sudo_password.as_ref()).await?;
        }
        tx.commit().await?;
        self.pool()?.remove(id).await;
        let trusted = matches!(row.trust, Trust::Trusted { .. });
        let login_settings =
            |host: &HostSummary| (host.user.clone(), host.jump.clone(), host.key.clone(), host.elevation);
        if address_changed && keeps_keys {
            self.inspect_in_background(id);
        } else if address_changed || (!trusted && updated.jump != row.jump) {
            self.scan_keys_in_background(id.clone());
        } else if trusted && (edit.sudo_password.is_some() || login_settings(&updated) != login_settings(&row)) {
            // The last contact result does not apply to the new login settings.
            self.inspect_in_background(id);
        }
        self.scan_hosts_behind_jump_host(id).await?;
        self.redact_host(permit.actor(), self.publish_host_change(id).await?).await
    }

    /// Stores a sudo password encrypted, or deletes it if `password` is `None`.
    pub async fn set_sudo_password(
        &self,
        permit: &Permit<act::ManageHosts>,
        id: &HostId,
        password: Option<SecretString>,
    ) -> Result<HostSummary, CoreError> {
        check_sudo_password(password.as_ref())?;
        let row = self.host_summary(id).await?;
        let mut tx = self.store.begin().await?;
        self.store_sudo_password(permit, &mut tx, id, &row.name, password.as_ref()).await?;
        tx.commit().await?;
        self.pool()?.remove(id).await;
        if row.elevation == Elevation::SudoPassword && matches!(row.trust, Trust::Trusted { .. }) {
            self.inspect_in_background(id);
        }
        self.redact_host(permit.actor(), self.publish_host_change(id).await?).await
    }

    async fn store_sudo_password(
        &self,
        permit: &Permit<act::ManageHosts>,
        tx: &mut Tx,
        id: &HostId,
        name: &str,
        password: Option<&SecretString>,
    ) -> Result<(), CoreError> {
        let now = self.clock.now();
        let secret = password.map(|p| (SecretId::from_random(self.random()), p));
        tx.set_host_sudo_password(id, secret, now).await?;
        let (detail, text) = match password {
            Some(_) => ("set", "Sudo password stored"),
            None => ("removed", "Sudo password removed"),
        };
        let event = NewHostEvent { at: now, kind: HostEventKind::Password, actor: &permit.actor().label(), text };
        tx.insert_host_event(id, event).await?;
        AuditDraft::by(permit.actor(), "host.sudo_password", name).detail(detail).write(tx, now).await
    }

    /// Removes a host from the console without changing the host itself. Returns `Conflict` while it is used by an
    /// operation, a cluster member, a drill or a drill schedule, or as a jump host.
    pub async fn remove_host(&self, permit: &Permit<act::ManageHosts>, id: &HostId) -> Result<(), CoreError> {
        let host = self.host_summary(id).await?;
        if let Some(operation) = &host.operation {
            return Err(CoreError::conflict(format!(
                "Operation {operation} is using {}; wait until it ends",
                host.name
            )));
        }
        if host.cluster.is_some() {
            let title = format!(
                "{} hosts a cluster member; first remove the member, or remove the cluster from the console",
                host.name
            );
            return Err(CoreError::conflict(title));
        }
        self.ensure_not_used_for_drills(id, &host.name).await?;
        let mut tx = self.store.begin().await?;
        tx.delete_host(id).await?;
        AuditDraft::by(permit.actor(), "host.forget", &host.name).write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        self.pool()?.remove(id).await;
        self.publish(LiveMessage::HostChanged { host: id.clone() });
        Ok(())
    }

    pub(crate) async fn host_summary(&self, id: &HostId) -> Result<HostSummary, CoreError> {
        self.store.host(id).await?.ok_or_else(|| CoreError::not_found("host", id))
    }

    async fn publish_host_change(&self, id: &HostId) -> Result<HostSummary, CoreError> {
        self.publish(LiveMessage::HostChanged { host: id.clone() });
        self.host_summary(id).await
    }
}

/// Formats `user@address:port`, followed by the jump host if there is one.
fn describe_route(hosts: &[HostSummary], host: &HostSummary) -> String {
    match jump::jump_chain(hosts, host).first() {
        None => host.target(),
        Some(jump) => format!("{} through {}", host.target(), jump.name),
    }
}

fn check_sudo_password(password: Option<&SecretString>) -> Result<(), CoreError> {
    match password {
        Some(password) if password.expose_secret().is_empty() => {
            Err(Problem::field("sudo_password", "The password must not be empty").into())
        }
        _ => Ok(()),
    }
}

/// Converts a uniqueness conflict to a field error. `prefix` identifies the row of the form.
fn conflict_to_field_error(error: StoreError, prefix: &str) -> CoreError {
    match error {
        StoreError::Conflict { field, message } => Problem::field(format!("{prefix}{field}"), message).into(),
        other => other.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::test_console;
    use quorate_domain::{ClusterId, ClusterRole, Rights, Role, RoleAssignment, Timestamp};

    #[tokio::test]
    async fn host_summary_omits_clusters_that_the_user_may_not_see() {
        let (_dir, console) = test_console().await;
        let (hidden, visible) = (ClusterId::from_random([1; 10]), ClusterId::from_random([2; 10]));
        let row = |cluster: &ClusterId| {
            let target = SshTarget::parse("root@10.0.0.1").expect("a target");
            let row = console.hosts.new_host_row(target, "near".into(), None, Timestamp(1));
            HostSummary { cluster: Some(cluster.clone()), clusters: vec![cluster.clone()], ..row }
        };
        let clusters = vec![RoleAssignment { cluster: hidden.clone(), role: ClusterRole::None }];
        let anna = Actor { rights: Rights { clusters, ..Rights::from_role(Role::Admin) }, ..Actor::cli() };
        let clusters_shown_to = async |actor: &Actor| -> Vec<Option<ClusterId>> {
            let hosts = console.hosts.redact_hosts(actor, vec![row(&hidden), row(&visible)]).await.expect("read");
            hosts.into_iter().map(|host| host.cluster).collect()
        };
        assert_eq!(clusters_shown_to(&anna).await, [None, Some(visible.clone())]);
        assert_eq!(clusters_shown_to(&Actor::cli()).await, [Some(hidden.clone()), Some(visible.clone())]);

        let shared = HostSummary { clusters: vec![hidden.clone(), visible.clone()], ..row(&hidden) };
        let shared = console.hosts.redact_host(&anna, shared).await.expect("read");
        assert_eq!((shared.cluster, shared.clusters), (Some(visible.clone()), vec![visible.clone()]));
    }
}
