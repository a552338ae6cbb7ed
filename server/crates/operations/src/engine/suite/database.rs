//! Creates databases for the engine tests.

use quorate_store::Store;
use tempfile::TempDir;

pub(super) async fn empty_store() -> (TempDir, Store) {
    let dir = tempfile::tempdir().expect("a directory");
    let store = Store::open_for_test(dir.path()).await;
    (dir, store)
}
