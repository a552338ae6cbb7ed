//! The correctness checks of the random fault test. They query etcd and systemd, never the console.

use quorate_core::clock::{Clock, SystemClock};
use quorate_testkit::lab::{Lab, LabHost};

/// The tolerated delay between the start of a fault and the console stopping a member. The console may have checked
/// quorum just before the fault.
const FAULT_DETECTION_GRACE_SECONDS: f64 = 4.0;

/// Seconds since the epoch. All lab hosts share this machine's clock.
pub(super) fn now() -> f64 {
    SystemClock.now().0 as f64 / 1000.0
}

/// A period in which a member was down.
#[derive(Debug)]
pub(super) struct Outage {
    host: String,
    from: f64,
    to: f64,
}

impl Outage {
    /// Returns the outage of a fault that lasted from `started_at` until now, without the first
    /// `FAULT_DETECTION_GRACE_SECONDS`.
    pub(super) fn of_fault(host: &LabHost, started_at: f64) -> Self {
        Self { host: host.name.clone(), from: started_at + FAULT_DETECTION_GRACE_SECONDS, to: now() }
    }
}

/// The periods from each requested stop of etcd to its next start.
async fn outages_from_requested_stops(lab: &Lab, host: &LabHost, since: f64) -> Vec<Outage> {
    let script = format!("journalctl --quiet --output=short-unix --since=@{since:.3} _PID=1 UNIT=etcd.service");
    let (mut outages, mut stopped) = (Vec::new(), None);
    for line in lab.exec(host, &script).await.lines() {
        let timestamp = line.split(' ').next().and_then(|seconds| seconds.parse::<f64>().ok());
        if line.contains(": Stopping ") {
            stopped = stopped.or(timestamp);
        } else if line.contains(": Started ") {
            outages.extend(stopped.take().zip(timestamp).map(|(from, to)| Outage {
                host: host.name.clone(),
                from,
                to,
            }));
        }
    }
    outages
}

/// Asserts that the console never stopped one of `voters` while another member was down. With three or four voters,
/// that would lose quorum.
pub(super) async fn assert_one_member_down_at_a_time(lab: &Lab, voters: &[LabHost], since: f64, fault: Option<Outage>) {
    let mut requested = Vec::new();
    for host in voters {
        requested.extend(outages_from_requested_stops(lab, host, since).await);
    }
    for stop in &requested {
        let mut others = requested.iter().chain(&fault).filter(|other| other.host != stop.host);
        let down = others.find(|other| (other.from..other.to).contains(&stop.from));
        assert!(down.is_none(), "the console stopped a member ({stop:?}) while another was down ({down:?})");
    }
}
