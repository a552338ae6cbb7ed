//! Restore drills on hosts: beside a member, on a bare host, and on bad days in the middle. Invariant: whatever happens, the member that
//! lives there goes on, and nothing of the drill stays.

use super::{PATIENCE, Site, cluster::Cluster};
use quorate_testkit::{
    app::text,
    lab::{LabHost, logins},
    until::{until, until_some},
};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

/// tar waits for a file: a drill rests in the middle, after its bytes have come.
const HELD: &str = "while [ ! -e /var/tmp/go-on ]; do sleep 0.05; done\nexec /usr/bin/tar \"$@\"";
/// All that a drill ever has on a host.
const ALL: &str = "ls -d /var/lib/quorate-host/drills /var/tmp/quorate-* /run/quorate-drill-* 2>/dev/null; \
                   systemctl list-units --all --plain --no-legend 'quorate-drill-*'; true";

/// A member on the first host, a second one that is bare, and a snapshot that was gone through.
struct Stage {
    cluster: Cluster,
    snapshot: Value,
}

impl Stage {
    async fn raise() -> Self {
        // Where the console has its releases from.
        let site = Site::as_login(2, logins::SUDO, &[("QUORATE_ETCD_DOWNLOAD_URL", "http://10.77.0.1:8000")]).await;
        let cluster = Cluster::in_site(site, 1).await;
        let (app, lab) = (&cluster.site.app, &cluster.site.lab);
        lab.exec(&lab.hosts()[0], "for n in 1 2 3 4 5; do etcdctl put app/$n value-$n; done").await;
        let id = text(&app.post(&format!("/clusters/{}/snapshots", cluster.id), json!({})).await["id"]);
        let snapshot = until_some(PATIENCE, "a snapshot that was gone through", async || {
            let now = app.get(&format!("/snapshots/{id}")).await;
            assert_eq!(now["problem"], "", "{now}");
            (now["state"] == "good" && !now["content"].is_null()).then_some(now)
        })
        .await;
        Self { cluster, snapshot }
    }

    fn host(&self, index: usize) -> &LabHost {
        &self.cluster.site.lab.hosts()[index]
    }

    async fn exec(&self, index: usize, script: &str) -> String {
        self.cluster.site.lab.exec(self.host(index), script).await
    }

    async fn ask(&self, index: usize) -> (StatusCode, Value) {
        let path = format!("/snapshots/{}/drills", text(&self.snapshot["id"]));
        let body = json!({"host": self.cluster.site.ids[index]});
        self.cluster.site.app.request(Method::POST, &path, Some(body)).await
    }

    async fn begin(&self, index: usize) -> String {
        let (status, drill) = self.ask(index).await;
        assert_eq!(status, StatusCode::ACCEPTED, "{drill}");
        assert_eq!((&drill["host_name"], &drill["ended_at"]), (&json!(self.host(index).name), &Value::Null));
        text(&drill["id"])
    }

    async fn drill(&self, id: &str) -> Value {
        self.cluster.site.app.get(&format!("/drills/{id}")).await
    }

    async fn ended(&self, id: &str) -> Value {
        until_some(PATIENCE, "the drill ends", async || {
            let now = self.drill(id).await;
            (!now["ended_at"].is_null()).then_some(now)
        })
        .await
    }

    /// It ended, and found what there was.
    async fn well(&self, id: &str) {
        let drill = self.ended(id).await;
        assert_eq!((&drill["problem"], &drill["left"]), (&json!(""), &json!(false)), "{drill}");
        assert_eq!(drill["content"], self.snapshot["content"]);
        assert!(text(&drill["recovered_millis"]).parse::<u64>().expect("a number") > 0, "{drill}");
    }

    /// Begins one that rests in the middle on this host.
    async fn held(&self, index: usize) -> String {
        self.cluster.site.lab.fake_program(self.host(index), "tar", HELD).await;
        let id = self.begin(index).await;
        // The directory that tar fills is made right before.
        let there = format!("test -d /var/lib/quorate-host/drills/{id}/bin && echo there || true");
        until(PATIENCE, "the drill rests in the middle", async || self.exec(index, &there).await == "there\n").await;
        id
    }

    async fn nothing_is_left(&self, index: usize) {
        assert_eq!(self.exec(index, ALL).await, "", "on {}", self.host(index).name);
    }

    /// Which process the member is, and how often it was started.
    async fn member(&self) -> String {
        self.exec(0, "systemctl show -p MainPID -p NRestarts -p ActiveState etcd").await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drill_beside_a_member_and_on_a_bare_host_finds_what_there_was_and_leaves_nothing() {
    let stage = Stage::raise().await;
    let before = stage.member().await;
    for index in [0, 1] {
        stage.well(&stage.begin(index).await).await;
        stage.nothing_is_left(index).await;
    }
    assert_eq!(stage.member().await, before, "it was not touched");

    // In the middle of one: who may see what, and what it may take.
    let id = stage.held(1).await;
    let room = format!("/var/lib/quorate-host/drills/{id}");
    let modes = stage.exec(1, &format!("stat -c '%U %a' {room} {room}/snapshot.db {room}/etcd.tar.gz")).await;
    assert_eq!(modes, "root 700\nroot 600\nroot 600\n");
    let unit = format!("quorate-drill-{id}.service");
    let bounds = "-p PrivateNetwork -p NoNewPrivileges -p CPUWeight -p IOWeight -p Nice -p OOMScoreAdjust";
    let bounds = stage.exec(1, &format!("systemctl show {bounds} {unit} | sort")).await;
    let wanted = "CPUWeight=10\nIOWeight=10\nNice=19\nNoNewPrivileges=yes\nOOMScoreAdjust=1000\nPrivateNetwork=yes\n";
    assert_eq!(bounds, wanted);
    let path = format!("/hosts/{}", stage.cluster.site.ids[1]);
    let (status, refused) = stage.cluster.site.app.request(Method::DELETE, &path, None).await;
    assert_eq!(status, StatusCode::CONFLICT, "{refused}");
    assert!(text(&refused["title"]).contains("drill is running on"), "{refused}");
    stage.cluster.site.app.post(&format!("/drills/{id}/cancel"), json!({})).await;
    let drill = stage.ended(&id).await;
    assert_eq!((&drill["cancelled"], &drill["left"]), (&json!(true), &json!(false)), "{drill}");
    assert!(text(&drill["problem"]).starts_with("Cancelled by"), "{drill}");
    stage.nothing_is_left(1).await;
    let health = stage.cluster.site.app.get(&format!("/clusters/{}/backups", stage.cluster.id)).await;
    assert_eq!(health["drill_problem"], "", "one that was cancelled says nothing");

    // A host that cannot take it is told where it was chosen.
    let small =
        "mkdir -p /var/lib/quorate-host/drills && mount -t tmpfs -o size=64m small /var/lib/quorate-host/drills";
    stage.exec(1, small).await;
    let (status, refused) = stage.ask(1).await;
    assert_eq!(
        (status, &refused["fields"][0]["field"]),
        (StatusCode::UNPROCESSABLE_ENTITY, &json!("host")),
        "{refused}"
    );
    let why = text(&refused["fields"][0]["message"]);
    assert!(why.contains("not enough free space") && why.contains(&stage.host(1).name), "{why}");
    assert_eq!(stage.member().await, before, "it was never touched");
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_a_drill_survives_neither_a_host_without_power_nor_a_dead_console_and_nothing_of_it_stays() {
    let mut stage = Stage::raise().await;
    let lost = stage.held(1).await;
    stage.cluster.site.lab.kill(&stage.host(1).clone()).await;
    let drill = stage.ended(&lost).await;
    let problem = text(&drill["problem"]);
    assert!(
        problem.contains(&format!(
            "The drill's files on {} will be removed when the host is reachable",
            stage.host(1).name
        )),
        "{problem}"
    );
    assert_eq!(drill["left"], true);
    let health = stage.cluster.site.app.get(&format!("/clusters/{}/backups", stage.cluster.id)).await;
    assert_eq!(health["drill_problem"], problem, "it is an alarm");
    stage.cluster.site.lab.start(&stage.host(1).clone()).await;

    // The next one there takes it away first.
    stage.exec(1, "touch /var/tmp/go-on").await;
    stage.well(&stage.begin(1).await).await;
    stage.nothing_is_left(1).await;
    assert_eq!(stage.drill(&lost).await["left"], false);

    let cut = stage.held(0).await;
    let before = stage.member().await;
    stage.cluster.site.app.kill().await;
    assert!(stage.exec(0, ALL).await.contains(&cut), "it goes on, bounded by itself");
    stage.exec(0, "touch /var/tmp/go-on").await;
    stage.cluster.site.app.launch().await;
    let drill = stage.ended(&cut).await;
    assert!(drill["cancelled"] == true && text(&drill["problem"]).contains("the drill was restarted"), "{drill}");
    until(PATIENCE, "the console that follows has removed it", async || stage.drill(&cut).await["left"] == false).await;
    let again = text(&stage.cluster.site.app.get("/drills").await[0]["id"]);
    assert_ne!(again, cut);
    stage.well(&again).await;
    stage.nothing_is_left(0).await;
    assert_eq!(stage.member().await, before);
}
