//! Hosts: registration, trust, SSH connections and keys. Forgetting a host changes nothing on it, and sudo passwords
//! are never returned.

mod add;
mod contact;
mod history;
mod host_cas;
mod in_use;
mod judge;
mod many;
mod pasted;
mod reach;
mod refresh;
mod releases;
pub mod ssh_keys;
mod sweep;
mod tasks;
mod trust;

pub(crate) use history::tell as tell_history;

use crate::{
    actor::Actor,
    audit::{Audit, AuditDraft},
    context::{area, start_once, started},
    error::CoreError,
    permit::{Permit, act},
};
use quorate_domain::{
    HostId, Problem, SecretId, SshKeyId,
    host::{ConsoleKey, Contact, Elevation, EtcdFacts, HostSummary, Trust},
    host_history::HostEventKind,
    jump,
    live::LiveMessage,
    names::{SshTarget, check_name},
    plan::Check,
};
use quorate_remote::HostPool;
use quorate_store::{HostAddress, NewHostEvent, PastedKeys, StoreError, Tx};
use secrecy::{ExposeSecret, SecretString};
use std::sync::OnceLock;

/// What can be changed about a host.
#[derive(Clone)]
pub struct HostEdit {
    /// New name.
    pub name: String,
    /// New `user@address:port`.
    pub target: String,
    /// The host that it is reached through; none when the console dials it itself.
    pub jump: Option<HostId>,
    /// The key that its login is entered with; none is the console's own.
    pub key: Option<SshKeyId>,
    /// How root is reached.
    pub elevation: Elevation,
    /// A new sudo password; none leaves the one that is kept.
    pub sudo_password: Option<SecretString>,
}

area! {
    /// Hosts and the SSH connections to them.
    Hosts { audit: Audit }
    state { tasks: tasks::HostTasks, pool: OnceLock<HostPool> }
}

impl Hosts {
    pub(crate) fn set_pool(&self, pool: HostPool) -> Result<(), CoreError> {
        start_once(&self.pool, pool)
    }

    pub(crate) fn pool(&self) -> Result<&HostPool, CoreError> {
        started(&self.pool)
    }

    /// All hosts by name, with the cluster each carries and the operation that claims it.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn hosts(&self, permit: &Permit<act::ViewHosts>) -> Result<Vec<HostSummary>, CoreError> {
        let hosts = self.store.hosts().await?;
        self.without_hidden(permit.actor(), hosts).await
    }

    /// One host.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn host(&self, permit: &Permit<act::ViewHosts>, id: &HostId) -> Result<HostSummary, CoreError> {
        let host = self.host_summary(id).await?;
        self.shown_to(permit.actor(), host).await
    }

    /// A host as `actor` sees it.
    async fn shown_to(&self, actor: &Actor, host: HostSummary) -> Result<HostSummary, CoreError> {
        let id = host.id.clone();
        let mut hosts = self.without_hidden(actor, vec![host]).await?;
        hosts.pop().ok_or_else(|| CoreError::not_found("host", id))
    }

    /// Hosts as `actor` sees them: they carry no member of a cluster that the actor does not see, nothing of it was found on them,
    /// and no operation works on them for one.
    async fn without_hidden(&self, actor: &Actor, mut hosts: Vec<HostSummary>) -> Result<Vec<HostSummary>, CoreError> {
        let seen = actor.rights.seen();
        if seen.is_all() {
            return Ok(hosts);
        }
        let mut working = self.store.claims_of_clusters().await?;
        working.retain(|(cluster, _)| !seen.sees(cluster));
        for host in &mut hosts {
            let carries = host.cluster.take_if(|cluster| !seen.sees(cluster)).is_some();
            let works = host.operation.take_if(|operation| working.iter().any(|(_, of)| of == operation)).is_some();
            if let Some(facts) = host.facts.as_mut().filter(|_| carries || works) {
                // The whole etcd.conf is among them, with names and addresses of all members.
                facts.etcd = EtcdFacts::default();
                facts.ports_in_use.clear();
            }
        }
        Ok(hosts)
    }

    /// The verdict on a host's last facts; empty before the first check.
    ///
    /// # Errors
    /// `NotFound`.
    pub async fn host_checks(&self, _permit: &Permit<act::ViewHosts>, id: &HostId) -> Result<Vec<Check>, CoreError> {
        // Of the host as it is: whether there is room for an etcd is not asked of one that carries a cluster which is not seen.
        let host = self.host_summary(id).await?;
        Ok(host.checks())
    }

    /// The console's public key with a line to paste on hosts.
    ///
    /// # Errors
    /// The console is not running.
    pub async fn console_key(&self, _permit: &Permit<act::ViewHosts>) -> Result<ConsoleKey, CoreError> {
        Ok(self.pool()?.own_key().describe())
    }

    /// Changes name, address, way or elevation. Another address or port means another machine: trust starts anew.
    ///
    /// # Errors
    /// `Invalid` at a field, `Conflict` while an operation works on the host or on one that is reached through it, or a
    /// cluster uses it and its address would change.
    pub async fn edit_host(
        &self,
        permit: &Permit<act::ManageHosts>,
        id: &HostId,
        edit: HostEdit,
    ) -> Result<HostSummary, CoreError> {
        check_password(edit.sudo_password.as_ref())?;
        check_name(&edit.name).map_err(|why| Problem::field("name", why))?;
        let target = SshTarget::parse(&edit.target).map_err(|why| Problem::field("target", why))?;
        self.know_ssh_key("key", edit.key.as_ref()).await?;
        let row = self.host_summary(id).await?;
        let moved = target.address != row.address || target.port != row.port;
        if let Some(by) = &row.operation {
            return Err(CoreError::conflict(format!(
                "Operation {by} is using this host; edit the host after the operation ends"
            )));
        }
        if moved && row.cluster.is_some() {
            let title = format!(
                "Cannot change the address of {}: it hosts a cluster member, which is identified by that address",
                row.name
            );
            return Err(CoreError::conflict(title));
        }
        if moved {
            self.no_drill_runs_on(id, &row.name).await?;
        }
        let now = self.clock.now();
        let SshTarget { user, address, port } = target;
        let HostEdit { name, jump, key, elevation, .. } = edit;
        // Also where it moved: it may be the same machine under a new address.
        let key = self.key_to_note(&row, key).await?;
        let changed = HostAddress { name, address, port, user, jump, key, elevation };
        let mut tx = self.store.begin().await?;
        let known = tx.hosts().await?;
        if let Some(used) = jump::behind(&known, id).into_iter().find(|host| host.operation.is_some()) {
            let title = format!("An operation is using {}, which is reached through this host", used.name);
            return Err(CoreError::conflict(title));
        }
        let then = HostSummary {
            name: changed.name.clone(),
            address: changed.address.clone(),
            port,
            user: changed.user.clone(),
            jump: changed.jump.clone(),
            key: changed.key.clone(),
            elevation,
            ..row.clone()
        };
        jump::check(&known, &then).map_err(|why| Problem::field("jump", why))?;
        tx.edit_host(id, &changed).await.map_err(|error| taken(error, ""))?;
        if moved {
            tx.set_host_trust(id, &Trust::Waiting { offered: Vec::new() }).await?;
            tx.set_host_contact(id, &Contact::Never).await?;
            tx.set_host_facts(id, None).await?;
            // They were about another machine.
            tx.set_pasted_keys(id, &PastedKeys::default()).await?;
        }
        let draft = AuditDraft::by(permit.actor(), "host.edit", &changed.name);
        draft.detail(&way_in_words(&known, &then)).write(&mut tx, now).await?;
        if let Some(before) = known.iter().find(|host| host.id == *id) {
            history::tell(&mut tx, before, &permit.actor().label(), now).await?;
        }
        if edit.sudo_password.is_some() {
            self.keep_password(permit, &mut tx, id, &changed.name, edit.sudo_password.as_ref()).await?;
        }
        tx.commit().await?;
        self.pool()?.forget(id).await;
        let trusted = matches!(row.trust, Trust::Trusted { .. });
        let entered = |host: &HostSummary| (host.user.clone(), host.jump.clone(), host.key.clone(), host.elevation);
        if moved || (!trusted && then.jump != row.jump) {
            self.fetch_in_background(id.clone());
        } else if trusted && (edit.sudo_password.is_some() || entered(&then) != entered(&row)) {
            // What the last contact came to says nothing of the new way in.
            self.look_again(id);
        }
        self.fetch_behind(id).await?;
        self.shown_to(permit.actor(), self.told(id).await?).await
    }

    /// Keeps a sudo password sealed, or drops it.
    ///
    /// # Errors
    /// `NotFound`, or `Invalid` for an empty one.
    pub async fn set_sudo_password(
        &self,
        permit: &Permit<act::ManageHosts>,
        id: &HostId,
        password: Option<SecretString>,
    ) -> Result<HostSummary, CoreError> {
        check_password(password.as_ref())?;
        let row = self.host_summary(id).await?;
        let mut tx = self.store.begin().await?;
        self.keep_password(permit, &mut tx, id, &row.name, password.as_ref()).await?;
        tx.commit().await?;
        self.pool()?.forget(id).await;
        if row.elevation == Elevation::SudoPassword && matches!(row.trust, Trust::Trusted { .. }) {
            self.look_again(id);
        }
        self.shown_to(permit.actor(), self.told(id).await?).await
    }

    async fn keep_password(
        &self,
        permit: &Permit<act::ManageHosts>,
        tx: &mut Tx,
        id: &HostId,
        name: &str,
        password: Option<&SecretString>,
    ) -> Result<(), CoreError> {
        let now = self.clock.now();
        let sealed = password.map(|p| (SecretId::from_random(self.random()), p));
        tx.set_host_password(id, sealed, now).await?;
        let (detail, text) = match password {
            Some(_) => ("set", "Sudo password stored"),
            None => ("removed", "Sudo password removed"),
        };
        let event = NewHostEvent { at: now, kind: HostEventKind::Password, actor: &permit.actor().label(), text };
        tx.insert_host_event(id, event).await?;
        AuditDraft::by(permit.actor(), "host.sudo_password", name).detail(detail).write(tx, now).await
    }

    /// Takes a host out of the console. The host itself is not touched.
    ///
    /// # Errors
    /// `Conflict` while an operation claims it, a cluster has a member on it, drills are made there, or other hosts are reached
    /// through it.
    pub async fn forget_host(&self, permit: &Permit<act::ManageHosts>, id: &HostId) -> Result<(), CoreError> {
        let host = self.host_summary(id).await?;
        if let Some(by) = &host.operation {
            return Err(CoreError::conflict(format!("Operation {by} is using {}; wait until it ends", host.name)));
        }
        if host.cluster.is_some() {
            let title = format!(
                "{} hosts a cluster member; first remove the member, or remove the cluster from the console",
                host.name
            );
            return Err(CoreError::conflict(title));
        }
        self.no_drill_needs(id, &host.name).await?;
        let mut tx = self.store.begin().await?;
        tx.delete_host(id).await?;
        AuditDraft::by(permit.actor(), "host.forget", &host.name).write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        self.pool()?.forget(id).await;
        self.publish(LiveMessage::HostChanged { host: id.clone() });
        Ok(())
    }

    pub(crate) async fn host_summary(&self, id: &HostId) -> Result<HostSummary, CoreError> {
        self.store.host(id).await?.ok_or_else(|| CoreError::not_found("host", id))
    }

    async fn told(&self, id: &HostId) -> Result<HostSummary, CoreError> {
        self.publish(LiveMessage::HostChanged { host: id.clone() });
        self.host_summary(id).await
    }
}

/// `user@address:port`, and what it is reached through.
fn way_in_words(hosts: &[HostSummary], host: &HostSummary) -> String {
    match jump::way(hosts, host).first() {
        None => host.target(),
        Some(jump) => format!("{} through {}", host.target(), jump.name),
    }
}

fn check_password(password: Option<&SecretString>) -> Result<(), CoreError> {
    match password {
        Some(password) if password.expose_secret().is_empty() => {
            Err(Problem::field("sudo_password", "The password must not be empty").into())
        }
        _ => Ok(()),
    }
}

/// A clash belongs at its field; `prefix` says in which line of a form.
fn taken(error: StoreError, prefix: &str) -> CoreError {
    match error {
        StoreError::Conflict { field, what } => Problem::field(format!("{prefix}{field}"), what).into(),
        other => other.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::a_console;
    use quorate_domain::{ClusterId, ClusterRole, Rights, Role, RoleIn, Timestamp};

    #[tokio::test]
    async fn a_host_carries_no_member_of_a_cluster_that_is_not_seen() {
        let (_dir, console) = a_console().await;
        let (gone, seen) = (ClusterId::from_random([1; 10]), ClusterId::from_random([2; 10]));
        let row = |cluster: &ClusterId| {
            let target = SshTarget::parse("root@10.0.0.1").expect("a target");
            let row = console.hosts.new_row(target, "near".into(), None, Timestamp(1));
            HostSummary { cluster: Some(cluster.clone()), ..row }
        };
        let clusters = vec![RoleIn { cluster: gone.clone(), role: ClusterRole::None }];
        let anna = Actor { rights: Rights { clusters, ..Rights::of(Role::Admin) }, ..Actor::cli() };
        let of = async |actor: &Actor| -> Vec<Option<ClusterId>> {
            let hosts = console.hosts.without_hidden(actor, vec![row(&gone), row(&seen)]).await.expect("read");
            hosts.into_iter().map(|host| host.cluster).collect()
        };
        assert_eq!(of(&anna).await, [None, Some(seen.clone())]);
        assert_eq!(of(&Actor::cli()).await, [Some(gone.clone()), Some(seen.clone())]);
    }
}
