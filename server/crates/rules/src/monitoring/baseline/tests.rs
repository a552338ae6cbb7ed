use super::*;
use crate::hosts::firewall::Ruleset;

const DATA: &str = "/var/lib/etcd";

fn on(mount_point: &str, source: &str, uuid: &str, inner_path: &str) -> Baseline {
    let [directory, mount_point, source, uuid, inner_path] =
        [DATA, mount_point, source, uuid, inner_path].map(String::from);
    let volumes = vec![Volume { directory, mount_point, source, uuid, inner_path, created: String::new() }];
    Baseline { volumes, revision: Some(100), ..Baseline::default() }
}

fn disk() -> Baseline {
    on(DATA, "/dev/sdb", "b", "")
}

fn root() -> Baseline {
    on("/", "/dev/sda", "a", DATA)
}

fn at(revision: Option<u64>, state: Baseline) -> Baseline {
    Baseline { revision, ..state }
}

fn with_fault(from: &str, to: &str, layer: LinkLayer) -> Baseline {
    let fault = LinkFault { from: from.into(), to: to.into(), address: "db:2380".into(), layer };
    Baseline { link_faults: vec![fault], ..disk() }
}

#[test]
fn same_file_system_is_recognized_under_another_name() {
    for (before, after) in [
        (disk(), on(DATA, "/dev/nvme1n1", "b", "")),
        (disk(), on(DATA, "/dev/mapper/vg-etcd", "", "")),
        (on(DATA, "/dev/sda", "a", DATA), root()),
        (root(), on("/", "/dev/sda", "a", "/@/.snapshots/7/snapshot/var/lib/etcd")),
        (on(DATA, "tank/etcd", "", ""), on(DATA, "tank/etcd", "", "")),
    ] {
        assert_eq!(before.boot_difference(&after, true), None);
        assert_eq!(before.absent_volume(&at(None, after)), None);
    }
}

#[test]
fn other_file_system_is_named() {
    let created = |time: &str| {
        let mut state = on(DATA, "/dev/loop0", "", "");
        state.volumes[0].created = time.into();
        state
    };
    for (before, after, is_missing) in [
        (disk(), root(), Some(true)),
        (disk(), on("/var", "/dev/sdc", "c", "/lib/etcd"), Some(true)),
        (disk(), on(DATA, "/dev/sdb", "c", ""), Some(false)),
        (disk(), on(DATA, "/dev/sdb", "b", "/@old"), Some(false)),
        (on(DATA, "tank/new", "", ""), on(DATA, "tank/old", "", ""), Some(false)),
        (created("2"), created("1"), Some(false)),
        (root(), disk(), None),
    ] {
        assert!(before.boot_difference(&after, false).is_some_and(|difference| difference.is_final));
        assert_eq!(before.absent_volume(&at(None, after)).map(|change| change.is_missing), is_missing);
    }

    let cause = disk().absent_volume(&at(None, root())).unwrap().cause();
    assert!(cause.prevents_start() && cause.remedy == crate::monitoring::diagnosis::Remedy::Manual);
    assert!(cause.evidence.contains("/var/lib/etcd is not mounted") && cause.evidence.contains("/dev/sdb (UUID b)"));
}

#[test]
fn reinstalled_host_and_deliberate_move_are_not_a_missing_volume() {
    let mut other_directory = at(None, root());
    other_directory.volumes[0].directory = "/srv/etcd".into();
    let reinstalled = Baseline { installation: "new".into(), ..at(None, root()) };
    let restored_on_new_disk = at(Some(5), on(DATA, "/dev/sdc", "c", ""));
    for now in [reinstalled, other_directory, root(), restored_on_new_disk] {
        assert_eq!(disk().absent_volume(&now), None, "{now:?}");
    }

    assert!(disk().absent_volume(&at(Some(1), root())).is_some(), "etcd has started without its data");
}

#[test]
fn only_a_follower_can_catch_up_with_its_recorded_revision() {
    let is_final = |revision, leads| disk().boot_difference(&at(revision, disk()), leads).map(|found| found.is_final);
    assert_eq!(is_final(Some(99), true), Some(true));
    assert_eq!(is_final(Some(99), false), Some(false));
    assert_eq!(is_final(None, false), Some(false));
    assert_eq!(is_final(Some(101), true), None);
}

#[test]
fn only_new_link_faults_count() {
    let (inbound, outbound) = (with_fault("b", "a", LinkLayer::Filtered), with_fault("a", "b", LinkLayer::Filtered));
    let untested = with_fault("b", "a", LinkLayer::Untested("timeout".into()));
    for (before, after) in [(&disk(), &inbound), (&inbound, &outbound), (&untested, &inbound), (&disk(), &untested)] {
        assert!(before.boot_difference(after, false).is_some(), "{after:?}");
    }

    assert_eq!(inbound.boot_difference(&inbound, false), None);
    assert_eq!(disk().boot_difference(&with_fault("b", "a", LinkLayer::Data), false), None);
}

#[test]
fn lost_rule_counts_and_a_client_that_stays_away_does_not() {
    let state = |rules: &str, clients: &[&str]| Baseline {
        client_access: Ruleset::parse(rules).access(2379, clients),
        ..disk()
    };
    let rules = "policy drop; ip saddr 10.0.0.9 tcp dport 2379 accept";
    let before = state(rules, &["10.0.0.9"]);

    assert_eq!(before.boot_difference(&state(rules, &[]), false), None);
    assert!(before.boot_difference(&state("policy drop", &[]), false).unwrap().message.contains("10.0.0.9"));
}

#[test]
fn repeated_begin_renews_the_record_only_before_the_boot() {
    assert_eq!(disk().renewed(at(Some(200), root())), at(Some(200), root()));
    assert_eq!(disk().renewed(at(None, root())), root());

    let booted = Baseline { boot_id: "2".into(), ..root() };
    assert_eq!(disk().renewed(booted.clone()), disk());
    let next_lock = Baseline { operation: Some(OperationId::from_random([1; 10])), ..booted };
    assert_eq!(disk().renewed(next_lock.clone()), next_lock);
}

#[test]
fn volume_stays_lost_while_the_member_works_without_it() {
    let without = disk().followed_by(root()).followed_by(at(Some(200), root()));
    assert_eq!(without.lost_volume.as_ref().map(|change| change.mount_point.as_str()), Some(DATA));

    let mut other_directory = root();
    other_directory.volumes[0].directory = "/srv/etcd".into();
    let reinstalled = Baseline { installation: "new".into(), ..root() };
    for now in [disk(), on(DATA, "/dev/sdc", "c", ""), other_directory, reinstalled] {
        assert_eq!(without.followed_by(now.clone()), now);
        assert_eq!(disk().followed_by(now.clone()), now);
    }
}
