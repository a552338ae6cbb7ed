//! Uploads files, and reports the progress of transfers.

use super::StepExecutor;
use crate::error::OperationError;
use crate::plan::effect::LaneLocation;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::StepProgress;
use quorate_remote::FileDestination;
use std::path::Path;
use std::time::{Duration, Instant};

/// SSH buffers a few MiB, which take this long to drain at 200 kbit/s. It detects a dead host much sooner by itself.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(120);

const FIRST_REPORT: Duration = Duration::from_secs(2);

impl StepExecutor {
    /// Uploads a file that only root can read.
    pub(super) async fn upload(
        &self,
        location: &LaneLocation,
        local: &Path,
        path: &str,
        sync: bool,
    ) -> Result<(), OperationError> {
        let (name, host) = self.connect_host(location).await?;
        let destination = FileDestination { path, owner: "root", group: "root", mode: 0o600, sync };
        let size = tokio::fs::metadata(local).await.map_or(0, |metadata| metadata.len());

        let mut report = self.transfer_reporter(location, "uploaded", size);
        let pushed = host.push_file(local, &destination, STALL_TIMEOUT, &mut report).await;
        pushed.map_err(|source| OperationError::Host { host: name, source })
    }

    /// Returns a function that takes the number of bytes so far.
    pub(super) fn transfer_reporter(&self, location: &LaneLocation, verb: &str, size: u64) -> impl FnMut(u64) + Send {
        let (started, mut due) = (Instant::now(), FIRST_REPORT);
        move |done| {
            let elapsed = started.elapsed();
            if elapsed < due || done == 0 {
                return;
            }
            // Each report is a stored line, and a transfer can take hours.
            due = elapsed + FIRST_REPORT.max(elapsed / 50);

            let rate = done as f64 / elapsed.as_secs_f64();
            let remaining = match (size.saturating_sub(done) as f64 / rate).ceil() {
                seconds if seconds < 120.0 => format!("{seconds} s"),
                seconds => format!("{:.0} min", seconds / 60.0),
            };
            let label = format!("MiB {verb} ({:.1} Mbit/s, {remaining} left)", rate / 125_000.0);
            self.report_progress(
                location,
                StepProgress { label, done: JsonU64(done >> 20), total: JsonU64(size.max(done).div_ceil(1 << 20)) },
            );
        }
    }
}
