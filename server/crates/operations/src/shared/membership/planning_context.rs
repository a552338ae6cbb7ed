//! Inspects a cluster and its hosts for planning. An unreachable host or an unconfirmed member list becomes a check,
//! not an error.

use crate::error::{CallError, PlanError};
use crate::inspection::{Inspection, Part};
use crate::plan::Plan;
use crate::plan::effect::{ClusterTarget, LaneLocation, MemberRef, MemberTarget};
use crate::plan::service::{self, Service};
use crate::planner::Planner;
use crate::planner::observe::Observation;
use crate::planner::turns::join_hosts;
use crate::shared::membership::{alarms, host_of};
use crate::shared::provision::login;
use futures::future::join_all;
use quorate_domain::clusters::quorum::{MemberState, MembershipChange, Roster};
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord, Layout, MemberRole, client_url};
use quorate_domain::etcd::version::Version;
use quorate_domain::hosts::HostSummary;
use quorate_domain::names::split_url;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::{ClusterId, HostId, MemberId};
use quorate_etcd::{ListedMember, MemberList};
use quorate_store::StoreError;
use serde_json::Value;
use std::ops::Deref;

pub(crate) struct PlanningContext {
    pub record: ClusterRecord,
    /// The members in the confirmed member list.
    pub members: Vec<ClusterMember>,
    pub roster: Roster,
    /// The error says why there is no confirmed member list.
    pub observation: Result<Observation, CallError>,
    /// Names of inventory members that are no longer in the cluster.
    pub(super) removed_externally: Vec<String>,
}

pub(crate) struct ClusterMember {
    pub listed: ListedMember,
    pub state: MemberState,
    /// `None` if the member was added outside the console.
    pub record: Option<ClusterMemberRecord>,
    pub inspection: Inspection,
}

impl Deref for ClusterMember {
    type Target = Inspection;

    fn deref(&self) -> &Inspection {
        &self.inspection
    }
}

impl ClusterMember {
    pub fn service(&self) -> Service {
        service::of(&self.layout())
    }

    /// The name in the member list. For a member that has not started, the name in the inventory or else the ID.
    pub fn name(&self) -> String {
        match (&self.record, self.listed.name.as_str()) {
            (Some(record), "") => record.name.clone(),
            (None, "") => self.listed.id.to_string(),
            (_, name) => name.to_owned(),
        }
    }

    pub fn member_ref(&self) -> MemberRef {
        MemberRef {
            name: self.name(),
            id: Some(self.listed.id),
            peer_url: self.listed.peer_urls.first().cloned().unwrap_or_default(),
            client_url: self.client_url(),
        }
    }

    pub fn layout(&self) -> Layout {
        self.record.as_ref().map_or_else(Layout::default, |r| r.layout.clone())
    }

    fn client_url(&self) -> String {
        let recorded = self.record.as_ref().map(|r| r.client_url.clone());
        self.listed.client_urls.first().cloned().or(recorded).unwrap_or_default()
    }

    /// The client URL that other machines can connect to. The advertised URL can be loopback or `0.0.0.0`.
    pub fn usable_client_url(&self) -> String {
        let recorded = self.record.as_ref().map(|record| record.client_url.as_str());
        let fixed = self.record.as_ref().and_then(|record| record.fixed_client_url());
        fixed
            .or(client_url(&self.listed.client_urls, &self.listed.peer_urls, recorded))
            .unwrap_or_else(|| self.client_url())
    }

    /// The member's connection target. `None` for a member that is not in the inventory and has not started, because
    /// its client URL is unknown.
    fn target(&self) -> Option<MemberTarget> {
        let (MemberRef { name, peer_url, .. }, client_url) = (self.member_ref(), self.usable_client_url());
        let host = self.record.as_ref().and_then(|record| record.host.clone());
        let has_address = self.record.is_some() || !client_url.is_empty();
        let container = self.layout().if_reached_in_container().cloned().map(Box::new);
        has_address.then_some(MemberTarget { name, host, client_url, peer_url, loopback: false, container })
    }

    /// The member's host, if the console can manage the member there.
    pub fn location(&self) -> Option<LaneLocation> {
        self.host_access.as_ref().ok()?;
        self.host.as_ref().map(LaneLocation::for_host)
    }

    /// The inventory record, if the console can stop etcd and move its data aside right after a removal.
    pub fn retirable_record(&self) -> Option<&ClusterMemberRecord> {
        self.location()?;
        self.record.as_ref().filter(|record| record.check_can_retire().is_ok())
    }
}

#[quorate_macros::boxed_futures]
impl PlanningContext {
    pub async fn inspect(planner: &Planner, id: &ClusterId) -> Result<Self, PlanError> {
        Self::inspect_parts(planner, load_record(planner, id).await?, &[Part::Config]).await
    }

    pub async fn inspect_parts(planner: &Planner, record: ClusterRecord, parts: &[Part]) -> Result<Self, PlanError> {
        let expected = ClusterTarget::from(&record);
        let observation = planner.observe(&expected).await;
        let list = observation
            .as_ref()
            .map_or(MemberList { cluster_id: 0, members: Vec::new() }, |observation| observation.list.clone());
        let roster = observation.as_ref().map_or_else(
            |_| Roster { members: Vec::new(), leader: None, member_add_requires_all_voters: false },
            |observation| observation.roster.clone(),
        );
        let hosts = join_all(record.members.iter().map(|member| planner.host_of(member))).await;
        let hosts = hosts.into_iter().collect::<Result<Vec<_>, StoreError>>()?;
        let inspections = list.members.iter().zip(&roster.members).map(|(listed, state)| {
            let (record, host) = find_record(&record, &hosts, listed).unzip();
            let (listed, state, record, host) =
                (listed.clone(), state.clone(), record.cloned(), host.flatten().cloned());
            async move {
                let layout = record.as_ref().map_or_else(Layout::default, |record| record.layout.clone());
                // No plan replaces the binaries of an unhealthy member, and its disk may be stalled.
                let parts =
                    Vec::from_iter(parts.iter().copied().filter(|part| state.healthy || *part != Part::Binaries));
                ClusterMember { listed, state, record, inspection: planner.inspect(host, &layout, &parts).await }
            }
        });
        let mut members = join_hosts(inspections.collect()).await;
        members.sort_by_key(ClusterMember::name);

        let is_listed = |m: &ClusterMemberRecord| members.iter().any(|s| s.record.as_ref().is_some_and(|r| r == m));
        let removed_externally =
            record.members.iter().filter(|m| observation.is_ok() && !is_listed(m)).map(|m| m.name.clone()).collect();
        Ok(Self { record, members, roster, observation, removed_externally })
    }

    /// Describes the cluster after these members have joined as voters, for the later steps of a plan. They have no
    /// IDs yet, and no configuration that could be read.
    pub fn assume_joined(&mut self, records: Vec<ClusterMemberRecord>) {
        for (record, id) in records.into_iter().zip((0..u64::MAX).rev().map(MemberId)) {
            let (peer_urls, client_urls) = (vec![record.peer_url.clone()], vec![record.client_url.clone()]);
            let listed = ListedMember { id, name: record.name.clone(), peer_urls, client_urls, is_learner: false };
            let state = MemberState { id, name: record.name.clone(), role: MemberRole::Voter, healthy: true };
            self.roster.members.push(state.clone());
            self.record.members.push(record.clone());

            let inspection =
                Inspection { host_access: Ok(()), ..Inspection::failed(None, "the member does not exist yet".into()) };
            self.members.push(ClusterMember { listed, state, record: Some(record), inspection });
        }
    }

    pub fn remaining(&self, without: &[MemberId]) -> impl Iterator<Item = &ClusterMember> {
        self.members.iter().filter(move |member| !without.contains(&member.listed.id))
    }

    /// The chosen members in restart order. The leader is last, so that leadership is transferred only once.
    pub fn leader_last(&self, is_selected: impl Fn(&ClusterMember) -> bool) -> Vec<&ClusterMember> {
        let mut members: Vec<&ClusterMember> = self.members.iter().filter(|member| is_selected(member)).collect();
        members.sort_by_key(|member| (Some(member.listed.id) == self.roster.leader, member.name()));
        members
    }

    /// A target with all members whose address is known.
    pub fn target(&self) -> ClusterTarget {
        self.target_without(&[])
    }

    pub fn target_without(&self, without: &[MemberId]) -> ClusterTarget {
        let members = self.remaining(without).filter_map(ClusterMember::target).collect();
        ClusterTarget { members, ..ClusterTarget::from(&self.record) }
    }

    /// The inventory records after the members in `without` have left. Members that were removed externally are omitted
    /// too.
    pub fn records_without(&self, without: &[MemberId]) -> Vec<ClusterMemberRecord> {
        let recorded = self.remaining(without).filter_map(|member| {
            let (MemberTarget { name, client_url, peer_url, .. }, record) = (member.target()?, member.record.clone()?);
            let position = self.record.members.iter().position(|m| *m == record);
            Some((position, ClusterMemberRecord { name, client_url, peer_url, ..record }))
        });
        let mut records: Vec<(Option<usize>, ClusterMemberRecord)> = recorded.collect();
        // Keep the inventory order.
        records.sort_by_key(|(position, _)| *position);
        records.into_iter().map(|(_, record)| record).collect()
    }

    /// Finds a member, or returns a validation error for `field`. Returns `None` if there is no confirmed member list,
    /// which a check reports.
    pub fn find_member(&self, field: &str, id: MemberId) -> Result<Option<&ClusterMember>, PlanError> {
        if self.observation.is_err() {
            return Ok(None);
        }
        let matching = self.members.iter().find(|member| member.listed.id == id);
        matching
            .map(Some)
            .ok_or_else(|| PlanError::field(field, format!("Member {id} not found in {}", self.record.name)))
    }

    /// The roster that a step finds after earlier steps have waited for the `recovered` members.
    pub fn roster_after(&self, recovered: &[String]) -> Roster {
        let has_recovered = |id| self.members.iter().any(|m| m.listed.id == id && recovered.contains(&m.name()));
        let mut roster = self.roster.clone();
        roster.members.iter_mut().for_each(|state| state.healthy |= has_recovered(state.id));
        roster
    }

    pub fn voter_count(&self) -> usize {
        self.roster.members.iter().filter(|m| m.role == MemberRole::Voter).count()
    }

    pub fn down_member_names(&self) -> Vec<String> {
        self.members.iter().filter(|member| !member.state.healthy).map(ClusterMember::name).collect()
    }

    pub fn learner_names(&self) -> Vec<String> {
        let learner = |member: &&ClusterMember| member.state.role == MemberRole::Learner;
        self.members.iter().filter(learner).map(ClusterMember::name).collect()
    }

    /// The leader's version, or the recorded version if that is unknown.
    pub fn version(&self) -> Version {
        let running = self.observation.as_ref().ok().and_then(Observation::leader_status);
        running.and_then(|s| s.status.version.parse().ok()).unwrap_or(self.record.version)
    }

    /// The most common client port and peer port.
    pub fn ports(&self) -> (u16, u16) {
        let most_common = |url: fn(&ClusterMemberRecord) -> &String, default: u16| {
            let members = self.record.members.iter();
            let ports: Vec<u16> = members.filter_map(|m| Some(split_url(url(m)).ok()?.1)).collect();
            let count = |port: u16| ports.iter().filter(|p| **p == port).count();
            // In a tie, the first member's port wins.
            ports.iter().rev().max_by_key(|port| count(**port)).copied().unwrap_or(default)
        };
        (most_common(|m| &m.client_url, 2379), most_common(|m| &m.peer_url, 2380))
    }

    /// The preconditions of every change: a confirmed member list, no alarms and a supported version.
    pub fn checks(&self) -> Vec<Check> {
        self.cluster_checks(true)
    }

    /// For a repair over SSH, which needs neither quorum nor a cluster that accepts writes. No check fails.
    pub fn repair_checks(&self) -> Vec<Check> {
        self.cluster_checks(false)
    }

    fn cluster_checks(&self, has_preconditions: bool) -> Vec<Check> {
        let check =
            |kind: CheckKind, verdict, message: String, advice: &str| Check::new(kind, "", verdict, message, advice);
        let observation = match &self.observation {
            Ok(observation) => observation,
            Err(_) if !has_preconditions => return Vec::new(),
            Err(reason) => {
                let advice = "etcd rejects changes without quorum. Bring members back online first";
                return vec![check(CheckKind::MembersConfirmed, Verdict::Fail, reason.to_string(), advice)];
            }
        };
        let tolerance = self.roster.tolerance();
        let names: Vec<String> = self.members.iter().map(ClusterMember::name).collect();
        let mut checks = vec![check(
            CheckKind::MembersConfirmed,
            Verdict::Pass,
            format!(
                "member list confirmed by a quorum: {}; {} of {} voting members healthy",
                names.join(", "),
                tolerance.healthy,
                tolerance.voters
            ),
            "",
        )];
        checks.extend((has_preconditions || alarms::active(self).is_empty()).then(|| alarms::check(observation)));
        let version = self.version();
        if has_preconditions && version < Version::OLDEST_MANAGED {
            let message = format!("etcd {version}: membership changes require {} or later", Version::OLDEST_MANAGED);
            checks.push(check(
                CheckKind::Version,
                Verdict::Fail,
                message,
                "Upgrade the cluster first. Until then, the console only monitors it",
            ));
        }
        if !self.removed_externally.is_empty() {
            let message = format!("removed outside the console: {}", self.removed_externally.join(", "));
            checks.push(check(
                CheckKind::ExpectedMembers,
                Verdict::Warn,
                message,
                "The console follows the cluster's member list",
            ));
        }
        let added_externally: Vec<String> =
            self.members.iter().filter(|s| s.record.is_none()).map(ClusterMember::name).collect();
        if !added_externally.is_empty() {
            let message = format!("added outside the console: {}", added_externally.join(", "));
            let advice = "The member's host is not registered, so its configuration is not updated";
            checks.push(check(CheckKind::ExpectedMembers, Verdict::Warn, message, advice));
        }
        checks
    }

    pub fn quorum_check(&self, subject: &str, change: &MembershipChange, advice: &str) -> Check {
        quorum_check(&self.roster, subject, change, advice)
    }

    /// A plan for this cluster with no steps yet.
    pub fn plan(&self, kind: OperationKind, title: String, params: Value) -> Plan {
        Plan {
            checks: self.checks(),
            logins: self.logins(),
            ..Plan::new(kind, title, params).for_cluster(&self.record)
        }
    }

    /// SSH logins for the runbook. Healthy members come first, because etcdctl runs on the first host.
    fn logins(&self) -> Vec<(HostId, crate::plan::Login)> {
        let mut members: Vec<&ClusterMember> = self.members.iter().filter(|member| member.host.is_some()).collect();
        members.sort_by_key(|member| !(member.state.healthy && member.host_access.is_ok()));
        members.iter().filter_map(|member| member.host.as_ref()).map(login).collect()
    }
}

pub(crate) fn quorum_check(roster: &Roster, subject: &str, change: &MembershipChange, advice: &str) -> Check {
    let evaluation = roster.evaluate(change);
    let restart = matches!(change, MembershipChange::Restart(_));
    let (verdict, advice) = match (&evaluation.refused, evaluation.loses_fault_tolerance()) {
        (Some(_), _) => (Verdict::Fail, advice),
        // This is true of every restart of three members, so a warning would hide the others.
        (None, true) if restart && roster.members.iter().all(|member| member.healthy) => (Verdict::Pass, ""),
        (None, true) if restart => (Verdict::Warn, "During the restart, one more member failure causes quorum loss"),
        (None, true) => (
            Verdict::Warn,
            "After this change, one member failure causes quorum loss. Add a member first or soon afterwards",
        ),
        (None, false) => (Verdict::Pass, ""),
    };
    let message = if restart { evaluation.restart_summary() } else { evaluation.summary() };
    Check::new(CheckKind::Quorum, subject, verdict, evaluation.refused.unwrap_or(message), advice)
}

/// Loads a cluster's inventory record, or returns a validation error for the field `cluster`.
pub(crate) async fn load_record(planner: &Planner, id: &ClusterId) -> Result<ClusterRecord, PlanError> {
    let record = planner.clusters.cluster(id).await?;
    record.ok_or_else(|| PlanError::field("cluster", format!("Cluster {id} not found")))
}

/// Finds the inventory record and host of a listed member. `hosts` is parallel to `record.members`.
///
/// Matches by peer URL, or else by name. A name match is rejected if the host has none of the member's addresses: the
/// name was then reused on another machine, and the old host no longer belongs to the cluster.
fn find_record<'r>(
    record: &'r ClusterRecord,
    hosts: &'r [Option<HostSummary>],
    listed: &ListedMember,
) -> Option<(&'r ClusterMemberRecord, Option<&'r HostSummary>)> {
    let candidates = || record.members.iter().zip(hosts.iter().map(Option::as_ref));
    let urls: Vec<String> = listed.peer_urls.iter().chain(&listed.client_urls).cloned().collect();
    let runs_on = |host: &HostSummary| host_of(std::slice::from_ref(host), &urls).is_some();
    let by_url = candidates().find(|(member, _)| listed.peer_urls.contains(&member.peer_url));
    by_url.or_else(|| candidates().find(|(member, host)| member.name == listed.name && host.is_none_or(runs_on)))
}

#[cfg(test)]
mod tests;
