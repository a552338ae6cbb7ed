//! Measures the sync latency of the data directory's disk. It never runs on a host with a running etcd, because it
//! would slow that etcd's disk. Its temporary file is removed.

use crate::command::Command;
use crate::error::RemoteError;
use crate::host::Host;
use quorate_domain::hosts::DiskLatency;
use std::time::Duration;

const LATENCY_PROBE_WRITES: u32 = 50;

const PROBE_SCRIPT: &str = include_str!("disk/probe.sh");

/// Times 50 synced writes of 2 KiB in the file system of `dir`. Returns `None` if etcd is running on the host.
pub async fn measure(host: &Host, dir: &str) -> Result<Option<DiskLatency>, RemoteError> {
    let count = LATENCY_PROBE_WRITES.to_string();
    let command = Command::script(PROBE_SCRIPT, &[dir, &count]).root().deadline(Duration::from_secs(120));
    let output = host.run(command).await?;
    let output = host.expect_success(output, "dd", dir)?;
    let text = output.text();
    if text.trim() == "etcd" {
        return Ok(None);
    }
    parse(&text, LATENCY_PROBE_WRITES, dir)
        .map(Some)
        .ok_or_else(|| host.unexpected_output_error("the disk probe", &text))
}

/// Parses dd's summary lines: `2048 bytes (2.0 kB, 2.0 KiB) copied, 0.000123 s, 16.7 MB/s`.
fn parse(text: &str, writes: u32, dir: &str) -> Option<DiskLatency> {
    let seconds = |line: &str| -> Option<f64> {
        let (_, rest) = line.split_once("copied, ")?;
        rest.split_once(" s")?.0.trim().parse::<f64>().ok().filter(|s| s.is_finite() && *s >= 0.0)
    };
    let micros: Vec<f64> = text.lines().filter_map(seconds).map(|s| s * 1e6).collect();
    if micros.len() != usize::try_from(writes).ok()? || micros.is_empty() {
        return None;
    }
    // A cast of a float saturates, which is right for an absurdly slow disk.
    let round = |value: f64| value.round() as u32;
    let mean = micros.iter().sum::<f64>() / f64::from(writes);
    Some(DiskLatency {
        mean_micros: round(mean),
        max_micros: round(micros.iter().fold(0.0, |a: f64, b| a.max(*b))),
        writes,
        dir: dir.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn mean_and_max_write_latency_are_calculated_from_dd_output() {
        let text = "2048 bytes (2.0 kB, 2.0 KiB) copied, 0.001 s, 2 MB/s\n2048 bytes copied, 3e-03 s, 1 MB/s\n";
        let expected = DiskLatency { mean_micros: 2000, max_micros: 3000, writes: 2, dir: "/srv/etcd".into() };
        assert_eq!(parse(text, 2, "/srv/etcd"), Some(expected));
        assert_eq!(parse(text, 3, "/srv/etcd"), None);
    }

    proptest! {
        #[test]
        fn dd_output_parser_does_not_panic_on_arbitrary_text(text in ".{0,200}", writes in 0u32..4) {
            let _ = parse(&text, writes, "/");
        }
    }
}
