//! Finds out whether history or current keys fill a database that is near its quota.

use super::{Entry, Monitoring, is_within};
use crate::live::Load;
use quorate_domain::ClusterId;
use quorate_domain::clusters::ClusterView;
use quorate_domain::keys::{KUBERNETES_COMPACTION_KEY, PrefixUsage};
use quorate_domain::monitoring::activity::SpaceUse;
use quorate_keys::{VisibleKeys, prefix_usage};
use quorate_rules::monitoring::findings::is_near_quota;
use quorate_rules::unattended::space::BYTES_PER_KEY;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const SCAN_TIME_LIMIT: Duration = Duration::from_secs(10);
/// A scan reads values, so it is rare. During an alarm, a user may be deleting keys.
const INTERVAL: Duration = Duration::from_secs(3600);
const ALARM_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct ScanState {
    started_at: Option<Instant>,
    /// The revision of the last successful scan.
    revision: Option<u64>,
}

#[quorate_macros::boxed_futures]
impl Monitoring {
    pub(super) fn scan_if_due(&self, entry: &mut Entry, view: &ClusterView) {
        let Some(leader) = view.leader_member().and_then(|leader| leader.status.as_ref()) else { return };
        if !is_near_quota(view, entry.thresholds.quota_warning_percent) {
            entry.scan = ScanState::default();
            return;
        }
        let revision = Some(leader.revision.0);
        let interval = if view.alarms.is_empty() { INTERVAL } else { ALARM_INTERVAL };
        if is_within(interval, entry.scan.started_at) || entry.scan.revision == revision {
            return;
        }

        entry.scan.started_at = Some(Instant::now());
        let (service, id) = (self.clone(), view.id.clone());
        let quota = view.quota.map_or(0, |quota| quota.0);
        tokio::spawn(async move {
            let Some(space) = service.scan(&id, quota).await else { return };
            let mut all = service.investigations();
            let was_reclaimed = std::mem::replace(&mut all.entry(&id).scan.revision, revision).is_none();
            let result = Arc::make_mut(&mut all.entry(&id).result);
            result.space = Some(space.following(result.space.as_ref(), was_reclaimed));
        });
    }

    async fn scan(&self, id: &ClusterId, quota: u64) -> Option<SpaceUse> {
        let client = self.keys.key_client(id).await.ok()?.member().clone();
        let database_bytes = client.status(SCAN_TIME_LIMIT).await.ok()?.status.db_size.0;
        let usage = prefix_usage(&client, &VisibleKeys::all(), SCAN_TIME_LIMIT).await.ok()?;

        let mut live_bytes = usage.bytes.0 + usage.keys.0 * BYTES_PER_KEY;
        if !usage.complete {
            let keys = Load::parse(&client.metrics(SCAN_TIME_LIMIT).await.ok()?).keys as u64;
            live_bytes = (live_bytes.checked_div(usage.keys.0)? * keys).min(database_bytes);
        }

        let top = |list: &[PrefixUsage], measure: fn(&PrefixUsage) -> u64| {
            list.first().filter(|top| !top.prefix.is_empty()).map(|top| (top.prefix.clone(), measure(top)))
        };
        Some(SpaceUse {
            database_bytes,
            live_bytes,
            quota,
            has_refilled: false,
            largest: top(&usage.largest, |prefix| prefix.bytes.0),
            most_written: top(&usage.most_written, |prefix| prefix.writes.0),
            is_compacted_by_client: client.canary_get(KUBERNETES_COMPACTION_KEY, SCAN_TIME_LIMIT).await.ok()?.is_some(),
        })
    }
}
