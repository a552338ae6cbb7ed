use super::*;
use crate::monitoring::findings::Suspects;
use quorate_domain::keys::Key;
use quorate_domain::monitoring::activity::*;

const MIB: f64 = 1024.0 * 1024.0;

/// A member with two quiet clients, 10.0.0.1 and 10.0.0.2.
fn findings(change: impl FnOnce(&mut Activity, &mut MemberRates)) -> Vec<Finding> {
    let client = |address: &str| ClientActivity {
        member: "db1".into(),
        address: address.into(),
        connections: 1,
        ..Default::default()
    };
    let member = MemberActivity { name: "db1".into(), watchers: Some(0), streams: Some(0), ..Default::default() };
    let mut activity =
        Activity { members: vec![member], clients: vec![client("10.0.0.1"), client("10.0.0.2")], ..Default::default() };
    let mut rates = MemberRates::default();
    change(&mut activity, &mut rates);
    activity.members[0].rates = Some(rates);
    evaluate(&activity, 3.0 * MIB, &Thresholds::default())
}

fn reads(first: f64, second: f64, is_console: bool) -> Vec<Finding> {
    findings(|activity, rates| {
        rates.read_bytes = 20.0 * MIB;
        activity.clients[0].sent_bytes_per_second = first * MIB;
        activity.clients[0].console = is_console;
        activity.clients[1].sent_bytes_per_second = second * MIB;
    })
}

#[test]
fn reader_is_named_only_if_it_accounts_for_the_load() {
    assert!(reads(19.0, 1.0, false)[0].evidence.contains("10.0.0.1 receives 19"));
    assert_eq!(reads(19.0, 1.0, true), []);
    for (first, second) in [(10.0, 10.0), (1.0, 0.0)] {
        assert!(!reads(first, second, false)[0].evidence.contains("10.0.0."));
    }
}

#[test]
fn busy_writer_is_not_accused_of_the_leaks_of_a_quiet_client() {
    let findings = findings(|activity, rates| {
        *rates = MemberRates {
            requests: 1010.0,
            writes: 1000.0,
            written_bytes: MIB,
            lease_grants: 10.0,
            new_watchers: 10.0,
            ..Default::default()
        };
        activity.members[0].leases = Some(50_000);
        activity.members[0].watchers = Some(50_000);
        activity.clients[0].received_bytes_per_second = MIB;
        activity.clients[0].packets_per_second = 1000.0;
        activity.clients[0].total_received_bytes = 900.0 * MIB;
        activity.clients[1].total_received_bytes = MIB;
    });
    let causes: Vec<_> = findings.iter().map(|finding| (finding.code, finding.cause)).collect();
    assert_eq!(causes, [(FindingCode::WatchLeak, None), (FindingCode::LeaseLeak, None)]);
}

#[test]
fn tcp_health_check_is_not_a_rejected_client() {
    for (error, expected) in [("EOF", 0), ("tls: client didn't provide a certificate", 1)] {
        let findings = findings(|activity, _| {
            activity.clients[0].rejected_handshakes = 60;
            activity.clients[0].is_still_rejected = true;
            activity.clients[0].rejection = Some(error.into());
        });
        assert_eq!(findings.len(), expected);
    }
}

#[test]
fn key_names_can_be_hidden() {
    let mut findings = findings(|activity, rates| {
        rates.written_bytes = 4.0 * MIB;
        activity.members[0].symptoms.growth_bytes_per_second = 4.0 * MIB;
        activity.keys =
            vec![KeyActivity { key: Key::raw("/pay”roll"), bytes_per_second: 4.0 * MIB, writes_per_second: 9.0 }];
    });
    findings[0].hide_keys(|_| true);
    assert!(findings[0].evidence.contains("/pay”roll"));
    findings[0].hide_keys(|_| false);
    assert!(!serde_json::to_string(&findings).unwrap().contains("roll"));
}

#[test]
fn flapping_needs_two_crashes_and_ends_after_a_stable_period() {
    for (ages, expected) in [(&[5.0][..], 0), (&[5.0, 30.0], 1), (&[200.0, 225.0], 0), (&[900.0, 2000.0], 1)] {
        assert_eq!(findings(|activity, _| activity.members[0].symptoms.crash_ages = ages.to_vec()).len(), expected);
    }
}

#[test]
fn burst_is_not_confirmed_and_a_pause_does_not_end_a_fault() {
    let mut suspects = Suspects::default();
    let confirmed = "xx...x.xx..x...".chars().map(|sample| {
        suspects.observe(if sample == 'x' { reads(20.0, 0.0, false) } else { Vec::new() }, &[]);
        if suspects.confirmed(&[]).count() == 1 { 'x' } else { '.' }
    });
    assert_eq!(confirmed.collect::<String>(), "........xxxxxx.");
}

#[test]
fn high_write_rate_is_reported_only_if_it_causes_growth_or_delays() {
    for (growth, delays, expected) in [(0.0, 0.0, 0), (4.0 * MIB, 0.0, 1), (0.0, 1.0, 1)] {
        let findings = findings(|activity, rates| {
            *rates = MemberRates { writes: 8000.0, written_bytes: 4.0 * MIB, delays, ..Default::default() };
            activity.members[0].symptoms.growth_bytes_per_second = growth;
        });
        assert_eq!(findings.len(), expected, "{growth} {delays}");
    }
}

#[test]
fn process_on_another_disk_is_not_blamed_for_slow_fsync() {
    for (on_wal_disk, is_blamed) in [(Some(0.1 * MIB), false), (Some(20.0 * MIB), true), (None, true)] {
        let findings = findings(|activity, rates| {
            rates.fsync_millis = Some(500.0);
            activity.members[0].symptoms.wal_disk_bytes_per_second = on_wal_disk;
            activity.members[0].processes = vec![ProcessActivity {
                unit: "db.service".into(),
                command: "postgres".into(),
                cpu_percent: 0.0,
                disk_bytes_per_second: 20.0 * MIB,
                blocked: 4.0,
            }];
        });
        assert_eq!(findings[0].evidence.contains("postgres"), is_blamed);
    }
}
