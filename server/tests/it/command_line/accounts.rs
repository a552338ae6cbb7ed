//! `quorate user …`: what whoever has a shell on the console's machine does for people who are locked out.

use super::{dir, run, run_with, words};
use crate::support::PASSWORD;
use quorate_domain::Timestamp;
use quorate_store::{MasterKey, Store};
use secrecy::SecretString;
use std::path::Path;

/// Gives somebody a second factor that counts, as a browser would have done.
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
async fn a_shell_on_the_consoles_machine_is_the_way_back_in() {
    let dir = dir();
    let user = |args: &[&str]| run(dir.path(), &[&["user"], args].concat());
    for (name, role) in [("anna", "admin"), ("otto", "viewer")] {
        let add = ["user", "add", "--name", name, "--role", role, "--password-stdin"];
        assert!(run_with(dir.path(), &add, PASSWORD).status.success());
    }
    let ok = |args: &[&str]| {
        let output = user(args);
        assert!(output.status.success(), "{args:?}: {}", words(&output));
        String::from_utf8(output.stdout).expect("text")
    };
    let refused = |args: &[&str], why: &str| {
        let output = user(args);
        assert!(!output.status.success() && words(&output).contains(why), "{args:?}: {}", words(&output));
    };
    refused(&["set-role", "anna", "viewer"], "only admin");
    refused(&["disable", "anna"], "only admin");
    ok(&["set-role", "otto", "admin"]);
    ok(&["disable", "anna"]);
    assert!(ok(&["list"]).contains("anna\tadmin\t-\t-\tdisabled"));
    ok(&["enable", "anna"]);
    assert!(ok(&["list"]).contains("anna\tadmin\t-\t-\tactive"));
    refused(&["reset-totp", "anna"], "has not set up two-factor authentication");
    refused(&["reset-totp", "eve"], "eve");
    confirm_factor(dir.path(), "anna").await;
    assert!(ok(&["list"]).contains("anna\tadmin\t-\ttotp\tactive"));
    ok(&["reset-totp", "anna"]);
    assert!(ok(&["list"]).contains("anna\tadmin\t-\t-\tactive"), "whoever lost the device makes another one");
    refused(&["set-cluster-role", "otto", "nowhere", "none"], "nowhere");
    ok(&["require-totp", "admins"]);
    ok(&["unlock", "otto"]);
    refused(&["unlock", "eve"], "eve");
    ok(&["end-sessions", "otto"]);
    assert_eq!(ok(&["sessions"]), "");
    ok(&["add-service", "bot", "operator"]);
    assert!(ok(&["list"]).contains("bot\toperator\t-\t-\tactive\tservice"));
    refused(&["passwd", "--name", "bot", "--password-stdin"], "service account");
    let again =
        run_with(dir.path(), &["user", "set-password", "--name", "anna", "--password-stdin"], "river glass mint oak");
    assert!(again.status.success(), "{}", words(&again));
}
