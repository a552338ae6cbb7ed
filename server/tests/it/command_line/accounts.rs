//! `quorate user …`: account recovery from a shell on the console's machine.

use super::{run, run_with_stdin, stderr_text, temp_dir};
use crate::support::PASSWORD;
use quorate_domain::Timestamp;
use quorate_store::{MasterKey, Store};
use secrecy::SecretString;
use std::path::Path;

/// Stores a confirmed second factor for the user, as enrollment in a browser would.
async fn confirm_factor(data_dir: &Path, name: &str) {
    let key = MasterKey::load_or_create(data_dir, None).expect("key");
    let store = Store::open(data_dir, key).await.expect("store");
    let user = store.user_by_name(name).await.expect("read").expect(name).id;
    let mut tx = store.begin().await.expect("begins");
    assert!(tx.propose_second_factor(&user, &SecretString::from("JBSWY3DPEHPK3PXP")).await.expect("proposed"));
    assert!(tx.confirm_second_factor(&user, Timestamp(1), 1).await.expect("confirmed"));
    tx.commit().await.expect("commits");
    store.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn user_commands_manage_and_recover_accounts() {
    let dir = temp_dir();
    let user = |args: &[&str]| run(dir.path(), &[&["user"], args].concat());
    for (name, role) in [("anna", "admin"), ("otto", "viewer")] {
        let add = ["user", "add", "--name", name, "--role", role, "--password-stdin"];
        assert!(run_with_stdin(dir.path(), &add, PASSWORD).status.success());
    }
    let run_ok = |args: &[&str]| {
        let output = user(args);
        assert!(output.status.success(), "{args:?}: {}", stderr_text(&output));
        String::from_utf8(output.stdout).expect("text")
    };
    let assert_fails = |args: &[&str], expected_error: &str| {
        let output = user(args);
        assert!(
            !output.status.success() && stderr_text(&output).contains(expected_error),
            "{args:?}: {}",
            stderr_text(&output)
        );
    };
    assert_fails(&["set-role", "anna", "viewer"], "only admin");
    assert_fails(&["disable", "anna"], "only admin");
    run_ok(&["set-role", "otto", "admin"]);
    run_ok(&["disable", "anna"]);
    assert!(run_ok(&["list"]).contains("anna\tadmin\t-\t-\tdisabled"));
    run_ok(&["enable", "anna"]);
    assert!(run_ok(&["list"]).contains("anna\tadmin\t-\t-\tactive"));
    assert_fails(&["reset-totp", "anna"], "has not set up two-factor authentication");
    assert_fails(&["reset-totp", "eve"], "eve");
    confirm_factor(dir.path(), "anna").await;
    assert!(run_ok(&["list"]).contains("anna\tadmin\t-\ttotp\tactive"));
    run_ok(&["reset-totp", "anna"]);
    assert!(run_ok(&["list"]).contains("anna\tadmin\t-\t-\tactive"), "whoever lost the device makes another one");
    assert_fails(&["set-cluster-role", "otto", "nowhere", "none"], "nowhere");
    run_ok(&["require-totp", "admins"]);
    run_ok(&["unlock", "otto"]);
    assert_fails(&["unlock", "eve"], "eve");
    run_ok(&["end-sessions", "otto"]);
    assert_eq!(run_ok(&["sessions"]), "");
    run_ok(&["add-service", "bot", "operator"]);
    assert!(run_ok(&["list"]).contains("bot\toperator\t-\t-\tactive\tservice"));
    assert_fails(&["passwd", "--name", "bot", "--password-stdin"], "service account");
    let password_set = run_with_stdin(
        dir.path(),
        &["user", "set-password", "--name", "anna", "--password-stdin"],
        "river glass mint oak",
    );
    assert!(password_set.status.success(), "{}", stderr_text(&password_set));
}
