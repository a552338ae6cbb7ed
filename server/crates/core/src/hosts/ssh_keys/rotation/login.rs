//! Replaces the console's key on one host. The old key is removed only after a login with only the new key succeeds. If
//! that login fails after the removal, the key that should remain is installed again over the open connection.

use quorate_domain::hosts::KeyInstallResult;
use quorate_operations::engine::executor::{MIN_ATTEMPTS, retry_delay};
use quorate_operations::plan::effect::SshKeySlot;
use quorate_remote::{ConsoleKey, HostPool, RemoteError, Target};
use std::slice;

/// The error for a host on which a concurrent edit removed both keys.
const KEY_LOST_MESSAGE: &str = "~/.ssh/authorized_keys was modified concurrently, and the console's remaining key was lost. The key was added \
 again, without options: check the file for other missing entries";

/// The console's keys for the rotation on one host.
pub(super) struct RotationKeys<'a> {
    pub current: &'a ConsoleKey,
    /// The previous key that the host has, or else the newest previous key.
    pub previous: &'a ConsoleKey,
    pub all_previous: Vec<ConsoleKey>,
}

/// Authorizes or revokes a key, and retries transient errors as often as the executor would. The executor cannot retry
/// them, because the caller skips a failed host instead of failing the step. A skipped host needs manual action.
pub(super) async fn change_authorized_key(
    pool: &HostPool,
    target: &Target,
    keys: &RotationKeys<'_>,
    key_slot: SshKeySlot,
    authorize: bool,
) -> Result<(), RemoteError> {
    let current = slice::from_ref(keys.current);
    let mut attempt = 1;
    loop {
        let result = match (authorize, key_slot) {
            (true, SshKeySlot::Current) => authorize_key(pool, target, keys.current, &keys.all_previous).await,
            (true, SshKeySlot::Previous) => authorize_key(pool, target, keys.previous, current).await,
            (false, SshKeySlot::Current) => revoke_keys(pool, target, current, keys.previous).await,
            (false, SshKeySlot::Previous) => revoke_keys(pool, target, &keys.all_previous, keys.current).await,
        };
        match result {
            Err(error) if error.is_transient() && attempt < MIN_ATTEMPTS => {
                tokio::time::sleep(retry_delay(attempt)).await;
                attempt += 1;
            }
            result => return result,
        }
    }
}

/// Ensures that a login with only `key` works, and installs the key if necessary.
async fn authorize_key(
    pool: &HostPool,
    target: &Target,
    key: &ConsoleKey,
    existing_keys: &[ConsoleKey],
) -> Result<(), RemoteError> {
    match pool.test_key_login(target, key).await {
        Err(RemoteError::AuthRefused { .. }) => {
            pool.authorize_key(target, key, existing_keys).await?;
            pool.test_key_login(target, key).await
        }
        result => result,
    }
}

/// Removes `keys` after verifying that `kept_key` works. Afterwards verifies that they are rejected and that `kept_key`
/// still works, because other programs also write to authorized_keys.
async fn revoke_keys(
    pool: &HostPool,
    target: &Target,
    keys: &[ConsoleKey],
    kept_key: &ConsoleKey,
) -> Result<(), RemoteError> {
    pool.test_key_login(target, kept_key).await?;
    // Report a failed removal only if a key still works below. If the login cannot run commands, the removal always
    // fails, but a user may already have removed the keys by hand.
    let removal = pool.revoke_keys(target, keys).await;
    if let Err(error) = pool.test_key_login(target, kept_key).await {
        // The open connection is already authenticated and may be the only remaining access.
        return Err(match pool.authorize_key(target, kept_key, keys).await {
            Ok(KeyInstallResult::Added) => RemoteError::Invalid { message: KEY_LOST_MESSAGE.into() },
            _ => error,
        });
    }
    for key in keys {
        match pool.test_key_login(target, key).await {
            Err(RemoteError::AuthRefused { .. }) => {}
            Err(error) => return Err(error),
            Ok(()) => {
                let message = "the key to be removed is still authorized by a file other than ~/.ssh/authorized_keys: remove \
                 it from that file";
                return Err(removal.err().unwrap_or_else(|| RemoteError::Invalid { message: message.into() }));
            }
        }
    }
    Ok(())
}
