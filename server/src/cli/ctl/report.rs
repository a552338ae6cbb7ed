//! The commands that show clusters and findings.

use super::client::Client;
use super::failure::{Failure, Status};
use super::names;
use super::print::{Format, table};
use super::rollout::Selector;
use quorate_domain::clusters::{ClusterView, HealthLevel, MemberRole, MemberView};
use quorate_domain::monitoring::findings::FindingStatus;
use quorate_domain::plural::format_bytes;
use serde_json::{Value, json};

/// The cluster as the API returns it, with its health added.
fn with_health(view: &ClusterView) -> Value {
    let mut value = json!(view);
    value["health"] = json!(view.health());
    value
}

pub(super) async fn clusters(client: &Client, format: Format, selector: &Selector) -> Result<(), Failure> {
    let views = selector.clusters(client).await?;
    let rows = views.iter().map(|view| {
        let statuses = view.members.iter().filter_map(|member| member.status.as_ref());
        let mut versions: Vec<&str> = statuses.map(|status| status.version.as_str()).collect();
        versions.sort_unstable();
        versions.dedup();
        let members = view.members.len().to_string();
        [view.name.clone(), members, versions.join(","), view.notes.labels.join(","), view.health().text]
    });
    let text = table(["NAME", "MEMBERS", "VERSION", "LABELS", "HEALTH"], rows);
    format.show(&views.iter().map(with_health).collect::<Vec<_>>(), &text)?;
    Ok(())
}

pub(super) async fn status(client: &Client, format: Format, cluster: &str) -> Result<(), Failure> {
    let view = names::cluster(client, cluster).await?;
    let rows = view.members.iter().map(|member| member_row(&view, member));
    let members = table(["MEMBER", "ID", "ROLE", "VERSION", "SIZE", "LAG", "STATUS"], rows);
    let health = view.health();
    format.show(&with_health(&view), &format!("{}: {}\n\n{members}", view.name, health.text))?;
    if health.level == HealthLevel::Healthy {
        return Ok(());
    }

    let advice = match &view.operation {
        Some(id) => format!("The unfinished operation {id} may be the reason. Run `quorate ctl operation show {id}`"),
        None => "Run `quorate ctl findings`".to_owned(),
    };
    Err(Failure::new(Status::Unhealthy, format!("Cluster {cluster} is not healthy. {advice}.")))
}

fn member_row(view: &ClusterView, member: &MemberView) -> [String; 7] {
    let role = match member.role {
        MemberRole::Learner => "learner",
        MemberRole::Voter if view.leader == Some(member.id) => "leader",
        MemberRole::Voter => "follower",
    };
    let status = member.status.as_ref();
    let state = if member.is_healthy() { "Healthy" } else { "Unhealthy" };
    [
        member.name.clone(),
        member.id.to_string(),
        role.to_owned(),
        status.map(|status| status.version.clone()).unwrap_or_default(),
        status.map(|status| format_bytes(status.db_size.0)).unwrap_or_default(),
        view.lag(member).map(|lag| lag.to_string()).unwrap_or_default(),
        member
            .connection_error()
            .map_or_else(|| state.to_owned(), |error| format!("{} {error}", member.verdict.message())),
    ]
}

pub(super) async fn findings(client: &Client, format: Format, cluster: Option<&str>) -> Result<(), Failure> {
    let path = match cluster {
        Some(name) => format!("/clusters/{}/findings", names::cluster(client, name).await?.id),
        None => "/findings".to_owned(),
    };
    let statuses: Vec<FindingStatus> = client.get(&path).await?;
    let rows = statuses.iter().filter(|status| !status.dismissed).map(|status| {
        let finding = &status.finding;
        [
            status.cluster_name.clone(),
            finding.severity.name().to_owned(),
            finding.code.name().to_owned(),
            finding.subject.clone(),
            finding.fix.clone().unwrap_or_default(),
            finding.evidence.clone(),
        ]
    });
    format.show(&statuses, &table(["CLUSTER", "SEVERITY", "CODE", "SUBJECT", "FIX", "EVIDENCE"], rows))?;
    Ok(())
}
