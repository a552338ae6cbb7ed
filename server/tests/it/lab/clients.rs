//! Real clients, configured only from a download or from Connect, go through the operations that can cut them off.

mod programs;

use super::cluster::LabCluster;
use super::{LabEnv, TIMEOUT};
use Cell::{Endpoints, Restart, Works};
use programs::{Client, Program};
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::acceptance::Acceptance;
use quorate_domain::operations::plan::{Check, Verdict};
use quorate_testkit::app::text;
use quorate_testkit::etcd::{ETCD_3_5, VERSION, link_etcd_binaries};
use quorate_testkit::json::{ReplyExt, ValueExt, start_request_body};
use quorate_testkit::until::until_some;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const PROGRAMS: [Program; 7] = [
    Program::PatroniV3,
    Program::PatroniV2,
    Program::ApiServer,
    Program::Etcdctl,
    Program::Node,
    Program::Python,
    Program::Rust,
];

/// The columns are `PROGRAMS`.
const EXPECTED: [(&str, [Cell; 7]); 7] = [
    ("enable_tls", [Works; 7]),
    ("set_authentication", [Works; 7]),
    ("replace_member", [Works, Works, Endpoints, Works, Works, Works, Works]),
    ("upgrade_cluster", [Works; 7]),
    ("restore_in_place", [Works; 7]),
    ("return_from_restore", [Restart, Works, Restart, Works, Works, Works, Works]),
    ("rescue_cluster", [Works; 7]),
];

/// How long a client may need to work again.
const PATIENCE: Duration = Duration::from_secs(90);
/// The console allows two minutes for a reconnect, and then several periods.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(200);
/// The finding appears at the fourth inspection.
const STALE_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a verdict may lag behind a client.
const VERDICT_LAG: Duration = Duration::from_secs(20);
const MIN_SUCCESSES: usize = 3;
const POLL_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cell {
    /// The client works without help.
    Works,
    /// The client works, and `stale_endpoints` names it until it has the new endpoints.
    Endpoints,
    /// The plan says that the client must restart, and `application_silent` names it until then.
    Restart,
    Wrong(&'static str),
}

/// What a client has done since an operation ended.
struct Progress {
    successes_before: usize,
    works_since: Option<Instant>,
    /// Whether it was called silent while it worked.
    is_misjudged: bool,
}

struct Scenario {
    clients: Vec<Client>,
    cluster: LabCluster,
    /// The failed checks and the warnings of the latest plan.
    announcements: Vec<String>,
    observed: Vec<(&'static str, [Cell; 7])>,
}

/// Like `until`, but returns false at the deadline, so that one run fills the whole table.
async fn happens(deadline: Duration, mut check: impl AsyncFnMut() -> bool) -> bool {
    let started = Instant::now();
    while !check().await {
        if started.elapsed() > deadline {
            return false;
        }
        sleep(POLL_INTERVAL).await;
    }
    true
}

async fn starts_working(client: &Client) -> bool {
    let expected = client.successes() + MIN_SUCCESSES;
    happens(PATIENCE, async || client.successes() >= expected).await
}

impl Scenario {
    /// Three members with plain HTTP and the v2 API, a spare host, and all clients at work.
    async fn new() -> Self {
        let env = LabEnv::new(4).await;
        for version in [VERSION, ETCD_3_5] {
            link_etcd_binaries(env.app.data_dir(), version);
        }
        let params = env.install_params("demo");
        let cluster = LabCluster::install(env, 3, params).await;
        let enable_v2 = json!({"cluster": cluster.id, "settings": {"flags": {"enable-v2": "true"}}});
        cluster.run("edit_settings", enable_v2).await;
        cluster.wait_healthy(3).await;

        let clients = PROGRAMS.map(|program| Client::new(program, &cluster.env.lab)).into();
        let mut scenario = Self { clients, cluster, announcements: Vec::new(), observed: Vec::new() };
        let endpoints = scenario.endpoints("http", [0, 1, 2]);
        for client in &mut scenario.clients {
            client.connect(&endpoints).await;
        }
        for client in &scenario.clients {
            let works = happens(TIMEOUT, async || client.successes() >= MIN_SUCCESSES).await;
            assert!(works, "{:?} does not start:\n{}", client.program, client.last_errors());
        }
        scenario
    }

    fn endpoints(&self, scheme: &str, hosts: [usize; 3]) -> [String; 3] {
        hosts.map(|index| format!("{scheme}://{}:2379", self.cluster.host(index).address))
    }

    /// Accepts the failed checks that a user can accept, and runs the operation until it waits or ends.
    async fn start(&mut self, kind: &str, mut params: Value) -> String {
        let app = &self.cluster.env.app;
        let plan = app.plan(kind, params.clone()).await;
        let mut failed: Vec<Check> = serde_json::from_value(plan["checks"].clone()).expect("checks");
        failed.retain(|check| check.verdict == Verdict::Fail);
        for acceptance in Acceptance::offered(OperationKind::parse(kind).expect("a kind"), &failed) {
            acceptance.add_to(&mut params);
        }

        let checks =
            failed.iter().map(|it| format!("failed {} {}: {}. {}", it.name, it.subject, it.message, it.advice));
        self.announcements = checks.chain(plan["warnings"].items().map(text)).collect();
        println!("\n== {kind}\n  {}", self.announcements.join("\n  "));

        // The plan of a recovery changes until the survivor has noticed the loss of quorum.
        let operation = until_some(PATIENCE, "the operation starts", async || {
            let plan = app.plan(kind, params.clone()).await;
            let (status, started) = app.try_post("/operations", start_request_body(kind, &plan)).await;
            if !status.is_success() {
                println!("  not started: {} {}", started["title"], started["detail"]);
            }
            status.is_success().then(|| text(&started["operation"]))
        })
        .await;
        app.wait_until_paused_or_ended(&operation, TIMEOUT).await;
        operation
    }

    /// Confirms the operation if it waits, and adds its row to the table.
    async fn finish(&mut self, kind: &'static str, operation: &str) {
        let (app, path) = (&self.cluster.env.app, format!("/operations/{operation}"));
        if app.get(&path).await["summary"]["state"] == "waiting" {
            let (status, refusal) = app.try_post(&format!("{path}/proceed"), json!({})).await;
            if !status.is_success() {
                println!("  not confirmed: {refusal}");
                app.apply_action(operation, "proceed?accept=plain_http_clients").await;
            }
        }
        app.wait_and_assert_state(operation, "done").await;

        let mut row = [Works; 7];
        for (index, progress) in self.observe(operation).await.into_iter().enumerate() {
            if progress.works_since.is_none() {
                let verdicts = self.cluster.env.app.get(&format!("{path}/applications")).await;
                let prefix = PROGRAMS[index].prefix();
                let is_back =
                    verdicts["applications"].items().any(|it| text(&it["prefix"]) == prefix && it["status"] == "back");
                let cell = self.restart(index).await;
                row[index] = if is_back { Cell::Wrong("called back while it was broken") } else { cell };
            } else if progress.is_misjudged {
                row[index] = Cell::Wrong("called silent while it worked");
            }
        }
        println!("  {row:?}");
        self.observed.push((kind, row));
    }

    async fn run(&mut self, kind: &'static str, params: Value) {
        let operation = self.start(kind, params).await;
        self.finish(kind, &operation).await;
    }

    /// Follows the clients and the console's verdicts until both are settled.
    async fn observe(&self, operation: &str) -> Vec<Progress> {
        let start =
            |client: &Client| Progress { successes_before: client.successes(), works_since: None, is_misjudged: false };
        let (mut all, started) = (Vec::from_iter(self.clients.iter().map(start)), Instant::now());
        loop {
            let verdicts = self.cluster.env.app.get(&format!("/operations/{operation}/applications")).await;
            let with_status = |status: &str| -> Vec<String> {
                let found = verdicts["applications"].items().filter(|application| application["status"] == status);
                found.map(|application| text(&application["prefix"])).collect()
            };
            let silent = with_status("silent");

            for (client, progress) in self.clients.iter().zip(&mut all) {
                if progress.works_since.is_none() && client.successes() >= progress.successes_before + MIN_SUCCESSES {
                    println!("  {:?} works after {} s", client.program, started.elapsed().as_secs());
                    progress.works_since = Some(Instant::now());
                }
                progress.is_misjudged |= silent.contains(&client.program.prefix())
                    && progress.works_since.is_some_and(|since| since.elapsed() > VERDICT_LAG);
            }

            let is_back = silent.is_empty() && all.iter().all(|progress| progress.works_since.is_some());
            let is_settled = with_status("waiting").is_empty() && (is_back || started.elapsed() > PATIENCE);
            if is_settled || started.elapsed() > VERDICT_TIMEOUT {
                for it in verdicts["applications"].items() {
                    println!("  {} is {}: {}", it["prefix"], it["status"], it["reason"]);
                }
                return all;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn has_finding(&self, code: &str, parts: &[&str]) -> bool {
        self.cluster.env.app.get("/findings").await.items().any(|status| {
            let finding = &status["finding"];
            finding["code"] == code && parts.iter().all(|part| finding.to_string().contains(part))
        })
    }

    /// Restarts a client that does not work, and returns how well the console has prepared its user for that.
    async fn restart(&mut self, index: usize) -> Cell {
        let program = self.clients[index].program;
        let prefix = program.prefix();
        println!("  {program:?} does not work:\n{}", self.clients[index].last_errors());

        let name = match program {
            Program::ApiServer => "api server",
            _ if program.is_patroni() => "patroni",
            _ => prefix.as_str(),
        };
        let is_announced = self
            .announcements
            .iter()
            .map(|line| line.to_lowercase())
            .any(|it| it.contains("restart") && it.contains(name));
        let is_named = happens(VERDICT_LAG, async || self.has_finding("application_silent", &[&prefix]).await).await;

        self.clients[index].shut_down().await;
        self.clients[index].restart().await;
        if !starts_working(&self.clients[index]).await {
            return Cell::Wrong("broken even after a restart");
        }
        if !happens(PATIENCE, async || !self.has_finding("application_silent", &[&prefix]).await).await {
            return Cell::Wrong("the finding outlasts the restart");
        }
        match (is_announced, is_named) {
            (true, true) => Restart,
            (true, false) => Cell::Wrong("no finding names it"),
            (false, true) => Cell::Wrong("needs a restart that the plan omits"),
            (false, false) => Cell::Wrong("broken without a word"),
        }
    }

    /// Gives each client its download while `enable_tls` waits. kube-apiserver has none, and follows the manual.
    async fn move_to_tls(&mut self) {
        let (cluster, endpoints) = (&self.cluster, self.endpoints("https", [0, 1, 2]));
        let path = |resource: &str| format!("/clusters/{}/{resource}", cluster.id);
        for client in &mut self.clients {
            let (program, name) = (client.program, client.program.name());
            if program == Program::ApiServer {
                cluster.put(&format!("/etcd-users/{name}"), json!({"roles": ["root"]})).await.assert_success();
                let request = json!({"name": name, "user": name});
                client.save_certificate(&cluster.env.app.post(&path("client-certificates"), request).await);
                client.connect(&endpoints).await;
            } else {
                let kind = if program.is_patroni() { "patroni" } else { "grpc" };
                let request = json!({"name": name, "prefixes": [program.prefix()], "client": kind});
                client.install(&cluster.env.app.post(&path("applications"), request).await).await;
            }
        }
        for client in &self.clients {
            if !starts_working(client).await {
                println!("  {:?} does not work with TLS:\n{}", client.program, client.last_errors());
            }
        }
    }

    /// Follows the finding about kube-apiserver, and corrects its cell in the latest row.
    async fn update_endpoints(&mut self, endpoints: &[String]) {
        let index = PROGRAMS.iter().position(|program| *program == Program::ApiServer).expect("a column");
        let parts = [self.cluster.env.lab.console_address(), "--etcd-servers"];
        let is_named = happens(STALE_TIMEOUT, async || self.has_finding("stale_endpoints", &parts).await).await;

        self.clients[index].connect(endpoints).await;
        let works = starts_working(&self.clients[index]).await;
        let has_ended = happens(PATIENCE, async || !self.has_finding("stale_endpoints", &[]).await).await;

        let cell = &mut self.observed.last_mut().expect("a row").1[index];
        *cell = match *cell {
            Works if !is_named => Cell::Wrong("no finding names its endpoints"),
            Works if !works => Cell::Wrong("broken with the new endpoints"),
            Works if !has_ended => Cell::Wrong("the finding outlasts the new endpoints"),
            Works => Endpoints,
            other => other,
        };
    }
}

impl Drop for Scenario {
    /// Also reports a run in which an operation has failed.
    fn drop(&mut self) {
        println!("\n== Last errors");
        for client in &self.clients {
            println!("  {:?}\n{}", client.program, client.last_errors());
        }
        println!("== Observed\n{:20} {PROGRAMS:?}", "");
        for (kind, row) in &self.observed {
            println!("{kind:20} {row:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn real_clients_work_after_each_operation_or_were_told_what_they_need() {
    let mut scenario = Scenario::new().await;
    let params = scenario.cluster.params();

    let operation = scenario.start("enable_tls", params.clone()).await;
    scenario.move_to_tls().await;
    scenario.finish("enable_tls", &operation).await;
    scenario.run("set_authentication", scenario.cluster.auth_params(true)).await;

    let replaced = scenario.cluster.member_id(scenario.cluster.host(2)).await;
    scenario.cluster.exec(2, "systemctl stop etcd").await;
    scenario.cluster.wait_for_voters(2, 3).await;
    scenario.run("replace_member", scenario.cluster.replace_member_params(&replaced, 3)).await;
    scenario.update_endpoints(&scenario.endpoints("https", [0, 1, 3])).await;
    // etcd 3.6 has no v2 API.
    scenario.run("upgrade_cluster", scenario.cluster.upgrade_params(ETCD_3_5)).await;

    let snapshot = scenario.cluster.take_snapshot().await;
    scenario.run("restore_in_place", json!({"cluster": params["cluster"], "snapshot": snapshot["id"]})).await;
    let names_api_server = format!("kube-apiserver is connected from {}", scenario.cluster.env.lab.console_address());
    let is_api_server_named = scenario.announcements.iter().any(|line| line.contains(&names_api_server));
    scenario.run("return_from_restore", params.clone()).await;

    let (cluster, lost) = (&scenario.cluster, [1, 3]);
    for index in lost {
        cluster.env.lab.kill(cluster.host(index)).await;
    }
    cluster.wait_until_unreachable(cluster.host(3)).await;
    let unfenced = lost.map(|index| cluster.env.host_ids[index].clone());
    scenario.run("rescue_cluster", json!({"cluster": params["cluster"], "unfenced": unfenced})).await;

    let observed = scenario.observed.clone();
    drop(scenario);
    assert_eq!(observed, EXPECTED);
    assert!(is_api_server_named, "the plan of the restore does not name the API server");
}
