//! Reads from the log when the keys under some prefixes were last written.

use super::run_blocking;
use super::segments::read_segment;
use crate::backups::Backups;
use quorate_domain::keys::Key;
use quorate_domain::{ClusterId, Timestamp};
use quorate_revision_log::Segment;

const MAX_SEGMENTS: u32 = 100;
const MAX_BYTES: u64 = 32 << 20;

pub(crate) struct RecentWrites {
    /// The last time at which the log was known to be complete.
    pub until: Timestamp,
    /// For each prefix, the revisions that put a key, with their times.
    pub puts: Vec<Vec<(i64, Timestamp)>>,
}

#[quorate_macros::boxed_futures]
impl Backups {
    /// Reads the last `millis` of the log, or only their end if that is too large. `None` if the log cannot be read.
    pub(crate) async fn recent_writes(
        &self,
        cluster: &ClusterId,
        prefixes: &[Key],
        millis: i64,
    ) -> Option<RecentWrites> {
        let status = self.recorder_status(cluster);
        let position = status.state.position?;
        let until = position.at.max(status.synced_at.unwrap_or_default());

        let shared = self.shared(cluster);
        let _reading = shared.files.read().await;
        let listed = self.store.log_segments_down_from(cluster, &position.timeline, position.revision, MAX_SEGMENTS);
        let listed = listed.await.ok()?;
        // All segments of a timeline are in one backup storage.
        let row = self.vault_row(&listed.first()?.0).await.ok()?;
        let storage = self.open_storage(&row).await.ok()?;

        let (mut puts, mut bytes) = (vec![Vec::new(); prefixes.len()], 0);
        for (_, info) in listed {
            bytes += info.bytes;
            if bytes > MAX_BYTES || info.last_at < until.plus_millis(-millis) {
                break;
            }
            let file = read_segment(storage.clone(), info.name()).await.ok()?;
            for revision in run_blocking(move || Segment::from_file(&file)).await.ok()?.revisions {
                for key in revision.events.iter().filter(|event| !event.deleted).filter_map(|event| event.key()) {
                    if let Some(index) = prefixes.iter().position(|prefix| prefix.is_prefix_of(&key)) {
                        puts[index].push((revision.number.cast_signed(), Timestamp(revision.received_at)));
                    }
                }
            }
        }
        Some(RecentWrites { until, puts })
    }
}
