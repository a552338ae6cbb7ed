//! Host key trust tests that need no SSH server.

use crate::support::{Fixture, expect_problem};
use quorate_core::act;
use quorate_domain::hosts::{Contact, HostSummary, Trust};
use quorate_domain::monitoring::findings::FindingCode;
use quorate_domain::{HostId, Timestamp, fixtures};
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

#[tokio::test]
async fn blocked_host_without_a_member_is_a_warning_if_it_has_worked_before() {
    let fixture = Fixture::without_cluster().await;
    let host = |n: u8, facts| HostSummary {
        id: HostId::from_random([n; 10]),
        name: format!("spare{n}"),
        address: format!("127.0.0.{n}"),
        trust: Trust::Changed { pinned: Vec::new(), offered: Vec::new() },
        contact: Contact::Never,
        facts,
        ..fixtures::host()
    };
    let (known, new) = (host(1, Some(fixtures::host_facts())), host(2, None));
    for host in [&known, &new] {
        fixture.commit(async |tx| tx.insert_host(host).await).await;
    }

    let monitoring = &fixture.console.monitoring;
    let reported = async || -> Vec<String> {
        monitoring.refresh().await.unwrap();
        let findings = monitoring.findings(&fixture.global_permit().await);
        let logins = findings.iter().filter(|status| status.finding.code == FindingCode::HostLoginFailed);
        logins.map(|status| status.finding.title()).collect()
    };
    monitoring.check_unused_hosts().await.unwrap();
    assert_eq!(reported().await, ["Login to host failed: spare1"]);

    fixture.commit(async |tx| tx.set_host_contact(&known.id, &Contact::Ok { at: Timestamp(1) }).await).await;
    assert!(reported().await.is_empty());
    fixture.console.stop().await;
}
