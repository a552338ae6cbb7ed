//! Creates databases for the engine tests. A test needs hundreds, so the migrations run once and the resulting files
//! are copied.

use quorate_store::{MasterKey, Store};
use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use tempfile::TempDir;
use tokio::sync::OnceCell;

static TEMPLATE_FILES: OnceCell<Vec<(OsString, Vec<u8>)>> = OnceCell::const_new();

pub(super) async fn empty_store() -> (TempDir, Store) {
    let dir = tempfile::tempdir().expect("a directory");
    for (name, bytes) in TEMPLATE_FILES.get_or_init(create_template).await {
        let path = dir.path().join(name);
        fs::write(&path, bytes).expect("written");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).expect("permissions set");
    }
    let store = open(&dir).await;
    (dir, store)
}

async fn create_template() -> Vec<(OsString, Vec<u8>)> {
    let dir = tempfile::tempdir().expect("a directory");
    open(&dir).await.close().await;
    let files = fs::read_dir(dir.path()).expect("listed").map(|entry| entry.expect("an entry"));
    let files = files.filter(|entry| entry.path().is_file());
    files.map(|entry| (entry.file_name(), fs::read(entry.path()).expect("read"))).collect()
}

async fn open(dir: &TempDir) -> Store {
    let key = MasterKey::load_or_create(dir.path(), None).expect("a key");
    Store::open(dir.path(), key).await.expect("a store")
}
