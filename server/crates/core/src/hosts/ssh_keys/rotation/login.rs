//! Replaces the console's key on one host. The old key is removed only after the new one works alone, and is put back
//! over the open connection if the login then fails.

use quorate_domain::host::KeyPlaced;
use quorate_operations::{
    effect::WhichKey,
    executor::{TRIES, pause_after},
};
use quorate_remote::{ConsoleKey, HostPool, RemoteError, Target};
use std::slice;

/// What is said of a login that lost both keys.
const LOST: &str = "~/.ssh/authorized_keys was modified concurrently, and the console's remaining key was lost. The key was added \
 again, without options: check the file for other missing entries";

/// The console's own keys, as one host needs them.
pub(super) struct Keys<'a> {
    pub present: &'a ConsoleKey,
    /// The one of before that the host has, or else the newest.
    pub of_before: &'a ConsoleKey,
    pub all_before: Vec<ConsoleKey>,
}

/// Lets a key in or shuts it out. It is tried again when the connection breaks, as often as the executor would: that sees no failure here,
/// and a host that is left as it is waits for a person.
pub(super) async fn change(
    pool: &HostPool,
    target: &Target,
    keys: &Keys<'_>,
    which: WhichKey,
    lets_in: bool,
) -> Result<(), RemoteError> {
    let present = slice::from_ref(keys.present);
    let mut tried = 1;
    loop {
        let done = match (lets_in, which) {
            (true, WhichKey::Present) => let_in(pool, target, keys.present, &keys.all_before).await,
            (true, WhichKey::Before) => let_in(pool, target, keys.of_before, present).await,
            (false, WhichKey::Present) => shut_out(pool, target, present, keys.of_before).await,
            (false, WhichKey::Before) => shut_out(pool, target, &keys.all_before, keys.present).await,
        };
        match done {
            Err(error) if error.transient() && tried < TRIES => {
                tokio::time::sleep(pause_after(tried)).await;
                tried += 1;
            }
            done => return done,
        }
    }
}

/// Sees that `key` alone opens the login; puts it there if it does not yet.
async fn let_in(pool: &HostPool, target: &Target, key: &ConsoleKey, like: &[ConsoleKey]) -> Result<(), RemoteError> {
    match pool.opens(target, key).await {
        Err(RemoteError::AuthRefused { .. }) => {
            pool.let_in(target, key, like).await?;
            pool.opens(target, key).await
        }
        seen => seen,
    }
}

/// Takes `keys` out after `stays` was seen to open the login, and sees that they open it no more and that `stays` does yet: others write
/// that file, too.
async fn shut_out(
    pool: &HostPool,
    target: &Target,
    keys: &[ConsoleKey],
    stays: &ConsoleKey,
) -> Result<(), RemoteError> {
    pool.opens(target, stays).await?;
    // Where the login runs no commands, somebody else may have done it.
    let taken = pool.shut_out(target, keys).await;
    if let Err(error) = pool.opens(target, stays).await {
        // The connection that is open asks for no key any more: it may be the last way in.
        return Err(match pool.let_in(target, stays, keys).await {
            Ok(KeyPlaced::Added) => RemoteError::Invalid { what: LOST.into() },
            _ => error,
        });
    }
    for key in keys {
        match pool.opens(target, key).await {
            Err(RemoteError::AuthRefused { .. }) => {}
            Err(error) => return Err(error),
            Ok(()) => {
                let what = "the key to be removed is still authorized by a file other than ~/.ssh/authorized_keys: remove \
                 it from that file";
                return Err(taken.err().unwrap_or_else(|| RemoteError::Invalid { what: what.into() }));
            }
        }
    }
    Ok(())
}
