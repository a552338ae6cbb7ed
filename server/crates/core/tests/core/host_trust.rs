//! Trusting host keys, where that needs no SSH server.

use crate::console_backups::Desk;
use quorate_core::{Actor, act};
use quorate_domain::{
    Problem, Scope, fixtures,
    host::{HostSummary, Trust},
};
use std::net::TcpListener;

#[tokio::test]
async fn trusting_a_host_that_has_offered_no_host_keys_says_so() {
    let desk = Desk::raise().await;
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let host = HostSummary {
        address: "127.0.0.1".into(),
        port: silent.local_addr().expect("an address").port(),
        trust: Trust::Waiting { offered: Vec::new() },
        ..fixtures::host()
    };
    let mut tx = desk.store.begin().await.expect("begin");
    tx.insert_host(&host).await.expect("a host");
    tx.commit().await.expect("commit");

    let manage = desk.console.auth.permit::<act::ManageHosts>(&Actor::cli(), Scope::Global).await.expect("permit");
    let refused = desk.console.hosts.trust_host(&manage, &host.id, vec!["SHA256:x".into()]).await;
    let refused = Problem::from(refused.expect_err("refused"));
    let told = refused.message_for("fingerprints").expect("at the field");
    assert!(told.contains("has not offered any host keys"), "{told}");
    desk.console.stop().await;
}
