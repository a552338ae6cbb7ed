//! The rows of the host list. Each host is evaluated once, and the result determines its state, sort position, failed
//! checks and filter matches.

use crate::components::display::{Cell, Column, Row, Tone};
use crate::{format, routes};
use quorate_domain::ClusterId;
use quorate_domain::hosts::{Contact, HostSummary, Trust};
use quorate_domain::operations::bulk_hosts::host_problem_names;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};

pub(super) const COLUMNS: [Column; 7] = [
    Column::text("Name"),
    Column::text("State"),
    Column::text("OS"),
    Column::text("CPU / memory"),
    Column::number("Disk sync"),
    Column::text("Cluster"),
    Column::text("Last checked"),
];

/// Returns the tone and text of a host's most severe condition.
pub(crate) fn host_state(host: &HostSummary) -> (Tone, String) {
    state_from_checks(host, &host.checks())
}

fn state_from_checks(host: &HostSummary, checks: &[Check]) -> (Tone, String) {
    match (&host.trust, &host.contact) {
        (Trust::Changed { .. }, _) => (Tone::Bad, "Host key changed".into()),
        (Trust::Waiting { offered }, Contact::Failed { reason, .. }) if offered.is_empty() => {
            (Tone::Bad, format!("Unreachable: {reason}"))
        }
        (Trust::Waiting { offered }, _) if offered.is_empty() => (Tone::Busy, "Fetching host key".into()),
        (Trust::Waiting { .. }, Contact::Failed { reason, .. }) => {
            // Show only the first sentence. The host key card has the full message.
            (Tone::Bad, reason.split(". ").next().unwrap_or_default().to_owned())
        }
        (Trust::Waiting { .. }, _) => (Tone::Risk, "Host key not trusted".into()),
        (_, Contact::Failed { reason, .. }) => (Tone::Bad, reason.clone()),
        (_, Contact::Never) => (Tone::Busy, "Not checked yet".into()),
        (_, Contact::Ok { .. }) if host.facts.is_none() => (Tone::Busy, "Gathering facts".into()),
        (_, Contact::Ok { .. }) => match worst_check_status(checks) {
            (Tone::Ok, _) if host.runs_unmanaged_etcd() => (Tone::Info, "Runs etcd".into()),
            status => status,
        },
    }
}

fn worst_check_status(checks: &[Check]) -> (Tone, String) {
    // Prefer the first of equally severe checks, which is the more basic one.
    let worst = checks.iter().rev().max_by_key(|check| check.verdict);
    match worst {
        Some(check) if check.is(CheckKind::RebootRequired) => (Tone::Risk, "Reboot required".into()),
        Some(check) if check.verdict != Verdict::Pass => {
            (check.verdict.into(), format!("{}: {}", format::check_label(&check.name), check.message))
        }
        _ => (Tone::Ok, "Ready".into()),
    }
}

/// A host with its evaluated state.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct EvaluatedHost {
    pub(super) host: HostSummary,
    pub(super) tone: Tone,
    pub(super) text: String,
    /// The failed checks, by the names that the `check=` filter accepts.
    pub(super) failed_checks: Vec<String>,
}

/// Evaluates all hosts and sorts them by severity, keeping the input order for ties.
pub(super) fn evaluate_hosts(hosts: &[HostSummary]) -> Vec<EvaluatedHost> {
    let evaluate_host = |host: &HostSummary| {
        let checks = host.checks();
        let (tone, text) = state_from_checks(host, &checks);
        EvaluatedHost { host: host.clone(), tone, text, failed_checks: host_problem_names(host, &checks) }
    };
    let mut evaluated: Vec<EvaluatedHost> = hosts.iter().map(evaluate_host).collect();
    evaluated.sort_by_key(|evaluated| std::cmp::Reverse(evaluated.tone));
    evaluated
}

/// The SSH target, with the jump host if there is one.
fn ssh_target_text(host: &HostSummary, all_hosts: &[HostSummary]) -> String {
    match host.jump.as_ref().and_then(|jump| all_hosts.iter().find(|other| other.id == *jump)) {
        None => host.target(),
        Some(jump) => format!("{} via {}", host.target(), jump.name),
    }
}

/// Builds a host's table row. `clusters` maps the cluster IDs in the live store to their names.
pub(super) fn row(evaluated: &EvaluatedHost, all_hosts: &[HostSummary], clusters: &[(ClusterId, String)]) -> Row {
    let EvaluatedHost { host, tone, text, .. } = evaluated;
    let facts = host.facts.as_ref();
    let cluster_cell = match (&host.operation, &host.cluster) {
        (Some(operation), _) => Cell::Link { href: routes::operation(operation), text: "operation in progress".into() },
        (None, Some(_)) if host.clusters.len() > 1 => {
            Cell::Link { href: routes::host(&host.id), text: format!("{} clusters", host.clusters.len()) }
        }
        (None, Some(cluster)) => {
            let name = clusters.iter().find(|(id, _)| id == cluster).map(|(_, name)| name.clone());
            Cell::Link { href: routes::cluster(cluster), text: name.unwrap_or_else(|| "View cluster".into()) }
        }
        (None, None) => Cell::Empty,
    };
    let name = Cell::AnnotatedLink {
        href: routes::host(&host.id),
        text: host.name.clone(),
        note: ssh_target_text(host, all_hosts),
        state: None,
        labels: host.labels.clone(),
    };
    Row {
        key: host.id.to_string(),
        cells: vec![
            name,
            Cell::Badge { tone: *tone, text: text.clone() },
            facts.map_or(Cell::Empty, |f| Cell::Text(f.os.clone())),
            facts.map_or(Cell::Empty, |f| {
                let text = format!("{} · {}", format::plural(f.cpus as usize, "CPU"), format::bytes(f.memory.0));
                Cell::Number { value: f.memory.0, text }
            }),
            facts.and_then(|f| f.disk.as_ref()).map_or(Cell::Empty, |d| Cell::Number {
                value: d.mean_micros.into(),
                text: format::latency(d.mean_micros),
            }),
            cluster_cell,
            facts.map_or(Cell::Empty, |f| Cell::Ago(f.taken_at)),
        ],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::Timestamp;
    use quorate_domain::clusters::fleet::Filter;
    use quorate_domain::hosts::HostKey;
    use quorate_domain::operations::bulk_hosts::host_matches;

    fn key() -> HostKey {
        HostKey { algorithm: "ssh-ed25519".into(), fingerprint: "SHA256:x".into(), public_key: String::new() }
    }

    #[test]
    fn untrusted_key_error_is_cut_to_its_first_sentence() {
        let mut host = sample::host(1);
        host.trust = Trust::Waiting { offered: vec![key()] };
        host.contact = Contact::Failed { at: Timestamp(0), reason: "It offers another key. They name SHA256:y".into() };
        assert_eq!(host_state(&host), (Tone::Bad, "It offers another key".into()));
    }

    #[test]
    fn host_with_a_changed_ssh_key_sorts_before_unverified_and_trusted_hosts() {
        let mut hosts = vec![sample::host(1), sample::host(2), sample::host(3)];
        hosts[1].trust = Trust::Waiting { offered: vec![key()] };
        hosts[2].trust = Trust::Changed { pinned: vec![key()], offered: vec![key()] };
        let evaluated = evaluate_hosts(&hosts);
        assert_eq!(evaluated.iter().map(|j| j.host.name.as_str()).collect::<Vec<_>>(), ["lab3", "lab2", "lab1"]);
        assert_eq!(
            (&evaluated[0].failed_checks, &evaluated[2].failed_checks),
            (&vec!["key_changed".to_owned()], &Vec::new())
        );
    }

    #[test]
    fn ssh_target_text_includes_the_jump_host() {
        let mut hosts = vec![sample::host(1), sample::host(2)];
        hosts[1].jump = Some(hosts[0].id.clone());
        assert_eq!(ssh_target_text(&hosts[0], &hosts), hosts[0].target());
        assert_eq!(ssh_target_text(&hosts[1], &hosts), format!("{} via lab1", hosts[1].target()));
    }

    #[test]
    fn host_check_status_shows_the_first_check_with_the_worst_verdict() {
        let check = |name: &str, verdict| Check {
            name: name.into(),
            subject: String::new(),
            verdict,
            message: "x".into(),
            advice: String::new(),
        };
        let checks =
            [check("clock", Verdict::Warn), check("etcd_running", Verdict::Fail), check("port_2379", Verdict::Fail)];
        assert_eq!(worst_check_status(&checks), (Verdict::Fail.into(), "etcd running: x".into()));
    }

    #[test]
    fn host_with_an_unmanaged_etcd_has_no_failed_check_but_is_not_ready_for_a_member() {
        let mut facts = quorate_domain::fixtures::host_facts();
        facts.etcd.running = true;
        let host = HostSummary { facts: Some(facts), ..sample::host(1) };
        assert_eq!(host_state(&host), (Tone::Info, "Runs etcd".into()));
        assert!(evaluate_hosts(std::slice::from_ref(&host))[0].failed_checks.is_empty());

        let matches = |filter: &str| host_matches(&Filter::parse(filter), &host, &[]);
        assert!(matches("runs etcd") && !matches("ready"));
    }

    #[test]
    fn unreachable_host_shows_the_reason() {
        let mut host = sample::host(1);
        host.trust = Trust::Waiting { offered: Vec::new() };
        assert_eq!(host_state(&host).0, Tone::Busy);
        host.contact = Contact::Failed { at: Timestamp(0), reason: "connection refused".into() };
        assert_eq!(host_state(&host), (Tone::Bad, "Unreachable: connection refused".into()));
    }
}
