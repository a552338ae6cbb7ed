//! Measures the disk of the data directory, and keeps the database's reserve filled.

use super::Monitoring;
use crate::blocking::blocking;
use crate::error::CoreError;
use quorate_disk::{DiskSpace, HEADROOM_BYTES};
use quorate_domain::backups::snapshots::VaultLocation;
use quorate_rules::monitoring::findings::ConsoleDisk;
use quorate_store::{DATABASE_FILE, METRICS_DATABASE_FILE};
use std::collections::{BTreeMap, HashSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

const MEASURE_INTERVAL: Duration = Duration::from_secs(10);
/// Also the delay of the first run, which writes megabytes and would slow down the start.
const RESERVE_INTERVAL: Duration = Duration::from_secs(60);
/// Listing all files is expensive, so it is repeated only after the free space has changed by this much.
const RECOUNT_BYTES: u64 = 8 << 20;

impl Monitoring {
    pub(super) fn start_disk_jobs(&self) {
        self.jobs.every("disk_space", MEASURE_INTERVAL, self, |service| async move { service.measure_disk().await });
        self.jobs.every("wal_reserve", RESERVE_INTERVAL, &self.store, |store| async move {
            Ok(blocking(move || store.reserve_wal()).await??)
        });
        self.jobs.every_with_initial_delay(
            "page_reserve",
            RESERVE_INTERVAL,
            RESERVE_INTERVAL,
            &self.store,
            |store| async move { Ok(store.reserve_pages().await?) },
        );
    }

    async fn measure_disk(&self) -> Result<(), CoreError> {
        let data_dir = self.config.data_dir.clone();
        let DiskSpace { free, total } = DiskSpace::of(&data_dir)
            .map_err(|error| CoreError::internal_with_source("cannot measure the disk of the data directory", error))?;
        let was_full_at_start = self.store.was_opened_on_full_disk();
        let mut disk = ConsoleDisk { free, total, headroom: HEADROOM_BYTES, usage: BTreeMap::new(), was_full_at_start };

        if disk.is_low() {
            let known = self.console_disk.borrow().clone();
            // On a full disk, another program can take the space of a deleted file at once.
            if free >= HEADROOM_BYTES && known.is_low() && known.free.abs_diff(free) < RECOUNT_BYTES {
                return Ok(());
            }

            let mut storage = Vec::new();
            for row in self.store.vaults().await? {
                if let VaultLocation::Local { directory } = &row.vault.location {
                    storage.push((format!("the backup storage “{}”", row.vault.name), PathBuf::from(directory)));
                }
            }
            disk.usage = blocking(move || usage(&data_dir, storage)).await?;
        }
        self.console_disk.send_replace(disk);
        Ok(())
    }
}

/// The sizes of `storage` and of the rest of the data directory, as far as they are on the data directory's disk.
fn usage(data_dir: &Path, storage: Vec<(String, PathBuf)>) -> BTreeMap<String, u64> {
    let device = fs::metadata(data_dir).map_or(0, |meta| meta.dev());
    let storage = storage.into_iter().filter_map(|(name, path)| Some((name, path.canonicalize().ok()?)));
    let entries = children(data_dir).map(|path| (describe(&path).to_owned(), path));

    let (mut usage, mut visited) = (BTreeMap::new(), HashSet::new());
    for (name, path) in storage.chain(entries) {
        *usage.entry(name).or_insert(0) += allocated_bytes(&path, device, &mut visited);
    }
    usage
}

fn describe(entry: &Path) -> &'static str {
    match entry.file_name().and_then(|name| name.to_str()).unwrap_or_default() {
        "releases" | "etcd" => "cached etcd releases",
        "run" | "scratch" | "throwaway" => "temporary files",
        name if name.starts_with(DATABASE_FILE) => "the database",
        name if name.starts_with(METRICS_DATABASE_FILE) => "the metric history",
        _ => "other files in the data directory",
    }
}

/// Counts each directory once, and follows no links.
fn allocated_bytes(path: &Path, device: u64, visited: &mut HashSet<u64>) -> u64 {
    match fs::symlink_metadata(path) {
        Ok(meta) if !meta.is_dir() => meta.blocks() * 512,
        Ok(meta) if meta.dev() == device && visited.insert(meta.ino()) => {
            children(path).map(|child| allocated_bytes(&child, device, visited)).sum()
        }
        _ => 0,
    }
}

fn children(dir: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}
