//! Brings the record of a folder up to date: through its watch, or through listings where a watch has no events.

use super::Tracker;
use crate::error::CoreError;
use crate::keys::Keys;
use crate::keys::client::etcd_error_to_problem;
use crate::keys::edit::read::REQUEST_TIMEOUT;
use crate::keys::history::reports_progress_in_order;
use quorate_domain::keys::Key;
use quorate_domain::keys::kubernetes::{Scope, ScopeKind};
use quorate_domain::{ClusterId, Timestamp};
use quorate_etcd::pager::{PageSize, RangePager, reduced_limit};
use quorate_etcd::{KeyWatch, MemberClient, Pair, Range, RangeEnd, WatchEnd, WatchRange, WatchedEvent};
use quorate_keys::kubernetes::Metadata;
use quorate_rules::keys::deletions::{FolderRecord, Mark, ObjectVersion};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval_at, timeout};

/// For a watch from an earlier revision, etcd loads the changes of all keys since then, and delays writes meanwhile.
const MAX_BACKLOG_REVISIONS: u64 = 10_000;
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// Before 3.4.31 and 3.5.13, etcd can leave all progress requests unanswered if the first precedes the watch's backlog.
const FIRST_PROGRESS_DELAY: Duration = Duration::from_millis(250);
/// How many progress notifications without an event in between are needed from a release that sends them early.
const EARLY_PROGRESS_NOTIFICATIONS: u32 = 4;
const PAGE_SIZE: PageSize = PageSize { bytes: 2 << 20, max_growth: 4, max_keys: 1000 };

/// A connection of its own, because unread events can fill its flow control window.
pub(super) struct Connection {
    client: MemberClient,
    needed_notifications: u32,
    /// By folder. The events that a watch has not delivered are those after the revision of its record.
    watches: BTreeMap<Key, KeyWatch>,
}

fn watch_error(end: WatchEnd) -> CoreError {
    match end {
        WatchEnd::Broken(error) => etcd_error_to_problem(error),
        WatchEnd::Compacted(revision) => CoreError::conflict(format!(
            "Cannot read the deletions in Kubernetes: etcd has just compacted to revision {revision}; try again"
        )),
    }
}

/// `None` for a key that is no Namespace or CRD.
fn object_version(prefix: &Key, pair: &Pair) -> Option<ObjectVersion> {
    let name = Scope::of_key(prefix, &pair.key)?.name;
    let (identity, mark) = match Metadata::of(&pair.value) {
        Some(metadata) => (metadata.uid, metadata.deleted_at.map_or(Mark::Absent, Mark::Set)),
        None => (hex::encode(&Sha256::digest(&pair.value)[..16]), Mark::Hidden),
    };
    let (create_revision, mod_revision) = (pair.create_revision.unsigned_abs(), pair.mod_revision.unsigned_abs());
    Some(ObjectVersion { name, create_revision, mod_revision, identity, mark })
}

fn apply(record: &mut FolderRecord, event: &WatchedEvent, now: Timestamp) {
    match object_version(&record.prefix, &event.pair) {
        Some(version) if event.deleted => record.delete(&version.name, version.mod_revision, now),
        Some(version) => record.put(version, now),
        None => {}
    }
}

/// Lists the record's folder. The values of the record's own revision are not read again.
async fn list(client: &MemberClient, record: &FolderRecord, revision: u64) -> Result<Vec<ObjectVersion>, CoreError> {
    let folder = record.folder();
    let end = folder.prefix_end().map(|end| end.0);
    let (mut pager, mut listing) = (RangePager::new(VecDeque::from([(folder.0, end)]), PAGE_SIZE), Vec::new());
    while let Some((from, end)) = pager.next() {
        let range = Range {
            from,
            end: end.map_or(RangeEnd::Last, RangeEnd::Before),
            limit: i64::try_from(pager.limit).unwrap_or(i64::MAX),
            revision: revision.cast_signed(),
            keys_only: revision == record.revision,
            ..Range::default()
        };
        match client.range(&range, REQUEST_TIMEOUT).await {
            Ok(reply) => {
                pager.advance(&reply);
                listing.extend(reply.pairs.iter().filter_map(|pair| object_version(&record.prefix, pair)));
            }
            Err(error) => {
                pager.limit = reduced_limit(pager.limit, &error).ok_or_else(|| etcd_error_to_problem(error))?;
            }
        }
    }
    Ok(listing)
}

#[quorate_macros::boxed_futures]
impl Keys {
    /// A failure or a cancellation drops the connection.
    pub(super) async fn follow_folders(
        &self,
        cluster: &ClusterId,
        prefixes: &[Key],
        tracker: &mut Tracker,
    ) -> Result<(), CoreError> {
        let mut connection = match tracker.connection.take() {
            Some(connection) => connection,
            None => {
                let client = self.backups.connect_to_best_member(cluster).await?;
                let is_in_order = reports_progress_in_order(&client).await;
                let needed_notifications = if is_in_order { 1 } else { EARLY_PROGRESS_NOTIFICATIONS };
                Connection { client, needed_notifications, watches: BTreeMap::new() }
            }
        };

        // The read is linearizable, so it fails on an isolated member, whose watches would stay open.
        let key = ScopeKind::Namespace.folder(&prefixes.first().cloned().unwrap_or_default());
        let range = Range { count_only: true, ..Range::single(key.0) };
        let reply = connection.client.range(&range, REQUEST_TIMEOUT).await.map_err(etcd_error_to_problem)?;
        let current = reply.revision.unsigned_abs();

        // A restore changes the cluster ID or lowers the revision, or `start_folder_watch` detects it.
        let records = &mut tracker.records;
        records.retain(|record| {
            prefixes.contains(&record.prefix) && record.etcd_cluster == reply.cluster_id && record.revision <= current
        });
        connection.watches.retain(|folder, _| records.iter().any(|record| record.folder() == *folder));
        for prefix in prefixes {
            for kind in ScopeKind::ALL {
                if !records.iter().any(|record| record.prefix == *prefix && record.kind == kind) {
                    records.push(FolderRecord::new(prefix.clone(), kind, reply.cluster_id));
                }
            }
        }

        for record in records {
            self.follow_folder(cluster, &mut connection, record, current).await?;
            record.expire(self.now());
        }
        tracker.connection = Some(connection);
        Ok(())
    }

    async fn follow_folder(
        &self,
        cluster: &ClusterId,
        connection: &mut Connection,
        record: &mut FolderRecord,
        current: u64,
    ) -> Result<(), CoreError> {
        let (mut watch, delay) = match connection.watches.remove(&record.folder()) {
            Some(watch) => (watch, Duration::ZERO),
            None => {
                (self.start_folder_watch(cluster, &connection.client, record, current).await?, FIRST_PROGRESS_DELAY)
            }
        };

        let read = self.read_folder_events(&mut watch, record, current, delay, connection.needed_notifications);
        match timeout(CATCH_UP_TIMEOUT, read).await {
            Ok(result) => {
                result.map_err(watch_error)?;
                connection.watches.insert(record.folder(), watch);
            }
            // The next watch starts without the backlog.
            Err(_) => {
                let listing = list(&connection.client, record, current).await?;
                record.skip_to(listing, current, self.now());
            }
        }
        Ok(())
    }

    /// Verifies the record, advances it to the oldest revision that a watch can afford, and starts the watch there.
    async fn start_folder_watch(
        &self,
        cluster: &ClusterId,
        client: &MemberClient,
        record: &mut FolderRecord,
        current: u64,
    ) -> Result<KeyWatch, CoreError> {
        let folder = record.folder();
        let oldest = self.read_compact_revision(cluster, &folder).await?.unsigned_abs().max(1).min(current);

        let mut revision = record.revision.max(oldest);
        let mut listing = list(client, record, revision).await?;
        if !record.has_history_of(&listing, revision) {
            *record = FolderRecord::new(record.prefix.clone(), record.kind, record.etcd_cluster);
            revision = oldest;
            listing = list(client, record, revision).await?;
        }
        record.skip_to(listing, revision, self.now());

        let affordable = current.saturating_sub(MAX_BACKLOG_REVISIONS);
        if revision < affordable {
            let listing = list(client, record, affordable).await?;
            record.skip_to(listing, affordable, self.now());
        }

        let (end, start) = (RangeEnd::of_prefix(&folder.0), record.revision.cast_signed() + 1);
        let range = WatchRange { from: folder.0, end, start, with_prev_kv: false };
        client.watch(&range, REQUEST_TIMEOUT).await.map_err(watch_error)
    }

    /// Applies events until the record has reached `target`. The first progress request waits for `delay`.
    async fn read_folder_events(
        &self,
        watch: &mut KeyWatch,
        record: &mut FolderRecord,
        target: u64,
        delay: Duration,
        needed_notifications: u32,
    ) -> Result<(), WatchEnd> {
        let (mut ticker, mut notifications) = (interval_at(Instant::now() + delay, PROGRESS_INTERVAL), 0);
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while record.revision < target {
            let batch = tokio::select! {
                batch = watch.next() => batch?,
                _ = ticker.tick() => {
                    watch.request_progress().await.map_err(WatchEnd::Broken)?;
                    continue;
                }
            };
            for event in &batch.events {
                apply(record, event, self.now());
            }

            let (revision, has_events) = (batch.revision.unsigned_abs(), !batch.events.is_empty());
            notifications = if has_events || revision < target { 0 } else { notifications + 1 };
            if has_events || notifications >= needed_notifications {
                record.revision = record.revision.max(revision);
            }
        }
        Ok(())
    }
}
