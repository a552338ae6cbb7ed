//! The daily check: one status and one line for each problem, in the format of monitoring plugins.

use quorate_domain::clusters::{ClusterView, HealthReason};
use quorate_domain::monitoring::findings::{FindingCode, FindingStatus};
use quorate_domain::plural::pluralize;
use quorate_domain::{ClusterId, Severity, Timestamp};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::HashMap;

/// Many poll intervals, even in a large fleet.
const MAX_VIEW_AGE_MILLIS: u64 = 5 * 60_000;

/// The result of a check, worst last. An unknown state may be an outage, so only a known critical problem outranks it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum CheckStatus {
    /// Nothing needs attention.
    Ok,
    /// A problem needs attention soon.
    Warning,
    /// The state could not be determined.
    Unknown,
    /// A problem needs attention now.
    Critical,
}

impl CheckStatus {
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Ok => 0,
            Self::Warning => 1,
            Self::Critical => 2,
            Self::Unknown => 3,
        }
    }

    fn label(self) -> &'static str {
        match self {
            Self::Ok => "OK",
            Self::Warning => "WARNING",
            Self::Critical => "CRITICAL",
            Self::Unknown => "UNKNOWN",
        }
    }
}

/// The result of the daily check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DailyCheck {
    /// The worst status among `problems`.
    pub status: CheckStatus,
    /// The number of clusters and problems, and the worst problem.
    pub summary: String,
    /// The problems, worst first.
    pub problems: Vec<CheckProblem>,
}

/// A problem in the daily check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CheckProblem {
    /// How the problem counts; `ok` if it is only listed.
    pub status: CheckStatus,
    /// Whether a silence, a maintenance window or an operation covers the problem.
    pub silenced: bool,
    /// The cluster's name; null for the console.
    pub cluster: Option<String>,
    /// The finding's code; null if the problem is not a finding.
    pub code: Option<FindingCode>,
    /// The description.
    pub text: String,
}

impl CheckProblem {
    fn new(status: CheckStatus, cluster: Option<&str>, text: String) -> Self {
        Self { status, silenced: false, cluster: cluster.map(str::to_owned), code: None, text }
    }

    fn silenced_if(self, silenced: bool) -> Self {
        Self { status: if silenced { CheckStatus::Ok } else { self.status }, silenced, ..self }
    }

    fn of_finding(found: &FindingStatus) -> Self {
        let (finding, cluster) = (&found.finding, found.cluster.as_ref().map(|_| found.cluster_name.as_str()));
        let problem =
            Self::new(status_of(finding.severity), cluster, format!("{}. {}", finding.title(), finding.problem));
        Self { code: Some(finding.code), ..problem }.silenced_if(found.silenced)
    }

    fn description(&self) -> String {
        format!("{}: {}", self.cluster.as_deref().unwrap_or("(console)"), self.text)
    }
}

fn status_of(severity: Severity) -> CheckStatus {
    match severity {
        Severity::Advice => CheckStatus::Ok,
        Severity::Warning => CheckStatus::Warning,
        Severity::Critical => CheckStatus::Critical,
    }
}

impl DailyCheck {
    /// The result of a check that could not run.
    pub fn failed(reason: &str) -> Self {
        Self { status: CheckStatus::Unknown, summary: reason.to_owned(), problems: Vec::new() }
    }

    /// The summary line, and one line for each problem.
    pub fn to_text(&self) -> String {
        let line = |problem: &CheckProblem| {
            let label = match problem.status {
                CheckStatus::Ok if problem.silenced => "SILENCED",
                CheckStatus::Ok => "INFO",
                status => status.label(),
            };
            format!("{label} {}", problem.description())
        };
        let summary = format!("QUORATE {} - {}", self.status.label(), self.summary);
        let lines = [summary].into_iter().chain(self.problems.iter().map(line));
        lines.map(|line| one_line(&line)).collect::<Vec<_>>().join("\n")
    }
}

/// Monitoring systems read the text after a `|` as performance data.
fn one_line(text: &str) -> String {
    let words = text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join(" ").replace('|', "¦")
}

/// What the caller sees.
#[derive(Clone, Copy)]
pub struct CheckInput<'a> {
    pub views: &'a [ClusterView],
    pub findings: &'a [FindingStatus],
    /// The titles of each cluster's open readiness steps.
    pub open_steps: &'a HashMap<ClusterId, Vec<String>>,
    /// The names or IDs of the clusters to check; empty for all.
    pub names: &'a [String],
    /// Whether open readiness steps are a warning.
    pub strict: bool,
}

impl CheckInput<'_> {
    pub fn evaluate(&self, now: Timestamp) -> DailyCheck {
        let is_named = |view: &ClusterView, name: &str| view.name == name || view.id.as_str() == name;
        let is_selected =
            |view: &&ClusterView| self.names.is_empty() || self.names.iter().any(|name| is_named(view, name));
        let views: Vec<&ClusterView> = self.views.iter().filter(is_selected).collect();

        let unknown = |cluster, text: &str| CheckProblem::new(CheckStatus::Unknown, cluster, text.to_owned());
        let missing = self.names.iter().filter(|name| !views.iter().any(|view| is_named(view, name)));
        let mut problems: Vec<_> = missing.map(|name| unknown(Some(name.as_str()), "Cluster not found")).collect();
        if views.is_empty() && self.names.is_empty() {
            problems.push(unknown(None, "No cluster is visible to this token"));
        }

        let mut findings: HashMap<Option<&ClusterId>, Vec<CheckProblem>> = HashMap::new();
        for found in self.findings.iter().filter(|found| found.needs_attention()) {
            findings.entry(found.cluster.as_ref()).or_default().push(CheckProblem::of_finding(found));
        }
        for view in &views {
            let own = findings.remove(&Some(&view.id)).unwrap_or_default();
            problems.extend(health_problem(view, &own, now));
            problems.extend(own);
            if let Some(steps) = self.open_steps.get(&view.id).filter(|steps| !steps.is_empty()) {
                let status = if self.strict { CheckStatus::Warning } else { CheckStatus::Ok };
                let text = format!("Open readiness steps: {}", steps.join(", "));
                problems.push(CheckProblem::new(status, Some(&view.name), text));
            }
        }
        problems.extend(findings.remove(&None).unwrap_or_default());

        problems.sort_by_key(|problem| Reverse((problem.status, problem.silenced)));
        let status = problems.first().map_or(CheckStatus::Ok, |worst| worst.status);
        DailyCheck { status, summary: summary(views.len(), &problems), problems }
    }
}

/// Reports bad health that no finding describes. Findings follow the polls, so their absence proves nothing.
fn health_problem(view: &ClusterView, findings: &[CheckProblem], now: Timestamp) -> Option<CheckProblem> {
    let (health, name) = (view.health(), Some(view.name.as_str()));
    let is_outage =
        |finding: &CheckProblem| matches!(finding.code, Some(FindingCode::NoQuorum | FindingCode::Unreachable));
    let status = match health.reason {
        HealthReason::NotPolled => return Some(CheckProblem::new(CheckStatus::Unknown, name, health.text)),
        _ if now.since(view.taken_at) > MAX_VIEW_AGE_MILLIS => {
            let text = format!("Not polled since {}", view.taken_at.to_utc_text());
            return Some(CheckProblem::new(CheckStatus::Unknown, name, text));
        }
        HealthReason::Healthy => return None,
        HealthReason::NoQuorum | HealthReason::Unreachable if findings.iter().any(is_outage) => return None,
        HealthReason::NoQuorum | HealthReason::Unreachable => CheckStatus::Critical,
        _ if !findings.is_empty() => return None,
        _ => CheckStatus::Warning,
    };
    // The rules withhold the findings that an operation causes by design.
    let is_planned = view.operation.is_some() || view.is_health_silenced(now);
    Some(CheckProblem::new(status, name, health.text).silenced_if(is_planned))
}

/// Names the worst problem, because many notifications have only the first line.
fn summary(clusters: usize, problems: &[CheckProblem]) -> String {
    let count = |status| problems.iter().filter(|problem| problem.status == status).count();
    let counts = [
        (count(CheckStatus::Critical), "critical"),
        (count(CheckStatus::Unknown), "unknown"),
        (count(CheckStatus::Warning), if count(CheckStatus::Warning) == 1 { "warning" } else { "warnings" }),
        (problems.iter().filter(|problem| problem.silenced).count(), "silenced"),
    ];
    let counts: Vec<_> = counts.iter().filter(|(n, _)| *n > 0).map(|(n, word)| format!("{n} {word}")).collect();
    let counts = if counts.is_empty() { "no problems".to_owned() } else { counts.join(", ") };

    let worst = problems.first().filter(|worst| worst.status != CheckStatus::Ok);
    let worst = worst.map(|worst| format!(" {}", worst.description())).unwrap_or_default();
    format!("{}, {counts}.{worst}", pluralize(clusters as u64, "cluster"))
}

#[cfg(test)]
mod tests {
    use super::CheckStatus::{Critical, Ok, Unknown, Warning};
    use super::*;
    use quorate_domain::OperationId;
    use quorate_domain::fixtures::{cluster_view, cluster_with_voters};
    use quorate_domain::monitoring::findings::Finding;

    fn finding(view: Option<&ClusterView>, code: FindingCode, severity: Severity) -> FindingStatus {
        FindingStatus {
            cluster: view.map(|view| view.id.clone()),
            cluster_name: view.map(|view| view.name.clone()).unwrap_or_default(),
            finding: Finding::new(code, severity, "It failed."),
            silenced: false,
            dismissed: false,
        }
    }

    fn check(views: &[&ClusterView], findings: &[FindingStatus], names: &[&str]) -> DailyCheck {
        let views: Vec<ClusterView> = views.iter().copied().cloned().collect();
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        let input = CheckInput { views: &views, findings, open_steps: &HashMap::new(), names: &names, strict: false };
        input.evaluate(Timestamp(1))
    }

    fn other(view: ClusterView) -> ClusterView {
        ClusterView { id: ClusterId::from_random([2; 10]), name: "other".into(), ..view }
    }

    #[test]
    fn worst_problem_decides_and_comes_first() {
        let view = cluster_with_voters(3, 3);
        assert_eq!(check(&[&view], &[], &[]).to_text(), "QUORATE OK - 1 cluster, no problems.");

        let findings = [
            finding(Some(&view), FindingCode::BackupFailed, Severity::Warning),
            finding(None, FindingCode::ConsoleDiskLow, Severity::Critical),
        ];
        assert_eq!(check(&[&view], &findings[..1], &[]).status, Warning);
        assert_eq!(
            check(&[&view], &findings, &[]).to_text(),
            "QUORATE CRITICAL - 1 cluster, 1 critical, 1 warning. (console): Console disk almost full. It failed.\n\
             CRITICAL (console): Console disk almost full. It failed.\n\
             WARNING demo: Snapshot failed. It failed."
        );
        assert_eq!([Ok, Warning, Critical, Unknown].map(CheckStatus::exit_code), [0, 1, 2, 3]);
    }

    #[test]
    fn advice_dismissals_and_silences_do_not_count_and_only_silences_are_listed() {
        let view = cluster_with_voters(3, 0);
        let findings = [
            finding(Some(&view), FindingCode::Drift, Severity::Advice),
            FindingStatus { dismissed: true, ..finding(Some(&view), FindingCode::ZoneRisk, Severity::Warning) },
            FindingStatus { silenced: true, ..finding(Some(&view), FindingCode::Unreachable, Severity::Critical) },
        ];
        assert_eq!(
            check(&[&view], &findings, &[]).to_text(),
            "QUORATE OK - 1 cluster, 1 silenced.\nSILENCED demo: Cluster unreachable. It failed."
        );
    }

    #[test]
    fn bad_health_counts_before_it_has_a_finding_unless_an_operation_causes_it() {
        let (degraded, down) = (cluster_with_voters(3, 2), cluster_with_voters(3, 0));
        assert_eq!(check(&[&degraded], &[], &[]).status, Warning);
        let unrelated = [finding(Some(&down), FindingCode::BackupFailed, Severity::Warning)];
        assert_eq!(check(&[&down], &unrelated, &[]).status, Critical);

        let restarting = ClusterView { operation: Some(OperationId::from_random([1; 10])), ..degraded };
        let planned = check(&[&restarting], &[], &[]);
        assert_eq!((planned.status, planned.problems[0].silenced), (Ok, true));
        let outage = [finding(Some(&restarting), FindingCode::NoQuorum, Severity::Critical)];
        assert_eq!(check(&[&restarting], &outage, &[]).status, Critical);
    }

    #[test]
    fn missing_data_is_unknown_and_hides_no_outage() {
        let (healthy, unpolled) = (cluster_with_voters(3, 3), other(cluster_view()));
        let stale = ClusterView { taken_at: Timestamp(-300_000), ..healthy.clone() };
        let warning = [finding(Some(&healthy), FindingCode::BackupFailed, Severity::Warning)];
        assert_eq!(check(&[], &[], &[]).status, Unknown);
        assert_eq!(check(&[&stale], &[], &[]).status, Unknown);
        assert_eq!(check(&[&healthy], &[], &["demo", "dmeo"]).status, Unknown);
        assert_eq!(check(&[&healthy, &unpolled], &warning, &[]).status, Unknown);
        assert_eq!(check(&[&cluster_with_voters(3, 0), &unpolled], &[], &[]).status, Critical);
    }

    #[test]
    fn names_select_clusters_and_the_console_is_always_checked() {
        let (healthy, down) = (cluster_with_voters(3, 3), other(cluster_with_voters(3, 0)));
        let findings = [
            finding(Some(&down), FindingCode::Unreachable, Severity::Critical),
            finding(None, FindingCode::JobStopped, Severity::Warning),
        ];
        assert_eq!(check(&[&healthy, &down], &findings, &["demo"]).status, Warning);
        assert_eq!(check(&[&healthy, &down], &findings, &[down.id.as_str()]).status, Critical);
    }

    #[test]
    fn open_readiness_steps_are_a_warning_only_on_request() {
        let views = [cluster_with_voters(3, 3)];
        let open_steps = HashMap::from([(views[0].id.clone(), vec!["TLS".to_owned(), "Alerts".to_owned()])]);
        let input = CheckInput { views: &views, findings: &[], open_steps: &open_steps, names: &[], strict: false };
        assert_eq!(
            input.evaluate(Timestamp(1)).to_text(),
            "QUORATE OK - 1 cluster, no problems.\nINFO demo: Open readiness steps: TLS, Alerts"
        );
        assert_eq!(CheckInput { strict: true, ..input }.evaluate(Timestamp(1)).status, Warning);
    }

    #[test]
    fn text_from_hosts_stays_on_its_line_and_is_no_performance_data() {
        let view = cluster_with_voters(3, 3);
        let mut found = finding(Some(&view), FindingCode::BackupFailed, Severity::Warning);
        found.finding.problem = "a\r\nOK b|c=1\u{1b}[2J\u{2028}d\u{85}e".into();
        let text = check(&[&view], &[found], &[]).to_text();
        assert_eq!(text.lines().skip(1).collect::<Vec<_>>(), ["WARNING demo: Snapshot failed. a OK b¦c=1 [2J d e"]);
        assert!(!text.contains('|'), "{text}");
        assert_eq!(DailyCheck::failed("x\ny|z").to_text(), "QUORATE UNKNOWN - x y¦z");
    }
}
