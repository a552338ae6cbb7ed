//! `quorate ctl space`: the results of the Space page.

use super::client::{Client, POLL_INTERVAL};
use super::failure::Failure;
use super::print::Format;
use super::{names, snapshot};
use crate::cli::progress::ProgressBar;
use crate::cli::space::{Origin, Summary, TableArgs};
use clap::Args;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_domain::SnapshotId;
use quorate_domain::keys::space::{SpaceGrouping, SpaceQuery, SpaceSource, SpaceView};
use quorate_domain::plural::format_bytes;
use serde_json::json;

#[derive(Args)]
pub(super) struct SpaceArgs {
    cluster: String,
    /// Name or ID of the snapshot to show, or `latest` [default: the newest result]
    #[arg(long, value_name = "SNAPSHOT")]
    snapshot: Option<String>,
    /// Snapshot to compare with [default: one from about seven days earlier]
    #[arg(long, value_name = "SNAPSHOT")]
    since: Option<String>,
    /// Analyze the running cluster, or the --snapshot, and wait for the result
    #[arg(long)]
    now: bool,
    #[command(flatten)]
    tables: TableArgs,
}

impl SpaceArgs {
    pub(super) async fn run(self, client: &Client, format: Format) -> Result<(), Failure> {
        self.tables.selected()?;
        let cluster = names::cluster(client, &self.cluster).await?;
        let route = match &self.snapshot {
            Some(name) => format!("/snapshots/{}/space", snapshot::find(client, Some(&cluster), name).await?),
            None => format!("/clusters/{}/space", cluster.id),
        };
        let since = match &self.since {
            Some(name) => Some(snapshot::find(client, Some(&cluster), name).await?),
            None => None,
        };

        if self.now {
            let _: SpaceView = client.post(&route, &json!({})).await?;
        }
        let view = self.wait(client, &path(&route, since.as_ref(), &SpaceQuery::default())).await?;
        let failure = (!view.problem.is_empty()).then(|| format!("The last analysis failed: {}", view.problem));
        // After --now, an earlier result must not pass for the new one.
        let Some(report) = view.report.filter(|_| !self.now || failure.is_none()) else {
            return Err(Failure::error(failure.unwrap_or_else(|| "There is no result yet. Add --now.".to_owned())));
        };

        if since.is_some() && report.since.is_none() {
            return Err(Failure::error(
                "The --since snapshot is not an earlier state of the same data. Select an older snapshot of this \
                 cluster, or compare the two files with `quorate inspect`.",
            ));
        }

        let mut tables = Vec::new();
        for query in self.tables.queries(&report.database)? {
            let next: SpaceView = client.get(&path(&route, since.as_ref(), &query)).await?;
            let same = next.report.filter(|next| next.source == report.source && next.since == report.since);
            tables.push(same.ok_or_else(|| Failure::error("A new result has arrived. Repeat the command."))?.table);
        }
        let mut warnings = Vec::from_iter(failure);
        warnings.extend(view.is_limited.then(|| "Keys that you cannot list are counted as other.".to_owned()));
        let (largest, analyzed) = (cluster.database_sizes().0, report.database.file_bytes.0);
        if self.snapshot.is_none() && largest.abs_diff(analyzed) > analyzed / 10 {
            warnings.push(format!("The largest member's database now has {}.", format_bytes(largest)));
        }
        let origin = |source: SpaceSource| Origin {
            name: source.snapshot.map_or_else(|| format!("cluster {}", cluster.name), |id| format!("snapshot {id}")),
            at: Some(source.at),
            checksum: None,
        };
        let summary = Summary {
            source: origin(report.source),
            database: report.database,
            quota_bytes: view.quota_bytes,
            since: report.since.map(origin),
            growth: report.growth,
            tables,
            warnings,
        };
        summary.show(format, &self.tables)
    }

    /// Waits for a running analysis, unless an earlier result will do.
    async fn wait(&self, client: &Client, path: &str) -> Result<SpaceView, Failure> {
        let mut bar = ProgressBar::new("Analyzing");
        loop {
            let view: SpaceView = client.get(path).await?;
            let Some(progress) = view.progress.filter(|_| self.now || view.report.is_none()) else { return Ok(view) };
            bar.show(progress.done_bytes.0, progress.total_bytes.0);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn path(route: &str, since: Option<&SnapshotId>, query: &SpaceQuery) -> String {
    let parameters = [
        ("since", since.map(ToString::to_string).unwrap_or_default()),
        ("by", query.by.map_or("", SpaceGrouping::name).to_owned()),
        ("prefix", query.prefix.to_string()),
        ("namespace", query.namespace.clone()),
    ];
    let given = parameters.iter().filter(|(_, value)| !value.is_empty());
    let pairs = given.map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, NON_ALPHANUMERIC)));
    format!("{route}?{}", Vec::from_iter(pairs).join("&"))
}
