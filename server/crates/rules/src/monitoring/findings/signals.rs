//! The reasons to take an activity sample. They are well below the thresholds of findings, because a rate is the mean
//! of a minute in which the fault may have just begun.

use super::ClusterObservation;
use super::culprits::MAX_LOGINS_PER_SECOND;
use quorate_domain::clusters::{ClusterView, NOSPACE, Scheme};
use quorate_domain::monitoring::activity::Signal;
use quorate_domain::monitoring::history::LatestLoad;

/// The share of a threshold at which a rate is a signal.
const EARLY: f64 = 0.2;
/// More connections per minute than the console's own probes make.
const NEW_CONNECTIONS: f64 = 20.0;
const SLOW_RESPONSE_MICROS: f64 = 500_000.0;

pub fn signals(observed: &ClusterObservation<'_>) -> Vec<Signal> {
    let ClusterObservation { view, recent, thresholds: limits, .. } = *observed;
    let highest = |measure: &dyn Fn(&LatestLoad) -> f64| {
        recent.members.iter().map(|member| measure(&member.latest)).fold(0.0, f64::max)
    };
    let descriptors = |load: &LatestLoad| {
        load.descriptors / (load.descriptor_limit.unwrap_or(f64::MAX) / 2.0).min(limits.client_connections.into())
    };
    let round_trip = |load: &LatestLoad| load.slowest_peer.map_or(0.0, |(_, micros)| f64::from(micros) / 1000.0);

    let logins: f64 = recent.members.iter().map(|member| member.latest.rates.logins).sum();
    let unhealthy = view.members.iter().filter(|member| member.host.is_some() && !member.is_healthy()).count();
    let response = view.members.iter().filter_map(|member| Some(member.status.as_ref()?.answer_micros)).max();
    // No metric counts failed TLS handshakes.
    let inspection = observed.inspection.filter(|_| view.scheme == Scheme::Https);
    // etcd reports a peer as active for minutes after its packets stop.
    let heartbeats = highest(&|load| load.link_heartbeats.unwrap_or(0.0));
    let signals = [
        ("silent link", highest(&|load| load.link_heartbeats.is_some_and(|rate| rate < 0.9 * heartbeats).into())),
        ("unhealthy members", unhealthy as f64),
        ("response time", (f64::from(response.unwrap_or(0)) / SLOW_RESPONSE_MICROS).min(1.0)),
        ("new connections", inspection.map_or(0.0, |inspection| inspection.new_connections as f64 / NEW_CONNECTIONS)),
        ("read bytes", highest(&|load| load.rates.read_bytes) / (limits.traffic_bytes() * EARLY)),
        ("written bytes", highest(&|load| load.rates.written_bytes) / (limits.traffic_bytes() * EARLY)),
        (
            "requests",
            highest(&|load| load.rates.reads.max(load.rates.writes)) / (f64::from(limits.requests_per_second) * EARLY),
        ),
        ("logins", logins / (MAX_LOGINS_PER_SECOND * EARLY * EARLY)),
        ("fsync", highest(&|load| load.rates.fsync_millis.unwrap_or(0.0)) / (limits.mean_fsync_millis() * EARLY)),
        ("delays", highest(&|load| load.rates.delays) * 10.0),
        ("round trip", highest(&round_trip) / (f64::from(limits.peer_rtt_millis) * EARLY)),
        ("descriptors", highest(&descriptors)),
        ("watchers", highest(&|load| load.watchers) / f64::from(limits.watchers)),
        ("slow watchers", highest(&|load| load.slow_watchers)),
        ("leases", highest(&|load| load.leases) / f64::from(limits.leases)),
        ("restart", highest(&|load| load.has_restarted.into())),
        (
            "inactive peer",
            highest(&|load| view.members.iter().any(|member| load.inactive_peers.contains(&member.id)).into()),
        ),
    ];
    signals.into_iter().filter(|(_, value)| *value >= 1.0).collect()
}

pub fn is_near_quota(view: &ClusterView, percent: u32) -> bool {
    view.alarms.iter().any(|alarm| alarm.starts_with(NOSPACE))
        || view.quota.is_some_and(|quota| view.database_sizes().0 >= quota.0 / 100 * u64::from(percent))
}
