//! The console's key put on hosts by a password: once, idempotent, and never without a trusted host key.

use super::support::*;
use quorate_domain::host::KeyPlaced;
use quorate_remote::{Command, ConsoleKey, RemoteError, Target};
use secrecy::SecretString;

#[tokio::test]
async fn a_password_opens_a_login_once_and_the_key_does_from_then_on() {
    let stage = Stage::new(2).await;
    let key = ConsoleKey::generate("it's a new console").expect("key");
    let console = Console::new(&key).await;
    let place =
        async |target: &Target, password: &str| console.pool.place_key(target, &SecretString::from(password)).await;
    let guest = stage.target(0, "guest");
    let file = "/home/guest/.ssh/authorized_keys";
    let before = stage.lab.exec(stage.leased(0), &format!("cat {file}")).await;

    let wrong = place(&guest, "not-it").await.expect_err("wrong");
    assert!(matches!(&wrong, RemoteError::PasswordRefused { user, .. } if user == "guest"), "{wrong}");
    // journald stores messages asynchronously.
    let count = "journalctl --sync; journalctl -q -t sshd | grep -c 'Failed password for guest' || true";
    let tries = stage.lab.exec(stage.leased(0), count).await;
    assert_eq!(tries.trim(), "1", "a wrong password is tried once");
    let untrusted = place(&Target { pinned: vec![], ..guest.clone() }, "lab-guest").await.expect_err("not trusted");
    assert!(matches!(untrusted, RemoteError::HostKeyUnknown { .. }), "{untrusted}");
    let strange = Target { pinned: stage.target(1, "guest").pinned, ..guest.clone() };
    let changed = place(&strange, "lab-guest").await.expect_err("another key");
    assert!(changed.key_changed(), "{changed}");
    assert_eq!(stage.lab.exec(stage.leased(0), &format!("cat {file}")).await, before, "nothing was written");

    assert_eq!(place(&guest, "lab-guest").await.expect("placed"), KeyPlaced::Added);
    assert_eq!(place(&guest, "lab-guest").await.expect("placed"), KeyPlaced::Present);
    let after = stage.lab.exec(stage.leased(0), &format!("cat {file}")).await;
    assert_eq!(after, format!("{before}{}\n{}\n", key.public_line(), key.describe().ecdsa_public_key));
    let host = console.host(&guest).await;
    assert_eq!(say(&host, Command::new(["id", "-un"])).await, "guest");

    // Through another host the same, and with an awkward shell too.
    stage.lab.exec(stage.leased(1), "usermod -s /bin/tcsh ops").await;
    stage.wall(1, 0).await;
    let behind = stage.behind(1, "ops", &guest);
    assert_eq!(place(&behind, "lab-ops").await.expect("placed"), KeyPlaced::Added);
    assert_eq!(say(&*console.host(&behind).await, Command::new(["id", "-un"])).await, "ops");

    // An sshd that takes no passwords says so.
    let none = place(&Target { user: "root".into(), ..guest.clone() }, "lab-root").await.expect_err("keys only");
    assert!(matches!(none, RemoteError::PasswordRefused { .. } | RemoteError::PasswordNotTaken { .. }), "{none}");
    let config = "/etc/ssh/sshd_config.d/00-keys.conf";
    stage
        .lab
        .exec(stage.leased(0), &format!("echo 'PasswordAuthentication no' >{config} && systemctl reload ssh"))
        .await;
    until(std::time::Duration::from_secs(10), "sshd reads its configuration", async || {
        let refused = place(&stage.target(0, "ops"), "not-it").await.expect_err("keys only");
        matches!(refused, RemoteError::PasswordNotTaken { methods, .. } if methods == "publickey")
    })
    .await;

    let left = std::fs::read_dir(console.dir.path().join("run/ctl")).expect("ctl").flatten();
    let left: Vec<String> = left.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    assert!(!left.iter().any(|name| name.starts_with('p')), "{left:?}");
}
