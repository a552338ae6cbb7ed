//! Host key trust tests that need no SSH server.

use crate::support::{Fixture, expect_problem};
use quorate_core::act;
use quorate_domain::fixtures;
use quorate_domain::hosts::{HostSummary, Trust};
use std::net::TcpListener;

#[tokio::test]
async fn trusting_a_host_without_offered_keys_is_rejected() {
    let fixture = Fixture::without_cluster().await;
    let silent_listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let host = HostSummary {
        address: "127.0.0.1".into(),
        port: silent_listener.local_addr().unwrap().port(),
        trust: Trust::Waiting { offered: Vec::new() },
        ..fixtures::host()
    };
    fixture.commit(async |tx| tx.insert_host(&host).await).await;

    let manage = fixture.global_permit::<act::ManageHosts>().await;
    let problem = fixture.console.hosts.trust_host(&manage, &host.id, vec!["SHA256:x".into()]).await;
    let problem = expect_problem(problem);
    let message = problem.message_for("fingerprints").unwrap();
    assert!(message.contains("has not offered any host keys"), "{message}");
    fixture.console.stop().await;
}
