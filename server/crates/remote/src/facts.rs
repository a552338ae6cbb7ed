//! Gathers facts about a host with one read-only probe script, run as root if possible. `facts::parse` parses the
//! output, and `domain::preflight` evaluates the facts.

mod parse;

pub use parse::{ClockSample, parse};

use crate::command::Command;
use crate::error::RemoteError;
use crate::host::Host;
use quorate_domain::Timestamp;
use quorate_domain::hosts::HostFacts;
use quorate_domain::operations::install::InstallLayout;
use std::time::Duration;
use tokio::time::Instant;

const PROBE_SCRIPT: &str = include_str!("facts/probe.sh");
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);

/// Gathers the facts of `host`. `ports` are the ports that etcd would use, and `now` is the console's current time. If
/// sudo fails, returns the facts that the login user can see, with `root` set to false.
pub async fn gather(host: &Host, data_dir: &str, ports: &[u16], now: Timestamp) -> Result<HostFacts, RemoteError> {
    gather_for_layout(host, &InstallLayout::new(data_dir), ports, now).await
}

/// Like [`gather`], for a member whose paths, systemd unit or user differ from the installation defaults.
pub async fn gather_for_layout(
    host: &Host,
    footprint: &InstallLayout,
    ports: &[u16],
    now: Timestamp,
) -> Result<HostFacts, RemoteError> {
    let started = Instant::now();
    host.connect().await?;
    let sent_at = Instant::now();
    let clock = host.run_ok(Command::new(["date", "+%s%N"]).any_user().deadline(PROBE_TIMEOUT)).await?;
    // The host read its clock at some point during the request, so half the round trip is the best estimate.
    let half_round_trip = sent_at.elapsed() / 2;
    let clock_sample = ClockSample {
        started_at: now,
        elapsed: sent_at.duration_since(started) + half_round_trip,
        uncertainty: half_round_trip,
        host_nanos: clock.text().trim().parse().ok(),
    };
    let InstallLayout { data_dir, bin_dir, unit, user, .. } = footprint.clone();
    let mut args = vec!["/bin/sh".to_owned(), "-s".into(), "--".into(), data_dir, bin_dir, unit, user];
    args.extend(ports.iter().map(u16::to_string));
    let probe = Command::new(args).stdin(PROBE_SCRIPT).deadline(PROBE_TIMEOUT).output_limit(2 << 20);
    let output = match host.run_ok(probe.clone().root()).await {
        Err(error) if error.is_sudo_failure() => host.run_ok(probe).await?,
        other => other?,
    };
    parse(&output.text(), clock_sample).map_err(|detail| host.unexpected_output_error("the host probe", &detail))
}
