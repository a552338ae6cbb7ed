//! A console that is an engine and little else, over real hosts. Invariant: what it knows outlives it, so that one that was cut
//! down in the middle of a step is followed by one that knows no more than its log.

use super::inventory::{Known, locked};
use quorate_domain::{
    ClusterId, HostId, OperationId, SnapshotId, VaultId,
    cluster::ClusterRecord,
    host::{Elevation, HostSummary},
    host_task::HostTask,
    operation::{Choice, LogEntry, OperationState, OutputLine, Progress, StepState},
    snapshots::{Content, Snapshot},
    version::Version,
    wide::Wide,
};
use quorate_operations::{Engine, EngineEvents, Inventory, Planner, effect::ClusterTarget};
use quorate_remote::{ConsoleKey, HostPool, Login, Target};
use quorate_store::{MasterKey, Store};
use quorate_testkit::{
    lab::{Lab, LabHost, logins},
    until::until,
};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::{sync::Arc, time::Duration};
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// A restore takes seconds; a loaded machine may take much longer.
pub const PATIENCE: Duration = Duration::from_secs(180);

impl Known {
    /// The cluster as it is kept.
    pub fn record(&self) -> ClusterRecord {
        locked(&self.cluster).clone().expect("a cluster")
    }

    /// From now on this is what the snapshot is said to have.
    pub fn say_content(&self, content: Content) {
        let mut known = locked(&self.snapshot);
        let (snapshot, _) = known.as_mut().expect("a snapshot");
        snapshot.content = Some(content);
    }

    /// Lets members be gone through, or not.
    pub fn set_gate(&self, open: bool) {
        self.blocked.send_replace(!open);
    }

    /// What is left to be done on hosts.
    pub fn tasks(&self) -> Vec<HostTask> {
        locked(&self.tasks).clone()
    }
}

struct Nobody;

impl EngineEvents for Nobody {
    fn moved(&self, _operation: &OperationId, _entry: Option<&LogEntry>, _progress: &Progress) {}
    fn output(&self, _operation: &OperationId, _lines: &[OutputLine]) {}
}

/// A running console, with a runtime of its own that can be cut down.
struct Console {
    runtime: Runtime,
    engine: Engine,
}

/// Hosts, what is known of them, and a console.
pub struct World {
    pub lab: Lab,
    pub known: Arc<Known>,
    store: Store,
    key: ConsoleKey,
    console: Option<Console>,
    launched: u32,
    dir: TempDir,
}

impl World {
    /// `hosts` fresh hosts, of which the first `members` carry the cluster `demo`.
    pub async fn new(hosts: usize, members: usize) -> Self {
        Self::on(hosts, members, "true").await
    }

    /// The same on hosts that `script` changed before.
    pub async fn on(hosts: usize, members: usize, script: &str) -> Self {
        let lab = Lab::lease(hosts).await;
        for host in lab.hosts() {
            lab.exec(host, script).await;
        }
        let key = ConsoleKey::generate("quorate test").expect("a key");
        lab.authorize(&key.public_line()).await;
        // A short path: sockets of ssh lie below it.
        let dir = tempfile::Builder::new().prefix("q").tempdir_in("/tmp").expect("a directory");
        let master = MasterKey::load_or_create(dir.path(), None).expect("a key");
        let store = Store::open(dir.path(), master).await.expect("a store");
        let hosts: Vec<_> = lab.hosts().iter().map(|host| registered(&lab, host)).collect();
        let mut tx = store.begin().await.expect("begins");
        for (host, _) in &hosts {
            tx.insert_host(host).await.expect("a host");
        }
        tx.commit().await.expect("commits");
        let known = Arc::new(Known { hosts, mirror: lab.mirror(), dir: dir.path().to_owned(), ..Known::default() });
        let mut world = Self { lab, known, store, key, console: None, launched: 0, dir };
        world.launch().await;
        let operation = world.start("install_cluster", world.install("demo", 0..members)).await;
        world.rests(&operation, OperationState::Done).await;
        world
    }

    /// Parameters of an install of some of the hosts.
    pub fn install(&self, name: &str, hosts: std::ops::Range<usize>) -> Value {
        let member = |(host, _): &(HostSummary, Target)| json!({"host": host.id, "name": host.name});
        let members: Vec<Value> = self.known.hosts[hosts].iter().map(member).collect();
        json!({"name": name, "members": members, "version": "3.5.16", "download_url": self.known.mirror})
    }

    /// Starts a console that knows what is known and has a log.
    pub async fn launch(&mut self) {
        let runtime = Runtime::new().expect("a runtime");
        let (store, known, key) = (self.store.clone(), self.known.clone(), self.key.clone());
        self.launched += 1;
        let run = self.dir.path().join(format!("r{}", self.launched));
        let made = runtime.spawn(async move {
            let hosts = HostPool::new(&run, &key).await.expect("a pool");
            let planner = Planner { inventory: known.clone(), hosts };
            *locked(&known.planner) = Some(planner.clone());
            let engine = Engine::new(store, planner, Arc::new(Nobody), None);
            engine.recover().await.expect("recovers");
            engine
        });
        let engine = made.await.expect("an engine");
        self.console = Some(Console { runtime, engine });
    }

    /// Cuts the console down, whatever it does.
    pub fn kill(&mut self) {
        if let Some(console) = self.console.take() {
            console.runtime.shutdown_background();
        }
    }

    /// Runs `work` where the console runs.
    pub async fn on_console<T: Send + 'static>(
        &self,
        work: impl AsyncFnOnce(Engine, Store) -> T + Send + 'static,
    ) -> T {
        let console = self.console.as_ref().expect("a console");
        let (engine, store) = (console.engine.clone(), self.store.clone());
        let handle = console.runtime.handle().clone();
        // Futures of the engine are not all Send by name; a thread that blocks on them needs no such promise.
        let ran = tokio::task::spawn_blocking(move || handle.block_on(work(engine, store)));
        ran.await.expect("runs")
    }

    /// Plans and starts an operation; fails unless it can start.
    pub async fn start(&self, kind: &'static str, params: Value) -> OperationId {
        let cluster = ClusterId::from_random([9; 10]);
        self.on_console(async move |engine, store| {
            let kind = quorate_domain::operation::OperationKind::parse(kind).expect("a kind");
            let plan = engine
                .plan(kind.params(&params).expect("valid parameters"))
                .await
                .unwrap_or_else(|error| panic!("{error:?}"));
            assert!(plan.startable(), "{:?}", plan.checks);
            let row = engine.row(&plan, "tester", plan.cluster.clone().unwrap_or(cluster)).expect("a row");
            let mut tx = store.begin().await.expect("begins");
            tx.insert_operation(&row).await.expect("inserted");
            tx.commit().await.expect("commits");
            engine.resume(row.id.clone());
            row.id
        })
        .await
    }

    /// Presses a choice.
    pub async fn press(&self, id: &OperationId, choice: Choice) {
        let id = id.clone();
        self.on_console(async move |engine, store| {
            let row = store.operation(&id).await.expect("read").expect("there");
            let mut tx = store.begin().await.expect("begins");
            engine.steer(&mut tx, &row, choice, "tester").await.unwrap_or_else(|error| panic!("{error}"));
            tx.commit().await.expect("commits");
            engine.resume(id);
        })
        .await;
    }

    pub async fn state(&self, id: &OperationId) -> (OperationState, Vec<StepState>, String) {
        let row = self.store.operation(id).await.expect("read").expect("there");
        let log = self.store.log(id).await.expect("log");
        let progress = Progress::replay(row.step_count as usize, &log).expect("legal");
        (progress.state, progress.steps, row.reason)
    }

    /// Waits until the operation rests, which must be in this state.
    pub async fn rests(&self, id: &OperationId, wanted: OperationState) {
        until(PATIENCE, "the operation rests", async || !self.state(id).await.0.active()).await;
        let (state, steps, reason) = self.state(id).await;
        assert_eq!(state, wanted, "{reason} {steps:?}");
    }

    /// Keys of the stored plan's steps.
    pub async fn keys(&self, id: &OperationId) -> Vec<String> {
        let row = self.store.operation(id).await.expect("read").expect("there");
        let plan: Value = serde_json::from_str(&row.plan_json).expect("a plan");
        let steps = plan["steps"].as_array().expect("steps").iter();
        steps.map(|step| step["key"].as_str().expect("a key").to_owned()).collect()
    }

    /// Waits until this step has begun. Fails at once if the operation pauses or ends before it.
    pub async fn begins(&self, id: &OperationId, key: &str) {
        let step = self.keys(id).await.iter().position(|known| known == key).expect("a step");
        until(PATIENCE, "the step begins", async || {
            let (state, steps, reason) = self.state(id).await;
            let begun = steps[step] != StepState::Waiting;
            assert!(begun || state.active(), "the operation is {state:?} before the step {key}: {reason} {steps:?}");
            begun
        })
        .await;
    }

    /// etcdctl on the first host; fails unless it succeeds.
    pub async fn etcdctl(&self, words: &str) -> String {
        self.lab.exec(&self.lab.hosts()[0], &format!("etcdctl --command-timeout=5s {words}")).await
    }

    /// Takes a snapshot of the first member, which operations find from then on.
    pub async fn take(&self) -> Snapshot {
        let first = &self.lab.hosts()[0];
        self.etcdctl("snapshot save /var/tmp/taken.db >/dev/null").await;
        let bytes = self.lab.try_exec(first, "cat /var/tmp/taken.db").await.stdout;
        let path = self.dir.path().join("taken.db");
        std::fs::write(&path, &bytes).expect("written");
        let record = self.known.record();
        let sha256 = Sha256::digest(&bytes).iter().map(|byte| format!("{byte:02x}")).collect();
        let status = self.lab.exec(first, "etcdutl snapshot status /var/tmp/taken.db -w json").await;
        let status: Value = serde_json::from_str(&status).expect("a status");
        let revision = Wide(status["revision"].as_u64().expect("a revision"));
        let content = self.content_at(Some(revision)).await;
        let size = Wide(u64::try_from(bytes.len()).expect("small"));
        let snapshot = Snapshot {
            id: SnapshotId::from_random([7; 10]),
            vault: VaultId::from_random([7; 10]),
            cluster: Some(record.id.clone()),
            cluster_name: record.name.clone(),
            name: "taken.db".into(),
            at: self.known.now(),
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
        *locked(&self.known.snapshot) = Some((snapshot.clone(), path));
        snapshot
    }

    /// What the cluster has now, as its first member says.
    pub async fn content(&self) -> Content {
        self.content_at(None).await
    }

    async fn content_at(&self, revision: Option<Wide>) -> Content {
        let (known, record) = (self.known.clone(), self.known.record());
        self.on_console(async move |_, _| {
            known.content(&ClusterTarget::from(&record), &record.members[0].name, revision).await.expect("content")
        })
        .await
    }
}

impl Drop for World {
    fn drop(&mut self) {
        self.kill();
    }
}

fn registered(lab: &Lab, host: &LabHost) -> (HostSummary, Target) {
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
