//! A restore in place by the real console: two people begin it at once, and it dies in every step. What comes back is the operations'
//! own lab tests' business.

use super::{PATIENCE, cluster::Cluster, crash::sigkill_in_every_step};
use quorate_testkit::{
    app::text,
    etcd::{VERSION, programs_for_console},
    until::until_some,
};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

impl Cluster {
    /// Five keys, a snapshot of them that was gone through, and nothing of them afterwards; parameters of a restore.
    pub(super) async fn damaged(&self) -> Value {
        let first = &self.site.lab.hosts()[0];
        for n in 0..5 {
            self.site.lab.exec(first, &format!("etcdctl put app/{n} value-{n}")).await;
        }
        let snapshot = self.gone_through().await;
        self.damage().await;
        json!({"cluster": self.id, "snapshot": snapshot, "bump": {"by": "revisions", "number": "1000000"}})
    }

    /// A new snapshot in the console's own vault, once all that is in it is known. For one call a console.
    pub(super) async fn gone_through(&self) -> String {
        let app = &self.site.app;
        programs_for_console(app.data_dir(), VERSION);
        let id = text(&app.post(&format!("/clusters/{}/snapshots", self.id), json!({})).await["id"]);
        until_some(PATIENCE, "a snapshot that was gone through", async || {
            let now = app.get(&format!("/snapshots/{id}")).await;
            assert_eq!((&now["problem"], now["state"] == "failed"), (&json!(""), false), "{now}");
            (now["state"] == "good" && !now["content"].is_null()).then_some(())
        })
        .await;
        id
    }

    /// What a restore brings back goes, and what it takes comes.
    pub(super) async fn damage(&self) {
        let first = &self.site.lab.hosts()[0];
        let script = "etcdctl del app/ --prefix && etcdctl put later written-after-the-snapshot";
        self.site.lab.exec(first, script).await;
    }

    /// It has what the snapshot had, and nothing of the operation is left on its hosts.
    pub(super) async fn assert_restored(&self) {
        let lab = &self.site.lab;
        let first = &lab.hosts()[0];
        assert_eq!(lab.exec(first, "etcdctl get app/3 --print-value-only").await, "value-3\n");
        assert_eq!(lab.exec(first, "etcdctl get later").await, "");
        for host in lab.hosts() {
            let conf = lab.exec(host, "cat /etc/etcd/etcd.conf").await;
            assert!(conf.contains("initial-cluster-state: 'existing'") && !conf.contains("127.0.0.1"), "{conf}");
            let left = "ls -A /etc/systemd/system/etcd.service.d /var/lib/etcd; ls /var/lib/quorate-host/jobs 2>/dev/null; true";
            let left = lab.exec(host, left).await;
            assert!(!left.contains("hold") && !left.contains(".restore") && !left.contains("quorate-o"), "{left}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_who_restore_at_once_one_is_refused_and_sigkill_in_every_step_costs_nothing_but_time() {
    let mut cluster = Cluster::of(3).await;
    let params = cluster.damaged().await;
    let start = async || {
        let plan = cluster.plan("restore_in_place", params.clone()).await;
        let body = json!({
            "kind": "restore_in_place",
            "params": plan["params"],
            "digest": plan["digest"],
            "confirm": plan["confirm"],
        });
        cluster.site.app.request(Method::POST, "/operations", Some(body)).await
    };
    let (one, other) = tokio::join!(start(), start());
    let (won, lost) = if one.0.is_success() { (one, other) } else { (other, one) };
    assert_eq!((won.0, lost.0), (StatusCode::ACCEPTED, StatusCode::CONFLICT), "{} {}", won.1, lost.1);
    let operation = text(&won.1["operation"]);
    assert!(text(&lost.1["title"]).contains(&operation), "it is named: {}", lost.1);

    sigkill_in_every_step(&mut cluster.site, &operation).await;
    cluster.healthy(3).await;
    cluster.assert_restored().await;
    let of_kind = cluster.site.app.get("/operations").await;
    let restores = of_kind.as_array().expect("rows").iter().filter(|row| row["kind"] == "restore_in_place");
    assert_eq!(restores.count(), 1);
}
