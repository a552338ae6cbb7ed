//! Hosts that are known by the authority that signed their key: whatever the key is, as long as the certificate holds and is for their
//! address.

use super::support::*;
use quorate_remote::{Command, RemoteError, Target, authority, revoked};
use quorate_testkit::{host_ca::HostCa, lab::Lab};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

/// `target`, known by `ca` alone.
fn certified(ca: &HostCa, target: Target) -> Target {
    Target { pinned: vec![authority(&ca.public_key())], ..target }
}

#[tokio::test]
async fn a_certificate_lets_in_whatever_the_key_is_also_behind_another_host() {
    let stage = Stage::new(2).await;
    let (ca, host) = (HostCa::new(), stage.leased(1));
    let target = certified(&ca, stage.target(1, "ops"));
    let bare = stage.console.pool.greet(&target, 10 * SECOND).await.expect_err("it has no certificate");
    assert!(matches!(bare, RemoteError::HostKeyChanged { .. }), "{bare}");
    for round in ["signed", "keyed anew"] {
        ca.certify(&stage.lab, host, &format!("db1.corp,{}", host.address), "-5m:+1h").await;
        stage.console.pool.forget(&target.id).await;
        stage.console.pool.greet(&target, 10 * SECOND).await.unwrap_or_else(|error| panic!("{round}: {error}"));
        let entered = stage.console.host(&target).await;
        assert_eq!(say(&entered, Command::new(["hostname"])).await, host.name, "{round}");
    }
    stage.wall(1, 0).await;
    stage.console.pool.forget(&target.id).await;
    let behind = certified(&ca, stage.behind(1, "ops", &stage.target(0, "ops")));
    stage.console.pool.greet(&behind, 10 * SECOND).await.expect("through the other host");
    let entered = stage.console.host(&behind).await;
    assert_eq!(say(&entered, Command::new(["hostname"])).await, host.name);
}

/// Why a host that shows a certificate is not let in.
async fn refused(stage: &Stage, target: &Target) -> RemoteError {
    let greeted = stage.console.pool.greet(target, 10 * SECOND).await.expect_err("refused");
    let entered = stage.console.pool.host(target).await.err().expect("refused");
    assert_eq!(greeted.to_string(), entered.to_string());
    entered
}

#[tokio::test]
async fn a_certificate_that_does_not_hold_says_why() {
    let stage = Stage::new(1).await;
    let (ca, lab, host): (_, &Lab, _) = (HostCa::new(), &stage.lab, stage.leased(0));
    let target = certified(&ca, stage.target(0, "ops"));
    for (names, validity, words) in [
        (host.address.as_str(), "-2h:-1h", "has expired"),
        (host.address.as_str(), "+1h:+2h", "is not valid yet"),
        ("db1.corp", "-5m:+1h", "is not valid for"),
    ] {
        ca.certify(lab, host, names, validity).await;
        let why = refused(&stage, &target).await;
        assert!(matches!(&why, RemoteError::Certificate { .. }) && why.to_string().contains(words), "{words}: {why}");
    }
    ca.certify(lab, host, &host.address, "-5m:+1h").await;
    let other = certified(&HostCa::new(), target.clone());
    assert!(refused(&stage, &other).await.key_changed(), "another authority signed it");
    let key = lab.exec(host, "cat /etc/ssh/ssh_host_ed25519_key.pub").await;
    let mut pinned = target.pinned.clone();
    pinned.push(revoked(key.trim()));
    let why = refused(&stage, &Target { pinned, ..target.clone() }).await;
    assert!(why.key_changed(), "its key is revoked: {why}");
    stage.console.pool.greet(&target, 10 * SECOND).await.expect("it holds");
}
