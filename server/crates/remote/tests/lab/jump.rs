//! Hosts behind jump hosts. They are reached only through their jump hosts, each host's own key is verified, and errors
//! name the host that failed.

use super::support::*;
use quorate_remote::{Command, ConsoleKey, Host, PutFile, RemoteError, Target};
use std::sync::Arc;

/// Returns the connection's source address, as the host sees it.
async fn source_address(host: &Host) -> String {
    let line = stdout_of(host, Command::new(["sh", "-c", "echo $SSH_CONNECTION"])).await;
    line.split(' ').next().unwrap_or_default().to_owned()
}

#[tokio::test]
async fn host_behind_two_jump_hosts_is_reached_only_through_both() {
    let fixture = LabFixture::with_forwarding(3).await;
    fixture.allow_ssh_only_from(1, 0).await;
    fixture.allow_ssh_only_from(2, 1).await;
    let direct = fixture.console.login_error(&fixture.target(2, "ops")).await;
    assert!(matches!(direct, RemoteError::ConnectionRefused { .. }), "{direct}");

    let outer = fixture.target(0, "guest");
    let inner = fixture.target_via(1, "ops", &outer);
    let target = fixture.target_via(2, "ops", &inner);
    let keys = fixture.console.pool.scan_host_keys(&target, 10 * SECOND).await.expect("keys");
    assert!(keys[0].public_key.starts_with("ssh-ed25519 "), "{keys:?}");
    fixture.assert_host_keys(2, &keys);

    let host = fixture.console.host(&target).await;
    assert_eq!(source_address(&host).await, fixture.address(1));
    assert_eq!(source_address(&*fixture.console.host(&inner).await).await, fixture.address(0));
    assert_eq!(stdout_of(&host, Command::new(["id", "-u"]).root()).await, "0");

    let content = random_bytes(7, 2 << 20);
    let put = PutFile { path: "/root/there", owner: "root", group: "root", mode: 0o600, content: &content };
    host.put_file(&put).await.expect("put");
    let read_back = host.read_file(put.path, 4 << 20, true).await.expect("read").expect("the path exists");
    assert!(read_back.bytes == content, "the file round-trips through the jump hosts");

    let tunnel = host.tunnel("127.0.0.1", 22).await.expect("tunnel");
    for hop in [&host, &fixture.console.host(&inner).await, &fixture.console.host(&outer).await] {
        assert_eq!(read_banner(&tunnel).await, "SSH-2.0");
        kill_ssh_connections(&fixture, hop).await;
        assert_eq!(
            stdout_of(&host, Command::new(["echo", "again"])).await,
            "again",
            "after the connection to {} was killed",
            hop.name()
        );
    }
    assert_eq!(read_banner(&tunnel).await, "SSH-2.0", "the tunnel keeps its socket path");
}

/// Kills all SSH connections of a host, as a network restart would.
async fn kill_ssh_connections(fixture: &LabFixture, host: &Host) {
    let lab_host = fixture.lab.hosts().iter().find(|lab_host| lab_host.name == host.name()).expect("leased");
    fixture.lab.exec(lab_host, "pkill -KILL -f '^sshd: [a-z]+( |@|$)' || true").await;
}

#[tokio::test]
async fn errors_identify_whether_the_jump_host_or_the_destination_failed() {
    let fixture = LabFixture::with_forwarding(2).await;
    let connect_error = async |target: Target| fixture.console.login_error(&target).await;
    let jump = fixture.target(0, "guest");
    let (jump_name, target_name) = (fixture.lab_host(0).name.clone(), fixture.lab_host(1).name.clone());

    // The jump host fails: a changed host key, an unreachable address, an unauthorized login.
    let wrong_pin = Target { pinned: fixture.target(1, "ops").pinned, ..jump.clone() };
    let changed = connect_error(fixture.target_via(1, "ops", &wrong_pin)).await;
    let RemoteError::Jump { host, jump: failed_jump, cause } = &changed else { panic!("{changed}") };
    assert_eq!((host, failed_jump), (&target_name, &jump_name));
    assert!(matches!(&**cause, RemoteError::HostKeyChanged { host, .. } if *host == jump_name), "{cause}");
    assert!(changed.is_host_key_changed() && changed.is_unreachable() && !changed.is_transient());
    let unreachable =
        connect_error(fixture.target_via(1, "ops", &Target { address: "10.77.0.99".into(), ..jump.clone() })).await;
    assert!(
        matches!(&unreachable, RemoteError::Jump { cause, .. } if cause.is_unreachable()) && unreachable.is_transient(),
        "{unreachable}"
    );
    let other_console = TestConsole::new(&ConsoleKey::generate("another console").expect("key")).await;
    let refused = other_console.login_error(&fixture.target_via(1, "ops", &jump)).await;
    assert!(
        matches!(&refused, RemoteError::Jump { cause, .. } if matches!(**cause, RemoteError::AuthRefused { .. })),
        "{refused}"
    );

    // The target host fails, and the jump host reports the error.
    let target_behind_jump = || fixture.target_via(1, "ops", &jump);
    let closed = connect_error(Target { port: 23, ..target_behind_jump() }).await;
    assert!(matches!(&closed, RemoteError::ConnectionRefused { host, .. } if *host == target_name), "{closed}");
    assert!(closed.to_string().contains(&format!(":23 (through {jump_name})")), "{closed}");
    let unroutable = connect_error(Target { address: "10.77.0.99".into(), ..target_behind_jump() }).await;
    assert!(matches!(unroutable, RemoteError::NoRoute { .. }), "{unroutable}");
    let name = connect_error(Target { address: "no-such-host.invalid".into(), ..target_behind_jump() }).await;
    assert!(matches!(&name, RemoteError::UnknownName { resolved_on, .. } if *resolved_on == jump_name), "{name}");
    let scan_error = fixture
        .console
        .pool
        .scan_host_keys(&Target { port: 23, ..target_behind_jump() }, 10 * SECOND)
        .await
        .expect_err("closed");
    assert!(matches!(scan_error, RemoteError::ConnectionRefused { .. }), "{scan_error}");
    let other = connect_error(Target { pinned: jump.pinned.clone(), ..target_behind_jump() }).await;
    let RemoteError::HostKeyChanged { host, offered } = &other else { panic!("{other}") };
    assert_eq!(*host, target_name);
    fixture.assert_host_keys(1, offered);

    // A jump host that does not allow forwarding.
    let config = "/etc/ssh/sshd_config.d/00-closed.conf";
    let disable_forwarding_script = format!("echo 'AllowTcpForwarding no' >{config} && systemctl reload ssh");
    fixture.exec(0, &disable_forwarding_script).await;
    fixture.console.pool.remove(&jump.id).await;
    let message = wait_for_error(&fixture, target_behind_jump(), "AllowTcpForwarding").await;
    assert!(message.contains(&format!("{jump_name}: cannot open a tunnel to {}:22", fixture.address(1))), "{message}");
}

/// Retries until the login error contains `expected`, because sshd reloads its configuration asynchronously.
async fn wait_for_error(fixture: &LabFixture, target: Target, expected: &str) -> String {
    let mut message = String::new();
    until(10 * SECOND, expected, async || {
        fixture.console.pool.remove(&target.via.as_ref().expect("a jump host").id).await;
        message = fixture.console.pool.host(&target).await.err().map(|error| error.to_string()).unwrap_or_default();
        message.contains(expected)
    })
    .await;
    message
}

#[tokio::test]
async fn hosts_share_one_jump_host_connection_and_disconnect_when_the_jump_host_is_removed() {
    let fixture = LabFixture::with_forwarding(2).await;
    let jump = fixture.target(0, "guest");
    let logins = ["root", "ops", "guest"];
    let hosts = connect_all_behind(&fixture, &logins, &jump).await;
    for (host, login) in hosts.iter().zip(logins) {
        assert_eq!(stdout_of(host, Command::new(["id", "-un"])).await, login);
    }
    let count_connections_script = "pgrep -fc '^sshd: guest .priv.' || true";
    let connections = fixture.exec(0, count_connections_script).await;
    assert_eq!(connections.trim(), "1", "all hosts share one jump connection");

    let tunnel = hosts[1].tunnel("127.0.0.1", 22).await.expect("tunnel");
    fixture.console.pool.remove(&jump.id).await;
    assert!(!tunnel.exists(), "removing a jump host closes its tunnels");
    let ctl = fixture.console.dir.path().join("run/ctl");
    until(10 * SECOND, "all connections are closed", async || {
        std::fs::read_dir(&ctl).expect("ctl").flatten().all(|entry| !entry.path().join("master").exists())
    })
    .await;
}

async fn connect_all_behind(fixture: &LabFixture, logins: &[&str], jump: &Target) -> Vec<Arc<Host>> {
    let targets: Vec<Target> = logins.iter().map(|login| fixture.target_via(1, login, jump)).collect();
    futures::future::join_all(targets.iter().map(|target| fixture.console.host(target))).await
}
