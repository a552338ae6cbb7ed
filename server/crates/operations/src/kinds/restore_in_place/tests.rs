use super::settings::{open_and_loopback_only_configs, to_loopback_urls};
use super::*;
use crate::kinds::install_cluster::tests::host;
use crate::plan::Lane;
use crate::plan::config::MemberConfig;
use crate::plan::config::settings::wal_dir;
use crate::shared::membership::sample;
use crate::shared::restoring::inspect::HostInspection;
use quorate_domain::clusters::{ClusterMemberRecord, Manager};
use quorate_domain::etcd::version::Version;
use quorate_domain::json_u64::JsonU64;

pub(crate) const CONF: &str = "name: 'lab1'\ndata-dir: '/var/lib/etcd'\ninitial-cluster-token: 'demo-1'\n\
                    listen-client-urls: 'http://10.77.0.11:2379,http://localhost:2379'\nlog-level: info\n";

pub(crate) fn inspection(n: u8) -> HostInspection {
    HostInspection {
        running: true,
        crash_looped: false,
        etcd_version: Some(Version::new(3, 5, 16)),
        etcdutl: "/usr/bin/etcdutl".into(),
        etcdutl_version: Some(Version::new(3, 5, 16)),
        arch: None,
        etcdutl_release: None,
        data_free_bytes: Some(8 << 30),
        staging_free_bytes: Some(8 << 30),
        owner: "etcd:etcd".into(),
        token_used: false,
        has_moved_aside_data: false,
        blocked: false,
        config: MemberConfig::from_yaml(&CONF.replace("lab1", &format!("lab{n}"))),
        config_before_loopback: None,
        wal_dir: None,
    }
}

fn plan_with(change: impl FnOnce(&mut Vec<MemberHost>, &mut LiveStatus, &mut Snapshot)) -> Plan {
    plan_with_params(|_| {}, change)
}

fn plan_with_params(
    change_params: impl FnOnce(&mut RestoreInPlaceParams),
    change: impl FnOnce(&mut Vec<MemberHost>, &mut LiveStatus, &mut Snapshot),
) -> Plan {
    let context = sample::context(3, &[]);
    let record = context.record;
    let member_host = |(n, m): (u8, &ClusterMemberRecord)| MemberHost {
        member: m.clone(),
        host: host(n),
        inspection: Ok(inspection(n)),
    };
    let mut member_hosts: Vec<MemberHost> = (1..=3u8).zip(&record.members).map(member_host).collect();
    let responding_voters = record.members.iter().map(|m| m.name.clone()).collect();
    let mut live = LiveStatus { responding_voters, revision: Some(JsonU64(1500)), observation: context.observation };
    let mut snapshot = restoring::tests::sample();
    change(&mut member_hosts, &mut live, &mut snapshot);
    let mut params = RestoreInPlaceParams {
        cluster: record.id.clone(),
        snapshot: Some(snapshot.id.clone()),
        loss: None,
        accept_older_data: false,
        bump: RevisionBump::Revisions { number: JsonU64(1_000_000) },
        snapshot_users: false,
        disable_authentication: false,
        discard_v2_keys: false,
        open_when_verified: false,
        token: "20261125-ab12cd34".into(),
    };
    change_params(&mut params);
    build_plan(&record, &params, (&snapshot, None), &live, &RestoreHistory::default(), &member_hosts, &[])
        .expect("a plan")
}

pub(crate) fn sample_plan() -> Plan {
    plan_with(|_, _, _| {})
}

#[test]
fn review_still_applies_after_the_snapshot_is_verified() {
    let (unverified, verified) = (plan_with(|_, _, snapshot| snapshot.content = None), sample_plan());
    let review = crate::engine::render::plan_view(&unverified);
    assert!(verified.is_covered_by(&review));

    assert!(!unverified.is_covered_by(&crate::engine::render::plan_view(&verified)), "a reviewed step is missing");
    assert!(!plan_with(|_, _, snapshot| snapshot.rejected_by_etcd = true).is_covered_by(&review));
    assert!(!plan_with(|_, _, snapshot| snapshot.sha256 = "ef".into()).is_covered_by(&review));
}

fn lanes<'p>(plan: &'p Plan, key: &str) -> &'p [Lane] {
    &plan.steps.iter().find(|step| step.key == key).expect("step").lanes
}

#[test]
fn restores_data_before_starting_members_and_admits_clients_after_confirmation() {
    let plan = sample_plan();
    let keys: Vec<&str> = plan.steps.iter().map(|s| s.key.as_str()).collect();
    let expected = [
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
    assert_eq!(keys, expected);
    assert!(plan.can_start(), "{:?}", plan.checks);
    assert_eq!((plan.point_of_no_return, plan.confirm.as_deref()), (Some(13), Some("demo")));
    let waits: Vec<&str> = plan.steps.iter().filter(|s| s.confirmation.is_some()).map(|s| s.key.as_str()).collect();
    assert_eq!(waits, ["open_lab1"]);
    let text = plan.warning_texts().join("\n");
    assert!(text.contains("500 revisions") && !text.contains("bump"), "{text}");
    assert!(!text.contains("Kubernetes") && !text.contains("Patroni"), "{text}");
    let text = plan.notes.join("\n");
    assert!(text.contains("bumped by 1\u{a0}000\u{a0}000 above"), "{text}");
}

fn open_when_verified(params: &mut RestoreInPlaceParams) {
    params.open_when_verified = true;
}

#[test]
fn open_when_verified_removes_only_the_confirmation() {
    let (mut waiting, plan) = (sample_plan(), plan_with_params(open_when_verified, |_, _, _| {}));
    assert!(plan.can_start() && plan.digest() != waiting.digest());
    waiting.steps.iter_mut().for_each(|step| step.confirmation = None);
    assert_eq!(plan.steps, waiting.steps);
    assert_eq!((plan.point_of_no_return, &plan.confirm), (waiting.point_of_no_return, &waiting.confirm));
    assert!(plan.warning_texts().join("\n").contains("opens to clients without a confirmation"));
    assert_eq!(crate::engine::runbook::render(&plan).matches("Press Enter").count(), 1);
}

#[test]
fn open_when_verified_needs_a_verified_snapshot() {
    let plan = plan_with_params(open_when_verified, |_, _, snapshot| snapshot.content = None);
    let verdicts = plan.checks.iter().filter(|check| check.is(CheckKind::Content)).map(|check| check.verdict);
    assert_eq!(Vec::from_iter(verdicts), [Verdict::Fail]);
}

#[test]
fn open_when_verified_keeps_the_state_of_patroni_before_the_point_of_no_return() {
    let mut plan = plan_with_params(open_when_verified, |_, _, _| {});
    let mut scope = crate::shared::patroni::sample_scope();
    scope.paused = true;
    crate::shared::patroni::restore::keep_state(&[scope], &mut plan);
    let point = plan.point_of_no_return.expect("a point of no return") as usize;
    assert_eq!((plan.steps[point - 1].key.as_str(), plan.steps[point].key.as_str()), ("patroni_state", "open_lab1"));
}

#[test]
fn rollback_blocks_etcd_startup_before_stopping_etcd_and_starts_the_old_cluster_last() {
    let plan = sample_plan();
    let undo = |key: &str| serde_json::to_string(&lanes(&plan, key)[0].undo).expect("json");
    let start = undo("start");
    assert!(start.find("quorate-hold").expect("held") < start.find("\"stop\"").expect("stopped"), "{start}");
    assert!(!undo("close").contains("\"start\"") && undo("close").contains("cp"));
    assert!(undo("hold").contains("\"start\""), "the old cluster starts again");
    assert!(undo("save").contains("members_agree"), "the rollback waits for the old cluster");
}

#[test]
fn unresponsive_cluster_is_restored_without_safety_snapshots() {
    let plan = plan_with(|member_hosts, live, _| {
        *live = LiveStatus { responding_voters: Vec::new(), revision: None, observation: Err("nobody answers".into()) };
        member_hosts.iter_mut().for_each(|member_host| member_host.inspection.as_mut().expect("found").running = false);
    });
    assert_eq!(plan.steps[0].key, "fetch");
    assert!(plan.can_start(), "{:?}", plan.checks);
    let undo = serde_json::to_string(&lanes(&plan, "hold")[0].undo).expect("json");
    assert!(!undo.contains("\"start\""), "a stopped member stays stopped: {undo}");
}

#[test]
fn restore_reopens_a_loopback_only_member_and_rollback_leaves_its_startup_blocked() {
    let closed = CONF.replace("http://10.77.0.11:2379,http://localhost:2379", "http://127.0.0.1:2379");
    let plan = plan_with(|member_hosts, _, _| {
        let inspection = member_hosts[0].inspection.as_mut().expect("found");
        (inspection.blocked, inspection.running, inspection.config_before_loopback) =
            (true, false, Some(inspection.config.clone()));
        inspection.config = MemberConfig::from_yaml(&closed);
    });
    let verdict = |check: &&Check| check.name == "held" && check.verdict == Verdict::Warn;
    assert_eq!(plan.checks.iter().filter(verdict).count(), 1, "{:?}", plan.checks);
    assert_eq!((lanes(&plan, "hold")[0].undo.len(), lanes(&plan, "hold")[1].undo.is_empty()), (0, false));
    let open = serde_json::to_string(&lanes(&plan, "open_lab1")[0].actions).expect("json");
    assert!(open.contains("http://10.77.0.11:2379,http://localhost:2379"), "{open}");
}

#[test]
fn restored_keys_are_verified_at_the_revision_that_the_restored_cluster_starts_with() {
    let content = serde_json::to_string(lanes(&sample_plan(), "content")).expect("json");
    assert_eq!(content.matches("\"revision\":\"1001000\"").count(), 3, "{content}");
    let unknown = plan_with(|_, _, snapshot| snapshot.revision = None);
    let content = serde_json::to_string(lanes(&unknown, "content")).expect("json");
    assert!(!content.contains("revision"), "the current revision is checked: {content}");
}

#[test]
fn expected_hash_is_calculated_before_the_outage_if_the_revision_is_bumped() {
    let fetch = |plan: &Plan| serde_json::to_string(lanes(plan, "fetch")).expect("json");
    let bumped = fetch(&sample_plan());
    assert!(bumped.contains("\"hash\"") && bumped.contains("\"revision\":\"1001000\""), "{bumped}");
    let not_bumped = fetch(&plan_with_params(|params| params.bump = RevisionBump::Disabled, |_, _, _| {}));
    assert!(!not_bumped.contains("\"hash\""), "{not_bumped}");
}

#[test]
fn each_control_plane_starts_as_soon_as_its_own_member_is_open() {
    use crate::plan::service::ServiceManager;
    use crate::plan::service::static_pod::{MANIFEST, StaticPod};

    let plan = plan_with(|member_hosts, _, _| {
        for layout in member_hosts.iter_mut().map(|member_host| &mut member_host.member.layout) {
            (layout.manager, layout.conf) = (Some(Manager::StaticPod), MANIFEST.into());
        }
    });
    for key in ["open_lab1", "open_lab2", "open_lab3"] {
        assert_eq!(lanes(&plan, key)[0].actions.last(), StaticPod.release_control_plane().first(), "{key}");
    }
    let waits = lanes(&plan, "control_plane");
    assert!(waits.len() == 3 && waits.iter().all(|lane| lane.actions == StaticPod.wait_for_api_server()));
}

#[test]
fn unmet_restore_preconditions_are_failed_checks() {
    let failed = |change: fn(&mut Vec<MemberHost>, &mut LiveStatus, &mut Snapshot)| -> Vec<String> {
        let plan = plan_with(change);
        plan.checks.iter().filter(|c| c.verdict == Verdict::Fail).map(|c| c.name.clone()).collect()
    };
    fn edit_second_inspection(member_hosts: &mut [MemberHost], change: fn(&mut HostInspection)) {
        change(member_hosts[1].inspection.as_mut().expect("found"));
    }
    assert_eq!(failed(|member_hosts, _, _| member_hosts[1].inspection = Err("no route".into())), ["contact"]);
    assert_eq!(
        failed(|member_hosts, _, _| edit_second_inspection(member_hosts, |f| f.data_free_bytes = Some(2 << 30))),
        ["disk"]
    );
    assert_eq!(
        failed(|member_hosts, _, _| edit_second_inspection(member_hosts, |f| f.staging_free_bytes = Some(1 << 29))),
        ["staging_disk"]
    );
    assert_eq!(
        failed(|member_hosts, _, _| edit_second_inspection(member_hosts, |f| f.etcdutl_version = None)),
        ["etcdutl"]
    );
    assert_eq!(
        failed(|member_hosts, _, _| edit_second_inspection(member_hosts, |f| f.config = MemberConfig::from_yaml(CONF))),
        ["etcd_conf"]
    );
    assert_eq!(
        failed(|member_hosts, _, _| edit_second_inspection(member_hosts, |f| f.token_used = true)),
        ["token_used"]
    );
    assert_eq!(failed(|_, _, s| s.version = Some(Version::new(3, 6, 0))), ["version"; 3]);
    assert_eq!(
        failed(|_, live, _| live.observation.as_mut().expect("an observation").list.members.truncate(2)),
        ["expected_members"]
    );
}

#[test]
fn member_listens_on_loopback_until_opened_to_clients() {
    let member = sample::context(1, &[]).record.members.remove(0);
    let configs_for = |text: &str| {
        open_and_loopback_only_configs(&member, &MemberConfig::from_yaml(text), "lab1=http://10.77.0.11:2380", "new")
    };
    let (open, closed) = configs_for(CONF).expect("a valid configuration");
    let (open, closed) = (&open.main_file().text, &closed.main_file().text);
    assert!(open.contains("initial-cluster-token: 'new'") && open.contains("initial-cluster-state: 'existing'"));
    assert!(open.contains("http://10.77.0.11:2379,http://localhost:2379"), "{open}");
    assert!(closed.contains("listen-client-urls: 'http://127.0.0.1:2379'\n"), "{closed}");
    let other_port = CONF.replace(":2379", ":2399");
    assert!(configs_for(&other_port).is_err(), "the port differs from the inventory");
    assert!(configs_for("name: other\n").is_err() && configs_for(&format!("{CONF}force-new-cluster: true\n")).is_err());
    let (discovered, _) =
        configs_for(&format!("{CONF}discovery-srv: example.net\n")).expect("discovery does not matter");
    assert_eq!((discovered.get("initial-cluster"), discovered.get("initial-cluster-token")), (None, Some("new")));
    assert_eq!(to_loopback_urls("https://[::]:1, unix://a:2,https://0.0.0.0:1"), "https://127.0.0.1:1,unix://a:2");
}

#[test]
fn distinguishes_a_separate_wal_directory_from_the_default() {
    let wal_dir_for = |dir: &str| wal_dir(&MemberConfig::from_yaml(&format!("{CONF}wal-dir: {dir}\n")));
    assert_eq!(wal_dir_for("/wal/etcd").as_deref(), Some("/wal/etcd"));
    for default in ["", "''", "/var/lib/etcd/member/wal/"] {
        assert_eq!(wal_dir_for(default), None, "{default}");
    }
}

#[test]
fn runbook_is_valid_shell_and_prompts_before_admitting_clients() {
    let script = crate::engine::runbook::render(&sample_plan());
    let check = std::process::Command::new("bash").args(["-n", "-c", &script]).status().expect("bash runs");
    assert!(check.success(), "{script}");
    let position = |text: &str| script.find(text).expect(text);
    assert!(
        position("SNAPSHOT must name") < position("quorate-hold")
            && position("Press Enter") < position("systemctl restart"),
        "{script}"
    );
}

#[test]
fn etcdutl_is_staged_before_the_outage_only_where_it_is_missing() {
    let plan = plan_with(|member_hosts, _, _| {
        member_hosts[1].inspection.as_mut().expect("inspected").etcdutl_release =
            Some(crate::plan::steps::binaries::Release {
                version: Version::new(3, 5, 16),
                arch: quorate_domain::etcd::version::Arch::Amd64,
                sha256: "ab".repeat(32),
                base_url: "http://mirror.invalid".into(),
            });
    });
    let keys: Vec<&str> = plan.steps.iter().map(|step| step.key.as_str()).collect();
    assert_eq!(keys[..4], ["save", "fetch", "etcdutl", "prepare"]);
    assert_eq!(lanes(&plan, "etcdutl").len(), 1);
    let removes = |lane: &Lane| serde_json::to_string(&lane.actions).expect("JSON").contains("/.quorate-20261125");
    assert_eq!(lanes(&plan, "note").iter().map(removes).collect::<Vec<_>>(), [false, true, false, false]);
}

#[test]
fn rollback_starts_a_member_that_was_in_a_crash_loop_even_if_systemd_gave_up() {
    let prior_state = |running, crash_looped| HostInspection { running, crash_looped, ..inspection(1) }.prior_state();
    assert_eq!(prior_state(false, true), prior_state(true, true));
    assert_eq!(prior_state(false, false), crate::plan::service::PriorState::Stopped);
}
