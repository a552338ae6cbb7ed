//! Each operation kind that changes a host loses power twice: at a step that `SEED` selects, and right after its end.

use super::number_from_env;
use crate::lab::cluster::LabCluster;
use crate::lab::{LabEnv, TIMEOUT};
use quorate_domain::operations::OperationKind::{self, *};
use quorate_testkit::app::text;
use quorate_testkit::etcd::{ETCD_3_5, ETCD_3_6, link_etcd_binaries};
use quorate_testkit::http::http_client;
use quorate_testkit::json::{ReplyExt, ValueExt};
use quorate_testkit::lab::LabHost;
use quorate_testkit::until::until_some;
use rand::SeedableRng;
use rand::rngs::StdRng;
use serde_json::{Value, json};

const MEMBERSHIP: &[OperationKind] =
    &[InstallCluster, RemoveMember, AddMember, ReplaceMember, ShrinkCluster, UninstallCluster, RestoreNew, CleanUp];
const CONFIGURATION: &[OperationKind] = &[
    InstallCluster,
    EditSettings,
    RollingRestart,
    RebootHosts,
    RepairDrift,
    StartMembers,
    UpdateMemberUrls,
    RotateSshKey,
];
const REVERT: &[OperationKind] = &[InstallCluster, RevertChange];
const RELEASES: &[OperationKind] = &[InstallCluster, UpgradeCluster, DowngradeCluster];
const MOVES: &[OperationKind] =
    &[InstallCluster, ShrinkCluster, MoveMembers, MoveData, RestoreInPlace, ReturnFromRestore];
const TLS: &[OperationKind] = &[InstallCluster, EnableTls, RenewCertificates, RotateCa];
const RECOVERY: &[OperationKind] =
    &[InstallCluster, RestoreInPlace, ReturnFromRestore, RepairCorruption, RescueCluster, FinishRemoval];
/// With authentication, so each restore raises the Raft index.
const LOGINS: &[OperationKind] =
    &[InstallCluster, RestoreInPlace, UninstallCluster, RestoreNew, UpgradeCluster, RescueCluster];

/// These kinds change only etcd's data or the console's.
const NO_HOST_CHANGES: &[OperationKind] = &[
    AdoptCluster,
    Compact,
    CopyKeys,
    Defragment,
    DeleteKeys,
    ImportKeys,
    MaintainHost,
    MoveLeader,
    PromoteMember,
    ReclaimSpace,
    SetAuthentication,
    UndoChanges,
];

struct Scenario {
    cluster: LabCluster,
    random: StdRng,
    /// The hosts that have power.
    hosts: Vec<LabHost>,
    voters: usize,
    snapshot: Value,
    raised_index: u64,
}

impl Scenario {
    async fn run(kinds: &[OperationKind]) -> Self {
        let env = LabEnv::with_volatile_disks(3).await;
        link_etcd_binaries(env.app.data_dir(), ETCD_3_5);
        let mut scenario = Self {
            random: StdRng::seed_from_u64(number_from_env("SEED", 1) * 100 + kinds[kinds.len() - 1] as u64),
            hosts: env.lab.hosts().to_vec(),
            cluster: LabCluster { env, id: String::new() },
            voters: 3,
            snapshot: Value::Null,
            raised_index: 0,
        };

        for &kind in kinds {
            eprintln!("{}", kind.name());
            let operation = scenario.start(kind).await;
            scenario.finish_with_power_cuts(&operation).await;
            scenario.verify(kind).await;

            if kinds == LOGINS {
                scenario.follow_logins(kind).await;
            }
            if kind == CleanUp {
                assert_eq!(scenario.cluster.exec(2, "ls /var/lib/etcd").await, "member\n");
            }

            // No other kind deletes member data.
            if [UninstallCluster, RestoreInPlace, RescueCluster, FinishRemoval, RemoveMember, MoveData].contains(&kind)
            {
                let last = scenario.hosts.len() - 1;
                let directory = if kinds == MOVES && kind != MoveData { "/srv/etcd" } else { "/var/lib/etcd" };
                scenario.cluster.exec(last, &format!("grep -qar original {directory}/aside-*/member")).await;
            }
        }
        scenario
    }

    /// Creates the situation that `kind` is for, and starts the operation.
    async fn start(&mut self, kind: OperationKind) -> String {
        let cluster = &self.cluster;
        let env = &cluster.env;
        let install = env.install_params_with(&json!({"version": ETCD_3_5}));
        let last_member = async || cluster.member_id(cluster.host(2)).await;
        let damage = async |script: &str| cluster.exec(2, &format!("set -e; {script}; sync -f /")).await;

        let mut params = cluster.params();
        match kind {
            InstallCluster => params = install,
            RestoreNew => params = json!({"snapshot": self.snapshot, "purpose": "copy", "install": install}),
            RestoreInPlace => params["snapshot"] = self.snapshot.clone(),
            AddMember => params = cluster.add_member_params(2),
            RemoveMember => params["member"] = json!(last_member().await),
            ShrinkCluster => params["voters"] = json!(1),
            MoveData => params["data_dir"] = json!("/srv/etcd"),
            MoveMembers => {
                // The cluster has shrunk to its leader, which can be on any host.
                if cluster.leader_index().await == 2 {
                    cluster.run_and_proceed(kind.name(), cluster.add_member_params(0)).await;
                }
                params = cluster.add_member_params(2);
            }
            EditSettings => params["settings"] = json!({"quota": "4294967296"}),
            UpgradeCluster => params["version"] = json!(ETCD_3_6),
            DowngradeCluster => params["version"] = json!(ETCD_3_5),
            RotateSshKey => params = json!({}),
            CleanUp => {
                let found = env.app.get("/leftovers").await;
                params["items"] = found["items"].items().map(|item| item["id"].clone()).collect();
            }
            UpdateMemberUrls => {
                params["member"] = json!(last_member().await);
                params["peer_url"] = json!(format!("http://{}:2390", cluster.host(2).address));
            }
            RepairDrift => {
                drop(damage("chown root: /etc/etcd/etcd.conf; rm /etc/systemd/system/etcd.service.d/*").await)
            }
            RevertChange => {
                cluster.prove_files().await;
                let limit = r"printf '[Service]\nLimitNOFILE=4096\n' >/etc/systemd/system/etcd.service.d/limit.conf";
                cluster.exec(1, &format!("{limit}; systemctl daemon-reload; systemctl restart etcd; sync -f /")).await;
                damage("echo 'not: [yaml' >>/etc/etcd/etcd.conf; systemctl stop etcd").await;
                cluster.wait_for_voters(2, 3).await;
                params["members"] = json!([cluster.host(1).name, cluster.host(2).name]);
            }
            StartMembers => {
                damage("systemctl stop etcd").await;
                cluster.wait_for_voters(2, 3).await;
            }
            ReplaceMember => {
                params = cluster.replace_member_params(&last_member().await, 2);
                damage("systemctl stop etcd; yes | head -c 65536 >/var/lib/etcd/member/snap/db").await;
                cluster.wait_for_voters(2, 3).await;
            }
            RepairCorruption => {
                let tamper = "LC_ALL=C sed -i s/original/tampered/g /var/lib/etcd/member/snap/db";
                damage(&format!("systemctl stop etcd; {tamper}; systemctl start etcd")).await;
                cluster.wait_healthy(3).await;
            }
            RescueCluster => {
                for host in self.hosts.split_off(1) {
                    env.lab.kill(&host).await;
                }
                params["unfenced"] = json!(env.host_ids[1..]);
            }
            // The console starts this operation itself, to fence a host that returns after a quorum recovery.
            FinishRemoval => {
                self.hosts.push(cluster.host(1).clone());
                env.lab.start(cluster.host(1)).await;
                return until_some(TIMEOUT, "fencing starts", async || {
                    let operations = env.app.get("/operations").await;
                    operations
                        .items()
                        .find(|operation| operation["kind"] == kind.name())
                        .map(|found| text(&found["id"]))
                })
                .await;
            }
            _ => {}
        }
        env.app.start_operation(kind.name(), params).await
    }

    async fn finish_with_power_cuts(&mut self, operation: &str) {
        let env = &mut self.cluster.env;
        let detail = env.app.get(&format!("/operations/{operation}")).await;
        // A random step would rarely be this one, which changes files in place.
        let raise = detail["plan"]["steps"].items().position(|step| step["key"] == "raise_index");
        match raise {
            Some(step) => env.wait_for_moment_in_step(operation, step, &mut self.random).await,
            None => env.wait_for_random_moment(operation, &mut self.random).await,
        }
        env.cut_power(&self.hosts).await;
        env.app.launch().await;

        while env.app.wait_until_paused_or_ended(operation, 2 * TIMEOUT).await["summary"]["state"] == "waiting" {
            env.app.apply_action(operation, "proceed").await;
        }
        env.app.wait_and_assert_state(operation, "done").await;
        env.assert_power_cut_loses_nothing(&self.hosts).await;
    }

    /// Enables authentication after the installation, and asserts that each restore has raised the Raft index.
    async fn follow_logins(&mut self, kind: OperationKind) {
        if kind == InstallCluster {
            self.cluster.run("set_authentication", self.cluster.auth_params(true)).await;
            self.snapshot = self.cluster.take_snapshot().await["id"].take();
        } else if [RestoreInPlace, RestoreNew, RescueCluster].contains(&kind) {
            let view = self.cluster.view().await;
            let index: u64 = text(&view["members"][0]["status"]["raft_index"]).parse().expect("an index");
            assert!(index > self.raised_index + 1_000_000, "{index} after {}", self.raised_index);
            self.raised_index = index;
        }
    }

    /// Asserts that only the expected members run, and that they are healthy and have the data.
    async fn verify(&mut self, kind: OperationKind) {
        self.voters = match kind {
            UninstallCluster => 0,
            ShrinkCluster | RescueCluster => 1,
            RemoveMember => 2,
            AddMember | RestoreNew => 3,
            _ => self.voters,
        };
        if self.voters > 0 {
            self.cluster.id = text(&self.cluster.env.app.get("/clusters").await[0]["id"]);
            self.cluster.wait_healthy(self.voters).await;
            if kind == InstallCluster {
                self.cluster.exec(0, "etcdctl --command-timeout=30s put kept original").await;
                self.snapshot = self.cluster.take_snapshot().await["id"].take();
            }
            let path = format!("/clusters/{}/keys/value/raw?key=kept", self.cluster.id);
            assert_eq!(self.cluster.env.download(&path).await, b"original");
        }

        let mut started = 0;
        for host in &self.hosts {
            let script = "systemctl is-system-running --wait >/dev/null; systemctl is-active etcd; true";
            started += usize::from(self.cluster.env.lab.exec(host, script).await != "inactive\n");
        }
        assert_eq!(started, self.voters);
    }
}

#[test]
fn every_kind_that_changes_a_host_has_a_scenario() {
    let listed = [MEMBERSHIP, CONFIGURATION, REVERT, MOVES, RELEASES, TLS, RECOVERY, NO_HOST_CHANGES].concat();
    let missing: Vec<_> = OperationKind::ALL.iter().filter(|kind| !listed.contains(kind)).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn membership_changes_survive_power_cuts() {
    Scenario::run(MEMBERSHIP).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn moves_survive_power_cuts() {
    Scenario::run(MOVES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn last_voter_remembers_a_removal_after_a_power_cut() {
    let env = LabEnv::with_volatile_disks(2).await;
    let hosts = env.lab.hosts().to_vec();
    let params = env.install_params_with(&json!({"version": ETCD_3_5}));
    let mut cluster = LabCluster::install(env, 2, params).await;

    // Delays the cleanup, so that no later step writes to the cluster before the power cut.
    let delay = r"mkdir -p /run/systemd/system/etcd.service.d; cd /run/systemd/system/etcd.service.d
        printf '[Service]\nExecStopPost=/bin/sleep 60\n' >delay.conf; systemctl daemon-reload";
    cluster.exec(1, delay).await;
    let params = json!({"cluster": cluster.id, "member": cluster.member_id(cluster.host(1)).await});
    let operation = cluster.env.app.start_operation("remove_member", params).await;
    let is_cleaning_up = "systemctl list-jobs | grep -q 'etcd.service *stop' && systemctl show etcd -p SubState; true";
    until_some(TIMEOUT, "the cleanup starts", async || cluster.exec(1, is_cleaning_up).await.find("stop-post")).await;

    cluster.env.cut_power(&hosts).await;
    cluster.env.app.launch().await;
    cluster.exec(0, "etcdctl --command-timeout=30s put after yes").await;
    cluster.env.app.wait_and_assert_state(&operation, "done").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn configuration_changes_survive_power_cuts() {
    Scenario::run(CONFIGURATION).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn revert_survives_power_cuts() {
    Scenario::run(REVERT).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_and_downgrade_survive_power_cuts() {
    Scenario::run(RELEASES).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_changes_survive_power_cuts() {
    Scenario::run(TLS).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_recovery_and_fencing_survive_power_cuts() {
    Scenario::run(RECOVERY).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn raised_raft_index_survives_power_cuts_and_an_upgrade() {
    Scenario::run(LOGINS).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_survives_a_power_cut() {
    let mut scenario = Scenario::run(&[InstallCluster]).await;
    for kind in [RestoreInPlace, EnableTls] {
        let operation = scenario.start(kind).await;
        let env = &mut scenario.cluster.env;
        env.app.wait_and_assert_state(&operation, "waiting").await;
        env.app.roll_back(&operation).await;

        env.assert_power_cut_loses_nothing(&scenario.hosts).await;
        scenario.verify(kind).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn segments_and_key_files_survive_a_power_cut() {
    let mut cluster = Scenario::run(&[InstallCluster]).await.cluster;
    let path = format!("/clusters/{}", cluster.id);
    let backup = format!("{path}/continuous-backup");
    cluster.put("/continuous-backup", json!({"enabled": true})).await.assert_success();
    let base = cluster.env.app.wait_for(&backup, |status| status["windows"][0].is_object()).await;
    let last_revision = |status: &Value| status["windows"][0]["to_revision"].clone();
    cluster.exec(0, "etcdctl put recorded yes").await;

    let env = &mut cluster.env;
    let recorded = env.app.wait_for(&backup, |status| last_revision(status) != last_revision(&base)).await;
    let upload = http_client().post(env.app.url(&format!("/api/v1{path}/keys/files?name=keys.env")));
    let file: Value = upload.bearer_auth(env.app.token()).body("A=1\n").send().await.unwrap().json().await.unwrap();
    let file = format!("{path}/keys/files/{}", text(&file["id"]));
    let content = env.download(&file).await;

    // The hosts stay off, so that the console cannot record the revision again.
    for host in env.lab.hosts() {
        env.lab.kill(host).await;
    }
    env.assert_power_cut_loses_nothing(&[]).await;

    assert_eq!(env.download(&file).await, content);
    let built = env.app.post(&format!("{path}/point-in-time"), json!({"revision": last_revision(&recorded)})).await;
    assert_eq!(built["revision"], last_revision(&recorded));
}
