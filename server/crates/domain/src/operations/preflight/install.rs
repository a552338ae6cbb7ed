//! Checks installation parameters against one host's facts.

use super::{check, conflicts, disk_check, machine_checks, pass_or, source};
use crate::hosts::{DiskLatency, HostFacts, HostSummary};
use crate::operations::install::{InstallLayout, InstallParams};
use crate::operations::plan::{Check, CheckKind, Verdict};

/// Returns the checks of one host for an installation. `address` and `layout` are those of the new member.
pub fn install_checks(
    host: &HostSummary,
    facts: &HostFacts,
    params: &InstallParams,
    address: &str,
    layout: &InstallLayout,
) -> Vec<Check> {
    let name = host.name.as_str();
    let if_enforcing = pass_or(params.allow_selinux_enforcing != Some(false), Verdict::Fail);
    let mut checks = machine_checks(host, facts, if_enforcing);
    // New certificates are valid from an hour ago.
    let minutes_behind = -facts.clock_offset_millis / 60_000;
    if let Some(clock) = checks.iter_mut().find(|check| check.is(CheckKind::Clock))
        && params.scheme() == crate::clusters::Scheme::Https
        && minutes_behind >= 59
    {
        clock.verdict = Verdict::Fail;
        clock.message =
            format!("the clock is {minutes_behind} minutes behind, so the host would reject new certificates");
    }
    checks.extend(facts.disk.as_ref().map(|disk| latency_check(name, disk, &layout.data_dir)));
    let is_in_use = host.operation.is_some() || host.cluster.is_some();
    checks.push(check(
        CheckKind::FreeHost,
        name,
        pass_or(!is_in_use, Verdict::Fail),
        match (&host.operation, &host.cluster) {
            (Some(operation), _) => format!("locked by operation {operation}"),
            (None, Some(_)) if host.clusters.len() > 1 => {
                "hosts members of several clusters; the console cannot install a member next to another etcd".into()
            }
            (None, Some(cluster)) => format!("already a member of {cluster}"),
            (None, None) if !host.clusters.is_empty() => "available for a member of this cluster".into(),
            (None, None) => "not in a cluster".into(),
        },
        "Select another host, or wait for the other operation to finish",
    ));
    checks.extend(conflicts::checks(name, facts, layout, [params.client_port, params.peer_port]));
    checks.push(check(
        CheckKind::Address,
        name,
        pass_or(facts.addresses.iter().any(|a| a == address), Verdict::Fail),
        if facts.addresses.iter().any(|a| a == address) {
            format!("{address} is assigned to this host")
        } else {
            format!("{address} is not assigned to this host, which has: {}", facts.addresses.join(", "))
        },
        "The member listens on this address; use an address that is assigned to the host",
    ));
    checks.push(source::source_check(name, facts, params, &layout.bin_dir));
    checks
}

/// Evaluates the disk latency if it applies to `data_dir`. Latency is measured during a host check, before the
/// directory is known.
fn latency_check(name: &str, disk: &DiskLatency, data_dir: &str) -> Check {
    if disk.applies_to(data_dir) {
        return disk_check(name, disk);
    }
    check(
        CheckKind::DiskLatency,
        name,
        Verdict::Warn,
        format!("not measured for {data_dir}, only for {}", disk.dir),
        "etcd needs a WAL fsync latency below 10 ms; make sure that this directory is on a local SSD",
    )
}

#[cfg(test)]
mod tests {
    use super::super::sample::{facts, host, params};
    use super::*;
    use crate::hosts::PortInUse;
    use crate::json_u64::JsonU64;

    fn failed_checks(facts: &HostFacts) -> Vec<String> {
        install_checks(&host(), facts, &params(), "10.77.0.11", &InstallLayout::new("/var/lib/etcd"))
            .into_iter()
            .filter(|c| c.verdict == Verdict::Fail)
            .map(|c| c.name)
            .collect()
    }

    #[test]
    fn fresh_host_passes_all_install_checks() {
        assert_eq!(failed_checks(&facts()), Vec::<String>::new());
    }

    #[test]
    fn each_host_problem_fails_its_own_check_with_advice() {
        type BreakFacts = fn(&mut HostFacts);
        let cases: Vec<(&str, BreakFacts)> = vec![
            ("arch", |f| {
                f.arch = None;
                f.machine = "riscv64".into()
            }),
            ("systemd", |f| f.systemd = None),
            ("root", |f| f.root = false),
            ("unit", |f| f.etcd.unit_load = Some("masked".into())),
            ("etcd_running", |f| f.etcd.running = true),
            ("data_dir", |f| f.etcd.data_dir_has_member = true),
            ("port_2380", |f| f.ports_in_use = vec![PortInUse { port: 2380, process: None }]),
            ("data_free", |f| f.data_free = JsonU64(1 << 20)),
            ("bin_free", |f| f.bin_free = JsonU64(1 << 20)),
            ("address", |f| f.addresses.clear()),
            ("binaries", |f| f.curl = false),
        ];
        for (name, break_facts) in cases {
            let mut broken = facts();
            break_facts(&mut broken);
            assert_eq!(failed_checks(&broken), [name]);
            let checks =
                install_checks(&host(), &broken, &params(), "10.77.0.11", &InstallLayout::new("/var/lib/etcd"));
            assert!(checks.iter().filter(|c| c.verdict != Verdict::Pass).all(|c| !c.advice.is_empty()));
        }
    }

    #[test]
    fn disk_latency_check_warns_if_the_measured_directory_is_not_the_data_dir() {
        let mut host_facts = facts();
        host_facts.disk =
            Some(DiskLatency { mean_micros: 800, max_micros: 900, writes: 50, dir: "/var/lib/etcd".into() });
        let verdict = |data_dir: &str| {
            let checks = install_checks(&host(), &host_facts, &params(), "10.77.0.11", &InstallLayout::new(data_dir));
            let mut disk_checks = checks.into_iter().filter(|c| c.name == "disk_latency");
            let result = disk_checks.next().map(|c| (c.verdict, c.message)).expect("a disk latency check");
            assert_eq!(disk_checks.next(), None);
            result
        };
        assert_eq!(verdict("/var/lib/etcd").0, Verdict::Pass);
        let other = (Verdict::Warn, "not measured for /srv/etcd, only for /var/lib/etcd".into());
        assert_eq!(verdict("/srv/etcd"), other);
    }

    #[test]
    fn install_check_names_are_unique() {
        let mut names: Vec<String> =
            install_checks(&host(), &facts(), &params(), "10.77.0.11", &InstallLayout::new("/var/lib/etcd"))
                .into_iter()
                .map(|c| c.name)
                .collect();
        let count = names.len();
        names.sort();
        names.dedup();
        assert_eq!((names.len(), count), (17, 17), "{names:?}");
    }
}
