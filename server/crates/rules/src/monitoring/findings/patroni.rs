//! Findings about Patroni's own health, and the Patroni clusters that a finding about etcd affects.

use super::losses::minute;
use super::{ClusterObservation, Finding, FindingCode as Code, Severity};
use quorate_domain::Timestamp;
use quorate_domain::keys::Key;
use quorate_domain::monitoring::findings::{AFFECTED, ALL_NAMES, AT_RISK};
use quorate_domain::plural::join_with_and;

/// Longer than a failover.
const LEADERLESS_MILLIS: u64 = 60_000;
/// The impact is part of an alert's title.
const MAX_NAMES: usize = 3;

pub(super) fn findings(observed: &ClusterObservation<'_>) -> Vec<Finding> {
    let losses = observed.losses;
    let leaderless = losses.patroni.iter().filter(|(_, since)| observed.now.since(*since) >= LEADERLESS_MILLIS);

    let mut findings = Vec::from_iter(leaderless.map(|(prefix, since)| leader_finding(prefix, *since)));
    findings.extend(losses.patroni_without_replica.iter().map(|(prefix, since)| replica_finding(prefix, *since)));
    findings.extend(losses.paused_patroni.iter().map(|(prefix, since)| pause_finding(prefix, *since)));
    findings
}

fn about(code: Code, prefix: &str, problem: String) -> Finding {
    Finding { keys: vec![Key::raw(prefix)], ..Finding::new(code, Severity::Warning, problem).with_subject(prefix) }
}

fn leader_finding(prefix: &str, since: Timestamp) -> Finding {
    let problem = format!("This Patroni cluster has had no leader since {}.", minute(since));
    about(Code::PatroniLeaderLost, prefix, problem)
        .with_impact("PostgreSQL probably rejects writes.")
        .with_advice("Check Patroni's log, and that its etcd endpoints are current members.")
}

fn replica_finding(prefix: &str, since: Timestamp) -> Finding {
    let problem = format!("This Patroni cluster has had no replica that can take over since {}.", minute(since));
    about(Code::PatroniReplicaLost, prefix, problem).with_impact("PostgreSQL cannot fail over.").with_advice(
        "Start or repair a replica. Patroni promotes none that lags by more than maximum_lag_on_failover. If you \
             removed the last replica on purpose, accept the loss.",
    )
}

fn pause_finding(prefix: &str, since: Timestamp) -> Finding {
    let problem = format!("This Patroni cluster has been paused at least since {}.", minute(since));
    about(Code::PatroniPaused, prefix, problem)
        .with_impact("PostgreSQL does not fail over, and does not start after a boot.")
        .with_advice("Run patronictl resume when the maintenance is complete.")
}

/// Adds the Patroni clusters to the impact of a finding that stops or endangers their writes to etcd.
pub(super) fn name_affected(finding: &mut Finding, names: &[String]) {
    let relation = match finding.code {
        _ if names.is_empty() => return,
        Code::NoQuorum | Code::NoSpace | Code::Corrupt | Code::DataLost => AFFECTED,
        Code::Unreachable
        | Code::MemberDown
        | Code::ToleranceLost
        | Code::DataDivergence
        | Code::SplitCluster
        | Code::ClonedMember => AT_RISK,
        _ => return,
    };

    let mut shown = Vec::from_iter(names.iter().take(MAX_NAMES).cloned());
    if names.len() > MAX_NAMES {
        shown.push(format!("{} more", names.len() - MAX_NAMES));
        finding.add_sentence(&format!("{ALL_NAMES}{}.", names.join(", ")));
    }
    let impact = format!("{} {relation}{}.", finding.impact, join_with_and(&shown));
    impact.trim_start().clone_into(&mut finding.impact);
    finding.derive_evidence();
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(code: Code, impact: &str, names: &[&str]) -> Finding {
        let mut finding = Finding::new(code, Severity::Critical, "Broken.").with_impact(impact);
        name_affected(&mut finding, &Vec::from_iter(names.iter().map(|name| (*name).to_owned())));
        finding
    }

    #[test]
    fn patroni_names_follow_the_key_rules() {
        let is_visible = |key: &Key| key.as_bytes().starts_with(b"/service/shop/");
        let outage = named(Code::NoQuorum, "Writes fail.", &["a", "b", "c", "payroll"]);
        for mut finding in [outage, leader_finding("/service/payroll/", Timestamp(0))] {
            finding.hide_keys(|_| true);
            assert!(format!("{} {}", finding.title(), finding.evidence).contains("payroll"), "{finding:?}");
            finding.hide_keys(is_visible);
            assert!(!serde_json::to_string(&finding).unwrap().contains("payroll"), "{finding:?}");
        }

        let mut own = pause_finding("/service/shop/", Timestamp(0));
        own.hide_keys(is_visible);
        assert_eq!(own.subject, "/service/shop/");
    }

    #[test]
    fn alert_about_etcd_names_the_patroni_clusters_in_its_title() {
        let title = named(Code::NoQuorum, "Writes fail.", &["hr", "shop"]).alert_title();
        assert_eq!(title, "No quorum. Writes fail. Patroni affected: hr and shop");

        let many = named(Code::MemberDown, "", &["a", "b", "c", "d", "e"]);
        assert!(many.impact.starts_with("Patroni at risk: a, b, c") && many.impact.ends_with("2 more."), "{many:?}");
        assert!(many.evidence.ends_with("a, b, c, d, e."), "{many:?}");

        assert_eq!(named(Code::NoQuorum, "", &[]).evidence, "Broken.");
        assert_eq!(named(Code::BackupFailed, "", &["hr"]).evidence, "Broken.");
    }
}
