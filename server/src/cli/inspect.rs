//! `quorate inspect`: analyzes a database without a console. It writes only unnamed temporary files.

mod cluster;
mod database;
mod file;

use super::failure::{Failure, Status};
use super::print::Format;
use super::space::{Summary, TableArgs};
use clap::Args;
use cluster::ClusterArgs;
use database::Inspected;
use quorate_domain::json_u64::JsonU64;
use std::path::PathBuf;
use std::process::ExitCode;

#[derive(Args)]
pub(super) struct InspectArgs {
    /// Snapshot (also gzip, tar or zip), data directory or database of a stopped member, or `-` for standard input
    file: Option<PathBuf>,
    #[command(flatten)]
    tables: TableArgs,
    /// Show the growth since this older file
    #[arg(long, value_name = "OLDER_FILE")]
    since: Option<PathBuf>,
    /// The cluster's quota-backend-bytes. With --since, predicts from the files' modification times when it is reached
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u64).range(1..))]
    quota: Option<u64>,
    /// Verify the checksum of a snapshot file even if it is larger than 64 MiB
    #[arg(long)]
    verify: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl InspectArgs {
    pub(super) fn run(self) -> ExitCode {
        let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => runtime,
            Err(error) => return Failure::with_cause("Cannot start the async runtime", &error).report(),
        };
        let result = runtime.block_on(Box::pin(self.inspect()));
        // A pending read from a pipe or a DNS lookup must not delay the exit.
        runtime.shutdown_background();
        result.map_or_else(Failure::report, |()| ExitCode::SUCCESS)
    }

    async fn inspect(&self) -> Result<(), Failure> {
        // Report a mistake before the cluster does any work.
        self.tables.selected()?;
        if self.file.is_none() && !self.cluster.is_given() {
            let message = "Name a snapshot or a data directory, or use --endpoints to inspect a running cluster.";
            return Err(Failure::new(Status::Usage, message));
        }
        let older = match &self.since {
            Some(path) => Some(file::inspect(path, self.verify).await?),
            None => None,
        };
        let (newer, quota) = match &self.file {
            Some(path) => (file::inspect(path, self.verify).await?, None),
            None => self.cluster.inspect().await?,
        };

        let summary = self.summarize(newer, older, self.quota.or(quota))?;
        summary.show(if self.json { Format::Json } else { Format::Text }, &self.tables)
    }

    fn summarize(&self, newer: Inspected, older: Option<Inspected>, quota: Option<u64>) -> Result<Summary, Failure> {
        let (mut growth, mut warnings) = (None, Vec::new());
        if let Some(older) = &older {
            warnings.extend(check_order(&newer, older)?);
            let elapsed = newer.origin.at.zip(older.origin.at).map(|(at, earlier)| at.since(earlier));
            growth = Some(newer.analysis.growth(&older.analysis, elapsed, quota));
            if self.quota.is_some() && elapsed < Some(quorate_space::MIN_FORECAST_MILLIS) {
                let reason = "There is no prediction, because the files' times are not known to be ten minutes apart.";
                warnings.push(reason.to_owned());
            }
        }

        let queries = self.tables.queries(&newer.analysis.database)?;
        let baseline = older.as_ref().map(|older| &older.analysis);
        let tables = queries.iter().map(|query| newer.analysis.table(query, baseline)).collect();
        Ok(Summary {
            source: newer.origin,
            database: newer.analysis.database.clone(),
            quota_bytes: quota.map(JsonU64),
            since: older.map(|older| older.origin),
            growth,
            tables,
            warnings,
        })
    }
}

/// Fails if `older` is the later state of the same cluster. Revisions of different clusters cannot be compared, so
/// that case is a warning.
fn check_order(newer: &Inspected, older: &Inspected) -> Result<Option<String>, Failure> {
    let (name, older_name) = (&newer.origin.name, &older.origin.name);
    if !newer.members.is_empty() && !older.members.is_empty() && newer.members.is_disjoint(&older.members) {
        return Ok(Some(format!(
            "{name} and {older_name} have no member in common. They are from different clusters, or the cluster was \
             restored between them."
        )));
    }
    let (revision, older_revision) = (newer.analysis.database.revision, older.analysis.database.revision);
    if older_revision > revision {
        let message = format!(
            "{older_name} (revision {older_revision}) is newer than {name} (revision {revision}). Give --since the \
             file with the lower revision."
        );
        return Err(Failure::new(Status::Usage, message));
    }
    Ok(None)
}
