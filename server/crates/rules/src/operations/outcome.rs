//! Decides whether an operation, or its rollback, has left the members as its kind promises.

use quorate_domain::MemberId;
use quorate_domain::clusters::verdict::HostMaintenance;
use quorate_domain::clusters::{MemberView, alarms};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::membership::{RepairParams, RestartParams, StartParams};
use quorate_domain::operations::revert::RevertChangeParams;
use quorate_domain::operations::{OperationKind, OperationParams, Outcome, Replaces};
use serde::{Deserialize, Serialize};

/// A member at the start of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberBefore {
    id: MemberId,
    worked: bool,
    revision: Option<JsonU64>,
}

impl From<&MemberView> for MemberBefore {
    fn from(member: &MemberView) -> Self {
        let revision = member.status.as_ref().map(|status| status.revision);
        Self { id: member.id, worked: member.is_healthy(), revision }
    }
}

/// What an operation must have achieved.
pub struct Expectation<'a> {
    pub params: &'a OperationParams,
    pub is_rollback: bool,
    /// Empty if the console had no status of the cluster.
    pub before: &'a [MemberBefore],
    /// The members that the plan found down. They can have failed after the poll of `before`.
    pub down: &'a [String],
    pub locks: &'a [HostMaintenance],
}

/// A member that is not as expected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortfall {
    pub member: String,
    pub message: String,
    /// The operation may be the cause, so that its rollback can help.
    pub is_new: bool,
}

impl Expectation<'_> {
    pub fn shortfalls(&self, members: &[MemberView]) -> Vec<Shortfall> {
        let shortfall = |member: &MemberView| {
            let name = if member.name.is_empty() { member.id.to_string() } else { member.name.clone() };
            let (problem, is_new) = self.problem(member)?;
            Some(Shortfall { message: format!("{name} {problem}"), member: name, is_new })
        };
        members.iter().filter_map(shortfall).collect()
    }

    fn problem(&self, member: &MemberView) -> Option<(String, bool)> {
        let kind = self.params.kind();
        let outcome = kind.outcome();
        // The owner of a lock can stop the member at any time.
        let is_locked = self.locks.iter().any(|lock| member.host.as_ref() == Some(&lock.host));
        if outcome == Outcome::Steps || (is_locked && !kind.takes_hosts_down()) {
            return None;
        }
        let before = self.before.iter().find(|before| before.id == member.id);

        if !member.is_healthy() {
            let is_repaired = !self.is_rollback && outcome == Outcome::Repaired && self.selects(member);
            let was_down = before.is_some_and(|before| !before.worked);
            let may_be_down = !is_repaired && (was_down || self.down.contains(&member.name));
            let problem = match member.connection_error() {
                Some(_) => "does not respond",
                None => "has no leader",
            };
            return (!may_be_down && !member.is_working_unreachable()).then(|| (problem.into(), !was_down));
        }

        let status = member.status.as_ref()?;
        let keeps_data =
            self.is_rollback || (kind.replaces() != Replaces::Data && kind != OperationKind::RepairCorruption);
        if let Some(had) =
            before.and_then(|before| before.revision).filter(|had| keeps_data && had.0 > status.revision.0)
        {
            return Some((format!("lacks data: it has revision {}, and had {}", status.revision.0, had.0), true));
        }

        let alarm = alarms(&status.errors).into_iter().find(|alarm| alarm.member == member.id)?;
        (outcome == Outcome::Writable && !self.is_rollback).then(|| (format!("has the alarm {}", alarm.name), false))
    }

    fn selects(&self, member: &MemberView) -> bool {
        match self.params {
            OperationParams::StartMembers(StartParams { members, .. })
            | OperationParams::RevertChange(RevertChangeParams { members, .. }) => {
                members.is_empty() || members.contains(&member.name)
            }
            OperationParams::RepairDrift(RepairParams { members, .. })
            | OperationParams::RollingRestart(RestartParams { members, .. }) => {
                members.is_empty() || members.contains(&member.id)
            }
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::ClusterId;
    use quorate_domain::fixtures::cluster_with_voters;
    use serde_json::{Value, json};

    fn responding(count: u8) -> Vec<MemberView> {
        cluster_with_voters(5, count).members
    }

    fn shortfalls(
        (kind, mut params): (&str, Value),
        is_rollback: bool,
        before: &[MemberView],
        now: &[MemberView],
    ) -> Vec<(String, bool)> {
        params["cluster"] = json!(ClusterId::from_random([1; 10]));
        let params = OperationKind::parse(kind).unwrap().params(&params).unwrap();
        let before: Vec<_> = before.iter().map(MemberBefore::from).collect();
        let found =
            Expectation { params: &params, is_rollback, before: &before, down: &[], locks: &[] }.shortfalls(now);
        found.into_iter().map(|shortfall| (shortfall.message, shortfall.is_new)).collect()
    }

    #[test]
    fn repair_must_bring_back_the_members_that_it_selects() {
        let (before, now) = (responding(3), responding(4));
        for kind in ["repair_drift", "renew_certificates", "revert_change", "start_members", "rolling_restart"] {
            assert_eq!(shortfalls((kind, json!({})), false, &before, &now), [("m5 does not respond".into(), false)]);
            assert_eq!(shortfalls((kind, json!({})), true, &before, &before), [], "its rollback repairs nothing");
        }
        for kind in ["start_members", "revert_change"] {
            assert_eq!(shortfalls((kind, json!({"members": ["m4"]})), false, &before, &now), []);
        }
        assert_eq!(shortfalls(("repair_drift", json!({"members": [MemberId(4)]})), false, &before, &now), []);
        assert_eq!(shortfalls(("repair_drift", json!({"members": [MemberId(5)]})), false, &before, &now).len(), 1);
    }

    #[test]
    fn member_that_worked_must_work_after_a_change_or_its_rollback() {
        for is_rollback in [false, true] {
            let found =
                |before, now| shortfalls(("enable_tls", json!({})), is_rollback, &responding(before), &responding(now));
            assert_eq!(found(4, 4), []);
            assert_eq!(found(4, 3), [("m4 does not respond".into(), true)]);
            assert_eq!(found(3, 2)[0], ("m1 has no leader".into(), true));
        }
    }

    #[test]
    fn lock_excuses_only_its_own_host_and_not_in_a_reboot() {
        let before: Vec<_> = responding(5).iter().map(MemberBefore::from).collect();
        let now = responding(4);
        let fails = |kind: &str, locked: usize| {
            let params = json!({"cluster": ClusterId::from_random([1; 10])});
            let params = OperationKind::parse(kind).unwrap().params(&params).unwrap();
            let host = now[locked].host.clone().unwrap();
            let locks = &[HostMaintenance { host, owner: "ada".into(), since: quorate_domain::Timestamp(0) }];
            let expectation = Expectation { params: &params, is_rollback: false, before: &before, down: &[], locks };
            !expectation.shortfalls(&now).is_empty()
        };
        assert_eq!([fails("enable_tls", 4), fails("enable_tls", 0), fails("reboot_hosts", 4)], [false, true, true]);
    }

    #[test]
    fn member_must_have_its_data() {
        let (mut before, now) = (responding(5), responding(5));
        let revision = &mut before[1].status.as_mut().unwrap().revision.0;
        *revision += 1;
        let message = format!("m2 lacks data: it has revision {}, and had {revision}", *revision - 1);

        assert_eq!(shortfalls(("move_data", json!({})), false, &before, &now), [(message, true)]);
        assert_eq!(shortfalls(("move_data", json!({})), false, &now, &before), []);
        assert_eq!(shortfalls(("return_from_restore", json!({})), false, &before, &now), []);
        assert_eq!(shortfalls(("return_from_restore", json!({})), true, &before, &now).len(), 1);
    }

    #[test]
    fn only_a_repair_of_an_alarm_must_clear_it() {
        let mut members = responding(5);
        members[0].status.as_mut().unwrap().errors = vec!["memberID:1 alarm:NOSPACE ".into()];
        let found = |kind| shortfalls((kind, json!({})), false, &members, &members);
        assert_eq!(found("reclaim_space"), [("m1 has the alarm NOSPACE".into(), false)]);
        assert_eq!(found("renew_certificates"), []);
    }
}
