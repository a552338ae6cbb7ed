//! `quorate user …`: account recovery from a shell on the console's machine.

use super::{add_user, assert_fails, assert_ok, run, run_with_stdin, temp_dir};
use crate::support::open_store;
use quorate_domain::Timestamp;
use secrecy::SecretString;
use std::path::Path;

/// Stores a confirmed second factor for the user, as enrollment in a browser would.
async fn store_second_factor(data_dir: &Path, name: &str) {
    let store = open_store(data_dir).await;
    let user = store.user_by_name(name).await.expect("read").expect(name).id;
    let mut tx = store.begin().await.expect("transaction");
    assert!(tx.put_unconfirmed_second_factor(&user, &SecretString::from("JBSWY3DPEHPK3PXP")).await.expect("proposed"));
    assert!(tx.confirm_second_factor(&user, Timestamp(1), 1).await.expect("confirmed"));
    tx.commit().await.expect("commit");
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn user_commands_manage_and_recover_accounts() {
    let dir = temp_dir();
    let user = |args: &[&str]| run(dir.path(), &[&["user"], args].concat());
    for (name, role) in [("anna", "admin"), ("otto", "viewer")] {
        add_user(dir.path(), name, role);
    }
    let run_ok = |args: &[&str]| assert_ok(&user(args));

    assert_fails(&user(&["set-role", "anna", "viewer"]), "only admin");
    assert_fails(&user(&["disable", "anna"]), "only admin");
    run_ok(&["set-role", "otto", "admin"]);
    run_ok(&["disable", "anna"]);
    assert!(run_ok(&["list"]).contains("anna\tadmin\t-\t-\tdisabled"));
    run_ok(&["enable", "anna"]);
    assert!(run_ok(&["list"]).contains("anna\tadmin\t-\t-\tactive"));
    assert_fails(&user(&["reset-totp", "anna"]), "has not set up two-factor authentication");
    assert_fails(&user(&["reset-totp", "eve"]), "eve");
    store_second_factor(dir.path(), "anna").await;
    assert!(run_ok(&["list"]).contains("anna\tadmin\t-\ttotp\tactive"));
    run_ok(&["reset-totp", "anna"]);
    assert!(run_ok(&["list"]).contains("anna\tadmin\t-\t-\tactive"));
    assert_fails(&user(&["set-cluster-role", "otto", "nowhere", "none"]), "nowhere");
    run_ok(&["require-totp", "admins"]);
    run_ok(&["unlock", "otto"]);
    assert_fails(&user(&["unlock", "eve"]), "eve");
    run_ok(&["end-sessions", "otto"]);
    assert_eq!(run_ok(&["sessions"]), "");
    run_ok(&["add-service", "bot", "operator"]);
    assert!(run_ok(&["list"]).contains("bot\toperator\t-\t-\tactive\tservice"));
    assert_fails(&user(&["passwd", "--name", "bot", "--password-stdin"]), "service account");
    let set_password = ["user", "passwd", "--name", "anna", "--password-stdin"];
    assert_ok(&run_with_stdin(dir.path(), &set_password, "river glass mint oak"));
}
