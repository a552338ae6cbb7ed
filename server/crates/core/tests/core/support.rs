//! The shared fixture: a running console, usually with the cluster `orders` of real etcd processes and no hosts.

pub mod keys;
pub mod snapshots;

use quorate_core::clock::{Clock, SystemClock, TestClock};
use quorate_core::permit::ActionMarker;
use quorate_core::{Actor, AuthMethod, Config, Console, CoreError, Permit};
use quorate_domain::audit::AuditEvent;
use quorate_domain::auth::key_rules::KeyRule;
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord};
use quorate_domain::etcd::version::Version;
use quorate_domain::operations::plan::{PlanRequest, PlanView, StartOutcome, StartRequest};
use quorate_domain::{ClusterId, Problem, Rights, Role, Scope, UserId};
use quorate_store::{Store, StoreError, Tx};
use quorate_testkit::etcd::{EtcdCluster, SETTLE_TIMEOUT, VERSION, link_etcd_binaries};
use quorate_testkit::until::until;
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;
use tempfile::TempDir;

pub const MINUTE: i64 = 60_000;
pub const HOUR: i64 = 60 * MINUTE;
pub const DAY: i64 = 24 * HOUR;

/// A running console. `Fixture<()>` has no cluster.
pub struct Fixture<E = EtcdCluster> {
    pub etcd: E,
    pub id: ClusterId,
    pub console: Console,
    pub store: Store,
    /// The manually advanced clock. It has no effect on a fixture from `with_system_clock`.
    pub clock: TestClock,
    console_clock: Arc<dyn Clock>,
    /// The scope of the permits that `Fixture::permit` returns.
    scope: Scope,
    pub dir: TempDir,
}

impl Fixture<()> {
    pub async fn without_cluster() -> Self {
        Self::with_data_dir(data_dir()).await
    }

    pub async fn with_data_dir(dir: TempDir) -> Self {
        let (store, clock) = (open_store(dir.path()).await, TestClock::default());
        let console_clock: Arc<dyn Clock> = Arc::new(clock.clone());
        let console = Console::new(store.clone(), console_clock.clone(), config(&dir));
        console.start().await.unwrap();
        Self { etcd: (), id: cluster_id(), console, store, clock, console_clock, scope: Scope::Global, dir }
    }
}

impl Fixture {
    pub async fn new(size: usize) -> Self {
        Self::with_config(EtcdCluster::start(size).await, |_| {}).await
    }

    pub async fn with_config(etcd: EtcdCluster, configure: impl FnOnce(&mut Config)) -> Self {
        Self::build(etcd, None, configure).await
    }

    /// Starts a cluster with `mebibytes` MiB of values, and waits until the console sees it as healthy.
    pub async fn with_data(size: usize, mebibytes: usize) -> Self {
        let etcd = EtcdCluster::start(size).await;
        let value = vec![7; 1 << 20];
        for n in 0..mebibytes {
            etcd.client(0).canary_put(format!("/blob/{n}").as_bytes(), &value, SETTLE_TIMEOUT).await.unwrap();
        }

        // Otherwise the size depends on when etcd commits its batches: from half of the data to 1.4 times as much.
        etcd.client(0).defragment(SETTLE_TIMEOUT).await.unwrap();

        let fixture = Self::with_config(etcd, |_| {}).await;
        fixture.wait_until_healthy(size).await;
        fixture
    }

    /// Starts a console that runs in real time, and waits until it sees the cluster as healthy.
    pub async fn with_system_clock(size: usize, configure: impl FnOnce(&mut Config)) -> Self {
        Self::on_system_clock(EtcdCluster::start(size).await, configure).await
    }

    pub async fn on_system_clock(etcd: EtcdCluster, configure: impl FnOnce(&mut Config)) -> Self {
        let fixture = Self::build(etcd, Some(Arc::new(SystemClock)), configure).await;
        fixture.wait_until_healthy(fixture.etcd.len()).await;
        fixture
    }

    async fn build(
        etcd: EtcdCluster,
        clock_override: Option<Arc<dyn Clock>>,
        configure: impl FnOnce(&mut Config),
    ) -> Self {
        let (dir, clock) = (data_dir(), TestClock::default());
        let store = open_store(dir.path()).await;
        let mut tx = store.begin().await.unwrap();
        tx.insert_cluster(&cluster_record(&etcd)).await.unwrap();
        tx.commit().await.unwrap();
        link_etcd_binaries(dir.path(), VERSION);
        let mut config = config(&dir);
        config.report_old_release_list = clock_override.is_none();
        configure(&mut config);
        let console_clock = clock_override.unwrap_or_else(|| Arc::new(clock.clone()));
        let console = Console::new(store.clone(), console_clock.clone(), config);
        console.start().await.unwrap();
        Self { etcd, id: cluster_id(), console, store, clock, console_clock, scope: Scope::Cluster(cluster_id()), dir }
    }

    /// Waits until the console sees a leader and `size` healthy members.
    pub async fn wait_until_healthy(&self, size: usize) {
        let permit = self.permit().await;
        until(SETTLE_TIMEOUT, "all members are healthy", async || {
            let view = self.console.clusters.cluster(&permit).await;
            view.is_ok_and(|v| {
                v.leader.is_some() && v.members.len() == size && v.members.iter().all(|m| m.is_healthy())
            })
        })
        .await;
    }

    pub fn cluster_scope(&self) -> Scope {
        Scope::Cluster(self.id.clone())
    }

    pub fn key_scope(&self, key: &str) -> Scope {
        Scope::Keys(self.id.clone(), key.into())
    }

    pub async fn key_permit<A: ActionMarker>(&self, key: &str) -> Permit<A> {
        self.permit_as(&Actor::cli(), self.key_scope(key)).await
    }

    pub async fn plan(&self, actor: &Actor, kind: &str, params: Value) -> Result<PlanView, Problem> {
        let permit = self.console.operations.permit_run(actor, kind, &params).await?;
        Ok(self.console.operations.plan(&permit, PlanRequest { kind: kind.into(), params }).await?)
    }

    /// Plans the deletion of the prefix `/app/`.
    pub async fn plan_delete(&self, actor: &Actor) -> PlanView {
        self.plan(actor, "delete_keys", json!({"cluster": self.id, "prefix": "/app/"})).await.unwrap()
    }

    pub async fn start(&self, actor: &Actor, plan: &PlanView, reason: &str) -> Result<StartOutcome, CoreError> {
        let permit = self.console.operations.permit_run(actor, &plan.kind, &plan.params).await?;
        let reason = Some(reason.to_owned()).filter(|reason| !reason.is_empty());
        let (kind, params, digest) = (plan.kind.clone(), plan.params.clone(), plan.digest.clone());
        let request = StartRequest { kind, params, digest, confirm: plan.confirm.clone(), reason };
        self.console.operations.start(&permit, request).await
    }
}

impl<E> Fixture<E> {
    /// Returns the CLI's permit for the cluster, or a global permit if there is no cluster.
    pub async fn permit<A: ActionMarker>(&self) -> Permit<A> {
        self.permit_as(&Actor::cli(), self.scope.clone()).await
    }

    pub async fn global_permit<A: ActionMarker>(&self) -> Permit<A> {
        self.permit_as(&Actor::cli(), Scope::Global).await
    }

    pub async fn permit_as<A: ActionMarker>(&self, actor: &Actor, scope: Scope) -> Permit<A> {
        self.console.auth.permit(actor, scope).await.unwrap()
    }

    /// Returns the audit events that `actor` may see, newest first.
    pub async fn audit_events(&self, actor: &Actor) -> Vec<AuditEvent> {
        self.console.audit.audit_page(&self.permit_as(actor, Scope::Global).await, None, 200).await.unwrap().events
    }

    /// Runs `change` in its own transaction and commits it.
    pub async fn commit<T>(&self, change: impl AsyncFnOnce(&mut Tx) -> Result<T, StoreError>) {
        let mut tx = self.store.begin().await.unwrap();
        change(&mut tx).await.unwrap();
        tx.commit().await.unwrap();
    }

    /// Stops the console and starts a new one on the same data.
    pub async fn restart(mut self) -> Self {
        self.console.stop().await;
        self.console = self.new_console();
        self.console.start().await.unwrap();
        self
    }

    /// Creates a console on the same store without starting it.
    pub fn new_console(&self) -> Console {
        Console::new(self.store.clone(), self.console_clock.clone(), config(&self.dir))
    }
}

fn config(dir: &TempDir) -> Config {
    // Tests must not download releases from the internet.
    Config { etcd_download_url: "http://127.0.0.1:1".into(), ..Config::new(dir.path().to_owned()) }
}

pub fn data_dir() -> TempDir {
    // The directory holds Unix sockets, whose paths must be short.
    tempfile::Builder::new().prefix("q").tempdir().unwrap()
}

pub async fn open_store(dir: &Path) -> Store {
    Store::open_for_test(dir).await
}

fn cluster_id() -> ClusterId {
    ClusterId::from_random([7; 10])
}

/// Returns the record that a console would store after adopting `etcd`.
pub fn cluster_record(etcd: &EtcdCluster) -> ClusterRecord {
    let member = |i: usize| ClusterMemberRecord {
        name: etcd.member(i).name().to_owned(),
        host: None,
        client_url: etcd.member(i).client_url().to_owned(),
        peer_url: etcd.member(i).peer_url().to_owned(),
        data_dir: etcd.member(i).data_dir().display().to_string(),
        layout: Default::default(),
    };
    ClusterRecord {
        id: cluster_id(),
        version: VERSION.parse::<Version>().unwrap(),
        token: etcd.token().to_owned(),
        members: (0..etcd.len()).map(member).collect(),
        adopted: true,
        ..quorate_domain::fixtures::cluster_record()
    }
}

/// Returns a session of the user anna.
pub fn actor(role: Role, key_rules: Vec<KeyRule>) -> Actor {
    let user = UserId::from_random([9; 10]);
    let rights = Rights { key_rules, ..Rights::from_role(role) };
    Actor { user, name: "anna".into(), rights, auth_method: AuthMethod::Session, ..Actor::cli() }
}

#[track_caller]
pub fn expect_problem<T>(result: Result<T, CoreError>) -> Problem {
    result.map(drop).unwrap_err().into()
}

#[track_caller]
pub fn assert_field_error(problem: &Problem, field: &str, expected: &str) {
    assert!(problem.message_for(field).is_some_and(|message| message.contains(expected)), "{problem:?}");
}
