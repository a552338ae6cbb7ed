//! What a restore in place plans, by what is found.

use super::{
    settings::{on_loopback, open_and_closed, wal_dir},
    *,
};
use crate::{config::MemberConfig, kinds::install_cluster::tests::host, membership::sample, plan::Lane};
use quorate_domain::{cluster::ClusterMemberRecord, version::Version, wide::Wide};

pub(crate) const CONF: &str = "name: 'lab1'\ndata-dir: '/var/lib/etcd'\ninitial-cluster-token: 'demo-1'\n\
                    listen-client-urls: 'http://10.77.0.11:2379,http://localhost:2379'\nlog-level: info\n";

pub(in crate::kinds) fn found(n: u8) -> Found {
    Found {
        ran: true,
        etcd: Some(Version::new(3, 5, 16)),
        etcdutl: "/usr/bin/etcdutl".into(),
        etcdutl_version: Some(Version::new(3, 5, 16)),
        free: Some(8 << 30),
        staging: Some(8 << 30),
        owner: "etcd:etcd".into(),
        used: false,
        kept: false,
        held: false,
        config: MemberConfig::of_yaml(&CONF.replace("lab1", &format!("lab{n}"))),
        config_before: None,
        wal_dir: None,
    }
}

fn plan_with(change: impl FnOnce(&mut Vec<Site>, &mut Live, &mut Snapshot)) -> Plan {
    let scene = sample::scene(3, &[]);
    let record = scene.record;
    let site = |(n, m): (u8, &ClusterMemberRecord)| Site { member: m.clone(), host: host(n), found: Ok(found(n)) };
    let mut sites: Vec<Site> = (1..=3u8).zip(&record.members).map(site).collect();
    let answering = record.members.iter().map(|m| m.name.clone()).collect();
    let mut live = Live { answering, revision: Some(Wide(1500)), confirmed: scene.seen };
    let mut snapshot = restoring::tests::sample();
    change(&mut sites, &mut live, &mut snapshot);
    let params = RestoreInPlaceParams {
        cluster: record.id.clone(),
        snapshot: snapshot.id.clone(),
        bump: Bump::Revisions { number: Wide(1_000_000) },
        token: "20261125-ab12cd34".into(),
    };
    compose(&record, &params, &snapshot, &live, &sites, &[]).expect("a plan")
}

/// Three members that answer.
pub(crate) fn sample_plan() -> Plan {
    plan_with(|_, _, _| {})
}

fn lanes<'p>(plan: &'p Plan, key: &str) -> &'p [Lane] {
    &plan.steps.iter().find(|step| step.key == key).expect("step").lanes
}

#[test]
fn nothing_starts_before_all_is_restored_and_nothing_opens_before_a_person_says_so() {
    let plan = sample_plan();
    let keys: Vec<&str> = plan.steps.iter().map(|s| s.key.as_str()).collect();
    let wanted = [
        "save",
        "fetch",
        "prepare",
        "hold",
        "stop_followers",
        "stop",
        "set_aside",
        "place",
        "close",
        "start",
        "agree",
        "content",
        "test_write",
        "open_lab1",
        "open_lab2",
        "open_lab3",
        "note",
        "verify",
    ];
    assert_eq!(keys, wanted);
    assert!(plan.startable(), "{:?}", plan.checks);
    assert_eq!((plan.point_of_no_return, plan.confirm.as_deref()), (Some(13), Some("demo")));
    let waits: Vec<&str> = plan.steps.iter().filter(|s| s.waits.is_some()).map(|s| s.key.as_str()).collect();
    assert_eq!(waits, ["open_lab1"]);
    let said = plan.warnings.join("\n");
    assert!(said.contains("500 revisions") && !said.contains("bump"), "{said}");
    let said = plan.notes.join("\n");
    assert!(said.contains("bumped by 1\u{a0}000\u{a0}000 above"), "{said}");
}

#[test]
fn the_way_back_holds_before_it_stops_and_starts_only_at_its_end() {
    let plan = sample_plan();
    let undo = |key: &str| serde_json::to_string(&lanes(&plan, key)[0].undo).expect("json");
    let start = undo("start");
    assert!(start.find("quorate-hold").expect("held") < start.find("\"stop\"").expect("stopped"), "{start}");
    assert!(!undo("close").contains("\"start\"") && undo("close").contains("cp"));
    assert!(undo("hold").contains("\"start\""), "the old cluster starts again");
    assert!(undo("save").contains("members_agree"), "and is seen to be back");
}

#[test]
fn a_cluster_that_does_not_answer_is_restored_without_snapshots_before() {
    let plan = plan_with(|sites, live, _| {
        *live = Live { answering: Vec::new(), revision: None, confirmed: Err("nobody answers".into()) };
        sites.iter_mut().for_each(|site| site.found.as_mut().expect("found").ran = false);
    });
    assert_eq!(plan.steps[0].key, "fetch");
    assert!(plan.startable(), "{:?}", plan.checks);
    let undo = serde_json::to_string(&lanes(&plan, "hold")[0].undo).expect("json");
    assert!(!undo.contains("\"start\""), "what did not run stays as it was: {undo}");
}

#[test]
fn what_was_held_stays_held_by_an_undo_and_what_was_closed_is_open_again_afterwards() {
    let closed = CONF.replace("http://10.77.0.11:2379,http://localhost:2379", "http://127.0.0.1:2379");
    let plan = plan_with(|sites, _, _| {
        let found = sites[0].found.as_mut().expect("found");
        (found.held, found.ran, found.config_before) = (true, false, Some(found.config.clone()));
        found.config = MemberConfig::of_yaml(&closed);
    });
    let verdict = |check: &&Check| check.name == "held" && check.verdict == Verdict::Warn;
    assert_eq!(plan.checks.iter().filter(verdict).count(), 1, "{:?}", plan.checks);
    assert_eq!((lanes(&plan, "hold")[0].undo.len(), lanes(&plan, "hold")[1].undo.is_empty()), (0, false));
    let open = serde_json::to_string(&lanes(&plan, "open_lab1")[0].actions).expect("json");
    assert!(open.contains("http://10.77.0.11:2379,http://localhost:2379"), "{open}");
}

#[test]
fn the_content_is_asked_for_at_the_revision_that_the_restored_data_begins_at() {
    let content = serde_json::to_string(lanes(&sample_plan(), "content")).expect("json");
    assert_eq!(content.matches("\"revision\":\"1001000\"").count(), 3, "{content}");
    let unknown = plan_with(|_, _, snapshot| snapshot.revision = None);
    let content = serde_json::to_string(lanes(&unknown, "content")).expect("json");
    assert!(!content.contains("revision"), "as it is: {content}");
}

#[test]
fn what_forbids_a_restore_is_a_failed_check() {
    let failed = |change: fn(&mut Vec<Site>, &mut Live, &mut Snapshot)| -> Vec<String> {
        let plan = plan_with(change);
        plan.checks.iter().filter(|c| c.verdict == Verdict::Fail).map(|c| c.name.clone()).collect()
    };
    fn of(sites: &mut [Site], change: fn(&mut Found)) {
        change(sites[1].found.as_mut().expect("found"));
    }
    assert_eq!(failed(|sites, _, _| sites[1].found = Err("no route".into())), ["contact"]);
    assert_eq!(failed(|sites, _, _| of(sites, |f| f.free = Some(2 << 30))), ["disk"]);
    assert_eq!(failed(|sites, _, _| of(sites, |f| f.staging = Some(1 << 29))), ["staging_disk"]);
    assert_eq!(failed(|sites, _, _| of(sites, |f| f.etcdutl_version = None)), ["etcdutl"]);
    assert_eq!(failed(|sites, _, _| of(sites, |f| f.config = MemberConfig::of_yaml(CONF))), ["etcd_conf"]);
    assert_eq!(failed(|sites, _, _| of(sites, |f| f.used = true)), ["token_used"]);
    assert_eq!(failed(|_, _, s| s.version = Some(Version::new(3, 6, 0))), ["version"; 3]);
    assert_eq!(
        failed(|_, live, _| live.confirmed.as_mut().expect("seen").list.members.truncate(2)),
        ["expected_members"]
    );
}

#[test]
fn until_it_is_open_a_member_listens_on_its_own_host_only() {
    let member = sample::scene(1, &[]).record.members.remove(0);
    let of = |text: &str| open_and_closed(&member, &MemberConfig::of_yaml(text), "lab1=http://10.77.0.11:2380", "new");
    let (open, closed) = of(CONF).expect("understood");
    let (open, closed) = (&open.main_file().text, &closed.main_file().text);
    assert!(open.contains("initial-cluster-token: 'new'") && open.contains("initial-cluster-state: 'existing'"));
    assert!(open.contains("http://10.77.0.11:2379,http://localhost:2379"), "{open}");
    assert!(closed.contains("listen-client-urls: 'http://127.0.0.1:2379'\n"), "{closed}");
    let elsewhere = CONF.replace(":2379", ":2399");
    assert!(of(&elsewhere).is_err(), "another port than the console knows");
    assert!(of("name: other\n").is_err() && of(&format!("{CONF}force-new-cluster: true\n")).is_err());
    let (discovered, _) = of(&format!("{CONF}discovery-srv: example.net\n")).expect("discovery does not matter");
    assert_eq!((discovered.get("initial-cluster"), discovered.get("initial-cluster-token")), (None, Some("new")));
    assert_eq!(on_loopback("https://[::]:1, unix://a:2,https://0.0.0.0:1"), "https://127.0.0.1:1,unix://a:2");
}

#[test]
fn a_log_with_a_disk_of_its_own_is_told_from_one_that_lies_with_the_data() {
    let of = |dir: &str| wal_dir(&MemberConfig::of_yaml(&format!("{CONF}wal-dir: {dir}\n")));
    assert_eq!(of("/wal/etcd").as_deref(), Some("/wal/etcd"));
    for usual in ["", "''", "/var/lib/etcd/member/wal/"] {
        assert_eq!(of(usual), None, "{usual}");
    }
}

#[test]
fn the_runbook_is_valid_shell_and_asks_before_it_opens() {
    let script = crate::runbook::render(&sample_plan());
    let check = std::process::Command::new("bash").args(["-n", "-c", &script]).status().expect("bash runs");
    assert!(check.success(), "{script}");
    let at = |text: &str| script.find(text).expect(text);
    assert!(at("SNAPSHOT must name") < at("quorate-hold") && at("Press Enter") < at("systemctl restart"), "{script}");
}
