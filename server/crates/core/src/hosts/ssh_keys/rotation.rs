//! The console's own SSH key and its rotation. Previous keys are kept and offered until no host needs them, so a crash
//! cannot lock the console out.

mod login;

use crate::{
    audit::{AuditDraft, CONSOLE},
    error::CoreError,
    hosts::Hosts,
};
use quorate_domain::{
    HostId, OperationId, SecretId, SshKeyId, Timestamp, console_backup::ConsoleSchedule, host::HostSummary,
    host_history::HostEventKind, live::LiveMessage, operation::OperationKind,
};
use quorate_operations::effect::{SshKeyWork, WhichKey};
use quorate_remote::{ConsoleKey, RemoteError};
use quorate_store::{NewHostEvent, SshKeyKind, SshKeyRow, Tx};
use secrecy::SecretString;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

/// The setting that holds the console's private SSH key, sealed.
const SSH_KEY: &str = "ssh_key";
/// The setting that says who changed it last.
const RENEWED: &str = "ssh_key_renewed";
/// What rows of the audit trail about it are about.
const OBJECT: &str = "console's SSH key";
/// So many hosts are worked on at once: each costs some ssh processes.
static TURNS: Semaphore = Semaphore::const_new(32);

/// An operation that changed the key and may take that back.
#[derive(Serialize, Deserialize)]
struct Renewed {
    by: OperationId,
    before: SshKeyId,
}

/// The console's own keys.
struct OwnKeys {
    present: ConsoleKey,
    /// Those of before that are kept, newest first.
    before: Vec<(SshKeyId, ConsoleKey)>,
}

fn unreadable(error: RemoteError) -> CoreError {
    CoreError::caused("cannot read the console's SSH key", error)
}

impl Hosts {
    /// The console's own key; the first start makes it.
    pub(crate) async fn own_ssh_key(&self) -> Result<ConsoleKey, CoreError> {
        if let Some(pem) = self.store.sealed_setting(SSH_KEY).await? {
            return ConsoleKey::from_pem(&pem).map_err(unreadable);
        }
        let key = ConsoleKey::generate("quorate").map_err(unreadable)?;
        let pem = key.to_pem().map_err(unreadable)?;
        let mut tx = self.store.begin().await?;
        tx.set_sealed_setting(SSH_KEY, &pem).await?;
        tx.commit().await?;
        Ok(key)
    }

    /// Lets hosts be entered with every key that they may know.
    pub(crate) async fn offer_own_keys(&self) -> Result<(), CoreError> {
        let own = self.own_keys().await?;
        let before: Vec<ConsoleKey> = own.before.into_iter().map(|(_, key)| key).collect();
        self.pool()?.set_own_key(&own.present, &before);
        Ok(())
    }

    /// Keys that were the console's own before and are kept, newest first.
    pub(crate) async fn ssh_keys_before(&self) -> Result<Vec<SshKeyRow>, CoreError> {
        let mut rows = self.store.ssh_keys().await?;
        rows.retain(|row| row.own_until.is_some());
        rows.sort_by_key(|row| std::cmp::Reverse(row.own_until));
        Ok(rows)
    }

    async fn own_keys(&self) -> Result<OwnKeys, CoreError> {
        let mut before = Vec::new();
        for row in self.ssh_keys_before().await? {
            if let Some(pem) = self.store.private_ssh_key(&row.id).await? {
                before.push((row.id, ConsoleKey::from_pem(&pem).map_err(unreadable)?));
            }
        }
        Ok(OwnKeys { present: self.own_ssh_key().await?, before })
    }

    /// What is noted of a host whose login is to be entered with `wanted`: one that may have the key of before keeps it until a rotation has
    /// taken it out, because the console's own means both.
    pub(crate) async fn key_to_note(
        &self,
        host: &HostSummary,
        wanted: Option<SshKeyId>,
    ) -> Result<Option<SshKeyId>, CoreError> {
        let before = self.ssh_keys_before().await?;
        Ok(wanted.or_else(|| host.key.clone().filter(|key| before.iter().any(|row| row.id == *key))))
    }

    /// Refuses to forget a key of before while a rotation may need it.
    pub(super) async fn no_rotation_runs(&self) -> Result<(), CoreError> {
        match self
            .store
            .unfinished_operations()
            .await?
            .into_iter()
            .find(|row| row.kind == OperationKind::RotateSshKey.name())
        {
            Some(row) => {
                Err(CoreError::conflict(format!("Operation {} is using this key; wait until it ends", row.id)))
            }
            None => Ok(()),
        }
    }

    /// Does a part of a rotation, and says what came of it; a second call changes nothing.
    ///
    /// # Errors
    /// The storage failed. A host that is not reached or refuses is no error: it stays as it is.
    pub(crate) async fn ssh_key_work(
        &self,
        by: &OperationId,
        host: Option<&HostId>,
        work: SshKeyWork,
    ) -> Result<Vec<String>, CoreError> {
        let on = || host.ok_or_else(|| CoreError::internal("this step requires a host"));
        let said = match work {
            SshKeyWork::Renew => self.renew_key(by).await?,
            SshKeyWork::Return => self.return_key(by).await?,
            SshKeyWork::Forget => return self.forget_keys_before(by).await,
            SshKeyWork::LetIn(which) => self.on_host(by, on()?, which, true).await?,
            SshKeyWork::ShutOut(which) => self.on_host(by, on()?, which, false).await?,
        };
        Ok(vec![said])
    }

    async fn renew_key(&self, by: &OperationId) -> Result<String, CoreError> {
        let now = self.clock.now();
        let new = ConsoleKey::generate(&format!("quorate-{}", &now.to_utc_text()[..10])).map_err(unreadable)?;
        let copies = self.store.console_schedule().await?.filter(|schedule| schedule.given.enabled);
        let mut tx = self.store.begin().await?;
        if tx.setting::<Renewed>(RENEWED).await?.is_some_and(|renewed| renewed.by == *by) {
            tx.rollback().await?;
            self.offer_own_keys().await?;
            return Ok("the new key was already generated".into());
        }
        let pem = tx.sealed_setting(SSH_KEY).await?.ok_or_else(|| CoreError::internal("the console has no SSH key"))?;
        let old = ConsoleKey::from_pem(&pem).map_err(unreadable)?;
        let before = self.keep_key_before(&mut tx, &old, &pem, now).await?;
        // Hosts that wait for trust, too: they may have lost it, or somebody put the key there before giving it.
        for host in tx.hosts().await?.iter().filter(|host| host.key.is_none()) {
            tx.set_host_key(&host.id, Some(&before)).await?;
        }
        tx.set_sealed_setting(SSH_KEY, &new.to_pem().map_err(unreadable)?).await?;
        tx.set_setting(RENEWED, &Renewed { by: by.clone(), before }).await?;
        // A copy of before would bring back a console that no host lets in.
        if let Some(copies) = copies {
            tx.set_console_schedule(&ConsoleSchedule { next_at: Some(now), ..copies }).await?;
        }
        let said = format!("{} instead of {}", new.fingerprint(), old.fingerprint());
        self.draft(by, "ssh_key.renew", OBJECT).await?.detail(&said).write(&mut tx, now).await?;
        tx.commit().await?;
        self.offer_own_keys().await?;
        Ok(format!("the console's key is now {said}"))
    }

    async fn return_key(&self, by: &OperationId) -> Result<String, CoreError> {
        let now = self.clock.now();
        let draft = self.draft(by, "ssh_key.return", OBJECT).await?;
        let mut tx = self.store.begin().await?;
        let renewed = tx.setting::<Renewed>(RENEWED).await?.filter(|renewed| renewed.by == *by);
        let Some(Renewed { before, .. }) = renewed else {
            tx.rollback().await?;
            self.offer_own_keys().await?;
            return Ok("the previous key is already the console's key".into());
        };
        let gone = || CoreError::internal("the previous SSH key no longer exists");
        let old_pem = self.store.private_ssh_key(&before).await?.ok_or_else(gone)?;
        let old = ConsoleKey::from_pem(&old_pem).map_err(unreadable)?;
        let pem = tx.sealed_setting(SSH_KEY).await?.ok_or_else(gone)?;
        let new = ConsoleKey::from_pem(&pem).map_err(unreadable)?;
        let hosts = tx.hosts().await?;
        // They know the new key only: the old one could not be brought back to them, or they came since.
        let ahead: Vec<&HostSummary> = hosts.iter().filter(|host| host.key.is_none()).collect();
        if !ahead.is_empty() {
            let kept = self.keep_key_before(&mut tx, &new, &pem, now).await?;
            for host in ahead {
                tx.set_host_key(&host.id, Some(&kept)).await?;
            }
        }
        for host in hosts.iter().filter(|host| host.key.as_ref() == Some(&before)) {
            tx.set_host_key(&host.id, None).await?;
        }
        tx.set_sealed_setting(SSH_KEY, &old_pem).await?;
        tx.delete_ssh_key(&before).await?;
        tx.delete_setting(RENEWED).await?;
        let said = format!("{} instead of {}", old.fingerprint(), new.fingerprint());
        draft.detail(&said).write(&mut tx, now).await?;
        tx.commit().await?;
        self.offer_own_keys().await?;
        Ok(format!("the console's key is now {said}"))
    }

    /// Keeps a key that is not the console's own any more.
    async fn keep_key_before(
        &self,
        tx: &mut Tx,
        key: &ConsoleKey,
        pem: &SecretString,
        now: Timestamp,
    ) -> Result<SshKeyId, CoreError> {
        let half = key.public_half();
        let mark: String = half.fingerprint.chars().skip("SHA256:".len()).take(6).collect();
        let row = SshKeyRow {
            id: SshKeyId::from_random(self.random()),
            name: format!("The console's key until {} ({mark})", &now.to_utc_text()[..10]),
            kind: SshKeyKind::Imported(half),
            created_at: now,
            own_until: Some(now),
        };
        tx.insert_ssh_key(&row, Some((SecretId::from_random(self.random()), pem))).await?;
        Ok(row.id)
    }

    async fn forget_keys_before(&self, by: &OperationId) -> Result<Vec<String>, CoreError> {
        let (now, rows) = (self.clock.now(), self.ssh_keys_before().await?);
        let draft = self.draft(by, "ssh_key.delete", OBJECT).await?;
        let mut said = Vec::new();
        let mut tx = self.store.begin().await?;
        let hosts = tx.hosts().await?;
        for row in rows {
            let left = hosts.iter().filter(|host| host.key.as_ref() == Some(&row.id));
            let left: Vec<&str> = left.map(|host| host.name.as_str()).collect();
            if left.is_empty() {
                tx.delete_ssh_key(&row.id).await?;
                draft.clone().detail(&row.name).write(&mut tx, now).await?;
                said.push(format!("deleted: {}", row.name));
            } else {
                let names = left.join(", ");
                said.push(format!(
                    "{names}: still using the previous key. When reachable, finish the rotation under Settings, \
                 SSH keys"
                ));
            }
        }
        tx.delete_setting(RENEWED).await?;
        tx.commit().await?;
        self.offer_own_keys().await?;
        Ok(said)
    }

    /// Lets a key in on a host, or shuts it out; notes which key the host has, and says what came of it.
    async fn on_host(
        &self,
        by: &OperationId,
        id: &HostId,
        which: WhichKey,
        lets_in: bool,
    ) -> Result<String, CoreError> {
        let _turn = TURNS.acquire().await;
        let own = self.own_keys().await?;
        let Some(host) = self.store.host(id).await? else {
            return Ok("skipped: the host is no longer registered".into());
        };
        let known = host.key.as_ref().map(|key| own.before.iter().find(|(before, _)| before == key));
        // The one that it has, or else the newest.
        let (of_before, noted) = match (known, own.before.first()) {
            (Some(None), _) => return Ok("skipped: the host now uses a different SSH key".into()),
            (Some(Some((id, key))), _) | (None, Some((id, key))) => (Some(key), Some(id)),
            (None, None) => (None, None),
        };
        let Some(of_before) = of_before else { return Ok("the host already has the console's only key".into()) };
        let target = match self.target(id).await {
            Ok(target) => target,
            Err(why) => return Ok(format!("left unchanged: {why}")),
        };
        let keys = login::Keys {
            present: &own.present,
            of_before,
            all_before: own.before.iter().map(|(_, key)| key.clone()).collect(),
        };
        if let Err(error) = login::change(self.pool()?, &target, &keys, which, lets_in).await {
            if error.key_changed() {
                self.look_again(id);
            }
            return Ok(format!("left unchanged: {}", error.beside(&host.name)));
        }
        match (lets_in, which) {
            (true, WhichKey::Present) => Ok("login with the new key works".into()),
            (false, WhichKey::Present) => Ok("the new key was removed, and login with the previous key works".into()),
            (true, WhichKey::Before) => {
                self.note_key(by, &host, noted, "The console's previous SSH key was restored").await?;
                Ok("login with the previous key works again".into())
            }
            (false, WhichKey::Before) => {
                self.note_key(by, &host, None, "The console's new SSH key replaced the previous key").await?;
                Ok("the previous key is no longer accepted".into())
            }
        }
    }

    /// Notes which key a host has, unless somebody changed how it is entered meanwhile.
    async fn note_key(
        &self,
        by: &OperationId,
        seen: &HostSummary,
        key: Option<&SshKeyId>,
        text: &str,
    ) -> Result<(), CoreError> {
        let (now, actor) = (self.clock.now(), self.actor_of(by).await?);
        let mut tx = self.store.begin().await?;
        let same = |host: &HostSummary| host.target() == seen.target() && host.key == seen.key;
        if seen.key.as_ref() == key || !tx.host(&seen.id).await?.is_some_and(|host| same(&host)) {
            return Ok(tx.rollback().await?);
        }
        tx.set_host_key(&seen.id, key).await?;
        let event = NewHostEvent { at: now, kind: HostEventKind::Edited, actor: &actor, text };
        tx.insert_host_event(&seen.id, event).await?;
        tx.commit().await?;
        self.publish(LiveMessage::HostChanged { host: seen.id.clone() });
        Ok(())
    }

    /// A row of the audit trail for whoever started the operation.
    async fn draft(&self, by: &OperationId, action: &str, object: &str) -> Result<AuditDraft, CoreError> {
        Ok(AuditDraft::of(&self.actor_of(by).await?, "", action, object))
    }

    async fn actor_of(&self, by: &OperationId) -> Result<String, CoreError> {
        Ok(self.store.operation(by).await?.map_or_else(|| CONSOLE.to_owned(), |row| row.actor))
    }
}

#[cfg(test)]
mod tests;
