//! Failure zones, from the `zone` label of each member's host.

use quorate_domain::clusters::quorum::quorum;
use quorate_domain::clusters::{MemberRole, MemberView};
use quorate_domain::ids::MemberId;
use std::collections::{BTreeMap, BTreeSet};

/// The value of the `zone` label among a host's `key=value` labels.
pub fn zone_of(labels: &[String]) -> Option<&str> {
    labels.iter().find_map(|label| label.strip_prefix("zone=")).filter(|zone| !zone.is_empty())
}

/// The zones whose loss would lose quorum even if all other voters were healthy, sorted by name. Empty unless every
/// voter has a zone.
pub fn critical_zones(members: &[MemberView], zones: &BTreeMap<MemberId, String>) -> Vec<String> {
    let voters = members.iter().filter(|member| member.role == MemberRole::Voter);
    critical_among(voters.map(|voter| zones.get(&voter.id).map(String::as_str)))
}

/// Like [`critical_zones`], for the zone of each voter.
pub fn critical_among<'a>(zones: impl Iterator<Item = Option<&'a str>>) -> Vec<String> {
    let placed: Vec<&str> = zones.collect::<Option<_>>().unwrap_or_default();
    let voters_outside = |lost: &str| placed.iter().filter(|zone| **zone != lost).count();
    let distinct: BTreeSet<&str> = placed.iter().copied().collect();
    distinct.into_iter().filter(|zone| voters_outside(zone) < quorum(placed.len())).map(str::to_owned).collect()
}

/// Advice for voters in these zones, of which at least one is critical.
pub fn spread_advice<'a>(zones: impl Iterator<Item = &'a str>) -> &'static str {
    let placed: Vec<&str> = zones.collect();
    match (placed.iter().collect::<BTreeSet<_>>().len(), placed.len()) {
        (..3, _) => "Spread the voters over at least three zones.",
        // Four voters in three zones always have two in one zone.
        (_, 4) => "Remove a voter from that zone, or add one in another zone.",
        _ => "Move voters out of that zone, so that each zone has fewer than half of them.",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::clusters::Reachability;

    /// Returns the critical zones of `layout`, in which each letter is a member in that zone. An uppercase letter is a
    /// learner, and `-` is a voter without a zone.
    fn critical_zones_of(layout: &str) -> Vec<String> {
        let placed = || (1..).map(MemberId).zip(layout.chars());
        let member = |(id, zone): (MemberId, char)| MemberView {
            id,
            name: String::new(),
            role: if zone.is_uppercase() { MemberRole::Learner } else { MemberRole::Voter },
            peer_urls: Vec::new(),
            client_urls: Vec::new(),
            host: None,
            reachability: Reachability::Answering,
            status: None,
            last_seen: None,
            verdict: Default::default(),
            unit: None,
        };
        let zones = placed().filter(|(_, zone)| *zone != '-').map(|(id, zone)| (id, zone.to_lowercase().to_string()));
        critical_zones(&placed().map(member).collect::<Vec<_>>(), &zones.collect())
    }

    #[test]
    fn zone_is_critical_if_the_other_zones_have_no_quorum() {
        assert_eq!(critical_zones_of("aab"), ["a"]);
        assert_eq!(critical_zones_of("aabb"), ["a", "b"]);
        assert_eq!(critical_zones_of("a"), ["a"]);
        for safe in ["abc", "aabbc", "abcAA", "aa-", ""] {
            assert!(critical_zones_of(safe).is_empty(), "{safe}");
        }
    }

    #[test]
    fn more_zones_are_advised_only_if_there_are_fewer_than_three() {
        for (zones, advice) in [("a a b", "Spread"), ("a a b c", "Remove"), ("a a a b c", "Move")] {
            assert!(spread_advice(zones.split(' ')).starts_with(advice), "{zones}");
        }
    }

    #[test]
    fn zone_is_read_only_from_a_non_empty_label_named_exactly_zone() {
        assert_eq!(zone_of(&["timezone=utc".into(), "zone=a".into()]), Some("a"));
        assert_eq!(zone_of(&["zone=".into()]), None);
    }
}
