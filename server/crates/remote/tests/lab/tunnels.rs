//! Tunnels are private, survive reconnects, and report errors at their remote end.

use super::support::*;
use std::os::unix::fs::PermissionsExt;

#[tokio::test]
async fn a_tunnel_is_private_and_survives_a_broken_connection() {
    assert_private_and_survives(LabFixture::new(1).await).await;
    assert_private_and_survives(LabFixture::with_forwarding(1).await).await;
}

async fn assert_private_and_survives(fixture: LabFixture) {
    let host = fixture.host(0, "root").await;
    let path = host.tunnel("127.0.0.1", 22).await.expect("tunnel");
    assert_eq!(path.metadata().expect("socket").permissions().mode() & 0o777, 0o600);
    assert!(path.starts_with(fixture.console.dir.path()));
    assert_eq!(host.tunnel("127.0.0.1", 22).await.expect("tunnel"), path);
    assert_ne!(host.tunnel("127.0.0.1", 2379).await.expect("tunnel"), path);
    for _ in 0..3 {
        assert_eq!(read_banner(&path).await, "SSH-2.0");
        kill_connection(&host).await;
    }
    assert_eq!(read_banner(&path).await, "SSH-2.0");
    assert_eq!(host.tunnel_problem("127.0.0.1", 22), None);
    fixture.console.pool.remove(host.id()).await;
    assert!(!path.exists());
}

#[tokio::test]
async fn closed_remote_port_closes_the_connection_and_reports_the_error() {
    let (_fixture, host) = connected("ops").await;
    let path = host.tunnel("127.0.0.1", 9).await.expect("tunnel");
    assert_eq!(read_banner(&path).await, "");
    until(5 * SECOND, "the tunnel error is reported", async || host.tunnel_problem("127.0.0.1", 9).is_some()).await;
    let problem = host.tunnel_problem("127.0.0.1", 9).expect("problem");
    assert!(problem.contains("Connection refused"), "{problem}");
}

#[tokio::test]
async fn domain_login_runs_commands_and_tunnels_with_two_sessions() {
    let fixture = LabFixture::new(1).await;
    let setup = "sed -i 's/^ops\\b/jo.doe@corp.example/' /etc/passwd /etc/shadow /etc/sudoers.d/lab
        echo 'MaxSessions 2' >/etc/ssh/sshd_config.d/limit.conf; systemctl restart ssh";
    fixture.exec(0, setup).await;
    let target: quorate_domain::names::SshTarget =
        quorate_domain::names::SshTarget::parse("jo.doe@corp.example@db1").expect("target");
    let host = fixture.host(0, &target.user).await;
    assert_eq!(user_name(&host).await, "jo.doe@corp.example");

    let (path, mut open) = (host.tunnel("127.0.0.1", 22).await.expect("tunnel"), Vec::new());
    for _ in 0..3 {
        let mut stream = tokio::net::UnixStream::connect(&path).await.expect("connect");
        assert_eq!(tokio::io::AsyncReadExt::read_u8(&mut stream).await.expect("banner"), b'S');
        open.push(stream);
    }

    let commands = (0..12).map(|_| stdout_of(&host, sh("sleep 0.1; printf %s $(id -u)").root()));
    assert_eq!(futures::future::join_all(commands).await, ["0"; 12]);
    let logins = fixture.exec(0, "ss -Htn state established 'sport = :22 and not dst 127.0.0.1' | wc -l").await;
    assert_eq!(logins.trim(), "3", "one connection for the commands, and two for the relays");
}

#[tokio::test]
async fn refused_sessions_are_not_errors_of_a_tunnel() {
    let fixture = LabFixture::with_forwarding(1).await;
    // Like etcd with TLS, the service closes the connection without a response.
    let setup = "echo 'MaxSessions 2' >/etc/ssh/sshd_config.d/limit.conf; systemctl restart ssh
        systemd-run systemd-socket-activate --listen 2379 --accept sleep 0.7
        until ss -Hltn | grep -q :2379; do sleep 0.1; done";
    fixture.exec(0, setup).await;
    let host = fixture.host(0, "ops").await;

    let commands = futures::future::join_all((0..4).map(|_| stdout_of(&host, sh("sleep 1"))));
    let (probe, _) = tokio::join!(host.probe_tunnel("127.0.0.1", 2379), commands);
    probe.expect("the tunnel works");
}
