//! `quorate ctl snapshot`.

use super::client::{Client, POLL_INTERVAL};
use super::download::{create_temp_file_for, download};
use super::failure::{Failure, Status};
use super::names;
use super::print::{self, Format, table};
use clap::{Args, Subcommand};
use quorate_domain::SnapshotId;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotState, latest};
use quorate_domain::clusters::ClusterView;
use quorate_domain::plural::format_bytes;
use serde_json::json;
use std::path::PathBuf;

const PAGE_SIZE: usize = 200;

#[derive(Subcommand)]
pub(super) enum SnapshotCommand {
    /// Take a snapshot into backup storage, and optionally download it
    Save(SaveArgs),
    /// List snapshots, newest first
    List { cluster: Option<String> },
    /// Let retention delete a snapshot that it holds as the last copy of a folder of keys
    Release { snapshot: String },
}

#[derive(Args)]
pub(super) struct SaveArgs {
    cluster: String,
    /// File to download to; an existing file is replaced only by a complete download
    file: Option<PathBuf>,
    /// Decrypt the download if the backup storage is encrypted
    #[arg(long, requires = "file")]
    decrypt: bool,
    /// Protect the snapshot from retention and deletion; needs the admin role
    #[arg(long)]
    protect: bool,
    /// Note to show with the snapshot
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
}

impl SnapshotCommand {
    pub(super) async fn run(self, client: &Client, format: Format) -> Result<(), Failure> {
        let snapshots = match self {
            Self::Save(args) => return save(client, format, args).await,
            Self::Release { snapshot } => {
                let id = find(client, None, &snapshot).await?;
                let released: Snapshot = client.post(&format!("/snapshots/{id}/release"), &json!({})).await?;
                format.show(&released, &format!("Released {}", released.name))?;
                return Ok(());
            }
            Self::List { cluster: Some(name) } => list(client, Some(&names::cluster(client, &name).await?)).await?,
            Self::List { cluster: None } => list(client, None).await?,
        };
        let rows = snapshots.iter().map(|snapshot| {
            let state = match snapshot.state {
                SnapshotState::Taking => "taking",
                SnapshotState::Good if !snapshot.locked && snapshot.not_restorable_reason().is_some() => {
                    "not-restorable"
                }
                SnapshotState::Good if snapshot.discarded => "discarded",
                SnapshotState::Good if snapshot.after_loss => "after loss",
                SnapshotState::Good => "good",
                SnapshotState::Failed => "failed",
            };
            let hold =
                snapshot.hold.as_ref().map(|hold| format!("until {}: {}", hold.until.to_rfc3339(), hold.reason()));
            [
                snapshot.name.clone(),
                snapshot.cluster_name.clone(),
                snapshot.at.to_rfc3339(),
                state.to_owned(),
                snapshot.revision.map(|revision| revision.to_string()).unwrap_or_default(),
                format_bytes(snapshot.bytes.0),
                snapshot.id.to_string(),
                hold.unwrap_or_default(),
                snapshot.note.clone(),
            ]
        });
        format.show(
            &snapshots,
            &table(["NAME", "CLUSTER", "TAKEN", "STATE", "REVISION", "SIZE", "ID", "HOLD", "NOTE"], rows),
        )?;
        Ok(())
    }
}

async fn list(client: &Client, cluster: Option<&ClusterView>) -> Result<Vec<Snapshot>, Failure> {
    let filter = cluster.map(|view| format!("&cluster={}", view.id)).unwrap_or_default();
    let mut snapshots: Vec<Snapshot> = Vec::new();
    loop {
        let after = snapshots.last().map(|last| format!("&after={}_{}", last.at.0, last.id)).unwrap_or_default();
        let page: Vec<Snapshot> = client.get(&format!("/snapshots?limit={PAGE_SIZE}{filter}{after}")).await?;
        let is_last = page.len() < PAGE_SIZE;
        snapshots.extend(page);
        if is_last {
            return Ok(snapshots);
        }
    }
}

/// Finds a snapshot by name or ID. `latest` is the newest usable snapshot that was taken from `cluster`.
pub(super) async fn find(client: &Client, cluster: Option<&ClusterView>, name: &str) -> Result<SnapshotId, Failure> {
    if name == "latest" {
        let view =
            cluster.ok_or_else(|| Failure::new(Status::Usage, "`latest` needs a cluster. Name the snapshot."))?;
        let snapshots = list(client, cluster).await?;
        // Only a snapshot that was completed has a checksum.
        let completed = snapshots
            .iter()
            .find(|snapshot| snapshot.origin.is_from_member() && !snapshot.discarded && !snapshot.sha256.is_empty());
        if let Some((newer, reason)) = completed.zip(completed.and_then(Snapshot::not_restorable_reason)) {
            print::stderr(&format!("Warning: the newer snapshot {} is unavailable: {reason}", newer.name));
        }
        let newest = latest(&snapshots).map_err(|[after, before]| {
            Failure::error(format!(
                "`latest` is ambiguous, because cluster {} lost its data. {} is the last snapshot from before the loss, \
                 and {} is the newest.",
                view.name, before.name, after.name
            ))
            .with_hint("Name the snapshot, or omit it to restore the newest data from before a finding data_lost.")
        })?;
        return newest.map(|snapshot| snapshot.id.clone()).ok_or_else(|| {
            Failure::error(format!("Cluster {} has no usable snapshot that was taken from a member.", view.name))
                .with_hint("To restore an uploaded, built or discarded snapshot, use its name.")
        });
    }
    let mut snapshots = list(client, None).await?;
    snapshots.retain(|snapshot| snapshot.name == name || snapshot.id.as_str() == name);
    match snapshots.as_slice() {
        [only] => Ok(only.id.clone()),
        [] => Err(Failure::error(format!("Snapshot {name} not found. Run `quorate ctl snapshot list`."))),
        _ => Err(Failure::error(format!("Several snapshots are named {name}. Use the snapshot ID."))),
    }
}

async fn save(client: &Client, format: Format, args: SaveArgs) -> Result<(), Failure> {
    let SaveArgs { cluster, file, decrypt, protect, note } = args;
    let (file, id) = (file.as_deref(), names::cluster(client, &cluster).await?.id);
    // Detect an unusable path before the cluster does any work.
    let temp_file = file.map(create_temp_file_for).transpose()?;
    let options = note.map_or_else(|| json!({}), |note| json!({"note": note}));
    let mut snapshot: Snapshot = client.post(&format!("/clusters/{id}/snapshots"), &options).await?;
    print::stderr(&format!("Taking a snapshot of {cluster}..."));
    while snapshot.state == SnapshotState::Taking {
        tokio::time::sleep(POLL_INTERVAL).await;
        snapshot = client.get(&format!("/snapshots/{}", snapshot.id)).await?;
    }
    if snapshot.state == SnapshotState::Failed {
        return Err(Failure::error(format!("The snapshot of {cluster} failed: {}", snapshot.problem)));
    }
    if protect {
        let hint = format!("The snapshot {} is in backup storage, but is not protected.", snapshot.name);
        let path = format!("/snapshots/{}/protection", snapshot.id);
        snapshot = client.put(&path, &json!({"protected": true})).await.map_err(|failure| failure.with_hint(&hint))?;
    }
    let mut text = format!("Saved {} ({})", snapshot.name, format_bytes(snapshot.bytes.0));
    if let Some((path, temp_file)) = file.zip(temp_file) {
        let hint = format!("The snapshot {} is in backup storage.", snapshot.name);
        // The checksum covers the database, so it does not apply to an encrypted file.
        let is_encrypted = snapshot.encrypted && !decrypt;
        let sha256 = (!is_encrypted).then_some(snapshot.sha256.as_str());
        download(client, &format!("/snapshots/{}/file?decrypt={decrypt}", snapshot.id), sha256, temp_file, path)
            .await
            .map_err(|failure| failure.with_hint(&hint))?;
        text = format!("{text} to {}", path.display());
        if is_encrypted {
            print::stderr("The file is encrypted. Decrypt it with `age -d`, or use --decrypt next time.");
        }
    }
    format.show(&snapshot, &text)?;
    Ok(())
}
