//! Logging in, becoming root, and their failure modes.

use super::support::*;
use quorate_domain::hosts::Elevation;
use quorate_remote::{Command, ConsoleKey, RemoteError, Target, scan_keys};
use secrecy::SecretString;
use std::os::unix::fs::PermissionsExt;
use tokio::time::Instant;

#[tokio::test]
async fn root_commands_run_as_root_for_root_and_sudo_logins() {
    let fixture = LabFixture::new(1).await;
    for (user, uid) in [("root", "0"), ("ops", "1000"), ("opspw", "1001")] {
        let host = fixture.host(0, user).await;
        assert_eq!(stdout_of(&host, Command::new(["id", "-u"])).await, uid);
        assert_eq!(stdout_of(&host, Command::new(["id", "-u"]).root()).await, "0", "{user}");
        let echoed = stdout_of(&host, Command::new(["cat"]).root().stdin("fed\n")).await;
        assert_eq!(echoed, "fed", "{user}: a password never ends up in the input");
        assert_eq!(stdout_of(&host, Command::new(["cat"]).root()).await, "", "{user}");
    }
    let leftovers = fixture.exec(0, "find /var/tmp -name 'quorate-*'").await;
    assert_eq!(leftovers, "");
}

#[tokio::test]
async fn distinguishes_sudo_failures() {
    let fixture = LabFixture::new(1).await;
    let sudo_error = async |target: Target| {
        let host = fixture.console.host(&target).await;
        assert_eq!(stdout_of(&host, Command::new(["echo", "in"])).await, "in");
        let error = host.run(Command::new(["id"]).root()).await.expect_err("no root");
        assert_eq!(host.sudo_rejected_password(), matches!(error, RemoteError::SudoPasswordWrong { .. }));
        error
    };
    let password = |user: &str, password: Option<&str>| Target {
        elevation: Elevation::SudoPassword,
        sudo_password: password.map(SecretString::from),
        ..fixture.target(0, user)
    };
    let wrong = sudo_error(password("opspw", Some("not-it"))).await;
    assert!(matches!(&wrong, RemoteError::SudoPasswordWrong { .. }), "{wrong}");
    assert!(!format!("{wrong} {wrong:?}").contains("not-it"));
    let missing = sudo_error(password("opspw", None)).await;
    assert!(matches!(missing, RemoteError::SudoPasswordMissing { .. }), "{missing}");
    let prompted = sudo_error(Target { elevation: Elevation::Sudo, ..fixture.target(0, "opspw") }).await;
    assert!(matches!(prompted, RemoteError::SudoPasswordMissing { .. }), "{prompted}");
    let guest = sudo_error(password("guest", Some("lab-guest"))).await;
    assert!(matches!(guest, RemoteError::SudoRefused { .. }), "{guest}");
    assert!(!guest.is_unreachable() && !guest.is_transient());
}

#[tokio::test]
async fn login_requires_an_authorized_key() {
    let fixture = LabFixture::new(1).await;
    let key = ConsoleKey::generate("another console").expect("key");
    let other_console = TestConsole::new(&key).await;
    let refused = other_console.login_error(&fixture.target(0, "guest")).await;
    assert!(matches!(&refused, RemoteError::AuthRefused { user, .. } if user == "guest"), "{refused}");
    let owner = fixture.host(0, "guest").await;
    let one_liner = key.describe().one_liner;
    stdout_of(&owner, Command::new(["/bin/sh", "-c", one_liner.as_str()])).await;
    let host = other_console.host(&fixture.target(0, "guest")).await;
    assert_eq!(user_name(&host).await, "guest");
}

#[tokio::test]
async fn runtime_files_are_private() {
    let (fixture, _host) = connected("root").await;
    let run = fixture.console.dir.path().join("run");
    let mode = |name: &str| run.join(name).metadata().expect(name).permissions().mode() & 0o777;
    assert_eq!((mode(""), mode("ctl"), mode("tun"), mode("agent")), (0o700, 0o700, 0o700, 0o600));
}

#[tokio::test]
async fn unreachable_host_reports_the_cause() {
    let fixture = LabFixture::new(1).await;
    let connect_error = async |target: Target| fixture.console.login_error(&target).await;
    let closed = connect_error(Target { port: 23, ..fixture.target(0, "root") }).await;
    assert!(matches!(closed, RemoteError::ConnectionRefused { .. }), "{closed}");
    let unroutable = connect_error(Target { address: "10.77.0.99".into(), ..fixture.target(0, "ops") }).await;
    assert!(matches!(unroutable, RemoteError::NoRoute { .. }), "{unroutable}");
    let name = connect_error(Target { address: "no-such-host.invalid".into(), ..fixture.target(0, "guest") }).await;
    assert!(matches!(name, RemoteError::UnknownName { .. }), "{name}");
    let untrusted = connect_error(Target { pinned: vec![], ..fixture.target(0, "opspw") }).await;
    assert!(matches!(untrusted, RemoteError::HostKeyUnknown { .. }), "{untrusted}");
}

#[tokio::test]
async fn key_scan_returns_the_host_keys() {
    let fixture = LabFixture::new(1).await;
    let keys = scan_keys(&fixture.address(0), 22, 5 * SECOND).await.expect("keys");
    assert_eq!(keys[0].algorithm, "ssh-ed25519");
    fixture.assert_host_keys(0, &keys);
    let closed = scan_keys(&fixture.address(0), 23, 5 * SECOND).await.expect_err("closed");
    assert!(matches!(closed, RemoteError::ConnectionRefused { .. }), "{closed}");
    let unroutable = scan_keys("10.77.0.98", 22, 10 * SECOND).await.expect_err("no route");
    assert!(matches!(unroutable, RemoteError::NoRoute { .. }), "{unroutable}");
    let name = scan_keys("no-such-host.invalid", 22, 10 * SECOND).await.expect_err("name");
    assert!(matches!(name, RemoteError::UnknownName { .. }), "{name}");
    let mirror = scan_keys("10.77.0.1", 8000, 3 * SECOND).await.expect_err("http");
    assert!(matches!(mirror, RemoteError::NotSsh { .. }), "{mirror}");
}

#[tokio::test]
async fn reinstalled_host_is_rejected_until_its_new_key_is_trusted() {
    let fixture = LabFixture::new(1).await;
    let old = fixture.target(0, "root");
    let pool = &fixture.console.pool;
    pool.host(&old).await.expect("trusted");
    pool.remove(&old.id).await;
    fixture.lab.wipe(fixture.lab_host(0)).await;
    fixture.lab.authorize(&fixture.key.public_key_line()).await;
    let rejected = pool.host(&old).await.err().expect("the host key is rejected");
    let RemoteError::HostKeyChanged { offered, .. } = &rejected else { panic!("{rejected}") };
    assert!(!rejected.is_transient());
    assert!(offered.iter().any(|key| key.algorithm == "ssh-ed25519"));
    // Pinning only a key of another algorithm gives the same error.
    let pinned = vec![old.pinned.iter().find(|k| k.starts_with("ecdsa")).expect("ecdsa").clone()];
    let other = pool.host(&Target { pinned, ..old.clone() }).await.err().expect("the host key is rejected");
    assert!(matches!(other, RemoteError::HostKeyChanged { .. }), "{other}");
    let trusted = Target { pinned: offered.iter().map(|key| key.public_key.clone()).collect(), ..old };
    let host = pool.host(&trusted).await.expect("trusted again");
    assert_eq!(stdout_of(&host, Command::new(["hostname"])).await, fixture.lab_host(0).name);
}

#[tokio::test]
async fn soak_power_loss_fails_the_command_and_the_host_reconnects() {
    let (fixture, host) = connected("ops").await;
    stdout_of(&host, Command::new(["true"])).await;
    let running = tokio::spawn({
        let host = host.clone();
        async move { host.run(Command::new(["sleep", "120"]).deadline(60 * SECOND)).await }
    });
    until(10 * SECOND, "sleep runs", async || {
        host.run(Command::new(["pgrep", "sleep"])).await.is_ok_and(|o| o.success())
    })
    .await;
    fixture.lab.kill(fixture.lab_host(0)).await;
    let broken = running.await.expect("join").expect_err("broken");
    assert!(matches!(broken, RemoteError::ConnectionLost { .. }), "{broken}");
    assert!(broken.is_transient());
    let off = host.run(Command::new(["true"])).await.expect_err("off");
    assert!(off.is_unreachable(), "{off}");
    fixture.lab.start(fixture.lab_host(0)).await;
    assert_eq!(stdout_of(&host, Command::new(["hostname"])).await, fixture.lab_host(0).name);
}

#[tokio::test]
async fn frozen_host_fails_at_the_deadline() {
    let (fixture, host) = connected("ops").await;
    fixture.lab.pause(fixture.lab_host(0)).await;
    let started = Instant::now();
    let timed_out = host.run(Command::new(["true"]).root().deadline(SECOND)).await.expect_err("frozen");
    assert!(matches!(timed_out, RemoteError::Deadline { .. }), "{timed_out}");
    assert!(started.elapsed() < 5 * SECOND, "{:?}", started.elapsed());
    let fresh = TestConsole::new(&fixture.key).await;
    let unreachable = fresh.login_error(&fixture.target(0, "ops")).await;
    assert!(unreachable.is_unreachable(), "{unreachable}");
    fixture.lab.resume(fixture.lab_host(0)).await;
    assert_eq!(stdout_of(&host, Command::new(["hostname"])).await, fixture.lab_host(0).name);
}

#[tokio::test]
async fn reconnects_after_a_broken_connection() {
    let (_fixture, host) = connected("root").await;
    for _ in 0..3 {
        kill_connection(&host).await;
        assert_eq!(stdout_of(&host, Command::new(["echo", "again"])).await, "again");
    }
}

#[tokio::test]
async fn dead_ssh_process_is_replaced_transparently() {
    let (fixture, host) = connected("ops").await;
    stdout_of(&host, Command::new(["true"])).await;
    for entry in std::fs::read_dir(fixture.console.dir.path().join("run/ctl")).expect("ctl") {
        std::fs::remove_file(entry.expect("entry").path().join("master")).expect("socket");
    }
    assert_eq!(stdout_of(&host, Command::new(["echo", "on"])).await, "on");
}

#[tokio::test]
async fn new_pool_closes_connections_left_by_a_previous_pool() {
    let (fixture, host) = connected("root").await;
    let run = fixture.console.dir.path().join("run");
    stdout_of(&host, Command::new(["true"])).await;
    let _second = quorate_remote::HostPool::new(&run, &fixture.key).await.expect("pool");
    assert_eq!(std::fs::read_dir(run.join("ctl")).expect("ctl").count(), 0);
}
