//! Checks that a cluster's members can be restored on their own hosts.

use super::inspect::LiveStatus;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};

pub(crate) fn unusable_config_check(member: &str, reason: String) -> Check {
    let advice = "Repair the member's configuration first. The member page shows the drift";
    Check::new(CheckKind::EtcdConf, member, Verdict::Fail, reason, advice)
}

pub(crate) fn unregistered_host_check(name: &str) -> Check {
    let (message, advice) = ("host not registered", "Add the member's host. A restore must include all members");
    Check::new(CheckKind::Contact, name, Verdict::Fail, message, advice)
}

/// Checks that the member list matches the inventory, because the restored cluster has exactly the inventory's members.
pub(crate) fn member_list_check(record: &ClusterRecord, live: &LiveStatus) -> Check {
    let names: Vec<&str> = record.members.iter().map(|m| m.name.as_str()).collect();
    let (verdict, message, advice) = match &live.observation {
        Err(_) if live.revision.is_none() => (
            Verdict::Warn,
            format!("no member is reachable; the inventory lists {}", names.join(", ")),
            "Make sure that this member list is complete and that no other member of this cluster is running",
        ),
        Err(reason) => (
            Verdict::Warn,
            format!("{reason}; the inventory lists {}", names.join(", ")),
            "Make sure that this member list is complete and that no other member of this cluster is running",
        ),
        Ok(observation) => {
            let expected = |urls: &[String]| record.members.iter().any(|m| urls.contains(&m.peer_url));
            let unexpected = observation.list.members.iter().filter(|m| !expected(&m.peer_urls)).count();
            let missing = record
                .members
                .iter()
                .filter(|m| !observation.list.members.iter().any(|l| l.peer_urls.contains(&m.peer_url)));
            match unexpected + missing.count() {
                0 => (Verdict::Pass, format!("member list confirmed by a quorum: {}", names.join(", ")), ""),
                _ => (
                    Verdict::Fail,
                    format!("the cluster's member list differs from the inventory ({})", names.join(", ")),
                    "Update the inventory first: open the cluster page and adopt the current members",
                ),
            }
        }
    };
    Check::new(CheckKind::ExpectedMembers, "", verdict, message, advice)
}
