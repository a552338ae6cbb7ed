//! When a member can leave without stranding Patroni. Patroni rereads the member list every ten TTLs, so it can know
//! only members that are about to be removed.

use quorate_domain::Timestamp;
use quorate_domain::clusters::patroni::PatroniScope;
use quorate_domain::clusters::{MemberRole, MemberView};

pub const ENDPOINTS_WARNING: &str = "Patroni needs one working member in its \"hosts\" setting at its next start, so update that list. With \
    \"use_proxies\" it never learns of new members: update the proxy first.";

pub const UNKNOWN_WARNING: &str =
    "The console could not check whether Patroni uses this cluster, and assumes that it does.";
const DEFAULT_TTL: u32 = 30;
/// Patroni 3.2 and later raise a lower `ttl` to this value, but leave the stored configuration as it is.
const MIN_TTL: u32 = 20;

/// The time after which every scope has reread the member list. The eleventh TTL covers the wait for its next request.
/// `scopes` is `None` if they could not be read, which does not prove that there are none.
pub fn refresh_seconds(scopes: Option<&[PatroniScope]>) -> Option<u32> {
    let ttl = scopes.map_or(Some(DEFAULT_TTL), |scopes| scopes.iter().map(|scope| scope.ttl).max());
    ttl.map(|ttl| ttl.max(MIN_TTL).saturating_mul(11))
}

/// The seconds until a voter among `remaining` has been healthy for `seconds`; `None` if none of them is healthy.
pub fn seconds_left(members: &[MemberView], remaining: &[String], seconds: u32, now: Timestamp) -> Option<u64> {
    let serves = |member: &&MemberView| {
        member.role == MemberRole::Voter && member.is_healthy() && remaining.contains(&member.name)
    };
    let since = members.iter().filter(serves).filter_map(|member| member.verdict.healthy_since).min()?;
    Some(u64::from(seconds).saturating_sub(now.since(since) / 1000))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clusters::verdict::judge_members;
    use quorate_domain::clusters::ClusterView;
    use quorate_domain::fixtures;

    /// Three voters, of which one more is healthy every 100 s.
    fn cluster() -> ClusterView {
        let mut previous = None;
        for (healthy, at) in [(2, 0), (3, 100_000), (3, 200_000)] {
            let mut view = ClusterView { taken_at: Timestamp(at), ..fixtures::cluster_with_voters(3, healthy) };
            judge_members(&mut view, previous.as_ref(), &[], &Default::default());
            previous = Some(view);
        }
        previous.unwrap()
    }

    #[test]
    fn unreadable_scopes_need_the_default_wait() {
        let scope = PatroniScope { ttl: 60, ..super::super::tests::scope(10, false) };
        assert_eq!([None, Some(&[][..]), Some(&[scope][..])].map(refresh_seconds), [Some(330), None, Some(660)]);
    }

    #[test]
    fn wait_uses_patronis_minimum_ttl() {
        let wait = |ttl| refresh_seconds(Some(&[PatroniScope { ttl, ..super::super::tests::scope(3, false) }]));
        assert_eq!([10, 20, 21].map(wait), [Some(220), Some(220), Some(231)]);
    }

    #[test]
    fn only_a_remaining_healthy_voter_shortens_the_wait() {
        let mut view = cluster();
        let left = |view: &ClusterView, remaining: &[&str]| {
            let remaining: Vec<String> = remaining.iter().map(|name| (*name).to_owned()).collect();
            seconds_left(&view.members, &remaining, 150, view.taken_at)
        };
        assert_eq!([left(&view, &["m2", "m3"]), left(&view, &["m3"]), left(&view, &[])], [Some(0), Some(50), None]);

        view.members[1].role = MemberRole::Learner;
        assert_eq!(left(&view, &["m2", "m3"]), Some(50));
    }
}
