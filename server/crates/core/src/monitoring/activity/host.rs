//! Parses the output of `sample.sh`, and turns its two snapshots into rates.

use super::sampler::keep_top;
use quorate_domain::monitoring::activity::{MemberActivity, ProcessActivity, Stall};
use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};

const TICKS_PER_SECOND: f64 = 100.0;
const PROCESS_ROWS: usize = 3;

#[derive(Default)]
pub(super) struct HostSample {
    /// The start of the sample, in seconds since the epoch.
    pub now: f64,
    pub seconds: f64,
    /// Whether the same etcd process ran throughout.
    pub is_running: bool,
    pub has_log_file: bool,
    /// The client connections, by the client's end.
    pub connections: HashMap<SocketAddr, Connection>,
    pub peer_connections: Vec<PeerConnection>,
    pub addresses: HashSet<IpAddr>,
    /// The processes on this host that are connected to a client port.
    pub owners: HashMap<SocketAddr, String>,
    /// etcd's connections to itself, which repeat the traffic of JSON clients.
    pub gateway: HashSet<SocketAddr>,
}

/// The traffic during the sample.
#[derive(Default)]
pub(super) struct Connection {
    pub is_open: bool,
    pub unread: f64,
    pub sent: f64,
    pub received: f64,
    pub packets: f64,
    pub total_received: f64,
}

pub(super) struct PeerConnection {
    pub address: IpAddr,
    pub rtt_millis: f64,
    pub packets: f64,
    pub retransmissions: f64,
}

/// Parses an address as `ss` or etcd prints it, such as `[::ffff:10.0.0.1]:2379` or `10.0.0.1%eth0:2379`.
pub(super) fn socket_address(text: &str) -> Option<SocketAddr> {
    let (address, port) = text.rsplit_once(':')?;
    let address: IpAddr = address.split('%').next()?.trim_matches(['[', ']']).parse().ok()?;
    Some(SocketAddr::new(address.to_canonical(), port.parse().ok()?))
}

fn numbers<const N: usize>(words: &[&str]) -> [f64; N] {
    std::array::from_fn(|index| {
        words.get(index).and_then(|word| word.parse().ok()).filter(|n: &f64| n.is_finite()).unwrap_or(0.0)
    })
}

/// The first snapshot, by record type and identity.
#[derive(Default)]
struct Baseline<'a>(HashMap<[&'a str; 3], [f64; 10]>);

impl<'a> Baseline<'a> {
    /// Returns the growth of each figure in a later record. An object that is new starts at 0.
    fn growth(&mut self, phase: &str, identity: [&'a str; 3], figures: &[&str]) -> Option<[f64; 10]> {
        let current = numbers(figures);
        if phase == "before" {
            self.0.insert(identity, current);
            return None;
        }
        let before = self.0.get(&identity).copied().unwrap_or_default();
        Some(std::array::from_fn(|index| (current[index] - before[index]).max(0.0)))
    }
}

impl HostSample {
    pub fn parse(text: &str, member: &mut MemberActivity) -> Self {
        let mut sample = Self { seconds: 1.0, ..Self::default() };
        let mut baseline = Baseline::default();
        for line in text.lines() {
            let words: Vec<&str> = line.split_whitespace().collect();
            sample.add_socket(&words, &mut baseline);
            sample.add_resource(&words, &mut baseline, member);
        }

        if sample.is_running {
            member.connections =
                Some(sample.connections.values().filter(|connection| connection.is_open).count() as u32);
        }
        keep_top(
            &mut member.processes,
            PROCESS_ROWS,
            &[|p| p.cpu_percent - 0.9, |p| p.disk_bytes_per_second, |p| p.blocked],
        );
        sample
    }

    fn add_socket<'a>(&mut self, words: &[&'a str], baseline: &mut Baseline<'a>) -> Option<()> {
        match *words {
            ["client", phase, here, there, ref figures @ ..] => {
                let [_, sent, received, packets, ..] = baseline.growth(phase, ["client", here, there], figures)?;
                let is_open = phase == "after";
                let [unread, _, total_received] = if is_open { numbers(figures) } else { [0.0; 3] };
                self.addresses.insert(socket_address(here)?.ip());
                self.connections.insert(
                    socket_address(there)?,
                    Connection { is_open, unread, sent, received, packets, total_received },
                );
            }
            ["peer", phase, here, there, ref figures @ ..] => {
                let [_, packets, retransmissions, ..] = baseline.growth(phase, ["peer", here, there], figures)?;
                let [rtt_millis] = numbers(figures);
                self.addresses.insert(socket_address(here)?.ip());
                self.peer_connections.push(PeerConnection {
                    address: socket_address(there)?.ip(),
                    rtt_millis,
                    packets,
                    retransmissions,
                });
            }
            ["owner", socket, process] => _ = self.owners.insert(socket_address(socket)?, process.to_owned()),
            ["gateway", socket, _] => _ = self.gateway.insert(socket_address(socket)?),
            _ => {}
        }
        Some(())
    }

    fn add_resource<'a>(
        &mut self,
        words: &[&'a str],
        baseline: &mut Baseline<'a>,
        member: &mut MemberActivity,
    ) -> Option<()> {
        let stall = &mut member.symptoms.stall;
        match *words {
            ["now", time] => self.now = time.parse().ok()?,
            ["host", phase, ref figures @ ..] => {
                let [seconds, waiting_nanos, cpu @ ..] = baseline.growth(phase, ["host", "", ""], figures)?;
                let [.., stolen] = cpu;
                self.seconds = seconds.max(1.0);
                stall.waiting_share = waiting_nanos / 1e9 / self.seconds;
                stall.stolen_share = stolen / cpu.iter().sum::<f64>().max(1.0);
            }
            ["etcd", phase, ref figures @ ..] => {
                let [ticks, faults, throttled_micros, ..] = baseline.growth(phase, ["etcd", "", ""], figures)?;
                let [_, _, _, resident_kib, limit, frozen] = numbers(figures);
                stall.running_share = ticks / TICKS_PER_SECOND / self.seconds;
                stall.major_faults_per_second = faults / self.seconds;
                stall.throttled_share = throttled_micros / 1e6 / self.seconds;
                stall.is_suspended = frozen > 0.0;
                member.memory_bytes = Some(resident_kib * 1024.0);
                member.descriptor_limit = Some(limit as u32).filter(|limit| *limit > 0);
                self.is_running = true;
            }
            ["unit", phase, path, command, ref figures @ ..] => {
                let [ticks, bytes, ..] = baseline.growth(phase, ["unit", path, ""], figures)?;
                let [_, _, blocked] = numbers(figures);
                member.processes.push(ProcessActivity {
                    unit: path.rsplit('/').next()?.trim_matches('.').to_owned(),
                    command: command.to_owned(),
                    cpu_percent: 100.0 * ticks / TICKS_PER_SECOND / self.seconds,
                    disk_bytes_per_second: bytes / self.seconds,
                    blocked,
                });
            }
            ["disk", phase, ref figures @ ..] => {
                let [bytes, ..] = baseline.growth(phase, ["disk", "", ""], figures)?;
                member.symptoms.wal_disk_bytes_per_second = Some(bytes / self.seconds);
            }
            ["log_file"] => self.has_log_file = true,
            ["descriptors", count] if self.is_running => member.descriptors = count.parse().ok(),
            ["ticks", ref ticks @ ..] => add_ticks(ticks, stall),
            _ => {}
        }
        Some(())
    }
}

/// Each tick is the host's uptime and etcd's state. Ticks are one second apart, unless the host pauses.
fn add_ticks(ticks: &[&str], stall: &mut Stall) {
    let times: Vec<f64> = ticks.iter().filter_map(|word| word.parse().ok()).collect();
    stall.pause_seconds = times.windows(2).map(|pair| pair[1] - pair[0] - 1.0).fold(0.0, f64::max);
    stall.is_suspended |= ticks.contains(&"T");
}
