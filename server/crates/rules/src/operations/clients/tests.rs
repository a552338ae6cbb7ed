use super::Traffic::{Idle, NotSampled, Plain, PlainPatroni, Tls};
use super::*;
use crate::clusters::patroni::tests::scope;
use quorate_domain::Timestamp;
use quorate_domain::auth::private::NamesKeys;
use quorate_domain::etcd::auth::{EtcdUser, ROOT};
use quorate_domain::operations::clients::ClientStatus::{Moved, NotMoved, Unknown};
use quorate_domain::operations::clients::ClientSurvey;

const CHECKED_AT: Timestamp = Timestamp(100);

fn from(address: &str, traffic: &[Traffic]) -> Vec<ClientConnection> {
    let connection = |traffic: &Traffic| ClientConnection {
        address: address.into(),
        host: String::new(),
        host_addresses: [address.to_owned()].into(),
        program: String::new(),
        traffic: *traffic,
    };
    traffic.iter().map(connection).collect()
}

/// A cluster with the node pg1 at `db1`.
fn patroni() -> [PatroniCluster; 1] {
    let node = PatroniNode { name: "pg1".into(), addresses: vec!["DB1".into()], ..PatroniNode::default() };
    [PatroniCluster { scope: scope(10, false), nodes: vec![node] }]
}

fn with_patroni(connections: &[ClientConnection], has_restarted: Option<bool>) -> Vec<SurveyedClient> {
    before_closing_http(connections, &patroni(), |_| has_restarted)
}

fn statuses(clients: &[SurveyedClient]) -> Vec<(&str, ClientStatus)> {
    clients.iter().map(|client| (client.name.as_str(), client.status)).collect()
}

#[test]
fn client_has_moved_only_if_all_its_connections_show_tls() {
    for (traffic, expected) in [
        (&[Tls, Tls][..], Moved),
        (&[Tls, Plain], NotMoved),
        (&[Idle, Plain], NotMoved),
        (&[Tls, Idle], Unknown),
        (&[Idle], Unknown),
        (&[Tls, NotSampled], Unknown),
    ] {
        let clients = before_closing_http(&from("app", traffic), &[], |_| None);
        assert_eq!(statuses(&clients), [("app", expected)], "{traffic:?}");
    }
}

#[test]
fn patroni_node_passes_only_with_a_visible_restart_or_with_tls_traffic() {
    for (address, traffic, before, after) in [
        ("db1", &[PlainPatroni, Idle][..], NotMoved, Unknown),
        ("db1", &[PlainPatroni, Tls], NotMoved, Unknown),
        ("db1", &[NotSampled], NotMoved, Unknown),
        ("db1", &[Tls], Moved, Moved),
        ("nat", &[PlainPatroni], NotMoved, Unknown),
        ("proxy", &[Tls], NotMoved, Unknown),
    ] {
        for (has_restarted, expected) in [(None, before), (Some(false), before), (Some(true), after)] {
            let clients = with_patroni(&from(address, traffic), has_restarted);
            let (node, others): (Vec<_>, Vec<_>) = clients.iter().partition(|client| client.patroni_node.is_some());
            assert_eq!(node[0].status, expected, "{address} {traffic:?} {has_restarted:?}");
            assert!(others.iter().all(|client| client.status != NotMoved), "{others:?}");
        }
    }
}

#[test]
fn plain_patroni_traffic_that_no_known_node_explains_has_not_moved() {
    let stranger = from("db9", &[PlainPatroni]);
    assert_eq!(statuses(&before_closing_http(&stranger, &[], |_| None)), [("patroni on db9", NotMoved)]);

    let clients = with_patroni(&[stranger, from("db1", &[PlainPatroni])].concat(), Some(true));
    assert_eq!(statuses(&clients), [("patroni on db9", NotMoved), ("Patroni node pg1 of pg", Unknown)]);
}

#[test]
fn plain_client_beside_a_restarted_patroni_fails_the_check_by_name() {
    let survey = |traffic: &[Traffic]| ClientSurvey {
        clients: with_patroni(&from("db1", traffic), Some(true)),
        gaps: Vec::new(),
        patroni: Vec::new(),
        checked_at: CHECKED_AT,
    };
    assert_eq!(survey(&[PlainPatroni]).check(), None);

    let survey = survey(&[PlainPatroni, Plain]);
    assert_eq!(statuses(&survey.clients), [("db1", NotMoved), ("Patroni node pg1 of pg", Unknown)]);
    let check = survey.check().expect("a failure");
    assert!(check.message.ends_with(": db1") && check.advice.ends_with("(accept=plain_http_clients)"), "{check:?}");
}

#[test]
fn client_is_known_to_lack_a_login_only_if_no_user_would_give_it_access() {
    let connections = [from("db1", &[NotSampled]), from("app", &[NotSampled])].concat();
    let judged = |user: &str, role: &str| {
        let users = vec![EtcdUser { name: user.into(), roles: vec![role.into()] }];
        let auth = EtcdAuth { users, console_user: Some("quorate".into()), ..EtcdAuth::default() };
        let clients = before_authentication(&connections, &patroni(), &auth);
        ["db1", "app"].map(|address| clients.iter().find(|client| client.address == address).expect("a client").status)
    };
    assert_eq!(judged("quorate", ROOT), [NotMoved, NotMoved]);
    assert_eq!(judged("billing", "billing"), [NotMoved, Unknown]);
    assert_eq!(judged(ROOT, ROOT), [Unknown, Unknown]);

    let mut on_v2 = patroni();
    on_v2[0].scope.uses_v2_api = true;
    assert_eq!(before_authentication(&[], &on_v2, &EtcdAuth::default())[0].status, Moved);
}

#[test]
fn unidentified_connection_from_a_patroni_host_is_not_attributed_to_patroni_alone() {
    let name = |connections: &[ClientConnection]| with_patroni(connections, Some(true)).remove(0).name;
    for traffic in [Idle, NotSampled, Tls] {
        let mut connections = from("db1", &[PlainPatroni, traffic]);
        assert_eq!(name(&connections), "Patroni node pg1 of pg and any other program on db1");
        connections[1].program = "patroni".into();
        assert_eq!(name(&connections), "Patroni node pg1 of pg");
    }
}

#[test]
fn nodes_of_a_hidden_patroni_cluster_stay_in_the_survey_without_their_names() {
    let clients = with_patroni(&from("10.0.0.9", &[Plain]), Some(true));
    let mut survey = ClientSurvey { clients, gaps: Vec::new(), patroni: patroni().into(), checked_at: CHECKED_AT };
    let original = survey.clone();
    survey.hide_names(&|_| true);
    assert_eq!(survey, original);

    survey.hide_names(&|_| false);
    assert_eq!(statuses(&survey.clients), [("10.0.0.9", NotMoved), ("Patroni node <hidden>", Unknown)]);
    assert!(!format!("{survey:?}").contains("pg1"), "{survey:?}");
}
