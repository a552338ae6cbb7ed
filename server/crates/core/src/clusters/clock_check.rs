//! Compares the console's clock with those of the members' hosts: at the start, after a jump, and every ten minutes.

use crate::clock::{Clock, Reading};
use crate::clusters::Clusters;
use crate::error::{CoreError, chain};
use crate::live::{EndpointResolver, MemberAddress};
use futures::future::join_all;
use quorate_domain::Timestamp;
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord};
use quorate_etcd::MemberClient;
use quorate_remote::Command;
use quorate_rules::unattended::clock::{ClockDoubt, ClockEvidence, ClockRecord, TOLERANCE_MILLIS};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout};

const SETTING: &str = "clock";
const CHECK_INTERVAL_MILLIS: u64 = 10 * 60_000;
/// The interval of the checks while the clock is not confirmed.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);
const QUERY_TIMEOUT: Duration = Duration::from_secs(4);
const MAX_HOSTS: usize = 9;

#[derive(Default)]
pub(super) struct ClockChecks {
    /// The stored record. It is locked during a check.
    stored: Mutex<Option<ClockRecord>>,
    latest: watch::Sender<Option<Check>>,
}

#[derive(Clone, Copy)]
struct Check {
    record: ClockRecord,
    reading: Reading,
    was_connected: bool,
    ended: Instant,
}

/// The size of a jump between two readings.
fn jump(before: Reading, after: Reading) -> Option<i64> {
    Some(after.set_by_millis - before.set_by_millis).filter(|millis| millis.unsigned_abs() > TOLERANCE_MILLIS)
}

/// Whether the clock has moved more than an ordinary restart explains.
fn has_gap(stored: &ClockRecord, now: Timestamp) -> bool {
    stored.checked_at.since(now) > TOLERANCE_MILLIS || now.since(stored.checked_at) > 2 * CHECK_INTERVAL_MILLIS
}

/// The console's clock, corrected while the hosts' time is more credible.
struct BackupClock(Clusters);

impl Clock for BackupClock {
    fn now(&self) -> Timestamp {
        let (check, reading) = (self.0.latest_clock_check(), self.0.clock.reading());
        let Some(check) = check else { return reading.now };
        // A jump does not count until it has been checked.
        check.record.backup_time(reading.now.plus_millis(-jump(check.reading, reading).unwrap_or(0)))
    }
}

#[quorate_macros::boxed_futures]
impl Clusters {
    pub(crate) fn backup_clock(&self) -> Arc<dyn Clock> {
        Arc::new(BackupClock(self.clone()))
    }

    fn latest_clock_check(&self) -> Option<Check> {
        *self.clock_checks.latest.borrow()
    }

    /// The result of the latest check, without waiting for a check that is due.
    pub(crate) fn clock_record(&self) -> ClockRecord {
        self.latest_clock_check().map(|check| check.record).unwrap_or_default()
    }

    /// Checks a suspicious clock before the first backup is dated by it. An ordinary restart waits for no host.
    pub(crate) async fn check_clock_after_downtime(&self) -> Result<(), CoreError> {
        let stored: Option<ClockRecord> = self.store.setting(SETTING).await?;
        if stored.is_some_and(|stored| stored.doubt.is_some() || has_gap(&stored, self.now())) {
            self.check_clock().await?;
        }
        Ok(())
    }

    /// Returns a current judgment of the clock. It queries the hosts only if a check is due.
    pub(crate) async fn check_clock(&self) -> Result<ClockRecord, CoreError> {
        let mut stored = self.clock_checks.stored.lock().await;
        let latest = self.latest_clock_check();
        match latest {
            Some(check) if self.is_clock_check_current(&check) => return Ok(check.record),
            Some(_) => {}
            None => *stored = self.store.setting(SETTING).await?,
        }

        let (clusters, is_connected) = (self.store.clusters().await?, self.has_responding_cluster());
        let (reading, offsets_millis) = loop {
            let (before, offsets) = (self.clock.reading(), self.clock_offsets(&clusters).await);
            if jump(before, self.clock.reading()).is_none() {
                break (before, offsets);
            }
        };

        let (now, has_restarted) = (reading.now, latest.is_none() && stored.is_some());
        let (previous, has_jumped) = match latest {
            Some(check) => (check.record, jump(check.reading, reading).is_some()),
            None => (stored.unwrap_or_default(), stored.is_some_and(|stored| has_gap(&stored, now))),
        };
        let record = match clusters.is_empty() {
            true => ClockRecord { checked_at: now, ..ClockRecord::default() },
            false => previous.next(&ClockEvidence { now, has_jumped, has_restarted, offsets_millis, is_connected }),
        };
        let check = Check { record, reading, was_connected: is_connected, ended: Instant::now() };
        self.clock_checks.latest.send_replace(Some(check));

        // The judgment must also be available on a full disk.
        if let Err(error) = self.save_clock_record(&mut stored, record).await {
            tracing::warn!(error = chain(&error), "cannot store the result of the clock check");
        }
        Ok(record)
    }

    fn is_clock_check_current(&self, check: &Check) -> bool {
        let (reading, record) = (self.clock.reading(), check.record);
        let awaits_hosts = matches!(record.doubt, Some(ClockDoubt::Unconfirmed | ClockDoubt::SetBack));
        let has_reconnected = awaits_hosts && !check.was_connected && self.has_responding_cluster();
        jump(check.reading, reading).is_none()
            && reading.now.0.abs_diff(record.checked_at.0) < CHECK_INTERVAL_MILLIS
            && (record.is_confirmed() || check.ended.elapsed() < RETRY_INTERVAL)
            && !has_reconnected
    }

    fn has_responding_cluster(&self) -> bool {
        self.live().is_ok_and(|live| live.views().iter().any(|view| view.leader.is_some()))
    }

    async fn save_clock_record(&self, stored: &mut Option<ClockRecord>, record: ClockRecord) -> Result<(), CoreError> {
        let is_similar = stored.is_some_and(|old| {
            (old.doubt, old.jumped_at, old.is_confirmed()) == (record.doubt, record.jumped_at, record.is_confirmed())
                && old.checked_at.0.abs_diff(record.checked_at.0) < CHECK_INTERVAL_MILLIS
        });
        if is_similar || !self.is_running() || self.stop.is_cancelled() {
            return Ok(());
        }

        let mut tx = self.store.begin().await?;
        tx.set_setting(SETTING, &record).await?;
        tx.commit().await?;
        *stored = Some(record);
        Ok(())
    }

    /// Queries a sample of hosts. It prefers responding clusters, and spreads over as many of them as possible.
    async fn clock_offsets(&self, clusters: &[ClusterRecord]) -> Vec<i64> {
        let mut members = Vec::new();
        for cluster in clusters {
            let is_silent = !self.latest_view(&cluster.id).is_ok_and(|view| view.leader.is_some());
            members.extend(
                cluster.members.iter().enumerate().map(|(index, member)| ((is_silent, index), cluster, member)),
            );
        }
        members.sort_by_key(|(order, ..)| *order);

        let mut hosts = HashSet::new();
        members.retain(|(.., member)| member.host.clone().is_none_or(|host| hosts.insert(host)));
        members.truncate(MAX_HOSTS);
        let queries: Vec<_> =
            members.into_iter().map(|(_, cluster, member)| self.clock_offset(cluster, member)).collect();
        join_all(queries).await.into_iter().flatten().collect()
    }

    async fn clock_offset(&self, cluster: &ClusterRecord, member: &ClusterMemberRecord) -> Option<i64> {
        let seconds = match timeout(QUERY_TIMEOUT, self.etcd_seconds(cluster, member)).await {
            Ok(Some(seconds)) => seconds,
            // SSH also works if certificates have expired, or if they seem expired to a wrong clock.
            _ => timeout(QUERY_TIMEOUT, self.host_seconds(member)).await.ok()??,
        };
        Some(self.clock.offset_from(Timestamp(seconds.checked_mul(1000)?)))
    }

    async fn etcd_seconds(&self, cluster: &ClusterRecord, member: &ClusterMemberRecord) -> Option<i64> {
        let client_urls = vec![member.client_url.clone()];
        let address = MemberAddress { name: member.name.clone(), host: member.host.clone(), client_urls };
        let client = MemberClient::connect(&self.endpoint(cluster, &address).await.ok()?).ok()?;
        Some(chrono::DateTime::parse_from_rfc2822(&client.date().await?).ok()?.timestamp())
    }

    async fn host_seconds(&self, member: &ClusterMemberRecord) -> Option<i64> {
        let host = self.hosts.connected(member.host.as_ref()?).await.ok()?;
        let output = host.run_ok(Command::new(["date", "+%s"]).any_user()).await.ok()?;
        output.text().trim().parse().ok()
    }
}
