//! Two years of injected time on a real cluster, with downtime, failing storage and a clock that jumps. `SEED` selects
//! the sequence.

use crate::support::snapshots::{hourly, local_vault};
use crate::support::{DAY, Fixture, HOUR, MINUTE};
use quorate_domain::backups::snapshots::{NewSchedule, Retention, Schedule, SnapshotState};
use quorate_domain::monitoring::findings::{Finding, FindingCode};
use quorate_domain::operations::tls::is_renewal_due;
use quorate_domain::pki::{CertificateInfo, Validity};
use quorate_domain::{Severity, Timestamp};
use quorate_pki::Authority;
use quorate_rules::backups::snapshots::{RetentionCandidate, expired_snapshots};
use quorate_rules::unattended::Work;
use quorate_testkit::etcd::SETTLE_TIMEOUT;
use quorate_testkit::until::until;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;

const RETENTION: Retention = Retention { last: 3, hourly: 0, daily: 0, weekly: 4, monthly: 6, max_age_days: Some(100) };
/// Mondays and Thursdays.
const CRON: &str = "0 2 * * 1,4";
const MAX_BACKUP_AGE: i64 = 4 * DAY + HOUR;

#[derive(Clone, Copy, Debug)]
enum Event {
    Clock(i64),
    /// The console is off for some days, and starts with this error of its clock.
    Downtime(i64, i64),
    Storage {
        is_mounted: bool,
    },
}

struct World {
    fixture: Fixture,
    storage: TempDir,
    schedule: Schedule,
    /// The true time.
    now: Timestamp,
    /// Every good snapshot so far, with its true time.
    taken: Vec<RetentionCandidate>,
    ca: Authority,
    certificate: CertificateInfo,
    renewals: usize,
}

fn issue(ca: &Authority, now: Timestamp) -> CertificateInfo {
    let pair = ca.issue_member("db1", &["127.0.0.1".to_owned()], now).unwrap();
    quorate_pki::inspect(&pair.certificate).unwrap()
}

impl World {
    async fn new() -> Self {
        let (fixture, storage) = (Fixture::with_data(1, 0).await, tempfile::tempdir().unwrap());
        // Without etcd's programs, the console does not start a temporary etcd to verify each snapshot.
        std::fs::remove_dir_all(fixture.dir.path().join("etcd")).unwrap();

        let directory = storage.path().join("mounted");
        let vault = fixture.create_vault(local_vault("nfs", &directory), Default::default()).await.unwrap();
        let settings = NewSchedule { cron: CRON.into(), retention: RETENTION, ..hourly(vault.id, 0) };
        let schedule = fixture.create_schedule(settings).await.unwrap();

        let now = fixture.console.now();
        let ca = Authority::generate("orders", now).unwrap();
        Self { certificate: issue(&ca, now), fixture, storage, schedule, now, taken: Vec::new(), ca, renewals: 0 }
    }

    fn advance(&mut self, days: i64) {
        // The minute keeps each age away from the limit of retention, because a host reports whole seconds.
        self.now = self.now.plus_millis(days * DAY + MINUTE);
        self.fixture.clock.advance(days * DAY + MINUTE);
    }

    fn has_right_clock(&self) -> bool {
        self.fixture.console.now() == self.now
    }

    async fn apply(&mut self, event: Event) {
        println!("{}: {event:?}", self.now.to_utc_text());
        match event {
            Event::Clock(error) => self.fixture.clock.set_error(error),
            Event::Downtime(days, error) => {
                self.fixture.console.stop().await;
                self.advance(days);
                self.fixture.clock.set_error(error);
                self.fixture.console = self.fixture.new_console();
                self.fixture.console.start().await.unwrap();
                self.fixture.wait_until_healthy(1).await;
            }
            Event::Storage { is_mounted } => {
                let (mounted, away) = (self.storage.path().join("mounted"), self.storage.path().join("away"));
                if is_mounted != mounted.exists() {
                    let (from, to) = if is_mounted { (away, mounted) } else { (mounted, away) };
                    std::fs::rename(from, to).unwrap();
                }
                // The console's own check of the storage runs in real time.
                let (permit, vault) = (self.fixture.permit().await, &self.schedule.settings.vault);
                assert_eq!(self.fixture.console.backups.scan_vault(&permit, vault).await.is_ok(), is_mounted);
            }
        }
    }

    async fn run_jobs_and_check(&mut self) {
        self.renew().await;
        self.run_schedule().await;
        self.check_retention().await;
        self.check_findings().await;
    }

    async fn renew(&mut self) {
        let console = &self.fixture.console;
        let delay = console.backups.unattended_delay(Work::ChangeCluster, Some(&self.fixture.id)).await.unwrap();
        let ca = quorate_pki::inspect(&self.ca.pair().certificate).unwrap();
        if delay.is_none() && is_renewal_due(&self.certificate, &ca, console.now()) {
            self.certificate = issue(&self.ca, console.now());
            self.renewals += 1;
        }

        let validity = self.certificate.validity(self.now);
        assert_ne!(validity, Validity::NotYetValid);
        assert!(validity == Validity::Valid || !self.has_right_clock(), "{validity:?}");
    }

    async fn run_schedule(&mut self) {
        self.fixture.console.backups.start_due_snapshots().await.unwrap();
        let rows = self.fixture.wait_for_snapshot_rows("the run has ended", |rows| {
            rows.iter().all(|row| row.state != SnapshotState::Taking)
        });

        for row in rows.await {
            if row.is_good() && self.taken.iter().all(|known| known.id != row.id) {
                assert!((row.at.0 - self.now.0).abs() < MINUTE, "{} has a wrong date", row.name);
                self.taken.push(RetentionCandidate { id: row.id, at: self.now, protected: false });
            }
        }
    }

    async fn check_retention(&self) {
        let expired = expired_snapshots(&RETENTION, &self.taken, self.now);
        let stored = self.fixture.store.good_snapshots_by_schedule(&self.schedule.id).await.unwrap();
        for kept in self.taken.iter().filter(|snapshot| !expired.contains(&snapshot.id)) {
            assert!(stored.iter().any(|row| row.id == kept.id), "the snapshot of {} is gone", kept.at.to_utc_text());
        }
    }

    async fn check_findings(&self) {
        let is_mounted = self.storage.path().join("mounted").exists();
        let has_backup = is_mounted && self.taken.last().is_some_and(|last| self.now.0 - last.at.0 <= MAX_BACKUP_AGE);
        let (monitoring, permit) = (&self.fixture.console.monitoring, self.fixture.global_permit().await);

        // A job can publish what it read just before. No injected time passes during this wait.
        let description = format!("the findings of {} are right (backup: {has_backup})", self.now.to_utc_text());
        until(SETTLE_TIMEOUT, &description, async || {
            monitoring.refresh().await.unwrap();
            let findings: Vec<Finding> =
                monitoring.findings(&permit).into_iter().map(|status| status.finding).collect();
            let is_critical = findings.iter().any(|finding| {
                finding.severity == Severity::Critical
                    && matches!(finding.code, FindingCode::BackupFailed | FindingCode::BackupOverdue)
            });
            let doubts_clock = findings.iter().any(|finding| finding.code == FindingCode::ConsoleClock);
            (has_backup || is_critical) && doubts_clock != self.has_right_clock()
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_cluster_always_has_a_recent_backup_or_a_critical_finding() {
    let mut random = StdRng::seed_from_u64(std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap()));
    let mut events = vec![Event::Downtime(200, 0), Event::Downtime(3, -3 * DAY)];
    for error in [2 * HOUR, 395 * DAY, -2 * HOUR, -3650 * DAY] {
        events.extend([Event::Clock(error), Event::Clock(0), Event::Downtime(1, error), Event::Downtime(0, 0)]);
    }
    events.extend([false, false, true, true, true, true].map(|is_mounted| Event::Storage { is_mounted }));
    events.shuffle(&mut random);
    events.extend([Event::Clock(0), Event::Storage { is_mounted: true }]);

    let mut world = World::new().await;
    world.advance(4);
    world.run_jobs_and_check().await;
    for event in events {
        world.apply(event).await;
        world.run_jobs_and_check().await;

        let end = world.now.plus_millis(21 * DAY);
        while world.now < end {
            world.advance(random.random_range(1..=5));
            world.run_jobs_and_check().await;
        }
    }

    // Retention reads the clock in the background, so no time may pass after the last snapshot.
    world.advance(4);
    world.run_jobs_and_check().await;

    let World { fixture, schedule, now, taken, renewals, .. } = &world;
    println!("{} snapshots, {renewals} renewals", taken.len());
    assert!(now.0 - schedule.at.0 >= 730 * DAY && *renewals > 0);
    let last = taken.last().unwrap().at;
    assert!(now.0 - last.0 <= MAX_BACKUP_AGE);

    let kept = taken.len() - expired_snapshots(&RETENTION, taken, last).len();
    until(SETTLE_TIMEOUT, "retention has caught up", async || {
        fixture.store.good_snapshots_by_schedule(&schedule.id).await.unwrap().len() == kept
    })
    .await;
    fixture.console.stop().await;
}
