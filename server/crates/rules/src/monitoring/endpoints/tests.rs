use super::*;
use crate::clusters::patroni::tests::scope;
use crate::operations::clients::Traffic;
use quorate_domain::clusters::patroni::{PatroniCluster, PatroniNode};
use quorate_domain::keys::Key;

const CLIENT: &str = "10.0.0.9";
const BEFORE: [&str; 3] = ["a", "b", "c"];
const AFTER: [&str; 3] = ["a", "b", "d"];

/// A cluster with one client, which is inspected once a minute.
struct Cluster {
    endpoints: EndpointUse,
    members: [&'static str; 3],
    known: ApplicationList,
    now: Timestamp,
}

impl Cluster {
    fn after_replacement() -> Self {
        let known = ApplicationList { kubernetes: vec![Key::raw("/registry/")], ..ApplicationList::default() };
        let mut cluster = Self { endpoints: EndpointUse::default(), members: BEFORE, known, now: Timestamp(0) };
        assert!(!cluster.follow(true), "nothing is read without a change");
        Self { members: AFTER, ..cluster }
    }

    fn follow(&mut self, is_at_rest: bool) -> bool {
        self.now = self.now.plus_millis(60_000);
        let voters = self.members.iter().map(|name| (format!("{name}:2380"), (*name).to_owned()));
        self.endpoints.follow(voters.collect(), is_at_rest, self.now)
    }

    /// Returns the text of the findings after the client has had `counts` connections to the members for `minutes`.
    fn run(&mut self, minutes: usize, counts: [usize; 3]) -> String {
        let connection = ClientConnection {
            address: CLIENT.into(),
            host: String::new(),
            host_addresses: [CLIENT.to_owned()].into(),
            program: String::new(),
            traffic: Traffic::NotSampled,
        };
        let to = |(member, count): (&str, usize)| vec![(member.to_owned(), connection.clone()); count];
        let connections = Vec::from_iter(self.members.into_iter().zip(counts).flat_map(to));
        for _ in 0..minutes {
            if self.follow(true) {
                self.endpoints.judge(&connections, &self.known, self.now);
            }
        }
        Vec::from_iter(self.endpoints.findings().iter().map(|it| format!("{} {}", it.title(), it.evidence))).concat()
    }
}

#[test]
fn api_server_is_named_until_it_uses_the_new_member() {
    let mut cluster = Cluster::after_replacement();
    assert_eq!(cluster.run(3, [64, 63, 1]), "");
    let text = cluster.run(60, [64, 63, 1]);
    for part in [CLIENT, "but not d.", "--etcd-servers", "64 to a, 63 to b"] {
        assert!(text.contains(part), "{part}: {text}");
    }

    assert_eq!(cluster.run(1, [64, 63, 64]), "");
    assert!(!cluster.follow(true), "nothing is read without a finding");
}

#[test]
fn pinned_clients_and_those_that_reconnect_late_are_not_blamed() {
    for counts in [[1, 0, 0], [64, 0, 0], [0, 0, 1], [100, 1, 1]] {
        assert_eq!(Cluster::after_replacement().run(10, counts), "", "{counts:?}");
    }

    let mut cluster = Cluster::after_replacement();
    assert_eq!(cluster.run(3, [1, 1, 0]), "");
    cluster.follow(false);
    assert_eq!(cluster.run(3, [1, 1, 0]), "", "a restart of a member starts the time again");
    assert_eq!(cluster.run(10, [1, 1, 1]), "");
}

#[test]
fn host_of_patroni_is_blamed_only_for_more_connections_than_patroni_has() {
    let run = |counts| {
        let mut cluster = Cluster::after_replacement();
        let nodes = vec![PatroniNode { addresses: vec![CLIENT.into()], ..PatroniNode::default() }];
        cluster.known.patroni.push(PatroniCluster { scope: scope(10, false), nodes });
        cluster.run(10, counts)
    };
    assert_eq!(run([2, 1, 0]), "");
    let text = run([5, 3, 0]);
    assert!(text.contains("use_proxies") && !text.contains("kube-apiserver"), "{text}");
}

#[test]
fn finding_outlasts_a_console_restart_and_another_replacement_but_not_its_client() {
    let mut cluster = Cluster::after_replacement();
    cluster.run(10, [1, 1, 0]);
    cluster.endpoints = EndpointUse::resume(cluster.endpoints.findings().to_vec());
    assert!(cluster.run(1, [1, 1, 0]).contains("but not d."));

    cluster.members = ["a", "d", "e"];
    assert!(cluster.run(10, [1, 0, 0]).contains("but not d and e."));
    assert_eq!(cluster.run(1, [0, 0, 0]), "");
}

#[test]
fn dismissal_lasts_until_the_next_change_of_members() {
    let mut cluster = Cluster::after_replacement();
    assert_ne!(cluster.run(4, [1, 1, 0]), "");
    cluster.endpoints.dismiss();
    assert_eq!(cluster.run(10, [1, 1, 0]), "");

    cluster.members = ["a", "b", "e"];
    assert!(cluster.run(4, [1, 1, 0]).contains("but not e."));
}
