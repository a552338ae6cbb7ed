//! Chooses the member to take a snapshot from: an up-to-date voter without a CORRUPT alarm, preferring a follower to
//! the leader.

use quorate_domain::clusters::{CORRUPT, ClusterView, MemberRole, MemberStatus, MemberView, Reachability};

/// The number of Raft entries by which a follower may lag and still count as caught up. About as many entries can be
/// committed while a snapshot starts.
const MAX_LAG_ENTRIES: u64 = 1000;

/// Returns the eligible members, best first, or a message that explains why there are none.
pub(crate) fn candidates(view: &ClusterView) -> Result<Vec<&MemberView>, String> {
    if view.leader.is_none() {
        return Err("no leader has a quorum, so the member with the latest data is unknown".into());
    }
    let term = view.members.iter().filter_map(status).map(|status| status.raft_term.0).max().unwrap_or_default();
    let mut reasons = Vec::new();
    let mut eligible: Vec<(bool, u64, &MemberView)> = Vec::new();
    for member in view.members.iter().filter(|member| member.role == MemberRole::Voter) {
        match ineligibility_reason(view, member, term) {
            None => eligible.push((Some(member.id) == view.leader, view.lag(member).unwrap_or(u64::MAX), member)),
            Some(reason) => reasons.push(format!("{}: {reason}", member.name)),
        }
    }
    eligible.sort_by_key(|(is_leader, lag, member)| (member.verdict.data_differs, *is_leader, *lag, member.id));
    match eligible.is_empty() {
        true => Err(format!("no member is eligible ({})", reasons.join("; "))),
        false => Ok(eligible.into_iter().map(|(.., member)| member).collect()),
    }
}

/// Returns the named member if it is reachable, regardless of its state. Before a restore, any snapshot is better than
/// none.
pub(super) fn reachable_member_by_name<'a>(view: &'a ClusterView, name: &str) -> Result<&'a MemberView, String> {
    let member = view.members.iter().find(|member| member.name == name);
    let member = member.ok_or_else(|| format!("the cluster has no member {name}"))?;
    match &member.reachability {
        Reachability::Answering => Ok(member),
        Reachability::Unreachable { reason, .. } => Err(format!("{name} is unreachable: {reason}")),
    }
}

fn status(member: &MemberView) -> Option<&MemberStatus> {
    member.status.as_ref().filter(|_| member.reachability == Reachability::Answering)
}

fn ineligibility_reason(view: &ClusterView, member: &MemberView, term: u64) -> Option<String> {
    let Some(status) = status(member) else {
        return Some(match &member.reachability {
            Reachability::Unreachable { reason, .. } => reason.clone(),
            Reachability::Answering => "it has not responded yet".into(),
        });
    };
    if status.leader != view.leader || status.raft_term.0 < term {
        return Some("it is partitioned from the other members".into());
    }
    // A member with a NOSPACE alarm stays eligible: its data is intact, and a backup is most needed just before space
    // is reclaimed.
    if member.has_alarm(CORRUPT) {
        return Some("it has a CORRUPT alarm".into());
    }
    let lag = view.lag(member).unwrap_or(u64::MAX);
    (lag > MAX_LAG_ENTRIES).then(|| format!("it is {lag} entries behind"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::live::fixtures::{member, view};
    use quorate_domain::Timestamp;
    use quorate_domain::json_u64::JsonU64;

    fn candidate_ids(view: &ClusterView) -> Vec<u64> {
        candidates(view).expect("an eligible member").iter().map(|member| member.id.0).collect()
    }

    fn with_status(mut member: MemberView, change: impl Fn(&mut MemberStatus)) -> MemberView {
        member.status.iter_mut().for_each(change);
        member
    }

    #[test]
    fn prefers_the_follower_with_least_lag_and_the_leader_last() {
        let all = view(vec![member(1, 10_000), member(2, 9_990), member(3, 9_999)]);
        assert_eq!(candidate_ids(&all), [3, 2, 1]);
        let behind = view(vec![member(1, 10_000), member(2, 8_999), member(3, 9_000)]);
        assert_eq!(candidate_ids(&behind), [3, 1], "the maximum lag is 1000 entries");
        assert_eq!(candidate_ids(&view(vec![member(1, 10_000)])), [1], "a single-member cluster uses the leader");
    }

    #[test]
    fn skips_learners_and_corrupt_or_partitioned_members() {
        let learner = MemberView { role: MemberRole::Learner, ..member(2, 10_000) };
        let partitioned = with_status(member(3, 10_000), |status| status.leader = None);
        let old_term = with_status(member(4, 10_000), |status| status.raft_term = JsonU64(1));
        let corrupt = with_status(member(5, 10_000), |status| status.errors = vec!["memberID:5 alarm:CORRUPT ".into()]);
        let reports_other_alarm =
            with_status(member(6, 10_000), |status| status.errors = vec!["memberID:5 alarm:CORRUPT ".into()]);
        let mut unreachable = member(7, 10_000);
        unreachable.reachability =
            Reachability::Unreachable { since: Timestamp(1), reason: "connection refused".into() };
        assert_eq!(
            candidate_ids(&view(vec![
                member(1, 10_000),
                learner,
                partitioned,
                old_term,
                corrupt.clone(),
                reports_other_alarm,
                unreachable
            ])),
            [6, 1]
        );
        let error = candidates(&view(vec![corrupt])).expect_err("no eligible member");
        assert!(error.contains("m5: it has a CORRUPT alarm"), "{error}");
        let no_space =
            with_status(member(1, 10_000), |status| status.errors = vec!["memberID:1 alarm:NOSPACE ".into()]);
        assert_eq!(candidate_ids(&view(vec![no_space])), [1]);
    }

    #[test]
    fn leaderless_cluster_has_no_automatic_snapshot_source_but_a_member_can_be_named() {
        let leaderless = ClusterView { leader: None, ..view(vec![member(1, 10_000)]) };
        assert!(candidates(&leaderless).is_err_and(|reason| reason.contains("leader")));
        assert_eq!(reachable_member_by_name(&leaderless, "m1").map(|member| member.id.0), Ok(1));
        assert!(reachable_member_by_name(&leaderless, "m9").is_err());
    }
}
