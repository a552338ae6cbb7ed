//! Decides, without I/O, to which files each member returns, which member list counts, and which members vote.

#[cfg(test)]
mod tests;

use super::quorum::Roles;
use super::{Refusal, Revert};
use crate::diagnosis::InspectedMember;
use crate::diagnosis::known_good::{FileSet, KnownGoodSet, revert_target};
use crate::inspection::Directories;
use crate::plan::config::{FileRevert, MemberConfig};
use crate::shared::membership::{ClusterMember, PlanningContext};
use quorate_domain::Timestamp;
use quorate_domain::clusters::{MemberRole, MemberView};
use quorate_domain::operations::revert::RevertChangeParams;
use quorate_domain::pki::ClusterPki;
use quorate_etcd::{ListedMember, StatusReply};
use quorate_rules::operations::revert::Reason;
use quorate_rules::operations::revert::rule::{self, DataChoice, Listed, Membership, StoredData};
use std::collections::BTreeMap;

/// Earlier files that last worked this close to each other were replaced by the same change.
const SAME_CHANGE_MILLIS: u64 = 24 * 3_600_000;

pub(super) struct Inputs<'a> {
    pub context: &'a PlanningContext,
    pub members: &'a [InspectedMember],
    pub sets: BTreeMap<String, Vec<KnownGoodSet>>,
    /// The names of the host-wide variables on each member's host.
    pub variables: BTreeMap<String, Vec<String>>,
    pub last_known: Vec<MemberView>,
    pub pki: ClusterPki,
    pub managed_by: String,
    pub now: Timestamp,
    pub params: &'a RevertChangeParams,
}

pub(super) struct Decision {
    pub reverts: Vec<Revert>,
    pub refusals: Vec<(String, Refusal)>,
    /// The members that may be part of a quorum now.
    pub voting: Vec<String>,
    pub roles: Roles,
}

#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub set: &'a KnownGoodSet,
    /// Whether the member has not worked with any other files since.
    pub is_latest: bool,
}

/// A member's files and data on its host.
pub(super) struct Found<'a> {
    pub member: &'a InspectedMember,
    pub present: Option<&'a MemberConfig>,
    /// `None` for a member that is not reverted.
    pub revert: Option<(Target<'a>, FileRevert)>,
    /// The directories of the known-good files, or else of the present ones.
    pub directories: Directories,
    pub data: Option<StoredData>,
    /// The data that the member uses instead.
    pub other_data: Option<StoredData>,
}

/// etcd's cluster ID in hex, and the members in one database.
pub(super) type StoredList = (String, Vec<ListedMember>);

impl Found<'_> {
    pub fn name(&self) -> &String {
        &self.member.record.name
    }

    fn has_data_open(&self) -> bool {
        self.data.as_ref().is_some_and(|data| data.is_open)
    }
}

impl Inputs<'_> {
    /// The set to which each selected member returns.
    pub fn targets(&self) -> (BTreeMap<String, Target<'_>>, Vec<(String, Refusal)>) {
        let (mut targets, mut refusals, named) = (BTreeMap::new(), Vec::new(), &self.params.members);
        for member in self.members.iter().filter(|member| named.is_empty() || named.contains(&member.record.name)) {
            let name = member.record.name.clone();
            match (self.target(member), member.is_inspected()) {
                (_, false) => refusals.push((name, Refusal::unreadable(member.diagnosis.problem.clone()))),
                (Some(target), _) => targets.extend([(name, target)]),
                (None, _) if named.is_empty() => {}
                (None, _) => {
                    let message = match self.sets.get(&name).is_some_and(|sets| !sets.is_empty()) {
                        true => "its files have not changed",
                        false => "the console has not seen it work, or its version or the members have changed since",
                    };
                    refusals.push((
                        name,
                        Refusal { message: message.into(), advice: "Follow the finding on the cluster's overview" },
                    ));
                }
            }
        }

        if named.is_empty() {
            keep_latest_change(&mut targets, self.sets.len());
        }
        (targets, refusals)
    }

    fn target(&self, member: &InspectedMember) -> Option<Target<'_>> {
        let sets = self.sets.get(&member.record.name)?;
        let next = member.diagnosis.input.as_ref()?.inspection.next.as_ref();
        let config = member.inspection.config();
        let latest = sets.first()?;
        // A comparison of the files shows neither a new key nor a new variable.
        let has_other_change = next.is_ok_and(|next| !next.mismatched_keys.is_empty())
            || config.is_some_and(|config| {
                config.without_host_variables(&self.new_variables(member, latest)).is_ok_and(|after| after != *config)
            });

        let set = if has_other_change { latest } else { revert_target(sets, FileSet::of(member).as_ref())? };
        Some(Target { set, is_latest: std::ptr::eq(set, latest) })
    }

    pub fn new_variables(&self, member: &InspectedMember, set: &KnownGoodSet) -> Vec<String> {
        let names = self.variables.get(&member.record.name).into_iter().flatten();
        rule::new_variables(set.host_variables.as_ref(), names.map(String::as_str))
    }

    /// The status of a member that follows a leader.
    pub fn status(&self, member: &InspectedMember) -> Option<&StatusReply> {
        let mut members = self.context.members.iter();
        let listed = members.find(|listed| listed.record.as_ref() == Some(&member.record) && listed.state.healthy)?;
        self.context.observation.as_ref().ok()?.statuses.get(&listed.listed.id)
    }

    fn last_view(&self, member: &InspectedMember) -> Option<&MemberView> {
        self.last_known.iter().find(|view| view.name == member.record.name)
    }

    /// The cluster's own answer counts only if it comes from the members' data.
    pub fn needs_stored_lists(&self, found: &[Found<'_>]) -> bool {
        let serves_own_data = |one: &Found| one.has_data_open() && self.status(one.member).is_some();
        self.context.observation.is_err() || !found.iter().any(serves_own_data)
    }

    /// The `stored` lists decide, if there are any.
    pub fn membership(&self, stored: &[StoredList]) -> (Result<Membership, Reason>, Roles) {
        let mut learners = Vec::new();
        let mut listed = |member: &ListedMember, name: String| {
            let was_promoted = |view: &MemberView| view.id == member.id && view.role == MemberRole::Voter;
            learners.extend((member.is_learner && !self.last_known.iter().any(was_promoted)).then(|| name.clone()));
            Listed { name, peer_urls: member.peer_urls.clone(), client_urls: member.client_urls.clone() }
        };
        let observed = self.context.observation.as_ref().ok().map(|observation| {
            // A member publishes the name in its present file, even a wrong one.
            let name =
                |member: &ClusterMember| member.record.as_ref().map_or_else(|| member.name(), |r| r.name.clone());
            let members = self.context.members.iter().map(|member| listed(&member.listed, name(member)));
            (format!("{:x}", observation.list.cluster_id), Vec::from_iter(members))
        });
        let stored = Vec::from_iter(stored.iter().map(|(cluster, members)| {
            (cluster.clone(), Vec::from_iter(members.iter().map(|member| listed(member, self.recorded_name(member)))))
        }));
        let membership = match observed {
            Some(observed) if stored.is_empty() => Ok(observed),
            _ => rule::agreed_membership(&stored).cloned(),
        };

        let names = membership.iter().flat_map(|(_, members)| members).map(|member| member.name.clone());
        let (learners, voters) = names.partition(|name| learners.contains(name));
        (membership, Roles { voters, learners })
    }

    fn recorded_name(&self, stored: &ListedMember) -> String {
        let record = self.context.record.members.iter().find(|record| stored.peer_urls.contains(&record.peer_url));
        record.map_or(&stored.name, |record| &record.name).clone()
    }

    pub fn newest_data<'f>(&self, one: &'f Found, cluster: &str) -> Result<(DataChoice, &'f StoredData), Reason> {
        let reported = self.last_view(one.member).and_then(|view| view.status.as_ref());
        let index = reported.map_or(0, |status| status.raft_applied.0);
        rule::newest_data(one.data.as_ref(), one.other_data.as_ref(), cluster, index)
    }

    /// A member that the console cannot reach may still serve other clients.
    pub fn voting(&self, found: &[Found<'_>], membership: Option<&Membership>, roles: &Roles) -> Vec<String> {
        let Some((cluster, _)) = membership else { return Vec::new() };
        let may_vote = |member: &&InspectedMember| {
            let one = found.iter().find(|one| *one.name() == member.record.name);
            let has_data = one.is_none_or(|one| self.newest_data(one, cluster).is_ok_and(|(_, data)| data.is_open));
            let is_leaderless = self.last_view(member).is_some_and(|view| !view.poll_failed() && !view.is_healthy());
            let is_ready = member.diagnosis.running && member.inspection.is_ready();
            has_data && (self.status(member).is_some() || (is_ready && !is_leaderless))
        };
        let voting: Vec<String> =
            self.members.iter().filter(may_vote).map(|member| member.record.name.clone()).collect();

        let may_be_up = |name: &String| {
            voting.contains(name)
                || self.members.iter().any(|member| member.record.name == *name && !member.is_inspected())
                || self.context.record.members.iter().all(|record| record.name != *name)
        };
        let may_have_quorum = self.context.observation.is_ok() || roles.may_have_quorum(may_be_up);
        if may_have_quorum { voting } else { Vec::new() }
    }
}

/// Narrows `targets` to one change. `known_members` is the number of members that have a history.
fn keep_latest_change(targets: &mut BTreeMap<String, Target<'_>>, known_members: usize) {
    // Every member has some earlier change, which nobody wants reverted along with the latest.
    let rank = |target: &Target| (target.is_latest, target.set.worked_at);
    if let Some((is_latest, at)) = targets.values().map(rank).max() {
        targets.retain(|_, target| {
            target.is_latest || (!is_latest && at.since(target.set.worked_at) < SAME_CHANGE_MILLIS)
        });
    }
    // A change that has worked, and that only some members can give up, is reverted only by name.
    if targets.len() < known_members {
        targets.retain(|_, target| target.is_latest);
    }
}

/// Whether the process started before the member last worked with the files of `target`.
pub(super) fn predates_change(member: &InspectedMember, target: Target<'_>) -> bool {
    let started = member.inspection.process().and_then(|process| process.start.as_ref()).map(|(_, started)| *started);
    target.is_latest && started.is_some_and(|started| started <= target.set.worked_at)
}

/// The files that a member will run with after the revert, unless it works with its present ones.
pub(super) fn future_files(one: &Found<'_>, voting: &[String]) -> FileSet {
    match &one.revert {
        Some((target, _)) if !voting.contains(one.name()) || predates_change(one.member, *target) => {
            target.set.files.clone()
        }
        _ => FileSet::of(one.member).unwrap_or_default(),
    }
}
