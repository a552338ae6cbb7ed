//! The console's own SSH key and its rotation. Previous keys are kept and offered until no host needs them, so a crash
//! cannot lock the console out.

mod login;

use crate::audit::{AuditDraft, CONSOLE_ACTOR};
use crate::error::CoreError;
use crate::hosts::Hosts;
use quorate_domain::backups::console_backup::ConsoleSchedule;
use quorate_domain::hosts::HostSummary;
use quorate_domain::live::LiveMessage;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::host_history::HostEventKind;
use quorate_domain::{HostId, OperationId, SecretId, SshKeyId, Timestamp};
use quorate_operations::plan::effect::{SshKeySlot, SshKeyWork};
use quorate_remote::{ConsoleKey, RemoteError};
use quorate_store::{NewHostEvent, SshKeyKind, SshKeyRow, Tx};
use secrecy::SecretString;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

/// The setting that stores the console's encrypted private SSH key.
const SSH_KEY_SETTING: &str = "ssh_key";
/// The setting that records the rotation in progress.
const ROTATION_SETTING: &str = "ssh_key_renewed";
/// The object name in audit records about the console's key.
const AUDIT_OBJECT: &str = "console's SSH key";
/// Limits how many hosts are changed at once, because each needs several ssh processes.
static HOST_CONCURRENCY_LIMIT: Semaphore = Semaphore::const_new(32);

/// The operation that replaced the key, and the previous key that a rollback restores.
#[derive(Serialize, Deserialize)]
struct KeyRotation {
    #[serde(rename = "by")]
    operation: OperationId,
    #[serde(rename = "before")]
    previous_key: SshKeyId,
}

struct ConsoleKeys {
    current: ConsoleKey,
    /// The previous keys that are still stored, newest first.
    previous: Vec<(SshKeyId, ConsoleKey)>,
}

fn key_error(error: RemoteError) -> CoreError {
    CoreError::internal_with_source("cannot read the console's SSH key", error)
}

#[quorate_macros::boxed_futures]
impl Hosts {
    /// Returns the console's key, and generates it at the first start.
    pub(crate) async fn console_ssh_key(&self) -> Result<ConsoleKey, CoreError> {
        if let Some(pem) = self.store.encrypted_setting(SSH_KEY_SETTING).await? {
            return ConsoleKey::from_pem(&pem).map_err(key_error);
        }
        let key = ConsoleKey::generate("quorate").map_err(key_error)?;
        let pem = key.to_pem().map_err(key_error)?;
        let mut tx = self.store.begin().await?;
        tx.set_encrypted_setting(SSH_KEY_SETTING, &pem).await?;
        tx.commit().await?;
        Ok(key)
    }

    /// Gives the connection pool the current key and all previous keys, because a host may still have any of them.
    pub(crate) async fn load_keys_into_pool(&self) -> Result<(), CoreError> {
        let console_keys = self.load_console_keys().await?;
        let previous: Vec<ConsoleKey> = console_keys.previous.into_iter().map(|(_, key)| key).collect();
        self.pool()?.set_own_key(&console_keys.current, &previous);
        Ok(())
    }

    /// Lists the console's previous keys that are still stored, newest first.
    pub(crate) async fn previous_ssh_keys(&self) -> Result<Vec<SshKeyRow>, CoreError> {
        let mut rows = self.store.ssh_keys().await?;
        rows.retain(|row| row.console_key_retired_at.is_some());
        rows.sort_by_key(|row| std::cmp::Reverse(row.console_key_retired_at));
        Ok(rows)
    }

    async fn load_console_keys(&self) -> Result<ConsoleKeys, CoreError> {
        let mut previous = Vec::new();
        for row in self.previous_ssh_keys().await? {
            if let Some(pem) = self.store.private_ssh_key(&row.id).await? {
                previous.push((row.id, ConsoleKey::from_pem(&pem).map_err(key_error)?));
            }
        }
        Ok(ConsoleKeys { current: self.console_ssh_key().await?, previous })
    }

    /// Returns the key ID to store for a host when a user selects `requested`. `None` selects the console's key, which
    /// includes its previous keys. A host that may still have a previous key therefore keeps that key's ID until a
    /// rotation removes the key.
    pub(crate) async fn effective_login_key(
        &self,
        host: &HostSummary,
        requested: Option<SshKeyId>,
    ) -> Result<Option<SshKeyId>, CoreError> {
        let previous = self.previous_ssh_keys().await?;
        Ok(requested.or_else(|| host.key.clone().filter(|key| previous.iter().any(|row| row.id == *key))))
    }

    /// Fails while a key rotation is unfinished, because it may need a previous key.
    pub(super) async fn ensure_no_rotation_running(&self) -> Result<(), CoreError> {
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

    /// Runs one step of a key rotation and returns its output lines. It is idempotent. A host that is unreachable or
    /// rejects the login is left unchanged, which is not an error.
    pub(crate) async fn run_rotation_step(
        &self,
        operation: &OperationId,
        host: Option<&HostId>,
        work: SshKeyWork,
    ) -> Result<Vec<String>, CoreError> {
        let require_host = || host.ok_or_else(|| CoreError::internal("this step requires a host"));
        let message = match work {
            SshKeyWork::Renew => self.generate_new_key(operation).await?,
            SshKeyWork::Revert => self.restore_previous_key(operation).await?,
            SshKeyWork::DeleteUnused => return self.delete_previous_keys(operation).await,
            SshKeyWork::Authorize(key_slot) => {
                self.change_key_on_host(operation, require_host()?, key_slot, true).await?
            }
            SshKeyWork::Revoke(key_slot) => {
                self.change_key_on_host(operation, require_host()?, key_slot, false).await?
            }
        };
        Ok(vec![message])
    }

    async fn generate_new_key(&self, operation: &OperationId) -> Result<String, CoreError> {
        let now = self.clock.now();
        let new = ConsoleKey::generate(&format!("quorate-{}", &now.to_utc_text()[..10])).map_err(key_error)?;
        let backup_schedule = self.store.console_schedule().await?.filter(|schedule| schedule.settings.enabled);
        let mut tx = self.store.begin().await?;
        if tx.setting::<KeyRotation>(ROTATION_SETTING).await?.is_some_and(|rotation| rotation.operation == *operation) {
            tx.rollback().await?;
            self.load_keys_into_pool().await?;
            return Ok("the new key was already generated".into());
        }
        let pem = tx
            .encrypted_setting(SSH_KEY_SETTING)
            .await?
            .ok_or_else(|| CoreError::internal("the console has no SSH key"))?;
        let old = ConsoleKey::from_pem(&pem).map_err(key_error)?;
        let previous = self.store_previous_key(&mut tx, &old, &pem, now).await?;
        // Include untrusted hosts: they may have been trusted before, or a user may have installed the key in advance.
        for host in tx.hosts().await?.iter().filter(|host| host.key.is_none()) {
            tx.set_host_ssh_key(&host.id, Some(&previous)).await?;
        }
        tx.set_encrypted_setting(SSH_KEY_SETTING, &new.to_pem().map_err(key_error)?).await?;
        tx.set_setting(ROTATION_SETTING, &KeyRotation { operation: operation.clone(), previous_key: previous }).await?;
        // Make a console backup due now. Older backups have only the old key, which hosts reject after the rotation.
        if let Some(backup_schedule) = backup_schedule {
            tx.set_console_schedule(&ConsoleSchedule { next_at: Some(now), ..backup_schedule }).await?;
        }
        let message = format!("{} instead of {}", new.fingerprint(), old.fingerprint());
        self.rotation_audit_draft(operation, "ssh_key.renew", AUDIT_OBJECT)
            .await?
            .detail(&message)
            .write(&mut tx, now)
            .await?;
        tx.commit().await?;
        self.load_keys_into_pool().await?;
        Ok(format!("the console's key is now {message}"))
    }

    async fn restore_previous_key(&self, operation: &OperationId) -> Result<String, CoreError> {
        let now = self.clock.now();
        let draft = self.rotation_audit_draft(operation, "ssh_key.return", AUDIT_OBJECT).await?;
        let mut tx = self.store.begin().await?;
        let rotation =
            tx.setting::<KeyRotation>(ROTATION_SETTING).await?.filter(|rotation| rotation.operation == *operation);
        let Some(KeyRotation { previous_key: previous, .. }) = rotation else {
            tx.rollback().await?;
            self.load_keys_into_pool().await?;
            return Ok("the previous key is already the console's key".into());
        };
        let missing_key = || CoreError::internal("the previous SSH key no longer exists");
        let old_pem = self.store.private_ssh_key(&previous).await?.ok_or_else(missing_key)?;
        let old = ConsoleKey::from_pem(&old_pem).map_err(key_error)?;
        let pem = tx.encrypted_setting(SSH_KEY_SETTING).await?.ok_or_else(missing_key)?;
        let new = ConsoleKey::from_pem(&pem).map_err(key_error)?;
        let hosts = tx.hosts().await?;
        // These hosts have only the new key: the old key could not be restored on them, or they were added later.
        let new_key_only: Vec<&HostSummary> = hosts.iter().filter(|host| host.key.is_none()).collect();
        if !new_key_only.is_empty() {
            let retained = self.store_previous_key(&mut tx, &new, &pem, now).await?;
            for host in new_key_only {
                tx.set_host_ssh_key(&host.id, Some(&retained)).await?;
            }
        }
        for host in hosts.iter().filter(|host| host.key.as_ref() == Some(&previous)) {
            tx.set_host_ssh_key(&host.id, None).await?;
        }
        tx.set_encrypted_setting(SSH_KEY_SETTING, &old_pem).await?;
        tx.delete_ssh_key(&previous).await?;
        tx.delete_setting(ROTATION_SETTING).await?;
        let message = format!("{} instead of {}", old.fingerprint(), new.fingerprint());
        draft.detail(&message).write(&mut tx, now).await?;
        tx.commit().await?;
        self.load_keys_into_pool().await?;
        Ok(format!("the console's key is now {message}"))
    }

    /// Stores a key that is no longer the console's current key.
    async fn store_previous_key(
        &self,
        tx: &mut Tx,
        key: &ConsoleKey,
        pem: &SecretString,
        now: Timestamp,
    ) -> Result<SshKeyId, CoreError> {
        let public_key = key.public_key_info();
        let short_fingerprint: String = public_key.fingerprint.chars().skip("SHA256:".len()).take(6).collect();
        let row = SshKeyRow {
            id: SshKeyId::from_random(self.random()),
            name: format!("The console's key until {} ({short_fingerprint})", &now.to_utc_text()[..10]),
            kind: SshKeyKind::Imported(public_key),
            created_at: now,
            console_key_retired_at: Some(now),
        };
        tx.insert_ssh_key(&row, Some((SecretId::from_random(self.random()), pem))).await?;
        Ok(row.id)
    }

    async fn delete_previous_keys(&self, operation: &OperationId) -> Result<Vec<String>, CoreError> {
        let (now, rows) = (self.clock.now(), self.previous_ssh_keys().await?);
        let draft = self.rotation_audit_draft(operation, "ssh_key.delete", AUDIT_OBJECT).await?;
        let mut output = Vec::new();
        let mut tx = self.store.begin().await?;
        let hosts = tx.hosts().await?;
        for row in rows {
            let remaining = hosts.iter().filter(|host| host.key.as_ref() == Some(&row.id));
            let remaining: Vec<&str> = remaining.map(|host| host.name.as_str()).collect();
            if remaining.is_empty() {
                tx.delete_ssh_key(&row.id).await?;
                draft.clone().detail(&row.name).write(&mut tx, now).await?;
                output.push(format!("deleted: {}", row.name));
            } else {
                let names = remaining.join(", ");
                output.push(format!(
                    "{names}: still using the previous key. When reachable, finish the rotation under Settings, \
                 SSH keys"
                ));
            }
        }
        tx.delete_setting(ROTATION_SETTING).await?;
        tx.commit().await?;
        self.load_keys_into_pool().await?;
        Ok(output)
    }

    /// Authorizes or revokes a key on a host, records which key the host has, and returns the output line.
    async fn change_key_on_host(
        &self,
        operation: &OperationId,
        id: &HostId,
        key_slot: SshKeySlot,
        authorize: bool,
    ) -> Result<String, CoreError> {
        let _slot = HOST_CONCURRENCY_LIMIT.acquire().await;
        let console_keys = self.load_console_keys().await?;
        let Some(host) = self.store.host(id).await? else {
            return Ok("skipped: the host is no longer registered".into());
        };
        let recorded = host.key.as_ref().map(|key| console_keys.previous.iter().find(|(key_id, _)| key_id == key));
        // Use the previous key that the host has, or else the newest previous key.
        let (previous_key, previous_id) = match (recorded, console_keys.previous.first()) {
            (Some(None), _) => return Ok("skipped: the host now uses a different SSH key".into()),
            (Some(Some((id, key))), _) | (None, Some((id, key))) => (Some(key), Some(id)),
            (None, None) => (None, None),
        };
        let Some(previous_key) = previous_key else { return Ok("the host already has the console's only key".into()) };
        let target = match self.target(id).await {
            Ok(target) => target,
            Err(reason) => return Ok(format!("left unchanged: {reason}")),
        };
        let keys = login::RotationKeys {
            current: &console_keys.current,
            previous: previous_key,
            all_previous: console_keys.previous.iter().map(|(_, key)| key.clone()).collect(),
        };
        if let Err(error) = login::change_authorized_key(self.pool()?, &target, &keys, key_slot, authorize).await {
            if error.is_host_key_changed() {
                self.inspect_in_background(id);
            }
            return Ok(format!("left unchanged: {}", error.message_without_host(&host.name)));
        }
        match (authorize, key_slot) {
            (true, SshKeySlot::Current) => Ok("login with the new key works".into()),
            (false, SshKeySlot::Current) => Ok("the new key was removed, and login with the previous key works".into()),
            (true, SshKeySlot::Previous) => {
                self.record_login_key(operation, &host, previous_id, "The console's previous SSH key was restored")
                    .await?;
                Ok("login with the previous key works again".into())
            }
            (false, SshKeySlot::Previous) => {
                self.record_login_key(operation, &host, None, "The console's new SSH key replaced the previous key")
                    .await?;
                Ok("the previous key is no longer accepted".into())
            }
        }
    }

    /// Records which key a host has, unless its target or key was changed concurrently.
    async fn record_login_key(
        &self,
        operation: &OperationId,
        original: &HostSummary,
        key: Option<&SshKeyId>,
        text: &str,
    ) -> Result<(), CoreError> {
        let (now, actor) = (self.clock.now(), self.operation_actor(operation).await?);
        let mut tx = self.store.begin().await?;
        let is_unchanged = |host: &HostSummary| host.target() == original.target() && host.key == original.key;
        if original.key.as_ref() == key || !tx.host(&original.id).await?.is_some_and(|host| is_unchanged(&host)) {
            return Ok(tx.rollback().await?);
        }
        tx.set_host_ssh_key(&original.id, key).await?;
        let event = NewHostEvent { at: now, kind: HostEventKind::Edited, actor: &actor, text };
        tx.insert_host_event(&original.id, event).await?;
        tx.commit().await?;
        self.publish(LiveMessage::HostChanged { host: original.id.clone() });
        Ok(())
    }

    /// Creates an audit record for the actor who started the operation.
    async fn rotation_audit_draft(
        &self,
        operation: &OperationId,
        action: &str,
        object: &str,
    ) -> Result<AuditDraft, CoreError> {
        Ok(AuditDraft::by_name(&self.operation_actor(operation).await?, "", action, object))
    }

    async fn operation_actor(&self, operation: &OperationId) -> Result<String, CoreError> {
        Ok(self.store.operation(operation).await?.map_or_else(|| CONSOLE_ACTOR.to_owned(), |row| row.actor))
    }
}

#[cfg(test)]
mod tests;
