//! Consoles for unit tests. They have a real database and run nothing until `start` is called. Tests against real etcd
//! are in `tests/core`.

use crate::clock::SystemClock;
use crate::{Config, Console};
use quorate_store::Store;
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;

/// Creates a console in a temporary directory, which must outlive it.
pub(crate) async fn test_console() -> (TempDir, Console) {
    // Keep the name short, because Unix socket paths are created below it.
    let dir = tempfile::Builder::new().prefix("q").tempdir().expect("a directory");
    let console = console_in(dir.path()).await;
    (dir, console)
}

/// Opens a console on a data directory, including any existing data.
pub(crate) async fn console_in(dir: &Path) -> Console {
    let store = Store::open_for_test(dir).await;
    let config = Config { report_old_release_list: false, ..Config::new(dir.to_owned()) };
    Console::new(store, Arc::new(SystemClock), config)
}
