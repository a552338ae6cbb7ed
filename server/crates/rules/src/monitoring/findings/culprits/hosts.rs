//! The rules about the members' hosts and the links between them.

use super::{bytes, count, dominant, highest, warning};
use quorate_domain::monitoring::activity::{Activity, LinkQuality, MemberActivity, ProcessActivity};
use quorate_domain::monitoring::diagnosis::CauseKind;
use quorate_domain::monitoring::findings::{Finding, FindingCode as Code, Thresholds};
use quorate_domain::plural::pluralize;

const HEAVY_DISK_BYTES: f64 = 10.0 * 1024.0 * 1024.0;
/// One waiting process is as likely a victim as the cause.
const MIN_BLOCKED_PROCESSES: f64 = 2.0;
/// A member counts as stable after this time without a crash, or after three times its last uptime if that is longer.
const MIN_STABLE_SECONDS: f64 = 120.0;

fn caused_by(cause: CauseKind, code: Code, evidence: String) -> Finding {
    Finding { cause: Some(cause), ..warning(code, evidence) }
}

/// A struggling etcd keeps the journal busy.
fn other_services(member: &MemberActivity) -> impl Iterator<Item = &ProcessActivity> + Clone {
    member.processes.iter().filter(|process| process.unit != "systemd-journald.service")
}

pub(super) fn busy_disk(activity: &Activity, limits: &Thresholds) -> Option<Finding> {
    let latencies = activity.members.iter().filter_map(|member| Some((member, member.rates.as_ref()?.fsync_millis?)));
    let slow = latencies.filter(|(_, millis)| *millis >= limits.mean_fsync_millis());
    // Virtual machines can share a disk, so the culprit need not be on the slowest member.
    let (member, millis) = highest(slow, |(member, millis)| disk_user(member).map_or(*millis, |_| f64::MAX))?;

    let name = &member.name;
    let latency = format!("A WAL fsync on {name} takes {} ms on average.", count(millis));
    Some(match disk_user(member) {
        Some(user) => {
            let advice = format!("On the host of {name}, stop or throttle it, or give etcd its own disk.");
            caused_by(CauseKind::Process, Code::SlowFsync, format!("{latency} {user}.")).with_advice(&advice)
        }
        None => warning(Code::SlowFsync, format!("{latency} The sample does not single out a process."))
            .with_advice("Check the storage of its host."),
    })
}

fn disk_user(member: &MemberActivity) -> Option<String> {
    // The kernel adds up a process's traffic on all disks. More traffic than etcd's disk has is on another disk.
    let limit = member.symptoms.wal_disk_bytes_per_second.map_or(f64::MAX, |bytes| 2.0 * bytes);
    let candidates = other_services(member).filter(|process| process.disk_bytes_per_second <= limit);

    if let Some(process) = dominant(candidates.clone(), HEAVY_DISK_BYTES, |process| process.disk_bytes_per_second) {
        return Some(format!(
            "{} reads and writes {} per second",
            process.label(),
            bytes(process.disk_bytes_per_second)
        ));
    }
    let process = dominant(candidates, MIN_BLOCKED_PROCESSES, |process| process.blocked)?;
    Some(format!("{} keeps the disk busy with {} processes", process.label(), count(process.blocked)))
}

pub(super) fn stall(member: &MemberActivity) -> Option<Finding> {
    let name = &member.name;
    let stall = &member.symptoms.stall;
    let is_delayed = member.symptoms.responds_slowly || member.rates.as_ref().is_some_and(|rates| rates.delays > 0.0);
    let percent = |share: f64| count(share.min(1.0) * 100.0);

    let (problem, advice) = if stall.is_suspended {
        let advice = "On its host, resume it with `kill -CONT`, `systemctl thaw` or `docker unpause`.";
        (format!("The etcd process of {name} is suspended."), advice)
    } else if stall.pause_seconds >= 1.0 {
        let advice = "On its hypervisor, check for snapshots, migrations and overload.";
        (format!("The host of {name} did not run for {:.1} s.", stall.pause_seconds), advice)
    } else if !is_delayed {
        return None;
    } else if stall.throttled_share >= 0.5 {
        let advice = "On its host, raise CPUQuota or the container's limit.";
        (format!("A CPU limit stops etcd on {name} for {}% of the time.", percent(stall.throttled_share)), advice)
    } else if stall.stolen_share >= 0.3 {
        let advice = "Give that machine dedicated CPUs.";
        (format!("The hypervisor withholds {}% of the CPU time of {name}'s host.", percent(stall.stolen_share)), advice)
    } else if stall.major_faults_per_second >= 100.0 {
        let pages = count(stall.major_faults_per_second);
        (
            format!("etcd on {name} waits for {pages} memory pages from disk per second."),
            "On its host, free or add memory.",
        )
    } else if stall.waiting_share >= (10.0 * stall.running_share).max(0.8) {
        let starved = format!("etcd on {name} waits for a CPU most of the time.");
        return Some(match dominant(other_services(member), 25.0, |process| process.cpu_percent) {
            Some(process) => {
                let user = format!("{} uses {}% of a core", process.label(), count(process.cpu_percent));
                caused_by(CauseKind::Process, Code::StalledHost, format!("{starved} {user}."))
                    .with_advice(&format!("On the host of {name}, stop or limit it."))
            }
            None => warning(Code::StalledHost, format!("{starved} The sample does not single out a process."))
                .with_advice("Reduce the load of its host."),
        });
    } else {
        return None;
    };
    Some(caused_by(CauseKind::Stall, Code::StalledHost, problem).with_advice(advice))
}

pub(super) fn flapping(member: &MemberActivity) -> Option<Finding> {
    let ages = &member.symptoms.crash_ages;
    let [last, previous, ..] = ages[..] else { return None };
    if last > (3.0 * (previous - last)).max(MIN_STABLE_SECONDS) {
        return None;
    }

    let name = &member.name;
    let period = pluralize((ages.last()? / 60.0).ceil() as u64, "minute");
    let line = member.symptoms.fatal_line.as_deref();
    let reason = line.map_or("without logging an error".into(), |line| format!("last with “{line}”"));
    let advice = match line {
        Some(line) if line.contains("memory") || line.contains("OOM") => {
            "give etcd more memory, or stop the large reads that exhaust it"
        }
        Some(line) if !line.contains("KILL") => "correct this error",
        _ => "check the kernel log for the OOM killer, and any watchdog or liveness probe",
    };
    let evidence = format!("{name} crashed {} times in {period}, {reason}.", ages.len());
    Some(caused_by(CauseKind::Crash, Code::MemberFlapping, evidence).with_advice(&format!("On its host, {advice}.")))
}

pub(super) fn slow_links(activity: &Activity, limits: &Thresholds) -> Option<Finding> {
    let is_lossy = |link: &LinkQuality| ((link.packets * 0.05).max(5.0)..link.packets).contains(&link.retransmissions);
    let mut links = Vec::new();
    for member in &activity.members {
        let slow = member
            .symptoms
            .links
            .iter()
            .filter(|link| link.rtt_millis > limits.peer_rtt_millis.into() || is_lossy(link));
        links.extend(slow.map(|link| ([(&member.name).min(&link.peer), (&member.name).max(&link.peer)], link)));
    }
    links.sort_by_key(|(ends, _)| *ends);
    links.dedup_by_key(|(ends, _)| *ends);

    let (first, _) = links.first()?;
    let describe = |([a, b], link): &([&String; 2], &LinkQuality)| {
        let loss = (link.retransmissions > 0.0).then(|| {
            format!(", and {} of {} packets were sent again", count(link.retransmissions), count(link.packets))
        });
        format!("Between {a} and {b}, a round trip takes {} ms{}.", count(link.rtt_millis), loss.unwrap_or_default())
    };
    let common = first.iter().find(|name| links.len() > 1 && links.iter().all(|(ends, _)| ends.contains(name)));
    let advice = common
        .map_or("Check the network between these hosts.".into(), |name| format!("Check the network of {name}'s host."));
    let mut finding = caused_by(CauseKind::PeerNetwork, Code::SlowPeers, describe(&links[0])).with_advice(&advice);
    links[1..].iter().take(3).for_each(|link| finding.add_sentence(&describe(link)));
    Some(finding)
}

pub(super) fn broken_link(activity: &Activity) -> Option<Finding> {
    let fault = activity.members.iter().find_map(|member| member.symptoms.link_fault.as_ref())?;
    let finding = caused_by(CauseKind::PeerNetwork, Code::PeerLinkDown, fault.clone());
    Some(finding.with_impact("Both members follow the leader, but an election may fail."))
}
