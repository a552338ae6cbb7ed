//! Hosts that are trusted through a CA: any host key is accepted if its certificate is valid for the host's address.

use super::support::*;
use quorate_remote::{Command, RemoteError, Target, authority, revoked};
use quorate_testkit::host_ca::HostCa;
use quorate_testkit::lab::Lab;

/// Returns `target` with `ca` as its only pinned key.
fn target_trusting_ca(ca: &HostCa, target: Target) -> Target {
    Target { pinned: vec![authority(&ca.public_key())], ..target }
}

#[tokio::test]
async fn host_signed_by_a_trusted_ca_is_accepted_after_a_key_change_and_through_a_jump_host() {
    let fixture = LabFixture::with_forwarding(2).await;
    let (ca, host) = (HostCa::new(), fixture.lab_host(1));
    let target = target_trusting_ca(&ca, fixture.target(1, "ops"));
    let uncertified = fixture.verify_host_key(&target).await.expect_err("the host has no certificate");
    assert!(matches!(uncertified, RemoteError::HostKeyChanged { .. }), "{uncertified}");
    for round in ["signed", "new host key"] {
        ca.certify(&fixture.lab, host, &format!("db1.corp,{}", host.address), "-5m:+1h").await;
        fixture.console.pool.remove(&target.id).await;
        fixture.verify_host_key(&target).await.unwrap_or_else(|error| panic!("{round}: {error}"));
        let ssh_host = fixture.console.host(&target).await;
        assert_eq!(stdout_of(&ssh_host, Command::new(["hostname"])).await, host.name, "{round}");
    }
    fixture.allow_ssh_only_from(1, 0).await;
    fixture.console.pool.remove(&target.id).await;
    let target_behind_jump = target_trusting_ca(&ca, fixture.target_via(1, "ops", &fixture.target(0, "ops")));
    fixture.verify_host_key(&target_behind_jump).await.expect("verification through the jump host");
    let ssh_host = fixture.console.host(&target_behind_jump).await;
    assert_eq!(stdout_of(&ssh_host, Command::new(["hostname"])).await, host.name);
}

/// Returns the error for a host whose certificate is rejected. Verification and login must report the same error.
async fn rejection_error(fixture: &LabFixture, target: &Target) -> RemoteError {
    let verify_error = fixture.verify_host_key(target).await.expect_err("refused");
    let login_error = fixture.console.login_error(target).await;
    assert_eq!(verify_error.to_string(), login_error.to_string());
    login_error
}

#[tokio::test]
async fn invalid_certificate_is_rejected_with_a_reason() {
    let fixture = LabFixture::new(1).await;
    let (ca, lab, host): (_, &Lab, _) = (HostCa::new(), &fixture.lab, fixture.lab_host(0));
    let target = target_trusting_ca(&ca, fixture.target(0, "ops"));
    for (names, validity, expected) in [
        (host.address.as_str(), "-2h:-1h", "has expired"),
        (host.address.as_str(), "+1h:+2h", "is not valid yet"),
        ("db1.corp", "-5m:+1h", "is not valid for"),
    ] {
        ca.certify(lab, host, names, validity).await;
        let error = rejection_error(&fixture, &target).await;
        assert!(
            matches!(&error, RemoteError::Certificate { .. }) && error.to_string().contains(expected),
            "{expected}: {error}"
        );
    }
    ca.certify(lab, host, &host.address, "-5m:+1h").await;
    let other = target_trusting_ca(&HostCa::new(), target.clone());
    assert!(rejection_error(&fixture, &other).await.is_host_key_changed(), "signed by another CA");
    let key = lab.exec(host, "cat /etc/ssh/ssh_host_ed25519_key.pub").await;
    let mut pinned = target.pinned.clone();
    pinned.push(revoked(key.trim()));
    let error = rejection_error(&fixture, &Target { pinned, ..target.clone() }).await;
    assert!(error.is_host_key_changed(), "the host key is revoked: {error}");
    fixture.verify_host_key(&target).await.expect("the certificate is valid");
}
