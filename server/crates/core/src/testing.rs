//! A console for the tests that stand beside the code. Invariant: it has a real database, and nothing runs in it before `bring_up`.
//! Consoles over real etcd are in `tests/core`.

use crate::{Config, Console, clock::SystemClock};
use quorate_store::{MasterKey, Store};
use std::{path::Path, sync::Arc};
use tempfile::TempDir;

/// A new console, and the directory that has to outlive it.
pub(crate) async fn test_console() -> (TempDir, Console) {
    // A short name: Unix sockets lie below it.
    let dir = tempfile::Builder::new().prefix("q").tempdir().expect("a directory");
    let console = console_in(dir.path()).await;
    (dir, console)
}

/// The console of a directory, with whatever an earlier one left there.
pub(crate) async fn console_in(dir: &Path) -> Console {
    let key = MasterKey::load_or_create(dir, None).expect("a key");
    let store = Store::open(dir, key).await.expect("a store");
    Console::new(store, Arc::new(SystemClock), Config::new(dir.to_owned()))
}
