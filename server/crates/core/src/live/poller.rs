//! One task per cluster, which polls every member and publishes one view per tick.
//!
//! A view never waits for a member that was unreachable before, and waits at most `RESPONSE_WAIT` for the others. Later
//! responses go into the next view. Each member has at most one request in flight, limited to `REQUEST_TIMEOUT`
//! unless a login is slow.

mod metrics;
#[cfg(test)]
mod tests;
mod witnesses;

use super::assemble::{
    KnownMember, Leadership, NOT_POLLED, PolledMember, StatusProbe, ViewContext, assemble, date_quorum_loss, leader,
};
use super::events::{events_between, has_polled_members, is_term_lagging};
use super::hub::Hub;
use super::link::MemberLink;
use super::poll_schedule::{
    CHECK_INTERVAL, IDLE_INTERVAL, LARGE_FLEET_SIZE, MAX_MEMBER_LIST_AGE, SUBSCRIBED_INTERVAL,
    intervals_between_checks, max_member_list_age, next_poll_at, poll_interval, throttled_interval,
};
use super::recorder::EventBatch;
use super::sampler::Sampler;
use super::{EndpointResolver, MemberAddress};
use crate::clock::Clock;
use quorate_domain::clusters::fleet::ClusterNotes;
use quorate_domain::clusters::{
    ClusterEventKind, ClusterMemberRecord, ClusterRecord, ClusterView, LossSummary, MemberRole, MemberView,
    Reachability, UnitState,
};
use quorate_domain::{HostId, MemberId, OperationId, Timestamp};
use quorate_etcd::{MemberList, StatusReply};
use quorate_rules::clusters::verdict::{Assessment, judge_members};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a view waits for members that are expected to respond.
const RESPONSE_WAIT: Duration = Duration::from_millis(200);
/// How long the first view waits for responses. It exceeds the request timeout, so that slow members are not reported
/// as unreachable.
const FIRST_RESPONSE_WAIT: Duration = Duration::from_millis(1_100);
/// How long to delay events until a new leader's Raft term is reported. The wait is bounded, because a manually
/// restored cluster can keep the previous term.
const MAX_RAFT_TERM_WAIT: Duration = Duration::from_secs(2);

/// State that the rest of the console supplies to a poller.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct PollerInputs {
    /// The cluster's record, if it has changed since the poller started.
    pub record: Option<Arc<ClusterRecord>>,
    pub units: BTreeMap<HostId, UnitState>,
    pub operation: Option<OperationId>,
    pub notes: ClusterNotes,
    pub unfenced: Vec<String>,
    pub hazards: Vec<String>,
    pub loss: Option<LossSummary>,
    pub assessment: Assessment,
    /// The number of reconnect requests so far.
    pub reconnects: u64,
}

/// A request to poll before the next tick.
pub(super) enum RefreshRequest {
    Soon,
    /// The sender is notified when the new view is published.
    Wait(oneshot::Sender<()>),
    /// Like `Wait`, and also reads the peers' view of each silent member.
    Judge(oneshot::Sender<()>),
}

pub(super) struct Poller {
    record: Arc<ClusterRecord>,
    hub: Arc<Hub>,
    clock: Arc<dyn Clock>,
    endpoints: Arc<dyn EndpointResolver>,
    recorder: mpsc::UnboundedSender<EventBatch>,
    inputs: watch::Receiver<PollerInputs>,
    subscriber_count: watch::Receiver<usize>,
    has_subscribers: bool,
    fast_poll_token: Option<Arc<()>>,
    slots: Vec<MemberSlot>,
    next_slot_number: u64,
    reconnects: u64,
    in_flight: JoinSet<PollResult>,
    list: MemberListState,
    previous: Option<Arc<ClusterView>>,
    /// The last view that had poll results. Events are derived relative to this view.
    event_baseline: Option<Arc<ClusterView>>,
    /// When the views began to report a new leader in the previous leader's term.
    term_lags_since: Option<Instant>,
    leaderless_since: Option<Timestamp>,
    leadership: Option<Leadership>,
    /// The number of consecutive views in which no member responded.
    unreachable_views: u32,
    sampler: Sampler,
    witnesses: witnesses::Witnesses,
    /// The time of the next metrics scrape, and the interval after it. `None` before the first poll.
    next_scrape: Option<(Instant, Duration)>,
}

/// A member with its connection and the state of its status request.
struct MemberSlot {
    number: u64,
    member: PolledMember,
    link: Arc<MemberLink>,
    /// Whether a status request is in flight.
    pending: bool,
    /// Whether a response is expected, because the member was not unreachable before this request.
    expected: bool,
    /// Whether the next view waits for the response.
    awaited: bool,
    /// The cluster ID in the member's last response, if that had one.
    cluster_id: Option<u64>,
    /// The address at which the member last responded, if it has advertised another one since and is silent there.
    former_address: Option<MemberAddress>,
}

#[derive(Default)]
struct MemberListState {
    cluster_id: Option<u64>,
    requested_at: Option<Instant>,
    pending: bool,
    /// The applied index of the member that supplied the list. An older list never replaces a newer one.
    applied: u64,
    /// The applied index at which the list was read. Unlike `applied`, a manual restore does not lower it.
    read_at_index: Option<u64>,
    /// Whether a response contradicts the list.
    stale: bool,
}

enum PollResult {
    Status { slot: u64, probe: StatusProbe },
    Members { applied: u64, list: Result<MemberList, String> },
}

#[quorate_macros::boxed_futures]
impl Poller {
    pub fn new(
        record: ClusterRecord,
        hub: Arc<Hub>,
        clock: Arc<dyn Clock>,
        endpoints: Arc<dyn EndpointResolver>,
        recorder: mpsc::UnboundedSender<EventBatch>,
        inputs: watch::Receiver<PollerInputs>,
    ) -> Self {
        let record = Arc::new(record);
        let previous = hub.view(&record.id);
        let (subscriber_count, sampler) = (hub.subscriber_count(), hub.sampler(&record.id).unwrap_or_default());
        let mut poller = Self {
            record: record.clone(),
            hub,
            clock,
            endpoints,
            recorder,
            inputs,
            subscriber_count,
            has_subscribers: false,
            fast_poll_token: None,
            slots: Vec::new(),
            next_slot_number: 0,
            reconnects: 0,
            in_flight: JoinSet::new(),
            list: MemberListState::default(),
            event_baseline: previous.clone(),
            term_lags_since: None,
            previous,
            leaderless_since: None,
            leadership: None,
            unreachable_views: 0,
            sampler,
            witnesses: Default::default(),
            next_scrape: None,
        };
        poller.slots =
            record.members.iter().map(|m| poller.new_slot(KnownMember::from_record(m, &record.token))).collect();
        poller
    }

    /// Polls from `delay` until `stop` is cancelled, which also cancels requests in flight.
    pub async fn run(
        mut self,
        delay: Duration,
        mut requests: mpsc::UnboundedReceiver<RefreshRequest>,
        stop: CancellationToken,
    ) {
        if !delay.is_zero() && stop.run_until_cancelled(sleep(delay)).await.is_none() {
            return;
        }
        let mut response_wait = FIRST_RESPONSE_WAIT;
        loop {
            let started = Instant::now();
            self.send_status_requests();
            if stop.run_until_cancelled(self.collect_responses(started + response_wait)).await.is_none() {
                return;
            }
            response_wait = RESPONSE_WAIT;
            let tick = self.publish();
            self.request_member_list();
            self.scrape_if_due();
            self.read_witnesses_if_due();
            let until = next_poll_at(&self.record.id, started, tick);
            if stop.run_until_cancelled(self.wait_for_next_tick(until, &mut requests)).await.is_none() {
                return;
            }
        }
    }

    /// Publishes a view that consists only of responses to requests sent after this call.
    async fn synchronize(&mut self) {
        // Publishing applies a changed cluster record, which must happen before its members are polled.
        self.publish();
        self.in_flight = JoinSet::new();
        self.list.pending = false;
        self.slots.iter_mut().for_each(|slot| slot.pending = false);
        self.poll_all().await;
        self.list.requested_at = None;
        self.request_member_list();
        let mut changed = false;
        while let Some(reply) = self.in_flight.join_next().await {
            changed |= self.handle_result(reply);
        }
        if changed {
            self.poll_all().await;
        }
    }

    /// Polls all members and waits for each, including those that were unreachable.
    async fn poll_all(&mut self) {
        self.send_status_requests();
        while let Some(reply) = self.in_flight.join_next().await {
            self.handle_result(reply);
        }
        self.publish();
    }

    fn send_status_requests(&mut self) {
        let voter = self.voter_link();
        let probe_interval = CHECK_INTERVAL * intervals_between_checks(self.hub.cluster_count());
        for slot in self.slots.iter_mut().filter(|l| !l.pending) {
            slot.pending = true;
            let before = self.previous.as_ref().and_then(|p| p.members.iter().find(|m| m.id == slot.member.config.id));
            slot.expected = before.is_none_or(|m| match &m.reachability {
                Reachability::Answering => true,
                Reachability::Unreachable { reason, .. } => reason == NOT_POLLED,
            });
            slot.awaited = slot.expected;
            let (number, link, clock) = (slot.number, slot.link.clone(), self.clock.clone());
            let voter = voter.clone().filter(|voter| !Arc::ptr_eq(voter, &link));
            // Until a member list is adopted, the ID is derived from the record and can be wrong.
            let id = self.list.cluster_id.and(Some(slot.member.config.id));
            let listener = self.sampler.lock().listeners.get(&slot.member.config.name).map(str::to_owned);
            self.in_flight.spawn(async move {
                let sent_at = clock.now();
                let outcome = link.status(REQUEST_TIMEOUT, voter, id, listener, probe_interval).await;
                PollResult::Status { slot: number, probe: StatusProbe { sent_at, finished_at: clock.now(), outcome } }
            });
        }
    }

    /// Returns the link to the last view's leader, or else to any voter.
    fn voter_link(&self) -> Option<Arc<MemberLink>> {
        let leader = self.previous.as_ref().and_then(|view| view.leader);
        let voters = self.slots.iter().filter(|slot| slot.member.config.role == MemberRole::Voter);
        voters.max_by_key(|slot| Some(slot.member.config.id) == leader).map(|slot| slot.link.clone())
    }

    /// Requests the member list if it is due: from the leader if it is reachable, otherwise from the voter with the
    /// highest applied index.
    fn request_member_list(&mut self) {
        let age = self.list.requested_at.filter(|_| !self.list.stale).map_or(Duration::MAX, |at| at.elapsed());
        if self.list.pending || age < max_member_list_age(self.hub.cluster_count()) {
            return;
        }
        let Some(view) = &self.previous else { return };
        // This also runs without a leader, because adding a voter that never starts can be the cause of the quorum
        // loss.
        let voters = view.members.iter().filter(|m| m.role == MemberRole::Voter);
        let list_sources = voters.filter(|m| m.reachability == Reachability::Answering).filter_map(|m| {
            let status = m.status.as_ref().filter(|s| s.leader == view.leader)?;
            Some((Some(m.id) == view.leader, status.raft_applied.0, m.id))
        });
        let Some((_, applied, id)) = list_sources.max() else { return self.request_list_at_former_addresses() };
        // Every membership change advances the applied index.
        if self.list.read_at_index == Some(applied) && age < MAX_MEMBER_LIST_AGE {
            return;
        }
        let Some(slot) = self.slots.iter().find(|l| l.member.config.id == id) else { return };
        let link = slot.link.clone();
        self.list.pending = true;
        self.list.requested_at = Some(Instant::now());
        self.in_flight.spawn(async move { PollResult::Members { applied, list: link.members(REQUEST_TIMEOUT).await } });
    }

    /// If all members have advertised wrong URLs, only a former address can report that they were corrected. It serves
    /// no status, because clients that follow the advertised URLs still fail.
    fn request_list_at_former_addresses(&mut self) {
        let (applied, knows_cluster) = (self.list.applied, self.list.cluster_id.is_some());
        for address in self.slots.iter().filter_map(|slot| slot.former_address.clone()).filter(|_| knows_cluster) {
            let link = MemberLink::new(address, self.record.clone(), self.endpoints.clone());
            self.list.pending = true;
            self.list.requested_at = Some(Instant::now());
            self.in_flight
                .spawn(async move { PollResult::Members { applied, list: link.members(REQUEST_TIMEOUT).await } });
        }
    }

    /// Processes responses until all awaited members have responded or `deadline` passes.
    async fn collect_responses(&mut self, deadline: Instant) {
        while self.slots.iter().any(|l| l.pending && l.awaited) {
            tokio::select! {
                biased;
                Some(reply) = self.in_flight.join_next() => { self.handle_result(reply); }
                () = sleep_until(deadline) => return,
            }
        }
        // Also process the responses that have already arrived from other members.
        while let Some(reply) = self.in_flight.try_join_next() {
            self.handle_result(reply);
        }
    }

    /// Processes late responses until the next tick is due or an earlier poll is requested.
    async fn wait_for_next_tick(&mut self, until: Instant, requests: &mut mpsc::UnboundedReceiver<RefreshRequest>) {
        loop {
            tokio::select! {
                biased;
                Some(reply) = self.in_flight.join_next() => {
                    if self.handle_result(reply) {
                        return;
                    }
                }
                Ok(()) = self.inputs.changed() => { self.publish(); }
                // A tab has opened, and must not see a view that is five seconds old.
                Ok(()) = self.subscriber_count.changed() => {
                    let had_subscribers = self.has_subscribers;
                    self.has_subscribers = self.should_poll_for_subscribers();
                    if self.has_subscribers && !had_subscribers {
                        return;
                    }
                }
                Some(request) = requests.recv() => {
                    self.list.requested_at = None;
                    let judges = matches!(request, RefreshRequest::Judge(_));
                    let (RefreshRequest::Wait(done) | RefreshRequest::Judge(done)) = request else { return };
                    self.synchronize().await;
                    if judges {
                        Box::pin(self.synchronize_verdicts()).await;
                    }
                    // The requester may have stopped waiting.
                    let _ = done.send(());
                    return;
                }
                () = sleep_until(until) => return,
            }
        }
    }

    /// Processes a result. Returns whether the membership changed, which requires an immediate poll.
    fn handle_result(&mut self, reply: Result<PollResult, JoinError>) -> bool {
        match reply {
            Ok(PollResult::Status { slot, probe }) => self.handle_status(slot, probe),
            Ok(PollResult::Members { applied, list }) => {
                self.list.pending = false;
                match list {
                    Ok(list) => return self.adopt_member_list(applied, list),
                    Err(reason) => tracing::debug!(cluster = %self.record.id, %reason, "cannot read the member list"),
                }
            }
            // The request task panicked. The members are polled again.
            Err(e) => {
                tracing::error!(cluster = %self.record.id, error = %e, "a polling task failed");
                self.slots.iter_mut().for_each(|l| l.pending = false);
                self.list.pending = false;
            }
        }
        false
    }

    fn handle_status(&mut self, number: u64, probe: StatusProbe) {
        let has_member_list = self.list.cluster_id.is_some();
        let known_ids: Vec<MemberId> = self.slots.iter().map(|l| l.member.config.id).collect();
        let Some(slot) = self.slots.iter_mut().find(|l| l.number == number) else { return };
        slot.pending = false;
        slot.cluster_id = probe.outcome.as_ref().ok().map(|reply| reply.cluster_id).filter(|id| *id != 0);
        if let Ok(reply) = &probe.outcome {
            slot.former_address = None;
            self.list.stale |= !matches_member_list(&slot.member.config, reply, self.list.cluster_id, &known_ids);
            // Until a member list is adopted, the address comes from the record and the ID from the member.
            if !has_member_list && !known_ids.contains(&reply.member_id) {
                slot.member.config.id = reply.member_id;
            }
        }
        slot.member.probe = Some(probe);
    }

    /// Replaces the members with `list`, unless the current list is newer. Returns whether anything changed.
    fn adopt_member_list(&mut self, applied: u64, list: MemberList) -> bool {
        let same_cluster = self.list.cluster_id == Some(list.cluster_id);
        if list.members.is_empty() || (same_cluster && applied < self.list.applied) {
            return false;
        }
        if !same_cluster && !self.may_switch_to(&list) {
            return false;
        }

        let before: Vec<KnownMember> = self.slots.iter().map(|l| l.member.config.clone()).collect();
        self.list.cluster_id = Some(list.cluster_id);
        self.list.applied = applied;
        self.list.read_at_index = Some(applied);
        self.list.stale = false;
        let mut old = std::mem::take(&mut self.slots);
        for member in &list.members {
            let config = KnownMember::from_member_list(member, &self.record);
            let existing = old.iter().position(|l| l.member.config.id == config.id).map(|index| old.swap_remove(index));
            let slot = match existing {
                Some(slot) if slot.link.address == address(&config) => {
                    MemberSlot { member: PolledMember { config, probe: slot.member.probe }, ..slot }
                }
                Some(slot) => {
                    let former = slot.former_address.unwrap_or_else(|| slot.link.address.clone());
                    let former_address = (former != address(&config)).then_some(former);
                    MemberSlot { former_address, ..self.new_slot(config) }
                }
                None => self.new_slot(config),
            };
            self.slots.push(slot);
        }
        !same_cluster || !self.slots.iter().map(|l| &l.member.config).eq(&before)
    }

    /// Whether to follow a cluster whose ID is not the known one. A member that was restored alone lists only itself, and
    /// would then appear as a healthy cluster.
    fn may_switch_to(&self, list: &MemberList) -> bool {
        let reported = self.slots.iter().filter_map(|slot| slot.cluster_id);
        let agreeing = reported.clone().filter(|id| *id == list.cluster_id).count().min(list.members.len());
        self.list.cluster_id.is_none() && (2 * agreeing > reported.clone().count() || reported.count() == 0)
    }

    /// Switches to a member's new client URL from the record. A single-member cluster cannot report the change itself,
    /// because it no longer listens on the old URL. The member list takes precedence once it is read.
    fn apply_recorded_client_urls(&mut self) {
        for index in 0..self.slots.len() {
            let member = &self.slots[index].member;
            let is_same_member =
                |m: &&ClusterMemberRecord| m.host == member.config.host && m.name == member.config.name;
            let recorded = self.record.members.iter().find(is_same_member).map(|m| m.client_url.clone());
            let Some(url) = recorded.filter(|url| !member.config.client_urls.contains(url)) else { continue };
            let moved = PolledMember {
                config: KnownMember { client_urls: vec![url], ..member.config.clone() },
                ..member.clone()
            };
            self.slots[index] = MemberSlot { member: moved.clone(), ..self.new_slot(moved.config) };
        }
    }

    fn new_slot(&mut self, config: KnownMember) -> MemberSlot {
        self.next_slot_number += 1;
        let link = Arc::new(MemberLink::new(address(&config), self.record.clone(), self.endpoints.clone()));
        let member = PolledMember { config, probe: None };
        MemberSlot {
            number: self.next_slot_number,
            member,
            link,
            pending: false,
            expected: false,
            awaited: false,
            cluster_id: None,
            former_address: None,
        }
    }

    /// Publishes the next view and its events. Returns the interval until the next poll.
    pub fn publish(&mut self) -> Duration {
        let inputs = self.inputs.borrow_and_update().clone();
        if let Some(record) = inputs.record.filter(|new| *new != self.record) {
            // etcd remains the source of truth for membership. The next member list is matched to hosts using the new
            // record.
            let known = Vec::from_iter(self.slots.iter().map(|slot| slot.member.config.clone()));
            let is_list_invalid = record.token != self.record.token || drops_all_voters(&self.record, &record, &known);
            self.record = record;
            self.list.requested_at = None;
            if is_list_invalid {
                // After a restore, a quorum recovery or a move, too few old members may remain to report the new list.
                let members = self.record.members.clone();
                self.slots =
                    members.iter().map(|m| self.new_slot(KnownMember::from_record(m, &self.record.token))).collect();
                self.list = MemberListState { stale: true, ..MemberListState::default() };
            } else {
                self.apply_recorded_client_urls();
            }
        }
        if std::mem::replace(&mut self.reconnects, inputs.reconnects) != inputs.reconnects {
            for slot in &mut self.slots {
                let config = &mut slot.member.config;
                let is_same_member =
                    |m: &&ClusterMemberRecord| config.peer_urls.contains(&m.peer_url) || m.name == config.name;
                config.host = self.record.members.iter().find(is_same_member).and_then(|member| member.host.clone());
                slot.link = Arc::new(MemberLink::new(address(config), self.record.clone(), self.endpoints.clone()));
            }
        }
        let members: Vec<PolledMember> = self
            .slots
            .iter_mut()
            .map(|l| PolledMember { config: l.member.config.clone(), probe: l.member.probe.take() })
            .collect();
        if identities_changed(&members, self.list.cluster_id) {
            // The members have responded, and following them takes more polls.
            self.unreachable_views = 0;
            self.list = MemberListState { stale: true, ..MemberListState::default() };
        }
        let taken_at = self.clock.now();
        let context = ViewContext {
            record: &self.record,
            cluster_id: self.list.cluster_id,
            members: &members,
            units: &inputs.units,
            operation: inputs.operation,
            leaderless_since: self.leaderless_since,
            leadership: self.leadership,
            taken_at,
        };
        let mut view = assemble(&context, self.previous.as_deref());
        (view.notes, view.unfenced) = (inputs.notes, inputs.unfenced);
        (view.hazards, view.loss) = (inputs.hazards, inputs.loss);
        let peers = self.witnesses.evidence(&view);
        judge_members(&mut view, self.previous.as_deref(), &peers, &inputs.assessment);
        date_quorum_loss(&mut view, self.leaderless_since);
        view.quota = self.sampler.lock().quota(view.quota, view.members.iter().map(|member| member.id));
        self.list.applied = min_applied_index(self.list.applied, &view);
        self.leadership = Leadership::updated(self.leadership, view.leader, self.leaderless_since.is_some(), taken_at);
        self.leaderless_since = match view.leader {
            Some(_) => None,
            None => self.leaderless_since.or(Some(taken_at)),
        };
        self.list.stale |= leader(&view.members).is_some_and(|(id, _)| !view.members.iter().any(|m| m.id == id));
        let all_unreachable = view.members.iter().all(|m| m.reachability != Reachability::Answering);
        self.unreachable_views = if all_unreachable { self.unreachable_views.saturating_add(1) } else { 0 };
        self.slots.iter_mut().for_each(|l| l.awaited = false);
        let has_late_response = self.slots.iter().any(|l| l.pending && l.expected);
        self.has_subscribers = self.should_poll_for_subscribers();
        let tick = poll_interval(&view, self.has_subscribers, has_late_response, self.unreachable_views);
        let normal_interval = if self.has_subscribers { SUBSCRIBED_INTERVAL } else { IDLE_INTERVAL };
        self.fast_poll_token = (tick < normal_interval).then(|| self.hub.fast_poller_counter.clone());
        let tick = throttled_interval(
            tick,
            self.fast_poll_token.as_ref().map_or(0, Arc::strong_count),
            self.hub.cluster_count(),
        );
        view.tick_millis = u32::try_from(tick.as_millis()).unwrap_or(u32::MAX);
        self.sampler.lock().ring.record_view(&view);
        self.sampler.lock().voters = self.healthy_voter_links(&view);
        self.publish_with_events(view, taken_at);
        tick
    }

    /// Followers first.
    fn healthy_voter_links(&self, view: &ClusterView) -> Vec<Arc<MemberLink>> {
        let is_healthy_voter =
            |id| view.members.iter().any(|m| m.id == id && m.role == MemberRole::Voter && m.is_healthy());
        let mut slots: Vec<_> = self.slots.iter().filter(|slot| is_healthy_voter(slot.member.config.id)).collect();
        slots.sort_by_key(|slot| Some(slot.member.config.id) == view.leader);
        slots.into_iter().map(|slot| slot.link.clone()).collect()
    }

    fn should_poll_for_subscribers(&self) -> bool {
        let subscriber_count = *self.subscriber_count.borrow();
        subscriber_count > 0
            && (self.hub.cluster_count() <= LARGE_FLEET_SIZE || self.inputs.borrow().operation.is_some())
    }

    fn publish_with_events(&mut self, view: ClusterView, at: Timestamp) {
        let view = Arc::new(view);
        // Without this delay, one election is reported twice: with the previous term, and then with its own.
        let lags = self.event_baseline.as_ref().is_some_and(|before| is_term_lagging(before, &view));
        self.term_lags_since = if lags { self.term_lags_since.or(Some(Instant::now())) } else { None };
        let deferred = self.term_lags_since.is_some_and(|since| since.elapsed() < MAX_RAFT_TERM_WAIT);
        let before =
            if has_polled_members(&view) && !deferred { self.event_baseline.replace(view.clone()) } else { None };
        let events = before.map(|before| events_between(&before, &view)).unwrap_or_default();
        let expected = view.operation.is_some() || view.is_silenced(at);
        if !expected && events.iter().any(|event| event.kind == ClusterEventKind::LeaderChanged) {
            self.sampler.lock().record_election(at);
        }
        for since in view.members.iter().filter_map(MemberView::silent_since) {
            self.sampler.lock().excuse_elections(since, at);
        }
        self.hub.publish_view(view.clone());
        if !events.is_empty() {
            // Fails only when the console stops.
            let _ = self.recorder.send(EventBatch { cluster: self.record.id.clone(), at, events });
        }
        self.previous = Some(view);
    }
}

fn address(config: &KnownMember) -> MemberAddress {
    MemberAddress { name: config.name.clone(), host: config.host.clone(), client_urls: config.client_urls.clone() }
}

/// Whether the change from `old` to `new` removes the last of the `known` voters, as a move can do between two polls.
fn drops_all_voters(old: &ClusterRecord, new: &ClusterRecord, known: &[KnownMember]) -> bool {
    let has_voter = |record: &ClusterRecord| {
        let mut voters = known.iter().filter(|member| member.role == MemberRole::Voter);
        voters.any(|voter| record.members.iter().any(|m| m.name == voter.name || voter.peer_urls.contains(&m.peer_url)))
    };
    has_voter(old) && !has_voter(new) && !new.members.is_empty()
}

/// Whether a status response agrees with the known member list.
fn matches_member_list(
    config: &KnownMember,
    reply: &StatusReply,
    cluster_id: Option<u64>,
    members: &[MemberId],
) -> bool {
    let learner = config.role == MemberRole::Learner;
    let leader_known = reply.status.leader.is_none_or(|id| members.contains(&id));
    reply.member_id == config.id
        && reply.is_learner == learner
        && cluster_id.is_some_and(|id| id == reply.cluster_id)
        && leader_known
}

/// Returns the minimum applied index that the next member list must have, given a list adopted at `applied`.
///
/// A leader with quorum has every entry of its predecessors, so a lower index means that the cluster was restored
/// manually. With the same token and members, it keeps its cluster ID, but its index starts over.
fn min_applied_index(applied: u64, view: &ClusterView) -> u64 {
    // A member that had joined later has another ID afterwards. If it leads, its followers stand in for it.
    let is_leader_unknown = view.leader.is_some_and(|leader| view.members.iter().all(|m| m.id != leader));
    let is_source =
        |m: &&MemberView| m.reachability == Reachability::Answering && (is_leader_unknown || Some(m.id) == view.leader);
    let indexes = view.members.iter().filter(is_source).filter_map(|m| Some(m.status.as_ref()?.raft_applied.0));
    indexes.max().filter(|_| view.tolerance.has_quorum()).map_or(applied, |index| applied.min(index))
}

/// Whether a majority of voters report new IDs in the same cluster, as they do after a restore. The cluster ID can stay
/// the same. Until the new member list is adopted, the members' own IDs are trusted again.
fn identities_changed(members: &[PolledMember], cluster_id: Option<u64>) -> bool {
    let Some(known_id) = cluster_id else { return false };
    let voters: Vec<&PolledMember> = members.iter().filter(|s| s.config.role == MemberRole::Voter).collect();
    let replies = voters.iter().filter_map(|member| member.probe.as_ref()?.outcome.as_ref().ok());
    // Members that were each restored alone with etcd's defaults have the same cluster ID, but also the same member ID.
    let identities: std::collections::BTreeSet<_> = replies.map(|reply| (reply.cluster_id, reply.member_id)).collect();
    let is_new = |(cluster, member): &(u64, MemberId)| {
        *cluster != 0 && (*cluster != known_id || members.iter().all(|known| known.config.id != *member))
    };
    let new_ids: Vec<u64> = identities.into_iter().filter(is_new).map(|(cluster, _)| cluster).collect();
    new_ids.iter().any(|id| new_ids.iter().filter(|o| *o == id).count() * 2 > voters.len())
}
