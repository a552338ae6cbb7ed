//! The correctness checks of the random fault test. They query etcd and systemd, never the console.

use crate::lab::TIMEOUT;
use quorate_core::clock::{Clock, SystemClock};
use quorate_etcd::{Consistency, MemberClient, MemberEndpoint, Range, RangeEnd};
use quorate_testkit::lab::{Lab, LabHost};
use quorate_testkit::until::{until, until_some};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::sleep;

const KEY_PREFIX: &str = "campaign/";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The tolerated delay between the start of a fault and the console stopping a member. The console may have checked
/// quorum just before the fault.
const FAULT_DETECTION_GRACE_SECONDS: f64 = 4.0;

/// Seconds since the epoch. All lab hosts share this machine's clock.
pub(super) fn now() -> f64 {
    SystemClock.now().0 as f64 / 1000.0
}

fn client(host: &LabHost) -> MemberClient {
    MemberClient::connect(&MemberEndpoint::direct(format!("http://{}:2379", host.address))).expect("client URL")
}

/// A client that keeps writing new keys and remembers those that etcd acknowledged.
pub(super) struct BackgroundWriter {
    acknowledged: Arc<Mutex<Vec<String>>>,
    task: JoinHandle<()>,
}

impl BackgroundWriter {
    pub(super) fn start(hosts: &[LabHost]) -> Self {
        let clients: Vec<MemberClient> = hosts.iter().map(client).collect();
        let acknowledged = Arc::new(Mutex::new(Vec::new()));
        let keys = Arc::clone(&acknowledged);
        let task = tokio::spawn(async move {
            let mut current = 0;
            for number in 0_u64.. {
                let key = format!("{KEY_PREFIX}{number}");
                match clients[current].canary_put(key.as_bytes(), b"1", Duration::from_secs(1)).await {
                    Ok(()) => keys.lock().expect("the keys").push(key),
                    Err(_) => current = (current + 1) % clients.len(),
                }
                sleep(Duration::from_millis(100)).await;
            }
        });
        Self { acknowledged, task }
    }

    fn acknowledged_count(&self) -> usize {
        self.acknowledged.lock().expect("the keys").len()
    }

    /// Waits until etcd acknowledges a write that starts after this call.
    pub(super) async fn wait_for_next_write(&self, description: &str) {
        let before = self.acknowledged_count();
        until(TIMEOUT, description, async || self.acknowledged_count() > before + 1).await;
    }

    /// Asserts that exactly `hosts` vote, and that each runs `version` and has every acknowledged write. Returns the
    /// number of writes.
    pub(super) async fn assert_members_have_all_writes(&self, hosts: &[LabHost], version: &str) -> usize {
        self.wait_for_next_write("a write after the operation").await;
        let acknowledged = self.acknowledged.lock().expect("the keys").clone();
        let expected: BTreeSet<_> = hosts.iter().map(|host| (host.name.clone(), false)).collect();
        let range =
            Range { end: RangeEnd::of_prefix(KEY_PREFIX.as_bytes()), keys_only: true, ..Range::single(KEY_PREFIX) };
        for host in hosts {
            let client = client(host);
            let read =
                until_some(TIMEOUT, "a linearizable read", async || client.range(&range, REQUEST_TIMEOUT).await.ok());
            let stored: BTreeSet<Vec<u8>> = read.await.pairs.into_iter().map(|pair| pair.key).collect();
            let lost: Vec<_> = acknowledged.iter().filter(|key| !stored.contains(key.as_bytes())).collect();
            assert!(lost.is_empty(), "{} lost acknowledged writes: {lost:?}", host.name);
            let list =
                client.members(Consistency::Serializable, REQUEST_TIMEOUT).await.expect("the member list").members;
            let list: BTreeSet<_> = list.into_iter().map(|member| (member.name, member.is_learner)).collect();
            assert_eq!(list, expected, "the member list of {}", host.name);
            let status = client.status(REQUEST_TIMEOUT).await.expect("status").status;
            assert_eq!(status.version, version, "on {}", host.name);
        }
        acknowledged.len()
    }
}

impl Drop for BackgroundWriter {
    fn drop(&mut self) {
        self.task.abort();
    }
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
