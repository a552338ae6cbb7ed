//! Installing the console's key with a password: one attempt, idempotent, and only with a trusted host key.

use super::support::*;
use quorate_domain::hosts::KeyInstallResult;
use quorate_remote::{ConsoleKey, RemoteError, Target};
use secrecy::SecretString;

#[tokio::test]
async fn password_login_installs_the_console_ssh_key_for_later_logins() {
    let fixture = LabFixture::with_forwarding(2).await;
    let key = ConsoleKey::generate("it's a new console").expect("key");
    let console = TestConsole::new(&key).await;
    let install =
        async |target: &Target, password: &str| console.pool.install_key(target, &SecretString::from(password)).await;
    let guest = fixture.target(0, "guest");
    let file = "/home/guest/.ssh/authorized_keys";
    let before = fixture.exec(0, &format!("cat {file}")).await;

    let wrong = install(&guest, "not-it").await.expect_err("wrong");
    assert!(matches!(&wrong, RemoteError::PasswordRefused { user, .. } if user == "guest"), "{wrong}");
    // journald stores messages asynchronously.
    let count_failures_script =
        "journalctl --sync; journalctl -q -t sshd | grep -c 'Failed password for guest' || true";
    let attempts = fixture.exec(0, count_failures_script).await;
    assert_eq!(attempts.trim(), "1", "a wrong password is tried once");
    let untrusted = install(&Target { pinned: vec![], ..guest.clone() }, "lab-guest").await.expect_err("not trusted");
    assert!(matches!(untrusted, RemoteError::HostKeyUnknown { .. }), "{untrusted}");
    let wrong_pin = Target { pinned: fixture.target(1, "guest").pinned, ..guest.clone() };
    let changed = install(&wrong_pin, "lab-guest").await.expect_err("another key");
    assert!(changed.is_host_key_changed(), "{changed}");
    assert_eq!(fixture.exec(0, &format!("cat {file}")).await, before, "nothing was written");

    assert_eq!(install(&guest, "lab-guest").await.expect("the key is installed"), KeyInstallResult::Added);
    assert_eq!(install(&guest, "lab-guest").await.expect("the key is installed"), KeyInstallResult::Present);
    let after = fixture.exec(0, &format!("cat {file}")).await;
    assert_eq!(after, format!("{before}{}\n{}\n", key.public_key_line(), key.describe().ecdsa_public_key));
    let host = console.host(&guest).await;
    assert_eq!(user_name(&host).await, "guest");

    // Key installation also works through a jump host and with tcsh as the login shell.
    fixture.exec(1, "usermod -s /bin/tcsh ops").await;
    fixture.allow_ssh_only_from(1, 0).await;
    let target_behind_jump = fixture.target_via(1, "ops", &guest);
    assert_eq!(install(&target_behind_jump, "lab-ops").await.expect("the key is installed"), KeyInstallResult::Added);
    assert_eq!(user_name(&*console.host(&target_behind_jump).await).await, "ops");

    // An sshd without password authentication gives a specific error.
    let keys_only = install(&Target { user: "root".into(), ..guest.clone() }, "lab-root").await.expect_err("keys only");
    assert!(
        matches!(keys_only, RemoteError::PasswordRefused { .. } | RemoteError::PasswordAuthDisabled { .. }),
        "{keys_only}"
    );
    let config = "/etc/ssh/sshd_config.d/00-keys.conf";
    fixture.exec(0, &format!("echo 'PasswordAuthentication no' >{config} && systemctl reload ssh")).await;
    until(10 * SECOND, "sshd reads its configuration", async || {
        let refused = install(&fixture.target(0, "ops"), "not-it").await.expect_err("keys only");
        matches!(refused, RemoteError::PasswordAuthDisabled { methods, .. } if methods == "publickey")
    })
    .await;

    let leftovers = std::fs::read_dir(console.dir.path().join("run/ctl")).expect("ctl").flatten();
    let leftovers: Vec<String> = leftovers.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    assert!(!leftovers.iter().any(|name| name.starts_with('p')), "{leftovers:?}");
}
