//! Live status against real etcd processes. No test here asserts a duration, only that views and events eventually
//! become correct and that intermediate views are complete.

use crate::support::cluster_record;
use async_trait::async_trait;
use quorate_core::clock::SystemClock;
use quorate_core::live::{
    ClusterMonitor, DirectEndpoints, EndpointResolver, EventSink, LiveSubscription, MemberAddress, NewEvent,
};
use quorate_domain::clusters::{
    ClusterEvent, ClusterEventKind as Kind, ClusterRecord, ClusterView, HealthLevel, HealthReason, MemberRole,
    MemberView, Reachability, UnitState,
};
use quorate_domain::live::LiveMessage;
use quorate_domain::{ClusterId, HostId, MemberId, OperationId, Timestamp};
use quorate_etcd::{MemberEndpoint, RawCredentials};
use quorate_testkit::etcd::{CALL_TIMEOUT, EtcdCluster, SETTLE_TIMEOUT, SecuredEtcd, VERSION};
use quorate_testkit::until::{until, until_some};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use tokio_util::sync::CancellationToken;

/// Stores events in memory. The first `pending_failures` calls fail.
#[derive(Default)]
struct MemorySink {
    events: Mutex<Vec<ClusterEvent>>,
    pending_failures: AtomicU32,
}

#[async_trait]
impl EventSink for MemorySink {
    async fn store_events(
        &self,
        cluster: &ClusterId,
        at: Timestamp,
        events: &[NewEvent],
    ) -> Result<Vec<ClusterEvent>, String> {
        let decrement = |n: u32| n.checked_sub(1);
        if self.pending_failures.try_update(Ordering::SeqCst, Ordering::SeqCst, decrement).is_ok() {
            return Err("busy".into());
        }
        let mut stored = self.events.lock().unwrap();
        let first = stored.len();
        for (seq, event) in (1..).skip(first).zip(events) {
            stored.push(ClusterEvent {
                seq,
                cluster: cluster.clone(),
                at,
                kind: event.kind,
                text: event.text.clone(),
                operation: None,
            });
        }
        Ok(stored[first..].to_vec())
    }
}

/// A real cluster and the live status service that polls it.
struct MonitorFixture {
    etcd: EtcdCluster,
    live: ClusterMonitor,
    sink: Arc<MemorySink>,
    id: ClusterId,
}

impl MonitorFixture {
    async fn new(size: usize) -> Self {
        let fixture = Self::with_endpoints(EtcdCluster::start(size).await, Arc::new(DirectEndpoints));
        fixture.wait_for_view("all members are healthy", |v| v.cluster_id_hex.is_some() && is_healthy(v, size)).await;
        fixture
    }

    /// Starts polling `etcd` without waiting for the first view.
    fn with_endpoints(etcd: EtcdCluster, endpoints: Arc<dyn EndpointResolver>) -> Self {
        let (sink, record) = (Arc::new(MemorySink::default()), record(&etcd));
        let (live, id) = (new_monitor(endpoints, sink.clone()), record.id.clone());
        live.add(record);
        Self { etcd, live, sink, id }
    }

    fn current_view(&self) -> Arc<ClusterView> {
        self.live.view(&self.id).unwrap()
    }

    async fn wait_for_view(&self, description: &str, predicate: impl Fn(&ClusterView) -> bool) -> Arc<ClusterView> {
        until_some(SETTLE_TIMEOUT, description, async || Some(self.current_view()).filter(|v| predicate(v))).await
    }

    fn events(&self, kind: Kind) -> Vec<ClusterEvent> {
        self.sink.events.lock().unwrap().iter().filter(|e| e.kind == kind).cloned().collect()
    }

    async fn wait_for_event(&self, kind: Kind) -> ClusterEvent {
        until_some(SETTLE_TIMEOUT, &format!("{kind:?}"), async || self.events(kind).pop()).await
    }

    fn name(&self, i: usize) -> &str {
        self.etcd.member(i).name()
    }
}

/// Returns the cluster record as an installation stores it, with a host for each member.
fn record(etcd: &EtcdCluster) -> ClusterRecord {
    let mut record = ClusterRecord { adopted: false, ..cluster_record(etcd) };
    record.members.iter_mut().enumerate().for_each(|(i, member)| member.host = Some(host(i)));
    record
}

fn new_monitor(endpoints: Arc<dyn EndpointResolver>, sink: Arc<MemorySink>) -> ClusterMonitor {
    ClusterMonitor::new("1.2.3", Arc::new(SystemClock), endpoints, sink)
}

fn host(i: usize) -> HostId {
    HostId::from_random([u8::try_from(i).unwrap(); 10])
}

fn is_healthy(view: &ClusterView, voters: usize) -> bool {
    view.health().level == HealthLevel::Healthy && view.tolerance.voters == voters
}

fn find_member<'a>(view: &'a ClusterView, name: &str) -> &'a MemberView {
    view.members.iter().find(|m| m.name == name).unwrap()
}

fn is_reachable(view: &ClusterView, name: &str) -> bool {
    find_member(view, name).reachability == Reachability::Answering
}

async fn next_view(subscription: &mut LiveSubscription) -> ClusterView {
    loop {
        match subscription.next().await.unwrap() {
            LiveMessage::Cluster { view } => return *view,
            _ => continue,
        }
    }
}

#[tokio::test]
async fn healthy_cluster_has_a_complete_view_and_no_events() {
    let fixture = MonitorFixture::new(3).await;
    let view = fixture.current_view();
    assert_eq!(view.health().text, "Healthy: 3 of 3 voters, can lose 1");
    assert_eq!(view.members.iter().map(|m| m.name.as_str()).collect::<Vec<_>>(), ["m0", "m1", "m2"]);
    for (i, member) in view.members.iter().enumerate() {
        assert_eq!((member.id, member.host.clone()), (fixture.etcd.id(i).await, Some(host(i))));
        assert!(member.status.as_ref().is_some_and(|s| s.version == VERSION && s.revision.0 > 0));
    }
    assert_eq!(view.leader, fixture.etcd.status(0).await.unwrap().status.leader);
    // A single late response shortens the poll interval of its view, so wait for the idle interval.
    fixture.wait_for_view("polling uses the idle interval", |v| v.tick_millis == 5000).await;
    assert_eq!(*fixture.sink.events.lock().unwrap(), []);
    fixture.live.close().await;
}

#[tokio::test]
async fn killing_the_leader_updates_the_cluster_view_and_emits_one_leader_change_event() {
    let mut fixture = MonitorFixture::new(3).await;
    fixture.sink.pending_failures.store(1, Ordering::SeqCst);
    let old_leader = fixture.etcd.wait_for_leader_among(&[0, 1, 2]).await;
    let old_id = fixture.etcd.id(old_leader).await;
    let (first, name) = (fixture.current_view(), fixture.name(old_leader).to_owned());
    fixture.etcd.member_mut(old_leader).kill();
    fixture.live.refresh(&fixture.id);

    let view = fixture.wait_for_view("a new leader is elected", |v| v.leader.is_some_and(|id| id != old_id)).await;
    assert!(view.seq > first.seq && view.taken_at >= first.taken_at);
    assert_eq!(view.health().text, "At risk: 2 of 3 voters, one more failure stops writes");
    let lost = find_member(&view, &name);
    assert!(
        matches!(&lost.reachability, Reachability::Unreachable { reason, .. } if reason.contains("connection")),
        "{:?}",
        lost.reachability
    );
    assert!(lost.status.is_some() && lost.last_seen.is_some(), "the last status is kept");
    assert_eq!(view.tick_millis, 250);

    fixture.etcd.member_mut(old_leader).run();
    fixture.wait_for_view("the old leader has rejoined", |v| is_healthy(v, 3)).await;
    fixture.wait_for_event(Kind::MemberBack).await;
    let new_leader = view.leader_member().unwrap().name.clone();
    let changed = fixture.events(Kind::LeaderChanged);
    assert_eq!(changed.len(), 1, "{changed:?}");
    assert!(changed[0].text.starts_with(&format!("{new_leader} was elected leader")), "{changed:?}");
    assert_eq!((fixture.events(Kind::MemberLost).len(), fixture.events(Kind::MemberBack).len()), (1, 1));
    assert_eq!((fixture.events(Kind::QuorumLost), fixture.events(Kind::MemberRemoved)), (vec![], vec![]));
}

#[tokio::test]
async fn isolated_leader_is_reachable_but_not_shown_as_leader() {
    let fixture = MonitorFixture::new(3).await;
    let old_leader = fixture.etcd.wait_for_leader_among(&[0, 1, 2]).await;
    let (old_id, name) = (fixture.etcd.id(old_leader).await, fixture.name(old_leader).to_owned());
    fixture.etcd.isolate(old_leader).await;
    fixture.live.refresh(&fixture.id);
    let subscription = fixture.live.subscribe(CancellationToken::new());
    let view = fixture
        .wait_for_view("a new leader is elected and the isolated member has no leader", |v| {
            v.leader.is_some_and(|id| id != old_id)
                && is_reachable(v, &name)
                && find_member(v, &name).status.as_ref().is_some_and(|s| s.leader.is_none())
        })
        .await;
    assert_eq!((view.tolerance.healthy, view.tolerance.has_quorum()), (2, true));
    fixture.etcd.heal(old_leader);
    fixture.wait_for_view("all members are healthy", |v| v.tolerance.healthy == 3).await;
    drop(subscription);
}

#[tokio::test]
async fn frozen_member_does_not_delay_the_other_members() {
    let fixture = MonitorFixture::new(3).await;
    let leader = fixture.etcd.wait_for_leader_among(&[0, 1, 2]).await;
    let frozen = (leader + 1) % 3;
    let name = fixture.name(frozen).to_owned();
    let mut subscription = fixture.live.subscribe(CancellationToken::new());
    fixture.etcd.member(frozen).pause();
    let mut last_seq = 0;
    // Every intermediate view is complete, is newer than the previous view, and has a leader.
    let view = loop {
        let view = next_view(&mut subscription).await;
        assert!(view.seq.0 > last_seq && view.members.len() == 3 && view.leader.is_some());
        last_seq = view.seq.0;
        if !is_reachable(&view, &name) {
            break view;
        }
    };
    let Reachability::Unreachable { reason, since } = &find_member(&view, &name).reachability else {
        panic!("the member is still reachable")
    };
    assert_eq!(reason, "timed out after 1 s");
    assert!(*since <= view.taken_at);
    let later = fixture.wait_for_view("polling continues", |v| v.seq.0 > last_seq + 3).await;
    assert!(
        matches!(&find_member(&later, &name).reachability, Reachability::Unreachable { since: s, .. } if s == since),
        "the start of the outage does not change"
    );
    fixture.etcd.member(frozen).resume();
    fixture.wait_for_view("the member responds again", |v| is_healthy(v, 3)).await;
    fixture.wait_for_event(Kind::MemberBack).await;
}

#[tokio::test]
async fn quorum_loss_and_recovery_are_reported() {
    let mut fixture = MonitorFixture::new(3).await;
    fixture.etcd.member_mut(0).kill();
    fixture.etcd.member_mut(1).kill();
    fixture.live.refresh(&fixture.id);
    let view = fixture.wait_for_view("no quorum", |v| v.health().level == HealthLevel::NoQuorum).await;
    assert!(view.no_quorum_since.is_some());
    fixture.wait_for_view("the remaining member has no leader", |v| v.leader.is_none() && is_reachable(v, "m2")).await;
    fixture.wait_for_event(Kind::QuorumLost).await;
    fixture.wait_for_event(Kind::LeaderLost).await;
    fixture.etcd.member_mut(0).run();
    let view = fixture.wait_for_view("quorum again", |v| v.tolerance.has_quorum() && v.leader.is_some()).await;
    assert_eq!(view.no_quorum_since, None);
    fixture.wait_for_event(Kind::QuorumBack).await;
    fixture.wait_for_event(Kind::LeaderChanged).await;
}

#[tokio::test]
async fn view_follows_membership_changes() {
    let mut fixture = MonitorFixture::new(3).await;
    let _subscription = fixture.live.subscribe(CancellationToken::new());
    let learner = fixture.etcd.add_learner(0).await;
    let view = fixture.wait_for_view("the learner is listed", |v| v.members.len() == 4 && is_healthy(v, 3)).await;
    let (name, id) = (fixture.name(learner).to_owned(), fixture.etcd.id(learner).await);
    assert_eq!((find_member(&view, &name).role, find_member(&view, &name).id), (MemberRole::Learner, id));
    assert_eq!(fixture.events(Kind::MemberAdded).len(), 1);

    let remove = async |etcd: quorate_etcd::etcd_client::Client| Ok(etcd.cluster_client().member_remove(id.0).await?);
    fixture.etcd.client(0).call(CALL_TIMEOUT, remove).await.unwrap();
    fixture.live.refresh(&fixture.id);
    fixture.wait_for_view("the learner is removed", |v| v.members.len() == 3).await;
    let removed = fixture.wait_for_event(Kind::MemberRemoved).await;
    assert_eq!(removed.text, format!("{name} was removed"));
}

#[tokio::test]
async fn polling_corrects_member_ids_derived_from_a_wrong_initial_cluster_token() {
    let etcd = EtcdCluster::start(3).await;
    let sink = Arc::new(MemorySink::default());
    let live = new_monitor(Arc::new(DirectEndpoints), sink.clone());
    // As in an adopted cluster, the token is unknown, so the member IDs cannot be derived.
    let mut wrong = record(&etcd);
    wrong.token = "another".into();
    let id = wrong.id.clone();
    live.add(wrong);
    let first = live.view(&id).unwrap();
    assert_eq!((first.members.len(), first.health().text.as_str()), (3, "Not polled yet"));
    until(SETTLE_TIMEOUT, "the member IDs are corrected", async || live.view(&id).is_some_and(|v| is_healthy(&v, 3)))
        .await;
    let mut expected: Vec<MemberId> = Vec::new();
    for i in 0..3 {
        expected.push(etcd.id(i).await);
    }
    assert_eq!(live.view(&id).unwrap().members.iter().map(|m| m.id).collect::<Vec<_>>(), expected);
    assert_eq!(*sink.events.lock().unwrap(), [], "correcting a record produces no event");
}

#[tokio::test]
async fn subscriber_gets_the_full_cluster_view_at_start_and_after_missing_messages() {
    let fixture = MonitorFixture::new(1).await;
    let shutdown = CancellationToken::new();
    let mut subscription = fixture.live.subscribe(shutdown.clone());
    assert!(matches!(subscription.next().await, Some(LiveMessage::Hello { version }) if version == "1.2.3"));
    let first = next_view(&mut subscription).await;
    fixture.wait_for_view("polling uses the subscriber interval", |v| v.tick_millis == 1000).await;
    for _ in 0..1000 {
        fixture.live.publish(LiveMessage::HostChanged { host: host(9) });
    }
    let after_lag = next_view(&mut subscription).await;
    assert!(after_lag.seq > first.seq && after_lag.seq <= fixture.current_view().seq);

    let operation = OperationId::from_random([1; 10]);
    let unit = UnitState { active: "active".into(), enabled: true, taken_at: Timestamp(1) };
    fixture.live.set_operation(&fixture.id, Some(operation.clone()));
    fixture.live.set_unit_states(&fixture.id, [(host(0), unit.clone())]);
    loop {
        let view = next_view(&mut subscription).await;
        if view.operation.as_ref() == Some(&operation) && view.members[0].unit.as_ref() == Some(&unit) {
            break;
        }
    }
    fixture.live.remove(&fixture.id);
    while !matches!(subscription.next().await, Some(LiveMessage::ClusterGone { cluster }) if cluster == fixture.id) {}
    assert!(fixture.live.view(&fixture.id).is_none() && fixture.live.views().is_empty());
    shutdown.cancel();
    assert!(subscription.next().await.is_none());
    drop(subscription);
    fixture.live.close().await;
}

#[tokio::test]
async fn restarting_the_poller_keeps_the_last_view_and_sequence_number() {
    let fixture = MonitorFixture::new(1).await;
    let before = fixture.current_view();
    fixture.live.add(record(&fixture.etcd));
    assert!(fixture.current_view().seq > before.seq);
    assert!(fixture.current_view().members[0].status.is_some());
    fixture.wait_for_view("polling continues", |v| v.seq.0 > before.seq.0 + 1 && is_healthy(v, 1)).await;
}

/// An endpoint resolver that blocks until the test releases it, to simulate a tunnel to a slow host.
struct SlowEndpoints {
    gate: tokio::sync::Semaphore,
    calls: AtomicU32,
}

#[async_trait]
impl EndpointResolver for SlowEndpoints {
    async fn endpoint(&self, cluster: &ClusterRecord, member: &MemberAddress) -> Result<MemberEndpoint, String> {
        self.calls.fetch_add(1, Ordering::SeqCst);
        let _permit = self.gate.acquire().await.map_err(|e| e.to_string())?;
        DirectEndpoints.endpoint(cluster, member).await
    }
}

#[tokio::test]
async fn poller_waits_for_a_slow_member_connection_without_reconnecting() {
    let etcd = EtcdCluster::start(1).await;
    let endpoints = Arc::new(SlowEndpoints { gate: tokio::sync::Semaphore::new(0), calls: AtomicU32::new(0) });
    let fixture = MonitorFixture::with_endpoints(etcd, endpoints.clone());
    let is_connecting = |view: &ClusterView| matches!(&view.members[0].reachability, Reachability::Unreachable { reason, .. } if reason == "still connecting");
    fixture.wait_for_view("the member is shown as connecting", is_connecting).await;
    assert_eq!(endpoints.calls.load(Ordering::SeqCst), 1);
    endpoints.gate.add_permits(1);
    fixture.wait_for_view("the member is healthy", |v| is_healthy(v, 1)).await;
    assert_eq!(endpoints.calls.load(Ordering::SeqCst), 1, "the connection is not restarted");
}

/// An endpoint resolver that follows the advertised URLs, as the console's does.
struct AdvertisedEndpoints;

#[async_trait]
impl EndpointResolver for AdvertisedEndpoints {
    async fn endpoint(&self, _: &ClusterRecord, member: &MemberAddress) -> Result<MemberEndpoint, String> {
        member.client_urls.first().map(MemberEndpoint::direct).ok_or_else(|| "no URL".to_owned())
    }
}

#[tokio::test]
async fn soak_member_is_found_again_after_its_advertised_url_is_corrected() {
    let mut fixture = MonitorFixture::with_endpoints(EtcdCluster::start(1).await, Arc::new(AdvertisedEndpoints));
    let _subscription = fixture.live.subscribe(CancellationToken::new());
    fixture.wait_for_view("the member is healthy", |v| v.cluster_id_hex.is_some() && is_healthy(v, 1)).await;

    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let wrong = format!("http://{}", silent.local_addr().unwrap());
    let right = fixture.etcd.member(0).client_url().to_owned();
    for (url, is_reachable) in [(wrong, false), (right, true)] {
        let member = fixture.etcd.member_mut(0);
        member.kill();
        member.add_flag(&format!("--advertise-client-urls={url}"));
        member.run();

        let follows =
            |v: &ClusterView| v.members[0].client_urls == [url.clone()] && v.members[0].poll_failed() != is_reachable;
        fixture.wait_for_view("the console uses the advertised URL", follows).await;
    }
}

/// An endpoint resolver that adds credentials to each member's endpoint.
struct AuthenticatedEndpoints(RawCredentials);

#[async_trait]
impl EndpointResolver for AuthenticatedEndpoints {
    async fn endpoint(&self, cluster: &ClusterRecord, member: &MemberAddress) -> Result<MemberEndpoint, String> {
        let access = self.0.access().map_err(|error| error.message)?;
        Ok(DirectEndpoints.endpoint(cluster, member).await?.with_access(access))
    }
}

#[tokio::test]
async fn soak_expired_certificate_is_detected_while_the_open_connection_still_works() {
    let mut etcd = SecuredEtcd::start().await;
    let url = etcd.process_mut().client_url().to_owned();
    let mut record = record(&EtcdCluster::start(1).await);
    record.members[0].client_url.clone_from(&url);
    record.members[0].peer_url = etcd.process_mut().peer_url().to_owned();
    let (id, sink) = (record.id.clone(), Arc::new(MemorySink::default()));
    let live = new_monitor(Arc::new(AuthenticatedEndpoints(etcd.credentials())), sink.clone());
    live.add(record);
    let _subscription = live.subscribe(CancellationToken::new());
    let health = || live.view(&id).unwrap().health();
    until(SETTLE_TIMEOUT, "the cluster is healthy", async || health().reason == HealthReason::Healthy).await;

    let (address, _) = quorate_domain::names::split_url(&url).unwrap();
    etcd.serve(&etcd.pki().expired_member(&[&address]));
    until(SETTLE_TIMEOUT, "the health names the expired certificate", async || health().text.contains("expired")).await;
    assert!(health().text.starts_with(&format!("Unreachable: {url}: ")), "{:?}", health());
    assert!(sink.events.lock().unwrap().iter().all(|event| event.kind != Kind::QuorumLost));
    live.close().await;
}

#[tokio::test]
async fn synchronize_updates_the_view_with_a_new_learner_immediately() {
    let mut fixture = MonitorFixture::new(1).await;
    let learner = fixture.etcd.add_learner(0).await;
    fixture.live.synchronize(&fixture.id).await;
    let id = fixture.etcd.id(learner).await;
    assert!(fixture.current_view().members.iter().any(|member| member.id == id), "{:?}", fixture.current_view());
}

#[tokio::test]
async fn learner_is_visible_when_etcd_authentication_is_enabled() {
    let mut etcd = EtcdCluster::start_version("3.5.30", 1).await;
    let learner = etcd.add_learner(0).await;
    let login = Arc::new(AuthenticatedEndpoints(etcd.enable_auth(0).await));
    let fixture = MonitorFixture::with_endpoints(etcd, login);
    let name = fixture.name(learner);
    let is_learner =
        |view: &ClusterView| find_member(view, name).role == MemberRole::Learner && is_reachable(view, name);
    fixture.wait_for_view("the learner is reachable", is_learner).await;
    fixture.live.close().await;
}
