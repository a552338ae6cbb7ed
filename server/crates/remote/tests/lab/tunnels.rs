//! Tunnels are private, survive reconnects, and report errors at their remote end.

use super::support::*;
use std::os::unix::fs::PermissionsExt;

#[tokio::test]
async fn a_tunnel_is_private_and_survives_a_broken_connection() {
    let (fixture, host) = connected("root").await;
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
