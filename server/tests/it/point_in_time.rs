//! Continuous backup in a real console process. Built snapshots are restored with etcdutl and compared with the source.

use crate::ctl::Ctl;
use crate::support::start_process;
use quorate_etcd::{GuardedTxn, MemberClient, Pair, PutLease, Range, RangeEnd, RawCredentials, Write};
use quorate_testkit::app::{App, OPERATION_TIMEOUT, text};
use quorate_testkit::etcd::{
    CALL_TIMEOUT, ETCD_3_5, ETCD_3_6, ETCD_3_7, EtcdCluster, SETTLE_TIMEOUT, SecuredEtcd, VERSION, link_etcd_binaries,
};
use quorate_testkit::json::{ReplyExt, ValueExt};
use quorate_testkit::until::{until, until_some};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// A console with continuous backup enabled for a single-member cluster.
struct ContinuousBackupFixture {
    app: App,
    etcd: EtcdCluster,
    client: MemberClient,
    /// The cluster's API path.
    path: String,
    _dir: TempDir,
}

fn put(key: &str, value: impl Into<Vec<u8>>) -> Write {
    Write::Put { key: key.into(), value: value.into(), lease: PutLease::None }
}

/// Commits `writes` and returns their revision.
async fn commit(client: &MemberClient, writes: Vec<Write>) -> i64 {
    client.guarded_txn(&GuardedTxn { guards: Vec::new(), writes }, SETTLE_TIMEOUT).await.expect("written").revision
}

/// Waits until the member serves reads, and returns its revision and all keys at `revision` (0 for the current one).
async fn read_all(client: &MemberClient, revision: i64) -> (i64, Vec<Pair>) {
    let range = Range { end: RangeEnd::Last, revision, ..Range::default() };
    let read = async || client.range(&range, CALL_TIMEOUT).await.ok();
    let reply = until_some(SETTLE_TIMEOUT, "etcd serves the keys", read).await;
    (reply.revision, reply.pairs)
}

/// Returns a client that logs in as `root` if etcd requires a login.
fn root_client(etcd: &EtcdCluster) -> MemberClient {
    let login = RawCredentials { user: "root".into(), password: SecuredEtcd::PASSWORD.into(), ..Default::default() };
    MemberClient::connect(&etcd.endpoint(0).with_access(login.access().expect("a login"))).expect("a client URL")
}

impl ContinuousBackupFixture {
    /// Starts etcd and a console, and enables continuous backup. On return, the base snapshot is at revision 2 and the
    /// change log contains revision 3.
    async fn start(version: &str, with_auth: bool) -> Self {
        let etcd = EtcdCluster::start_version(version, 1).await;
        commit(&etcd.client(0), vec![put("/base", "2")]).await;
        let (_dir, app) = start_process(&[]).await;
        link_etcd_binaries(app.data_dir(), version);
        let mut params = json!({"name": "orders", "endpoint": etcd.member(0).client_url(), "daily_backup": false});
        if with_auth {
            etcd.enable_auth(0).await;
            let login = json!({"user": "root", "password": SecuredEtcd::PASSWORD});
            params["access"] = app.post("/credentials", login).await["id"].clone();
        }
        app.run("adopt_cluster", params).await;
        let path = format!("/clusters/{}", text(&app.get("/clusters").await[0]["id"]));
        app.try_put(&format!("{path}/continuous-backup"), json!({"enabled": true})).await.assert_success();
        let fixture = Self { app, client: root_client(&etcd), etcd, path, _dir };
        fixture.wait_until_recorded(2).await;
        fixture.commit_and_wait_until_recorded(vec![put("/log", "3")]).await;
        fixture
    }

    async fn status(&self) -> Value {
        self.app.get(&format!("{}/continuous-backup", self.path)).await
    }

    async fn windows(&self) -> Vec<(i64, i64)> {
        let number = |value: &Value| value.expect_str().parse::<i64>().expect("a revision");
        let status = self.status().await;
        status["windows"]
            .items()
            .map(|window| (number(&window["from_revision"]), number(&window["to_revision"])))
            .collect()
    }

    /// Flushes the change log by requesting a list of changes. The requested range does not exist, so no backup file is
    /// read.
    async fn flush(&self) {
        let path = format!("{}/changes?from_revision=999999999&to_revision=999999999", self.path);
        assert!(self.app.request(Method::GET, &path, None).await.0.is_client_error());
    }

    async fn wait_until_recorded(&self, revision: i64) {
        until(OPERATION_TIMEOUT, "the revision is recorded", async || {
            self.flush().await;
            self.windows().await.last().is_some_and(|(_, to)| *to >= revision)
        })
        .await;
    }

    async fn commit_and_wait_until_recorded(&self, writes: Vec<Write>) -> i64 {
        let revision = commit(&self.client, writes).await;
        self.wait_until_recorded(revision).await;
        revision
    }

    /// Asserts that the backup covers every revision up to `last` without a gap, and that the change log has `puts`
    /// puts after revision 3.
    async fn assert_change_log_is_complete(&self, last: i64, puts: i64) {
        self.wait_until_recorded(last).await;
        assert_eq!(self.windows().await, [(2, last)]);
        let changes = self.app.get(&format!("{}/changes?from_revision=4&to_revision={last}", self.path)).await;
        assert_eq!(changes["puts"], puts.to_string());
    }

    /// Builds a snapshot at each of `revisions`, restores it with etcd `version`, and compares all keys with the
    /// source. Returns the last restored cluster.
    async fn assert_restorable(&self, version: &str, revisions: &[i64]) -> EtcdCluster {
        let mut target = EtcdCluster::start_version(version, 1).await;
        let token = target.token().to_owned();
        for &revision in revisions {
            let request = json!({"revision": revision.to_string()});
            let built = self.app.post(&format!("{}/point-in-time", self.path), request).await;
            target.member_mut(0).restore(&self.app.data_dir().join("vault").join(text(&built["name"])), &token, &[]);
            let expected = (revision, read_all(&self.client, revision).await.1);
            assert!(read_all(&root_client(&target), 0).await == expected, "revision {revision} differs");
        }
        target
    }

    /// Restarts etcd with `version`, and waits until it serves reads.
    async fn restart_etcd(&mut self, version: &str) {
        let member = self.etcd.member_mut(0);
        member.kill();
        member.set_version(version);
        member.run();
        read_all(&self.client, 0).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_sigkill_during_recording_loses_no_revision() {
    let mut fixture = ContinuousBackupFixture::start(VERSION, false).await;
    let (client, stop) = (fixture.client.clone(), CancellationToken::new());
    let write = async {
        let mut last = 3_i64;
        while !stop.is_cancelled() {
            let writes = vec![
                put(&format!("/a/{}", last % 50), last.to_string()),
                put(&format!("/b/{}", last % 7), vec![b'x'; 2000]),
                Write::Delete { key: format!("/a/{}", (last + 20) % 50).into_bytes() },
            ];
            last = commit(&client, writes).await;
            sleep(Duration::from_millis(10)).await;
        }
        last
    };
    let kill = async {
        let mut killed_at = Vec::new();
        // The delays spread the kills over a flush: before the upload, before the commit, and after it.
        for millis in [0, 2, 4, 6, 9, 13, 20, 40] {
            fixture.wait_until_recorded(read_all(&client, 0).await.0).await;
            sleep(Duration::from_millis(300)).await;
            let _ = timeout(Duration::from_millis(millis), fixture.flush()).await;
            fixture.app.kill().await;
            killed_at.push(read_all(&client, 0).await.0);
            fixture.app.launch().await;
        }
        stop.cancel();
        killed_at
    };
    let (last, mut revisions) = tokio::join!(write, kill);
    fixture.assert_change_log_is_complete(last, 2 * (last - 3)).await;
    revisions.push(last);
    fixture.assert_restorable(VERSION, &revisions).await;
}

async fn assert_change_log_survives_upgrade(old: &str, new: &str) {
    let mut fixture = ContinuousBackupFixture::start(old, false).await;
    link_etcd_binaries(fixture.app.data_dir(), new);
    let before =
        fixture.commit_and_wait_until_recorded(vec![put("/a", "old"), Write::Delete { key: "/base".into() }]).await;
    fixture.restart_etcd(new).await;
    let after =
        fixture.commit_and_wait_until_recorded(vec![put("/a", "new"), Write::Delete { key: "/log".into() }]).await;
    fixture.assert_restorable(new, &[before, after]).await;

    // The console automatically takes a base snapshot on the new etcd version, and uses that snapshot to verify the
    // changes that were recorded on both versions.
    let path = format!("{}/continuous-backup", fixture.path);
    let has_verification_result =
        |status: &Value| !status["verified_at"].is_null() || status["verification_problem"] != "";
    assert_eq!(fixture.app.wait_for(&path, has_verification_result).await["verification_problem"], "");
    let last = fixture.commit_and_wait_until_recorded(vec![put("/b", "new")]).await;
    fixture.assert_change_log_is_complete(last, 3).await;
    fixture.assert_restorable(new, &[last]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_change_log_continues_across_an_upgrade_to_3_6() {
    assert_change_log_survives_upgrade(ETCD_3_5, ETCD_3_6).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_change_log_continues_across_an_upgrade_to_3_7() {
    assert_change_log_survives_upgrade(ETCD_3_6, ETCD_3_7).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_continuous_backup_and_point_in_time_restore_work_with_etcd_authentication() {
    for version in [VERSION, ETCD_3_7] {
        let mut fixture = ContinuousBackupFixture::start(version, true).await;
        // A restart invalidates the recorder's token.
        fixture.restart_etcd(version).await;
        let last = fixture.commit_and_wait_until_recorded(vec![put("/a", "secret")]).await;
        fixture.assert_change_log_is_complete(last, 1).await;
        let restored = fixture.assert_restorable(version, &[3, last]).await;
        let error = restored.client(0).range(&Range::single("/a"), CALL_TIMEOUT).await.expect_err("no login");
        assert!(format!("{error:?}").contains("user name is empty"), "{error:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_backlog_of_large_values_is_recorded_completely() {
    let mut fixture = ContinuousBackupFixture::start(VERSION, false).await;
    fixture.app.kill().await;
    // etcd sends this backlog as one response of 72 MB.
    for round in 0..60_u8 {
        commit(&fixture.client, ["/a", "/b", "/c"].map(|key| put(key, vec![round; 400_000])).into()).await;
    }
    fixture.app.launch().await;
    fixture.assert_change_log_is_complete(63, 180).await;
    fixture.assert_restorable(VERSION, &[5, 7, 63]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn latest_never_selects_a_built_snapshot() {
    let fixture = ContinuousBackupFixture::start(VERSION, false).await;
    let ContinuousBackupFixture { app, path, .. } = &fixture;
    let base = format!("/snapshots/{}", text(&app.get("/snapshots").await[0]["id"]));
    app.post(&format!("{path}/point-in-time"), json!({"revision": "2"})).await;
    app.try_put(&format!("{path}/continuous-backup"), json!({"enabled": false})).await.assert_success();
    app.try_delete(&base).await.assert_success();

    let ctl = Ctl { url: app.url(""), token: app.token().to_owned() };
    let (_, error) = ctl.run(1, "restore orders latest --yes").await;
    assert!(error.contains("no usable snapshot that was taken from a member"), "{error}");
}
