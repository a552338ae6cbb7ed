//! Selects clusters by label, and runs an operation on one cluster after another.

use super::change::ChangeArgs;
use super::client::{Client, POLL_INTERVAL};
use super::failure::{Failure, Status};
use super::print::{self, Format};
use clap::Args;
use quorate_domain::clusters::{ClusterView, HealthLevel};
use quorate_domain::operations::OperationKind;
use quorate_domain::{HostId, Timestamp};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;

#[derive(Args)]
pub(super) struct Selector {
    /// Select the clusters that have all of these labels, such as env=prod,site=fra
    #[arg(short = 'l', long, value_name = "KEY=VALUE", value_delimiter = ',', value_parser = parse_label)]
    selector: Vec<String>,
}

/// Rejects an empty selector, so that an unset shell variable does not select every cluster.
fn parse_label(text: &str) -> Result<String, String> {
    match text.trim().split_once('=') {
        Some((key, value)) if !key.is_empty() && !value.is_empty() => Ok(format!("{key}={value}")),
        _ => Err("use KEY=VALUE, such as env=prod".to_owned()),
    }
}

impl Selector {
    /// Returns the matching clusters, sorted by name.
    pub(super) async fn clusters(&self, client: &Client) -> Result<Vec<ClusterView>, Failure> {
        let mut views: Vec<ClusterView> = client.get("/clusters").await?;
        views.retain(|view| self.selector.iter().all(|label| view.notes.labels.contains(label)));
        views.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(views)
    }
}

#[derive(Args)]
pub(super) struct RolloutArgs {
    /// Name of the cluster; omit it with --selector
    #[arg(required_unless_present = "selector", conflicts_with = "selector")]
    cluster: Option<String>,
    #[command(flatten)]
    labels: Selector,
    /// With --selector, how long each cluster may take to become healthy after its operation
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    health_timeout: u64,
    #[command(flatten)]
    change: ChangeArgs,
}

impl RolloutArgs {
    pub(super) async fn run(
        &self,
        client: &Client,
        format: Format,
        kind: OperationKind,
        mut params: Value,
    ) -> Result<(), Failure> {
        if let Some(cluster) = &self.cluster {
            params["cluster"] = json!(cluster);
            return self.change.run(client, format, kind, params).await.map(|_| ());
        }
        if self.change.set.iter().any(|(name, _)| name == "cluster") {
            return Err(Failure::new(Status::Usage, "--set cluster cannot be combined with --selector."));
        }
        let views = self.labels.clusters(client).await?;
        if views.is_empty() {
            return Err(Failure::error(format!("No cluster has the labels {}.", self.labels.selector.join(","))));
        }
        let names: Vec<&str> = views.iter().map(|view| view.name.as_str()).collect();
        print::stderr(&format!("Selected clusters: {}", names.join(", ")));
        for (index, view) in views.iter().enumerate() {
            print::stderr(&format!("\nCluster {} ({} of {})", view.name, index + 1, views.len()));
            params["cluster"] = json!(view.id);
            if kind == OperationKind::RebootHosts {
                let Some(hosts) = hosts_to_reboot(view, &views[..index]) else {
                    print::stderr("Skipped: its hosts belong to earlier clusters.");
                    continue;
                };
                params["hosts"] = json!(hosts);
            }
            self.run_on_cluster(client, format, kind, &params, view).await.map_err(|failure| {
                match &names[index + 1..] {
                    [] => failure,
                    rest => failure.with_hint(&format!("Stopped at {}. Not started: {}", view.name, rest.join(", "))),
                }
            })?;
        }
        Ok(())
    }

    async fn run_on_cluster(
        &self,
        client: &Client,
        format: Format,
        kind: OperationKind,
        params: &Value,
        view: &ClusterView,
    ) -> Result<(), Failure> {
        // `view` is from the start of the rollout, which can be hours ago.
        let current: ClusterView = client.get(&format!("/clusters/{}", view.id)).await?;
        // Skipping upgraded clusters lets the same command resume an interrupted rollout.
        let already_upgraded = kind == OperationKind::UpgradeCluster
            && current.operation.is_none()
            && current.health().level == HealthLevel::Healthy
            && current.members.iter().all(|member| {
                member.status.as_ref().is_some_and(|status| params["version"] == status.version.as_str())
            });
        if already_upgraded {
            print::stderr("Skipped: all members run this version.");
            return Ok(());
        }
        match self.change.run(client, format, kind, params.clone()).await? {
            Some(summary) => self.wait_until_healthy(client, view, summary.updated_at).await,
            None => Ok(()),
        }
    }

    /// Waits until the cluster is healthy. Ignores a status from before `since`, because that status does not reflect
    /// the result of the operation.
    async fn wait_until_healthy(&self, client: &Client, view: &ClusterView, since: Timestamp) -> Result<(), Failure> {
        print::stderr(&format!("Waiting for {} to be healthy...", view.name));
        let started = Instant::now();
        loop {
            let current: ClusterView = client.get(&format!("/clusters/{}", view.id)).await?;
            let health = current.health();
            if current.taken_at >= since && health.level == HealthLevel::Healthy {
                return Ok(());
            }
            let seconds = self.health_timeout;
            if started.elapsed() >= Duration::from_secs(seconds) {
                let message = format!("Cluster {} was not healthy within {seconds} s: {}", view.name, health.text);
                return Err(Failure::new(Status::Unhealthy, message));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// The `hosts` parameter that omits the hosts of `earlier` clusters. `None` if no host remains.
fn hosts_to_reboot<'a>(view: &'a ClusterView, earlier: &[ClusterView]) -> Option<Vec<&'a HostId>> {
    let is_done = |host: &&HostId| {
        earlier.iter().flat_map(|view| &view.members).any(|member| member.host.as_ref() == Some(*host))
    };
    let (done, remaining): (Vec<_>, Vec<_>) =
        view.members.iter().filter_map(|member| member.host.as_ref()).partition(is_done);
    if done.is_empty() { Some(Vec::new()) } else { Some(remaining).filter(|hosts| !hosts.is_empty()) }
}
