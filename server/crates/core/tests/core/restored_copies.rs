//! What separates a restored copy from its source.

use crate::support::Fixture;
use crate::support::snapshots::download_database;
use quorate_core::{Actor, RawCredentials};
use quorate_etcd::{MemberClient, stored_auth};
use quorate_testkit::etcd::{EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::until::until;
use serde_json::json;

#[tokio::test]
async fn snapshot_of_a_registered_cluster_needs_a_purpose() {
    let fixture = Fixture::with_data(1, 0).await;
    let params = json!({"snapshot": fixture.take_snapshot().await.id, "install": {"name": "copy", "members": []}});
    let problem = fixture.plan(&Actor::cli(), "restore_new", params).await.unwrap_err();
    assert!(problem.message_for("purpose").is_some_and(|message| message.contains("still registered")), "{problem:?}");
}

#[tokio::test]
async fn etcd_rejects_a_cleared_password_and_accepts_a_new_one() {
    let mut etcd = EtcdCluster::start(1).await;
    let source = etcd.enable_auth(0).await;
    let endpoint = etcd.endpoint(0);
    let client =
        |login: &RawCredentials| MemberClient::connect(&endpoint.clone().with_access(login.access().unwrap())).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, download_database(&client(&source)).await).unwrap();

    let console = RawCredentials { user: "quorate".into(), password: "own".into(), ..Default::default() };
    let has_password =
        || stored_auth::accepts_root_login(&stored_auth::read(file.path()).unwrap(), &source.user, &source.password);
    stored_auth::clear_passwords(file.path(), Some(&console.user)).unwrap();
    assert!(has_password(), "only the named user loses its password");
    let hash = stored_auth::read(file.path()).unwrap().password_hashes.remove(&source.user).unwrap();
    stored_auth::clear_passwords(file.path(), None).unwrap();
    assert!(!has_password());
    assert!(!std::fs::read(file.path()).unwrap().windows(hash.len()).any(|bytes| bytes == hash), "in a free page");
    stored_auth::ensure_root_login(file.path(), &console.user, &console.password).unwrap();
    let token = etcd.token().to_owned();
    etcd.member_mut(0).restore(file.path(), &token, &[]);
    until(SETTLE_TIMEOUT, "the console can log in", async || client(&console).check_root_access().await.is_ok()).await;
    assert!(client(&source).check_root_access().await.unwrap_err().is_auth_error());

    let renewed = RawCredentials { password: "new".into(), ..source };
    client(&console).set_password(&renewed.user, &renewed.password).await.unwrap();
    client(&renewed).check_root_access().await.unwrap();
}
