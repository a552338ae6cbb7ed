//! A minimal console, which is little more than the engine, on real hosts. The inventory and the store outlive the
//! console, so that after a simulated crash the next engine recovers from the operation log alone.

use super::inventory::{FakeInventory, locked};
use quorate_domain::backups::snapshots::{ContentSummary, Snapshot};
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::etcd::version::Version;
use quorate_domain::hosts::{Elevation, HostSummary};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::host_task::HostTask;
use quorate_domain::operations::{LogEntry, OperationAction, OperationState, OutputLine, Progress, StepState};
use quorate_domain::{ClusterId, HostId, OperationId, SnapshotId, VaultId};
use quorate_operations::plan::effect::ClusterTarget;
use quorate_operations::planner::{Environment, SnapshotStore};
use quorate_operations::{Engine, EngineEvents, Planner};
use quorate_remote::{ConsoleKey, HostPool, Login, Target};
use quorate_store::{MasterKey, Store};
use quorate_testkit::lab::{Lab, LabHost, logins};
use quorate_testkit::until::until;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// How long tests wait for an operation. A restore takes seconds, but much longer on a loaded machine.
pub const OPERATION_TIMEOUT: Duration = Duration::from_secs(180);

impl FakeInventory {
    pub fn record(&self) -> ClusterRecord {
        locked(&self.cluster).clone().expect("a cluster")
    }

    pub fn allow_content_checks(&self, allowed: bool) {
        self.content_checks_blocked.send_replace(!allowed);
    }

    pub fn tasks(&self) -> Vec<HostTask> {
        locked(&self.tasks).clone()
    }
}

struct IgnoreEvents;

impl EngineEvents for IgnoreEvents {
    fn progress_changed(&self, _operation: &OperationId, _entry: Option<&LogEntry>, _progress: &Progress) {}
    fn output(&self, _operation: &OperationId, _lines: &[OutputLine]) {}
}

/// A running engine with its own runtime, which can be shut down to simulate a crash.
struct Console {
    runtime: Runtime,
    engine: Engine,
}

pub struct LabFixture {
    pub lab: Lab,
    pub inventory: Arc<FakeInventory>,
    store: Store,
    key: ConsoleKey,
    console: Option<Console>,
    launch_count: u32,
    dir: TempDir,
}

impl LabFixture {
    /// Reserves `hosts` hosts and installs the cluster `demo` on the first `members` of them.
    pub async fn new(hosts: usize, members: usize) -> Self {
        Self::with_host_script(hosts, members, "true").await
    }

    /// Like [`Self::new`], but first runs `script` on each host.
    pub async fn with_host_script(hosts: usize, members: usize, script: &str) -> Self {
        let lab = Lab::reserve(hosts).await;
        for host in lab.hosts() {
            lab.exec(host, script).await;
        }
        let key = ConsoleKey::generate("quorate test").expect("a key");
        lab.authorize(&key.public_key_line()).await;
        // The path must be short, because SSH sockets are created in it.
        let dir = tempfile::Builder::new().prefix("q").tempdir_in("/tmp").expect("a directory");
        let master = MasterKey::load_or_create(dir.path(), None).expect("a key");
        let store = Store::open(dir.path(), master).await.expect("a store");
        let hosts: Vec<_> = lab.hosts().iter().map(|host| host_entry(&lab, host)).collect();
        let mut tx = store.begin().await.expect("a transaction");
        for (host, _) in &hosts {
            tx.insert_host(host).await.expect("a host");
        }
        tx.commit().await.expect("commits");
        let inventory = Arc::new(FakeInventory {
            hosts,
            mirror: lab.mirror(),
            dir: dir.path().to_owned(),
            ..FakeInventory::default()
        });
        let mut fixture = Self { lab, inventory, store, key, console: None, launch_count: 0, dir };
        fixture.launch_console().await;
        let operation = fixture.start("install_cluster", fixture.install_params("demo", 0..members)).await;
        fixture.wait_for_state(&operation, OperationState::Done).await;
        fixture
    }

    pub fn install_params(&self, name: &str, hosts: std::ops::Range<usize>) -> Value {
        let member = |(host, _): &(HostSummary, Target)| json!({"host": host.id, "name": host.name});
        let members: Vec<Value> = self.inventory.hosts[hosts].iter().map(member).collect();
        json!({"name": name, "members": members, "version": "3.5.16", "download_url": self.inventory.mirror,
               "scheme": "http", "daily_backup": false})
    }

    /// Starts a console on the existing inventory and store.
    pub async fn launch_console(&mut self) {
        let runtime = Runtime::new().expect("a runtime");
        let (store, inventory, key) = (self.store.clone(), self.inventory.clone(), self.key.clone());
        self.launch_count += 1;
        let run_dir = self.dir.path().join(format!("r{}", self.launch_count));
        let started = runtime.spawn(async move {
            let hosts = HostPool::new(&run_dir, &key).await.expect("a pool");
            let planner = Planner::new(inventory.clone(), hosts);
            *locked(&inventory.planner) = Some(planner.clone());
            let engine = Engine::new(store, planner, Arc::new(IgnoreEvents), None);
            engine.recover().await.expect("recovers");
            engine
        });
        let engine = started.await.expect("an engine");
        self.console = Some(Console { runtime, engine });
    }

    pub fn kill(&mut self) {
        if let Some(console) = self.console.take() {
            console.runtime.shutdown_background();
        }
    }

    pub async fn run_on_console_runtime<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(Engine, Store) -> T + Send + 'static,
    ) -> T {
        let console = self.console.as_ref().expect("a console");
        let (engine, store) = (console.engine.clone(), self.store.clone());
        let handle = console.runtime.handle().clone();
        // Some engine futures are not provably `Send`, so run them with `block_on`, which does not require `Send`.
        let task = tokio::task::spawn_blocking(move || handle.block_on(work(engine, store)));
        task.await.expect("runs")
    }

    /// Plans and starts an operation, asserting that its checks pass.
    pub async fn start(&self, kind: &'static str, params: Value) -> OperationId {
        let cluster = ClusterId::from_random([9; 10]);
        self.run_on_console_runtime(async move |engine, store| {
            let kind = quorate_domain::operations::OperationKind::parse(kind).expect("a kind");
            let plan = engine
                .plan(kind.params(&params).expect("valid parameters"))
                .await
                .unwrap_or_else(|error| panic!("{error:?}"));
            assert!(plan.can_start(), "{:?}", plan.checks);
            let row = engine.new_operation(&plan, "tester", plan.cluster.clone().unwrap_or(cluster)).expect("a row");
            let mut tx = store.begin().await.expect("a transaction");
            tx.insert_operation(&row).await.expect("inserted");
            tx.commit().await.expect("commits");
            engine.resume(row.id.clone());
            row.id
        })
        .await
    }

    pub async fn apply_action(&self, id: &OperationId, action: OperationAction) {
        let id = id.clone();
        self.run_on_console_runtime(async move |engine, store| {
            let row = store.operation(&id).await.expect("read").expect("the operation exists");
            let action = engine.prepare_action(&row, action).await.expect("prepared");
            let mut tx = store.begin().await.expect("a transaction");
            engine.apply_action(&mut tx, &row, action, "tester").await.unwrap_or_else(|error| panic!("{error}"));
            tx.commit().await.expect("commits");
            engine.resume(id);
        })
        .await;
    }

    pub async fn state(&self, id: &OperationId) -> (OperationState, Vec<StepState>, String) {
        let row = self.store.operation(id).await.expect("read").expect("the operation exists");
        let log = self.store.log(id).await.expect("log");
        let progress = Progress::replay(row.step_count as usize, &log).expect("a valid log");
        (progress.state, progress.steps, row.reason)
    }

    pub async fn wait_for_state(&self, id: &OperationId, expected: OperationState) {
        until(OPERATION_TIMEOUT, "the operation pauses or ends", async || !self.state(id).await.0.is_active()).await;
        let (state, steps, reason) = self.state(id).await;
        assert_eq!(state, expected, "{reason} {steps:?}");
    }

    pub async fn step_keys(&self, id: &OperationId) -> Vec<String> {
        let row = self.store.operation(id).await.expect("read").expect("the operation exists");
        let plan: Value = serde_json::from_str(&row.plan_json).expect("a plan");
        let steps = plan["steps"].as_array().expect("steps").iter();
        steps.map(|step| step["key"].as_str().expect("a key").to_owned()).collect()
    }

    /// Waits until a step has started. Panics immediately if the operation pauses or ends before that step.
    pub async fn wait_for_step(&self, id: &OperationId, key: &str) {
        let step = self.step_keys(id).await.iter().position(|step_key| step_key == key).expect("a step");
        until(OPERATION_TIMEOUT, "the step begins", async || {
            let (state, steps, reason) = self.state(id).await;
            let started = steps[step] != StepState::Waiting;
            assert!(
                started || state.is_active(),
                "the operation is {state:?} before the step {key}: {reason} {steps:?}"
            );
            started
        })
        .await;
    }

    pub async fn etcdctl(&self, arguments: &str) -> String {
        self.lab.exec(&self.lab.hosts()[0], &format!("etcdctl --command-timeout=5s {arguments}")).await
    }

    /// Takes a snapshot of the first member and registers it in the inventory.
    pub async fn take_snapshot(&self) -> Snapshot {
        let first = &self.lab.hosts()[0];
        self.etcdctl("snapshot save /var/tmp/taken.db >/dev/null").await;
        let bytes = self.lab.try_exec(first, "cat /var/tmp/taken.db").await.stdout;
        let path = self.dir.path().join("taken.db");
        std::fs::write(&path, &bytes).expect("written");
        let record = self.inventory.record();
        let sha256 = Sha256::digest(&bytes).iter().map(|byte| format!("{byte:02x}")).collect();
        let status = self.lab.exec(first, "etcdutl snapshot status /var/tmp/taken.db -w json").await;
        let status: Value = serde_json::from_str(&status).expect("a status");
        let revision = JsonU64(status["revision"].as_u64().expect("a revision"));
        let content = self.content_at(Some(revision)).await;
        let size = JsonU64(u64::try_from(bytes.len()).expect("the size fits in u64"));
        let snapshot = Snapshot {
            id: SnapshotId::from_random([7; 10]),
            vault: VaultId::from_random([7; 10]),
            cluster: Some(record.id.clone()),
            cluster_name: record.name.clone(),
            name: "taken.db".into(),
            at: self.inventory.now(),
            actor: "tester".into(),
            member: record.members[0].name.clone(),
            version: Some(Version::new(3, 5, 16)),
            revision: Some(revision),
            bytes: size,
            expected: size,
            sha256,
            content: Some(content),
            ..quorate_domain::fixtures::snapshot()
        };
        *locked(&self.inventory.snapshot) = Some((snapshot.clone(), path));
        snapshot
    }

    pub async fn content(&self) -> ContentSummary {
        self.content_at(None).await
    }

    async fn content_at(&self, revision: Option<JsonU64>) -> ContentSummary {
        let (inventory, record) = (self.inventory.clone(), self.inventory.record());
        self.run_on_console_runtime(async move |_, _| {
            inventory
                .scan_content(&ClusterTarget::from(&record), &record.members[0].name, revision)
                .await
                .expect("content")
        })
        .await
    }
}

impl Drop for LabFixture {
    fn drop(&mut self) {
        self.kill();
    }
}

fn host_entry(lab: &Lab, host: &LabHost) -> (HostSummary, Target) {
    let id = HostId::from_random([host.number; 10]);
    let summary = HostSummary {
        id: id.clone(),
        name: host.name.clone(),
        address: host.address.clone(),
        user: logins::SUDO.into(),
        elevation: Elevation::Sudo,
        ..quorate_domain::fixtures::host()
    };
    let target = Target {
        id,
        name: host.name.clone(),
        address: host.address.clone(),
        port: 22,
        user: logins::SUDO.into(),
        elevation: Elevation::Sudo,
        pinned: lab.host_keys(host),
        login: Login::Console,
        sudo_password: None,
        via: None,
    };
    (summary, target)
}
