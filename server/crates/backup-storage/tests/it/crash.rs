//! A console crash or a full disk leaves nothing that looks like a snapshot.

use crate::support::{chunks, files, listed_names, local_vault, private_dir, pseudo_random_bytes};
use quorate_backup_storage::{ContentKind, VaultError};
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::until;
use std::path::Path;
use std::process::{Command, Output};

const CRASH_DIR_ENV_VAR: &str = "QUORATE_VAULT_CRASH_DIR";
const NAME: &str = "20261123-181702-billing-etcd-backup.db";
/// The size of the test file. It exceeds the file size limit of `write_a_snapshot_to_a_full_disk`.
const FILE_BYTES: usize = 6 * 1024 * 1024;

fn run_child(test: &str, dir: &Path, limits: &str) -> Output {
    // The shell sets limits that the test inherits. The command is passed as arguments, so it needs no quoting.
    let script = format!("{limits} exec \"$@\"");
    let binary = std::env::current_exe().expect("path of the test binary");
    let mut command = Command::new("sh");
    command.args(["-c", &script, "sh"]).arg(binary).args(["--exact", "--nocapture", test]).env(CRASH_DIR_ENV_VAR, dir);
    command.output().expect("run the child process")
}

/// The child process of the crash test. It aborts after writing all data, before the rename.
async fn abort_before_renaming_the_part_file(dir: String) {
    let vault = local_vault(Path::new(&dir));
    let mut writer = vault.writer(NAME, ContentKind::Other, None).await.unwrap();
    writer.write(pseudo_random_bytes(FILE_BYTES)).await.unwrap();
    let part = Path::new(&dir).join(format!("{NAME}.part"));
    let written = async || part.metadata().is_ok_and(|meta| meta.len() == FILE_BYTES as u64);
    until(SETTLE_TIMEOUT, "all bytes are written", written).await;
    std::process::abort();
}

#[tokio::test]
async fn crash_before_the_rename_leaves_a_part_file_that_cleanup_removes() {
    if let Ok(dir) = std::env::var(CRASH_DIR_ENV_VAR) {
        return abort_before_renaming_the_part_file(dir).await;
    }
    let dir = private_dir();
    assert!(
        !run_child(
            "crash::crash_before_the_rename_leaves_a_part_file_that_cleanup_removes",
            dir.path(),
            "ulimit -c 0;"
        )
        .status
        .success()
    );
    let vault = local_vault(dir.path());
    let part = format!("{NAME}.part");
    assert_eq!((files(dir.path()), listed_names(&vault).await), (vec![part.clone()], vec![]));
    assert_eq!(vault.clean_up().await.unwrap(), [part]);
    assert_eq!(files(dir.path()), [""; 0]);
}

/// The child process of the full-disk test. Its files are limited to 2 MiB, so the write fails as on a full disk.
async fn write_a_snapshot_to_a_full_disk(dir: String) {
    let vault = local_vault(Path::new(&dir));
    let error = vault
        .put(NAME, ContentKind::Other, None, chunks(&pseudo_random_bytes(FILE_BYTES), 32 * 1024))
        .await
        .unwrap_err();
    assert!(matches!(error, VaultError::Full { .. }), "{error}");
    assert!(error.to_string().contains("is full"), "{error}");
    assert_eq!(files(Path::new(&dir)), [""; 0]);
    println!("full disk reported, no file left");
}

#[tokio::test]
async fn full_disk_is_reported_and_leaves_no_file() {
    if let Ok(dir) = std::env::var(CRASH_DIR_ENV_VAR) {
        return write_a_snapshot_to_a_full_disk(dir).await;
    }
    let dir = private_dir();
    let output =
        run_child("crash::full_disk_is_reported_and_leaves_no_file", dir.path(), "trap '' XFSZ; ulimit -f 2048;");
    let text = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && text.contains("full disk reported, no file left"), "{text}");
    assert_eq!(files(dir.path()), [""; 0]);
}
