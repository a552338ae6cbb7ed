//! Host key trust tests that need no SSH server.

use crate::console_backups::ConsoleFixture;
use quorate_core::{Actor, act};
use quorate_domain::hosts::{HostSummary, Trust};
use quorate_domain::{Problem, Scope, fixtures};
use std::net::TcpListener;

#[tokio::test]
async fn trusting_a_host_without_offered_keys_is_rejected() {
    let fixture = ConsoleFixture::new().await;
    let silent_listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let host = HostSummary {
        address: "127.0.0.1".into(),
        port: silent_listener.local_addr().expect("an address").port(),
        trust: Trust::Waiting { offered: Vec::new() },
        ..fixtures::host()
    };
    let mut tx = fixture.store.begin().await.expect("begin");
    tx.insert_host(&host).await.expect("a host");
    tx.commit().await.expect("commit");

    let manage = fixture.console.auth.permit::<act::ManageHosts>(&Actor::cli(), Scope::Global).await.expect("permit");
    let problem = fixture.console.hosts.trust_host(&manage, &host.id, vec!["SHA256:x".into()]).await;
    let problem = Problem::from(problem.expect_err("refused"));
    let message = problem.message_for("fingerprints").expect("at the field");
    assert!(message.contains("has not offered any host keys"), "{message}");
    fixture.console.stop().await;
}
