//! The effect of a write outage on Patroni, which demotes its primary if it cannot renew the leader key for `retry_timeout`
//! (see "Dynamic Configuration Settings" in its documentation), unless `failsafe_mode` is on and it reaches all replicas.

pub mod placement;
pub mod reboot;
pub mod removal;

use quorate_domain::clusters::patroni::{PatroniNode, PatroniScope};
use quorate_domain::etcd::version::Version;
use quorate_domain::operations::acceptance::PATRONI_OUTAGE;
use quorate_domain::operations::plan::Check;

/// Lists the names of `nodes` with their versions.
pub fn describe_nodes<'a>(nodes: impl IntoIterator<Item = &'a PatroniNode>) -> String {
    let describe = |PatroniNode { name, version, .. }: &PatroniNode| match version {
        Some(version) => format!("{name} (Patroni {version})"),
        None => format!("{name} (unknown Patroni version)"),
    };
    nodes.into_iter().map(describe).collect::<Vec<_>>().join(", ")
}

/// Whether this etcd release requires a login for member lists and lease renewal when authentication is enabled.
pub fn etcd_requires_login_for_lease_renewal(etcd: Version) -> bool {
    match (etcd.major, etcd.minor) {
        (3, 4) => etcd.patch >= 42,
        (3, 5) => etcd.patch >= 28,
        _ => etcd >= Version::new(3, 6, 9),
    }
}

/// The maximum time for which a cluster rejects writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOutage {
    Seconds(u32),
    /// Writes never resume.
    Permanent,
}

impl WriteOutage {
    /// A leadership transfer: at most one election timeout, plus a margin for a slow disk.
    pub const LEADER_TRANSFER: Self = Self::Seconds(2);
}

/// Fails if stopping the whole etcd cluster for this long is certain to harm a running scope.
pub fn outage_check(scope: &PatroniScope, outage: WriteOutage) -> Option<Check> {
    let primary = scope.leader.as_ref()?;
    let (message, advice) = match outage {
        WriteOutage::Permanent => (
            format!("Patroni stores its state in this cluster, and cannot manage its primary {primary} without it"),
            "Stop Patroni, or move it to another etcd cluster first".to_owned(),
        ),
        WriteOutage::Seconds(seconds) if seconds < scope.retry_timeout || scope.paused || scope.failsafe_mode => {
            return None;
        }
        WriteOutage::Seconds(_) => (
            format!(
                "after {} s without etcd, Patroni demotes {primary}, and PostgreSQL rejects writes",
                scope.retry_timeout
            ),
            format!("Run {} first", scope.command("pause")),
        ),
    };
    Some(PATRONI_OUTAGE.failure(scope.name(), message, &advice))
}

/// Returns a warning if a write outage of up to `seconds` can affect this scope.
pub fn outage_warning(scope: &PatroniScope, seconds: u32) -> Option<String> {
    let PatroniScope { retry_timeout, failsafe_mode, .. } = scope;
    if seconds < *retry_timeout || scope.paused {
        return None;
    }
    let consequence = if *failsafe_mode {
        "its primary keeps running only while it can reach all replicas (failsafe_mode)"
    } else {
        "its primary can be demoted, and PostgreSQL then rejects writes until etcd accepts them again"
    };
    let (name, pause) = (scope.name(), scope.command("pause"));
    Some(format!(
        "Patroni cluster {name} waits {retry_timeout} s for etcd, but writes may stop for {seconds} s: {consequence}. \
         To prevent a demotion, run {pause} first."
    ))
}

/// Returns the warnings to show before a write outage.
pub fn outage_warnings(scopes: &[PatroniScope], outage: WriteOutage) -> Vec<String> {
    match outage {
        WriteOutage::Seconds(outage) => scopes.iter().filter_map(|scope| outage_warning(scope, outage)).collect(),
        WriteOutage::Permanent if scopes.is_empty() => Vec::new(),
        WriteOutage::Permanent => {
            let names: Vec<String> = scopes.iter().map(PatroniScope::name).collect();
            vec![format!(
                "Patroni stores the state of {} in this cluster. Without it, PostgreSQL has no primary.",
                names.join(", ")
            )]
        }
    }
}

/// Returns the warning to show before members with TLS restart. While such a member stops, its JSON gateway briefly
/// answers with the gRPC code `Unknown`. Patroni retries only `Unavailable` (patroni/patroni#3118).
pub fn tls_restart_warning(scopes: &[PatroniScope]) -> Option<String> {
    let at_risk = scopes.iter().filter(|scope| !scope.paused && !scope.uses_v2_api);
    let commands: Vec<String> = at_risk.map(|scope| scope.command("pause")).collect();
    (!commands.is_empty()).then(|| {
        format!(
            "In rare cases, Patroni demotes its primary when an etcd member with TLS stops. To prevent this, run {} \
             first, and resume afterwards.",
            commands.join(", ")
        )
    })
}

/// The sentences to append to a prompt that asks for a restart of all clients.
pub fn restart_instructions(scopes: &[PatroniScope]) -> String {
    let commands = |action: &str| Vec::from_iter(scopes.iter().map(|scope| scope.command(action))).join(", ");
    format!(
        " Run {} before you restart Patroni, or PostgreSQL stops. Run {} when the operation is done.",
        commands("pause --wait"),
        commands("resume --wait")
    )
}

/// Returns the warnings to show before hosts go down. They never advise a pause, because a paused Patroni does not
/// start PostgreSQL after a boot.
pub fn reboot_warnings(scopes: &[PatroniScope], outage: WriteOutage, uses_tls: bool) -> Vec<String> {
    let warning = |scope: &PatroniScope| {
        let risk = match outage {
            WriteOutage::Seconds(seconds) if seconds < scope.retry_timeout => {
                (uses_tls && !scope.uses_v2_api).then_some("in rare cases when an etcd member with TLS stops")?
            }
            _ => "while etcd accepts no writes",
        };
        Some(format!(
            "Patroni cluster {} can demote its primary {risk}. Do not pause Patroni on a host that reboots: it would \
             not start PostgreSQL after the boot.",
            scope.name()
        ))
    };
    scopes.iter().filter_map(warning).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn scope(retry_timeout: u32, failsafe_mode: bool) -> PatroniScope {
        PatroniScope {
            scope: "pg".into(),
            namespace: "/service/".into(),
            group: None,
            ttl: 30,
            retry_timeout,
            failsafe_mode,
            leader: None,
            initialized: true,
            paused: false,
            synchronous_mode_strict: false,
            uses_v2_api: false,
        }
    }

    #[test]
    fn no_patroni_warning_for_an_outage_below_retry_timeout() {
        assert_eq!(outage_warning(&scope(10, false), 9), None);
        assert!(
            outage_warning(&scope(10, false), 10)
                .is_some_and(|w| w.contains("demoted") && w.contains("patronictl pause pg"))
        );
        assert!(outage_warning(&scope(10, true), 12).is_some_and(|w| w.contains("failsafe_mode")));
    }

    #[test]
    fn reboot_warnings_advise_against_a_pause() {
        for (seconds, uses_tls, risk) in [(9, true, "with TLS"), (10, false, "no writes"), (10, true, "no writes")] {
            let warning = reboot_warnings(&[scope(10, true)], WriteOutage::Seconds(seconds), uses_tls).concat();
            assert!(warning.contains(risk) && warning.contains("Do not pause"), "{warning}");
        }
        assert!(reboot_warnings(&[scope(10, false)], WriteOutage::Seconds(9), false).is_empty());
    }

    #[test]
    fn permanent_outage_gives_one_combined_warning_for_all_scopes() {
        assert_eq!(outage_warnings(&[scope(10, false), scope(3, false)], WriteOutage::Seconds(5)).len(), 1);
        assert_eq!(outage_warnings(&[scope(10, false), scope(3, false)], WriteOutage::Permanent).len(), 1);
        assert!(outage_warnings(&[], WriteOutage::Permanent).is_empty());
    }

    #[test]
    fn lease_renewal_login_incompatibility_is_detected_from_patroni_and_etcd_versions() {
        let skips = |text: &str| {
            PatroniNode { name: "pg1".into(), version: text.parse().ok(), ..Default::default() }.skips_login()
        };
        assert_eq!(["3.0.2", "3.3.8", "4.0.7", "4.1.0"].map(skips), [true; 4]);
        assert_eq!(["3.3.9", "4.0.8", "4.1.1", "4.2.0", "unknown"].map(skips), [false; 5]);
        let requires = |text: &str| etcd_requires_login_for_lease_renewal(text.parse().expect("a version"));
        assert_eq!(["3.4.41", "3.5.27", "3.6.8"].map(requires), [false; 3]);
        assert_eq!(["3.4.42", "3.5.28", "3.6.9", "3.7.0"].map(requires), [true; 4]);
    }

    #[test]
    fn outage_warning_includes_the_citus_group() {
        let warning = outage_warning(&PatroniScope { group: Some(2), ..scope(10, false) }, 10).expect("a warning");
        assert!(
            warning.contains("pg (Citus group 2)") && warning.contains("`patronictl pause pg --group 2`"),
            "{warning}"
        );
    }

    #[test]
    fn outage_fails_a_check_only_for_a_primary_that_nothing_protects() {
        let running = PatroniScope { leader: Some("db1".into()), ..scope(10, false) };
        let paused = PatroniScope { paused: true, ..running.clone() };
        let failsafe = PatroniScope { failsafe_mode: true, ..running.clone() };
        let fails = |outage| {
            [&running, &paused, &failsafe, &scope(10, false)].map(|scope| outage_check(scope, outage).is_some())
        };
        assert_eq!(fails(WriteOutage::Seconds(9)), [false; 4]);
        assert_eq!(fails(WriteOutage::Seconds(60)), [true, false, false, false]);
        assert_eq!(fails(WriteOutage::Permanent), [true, true, true, false]);
        assert_eq!(outage_warning(&paused, 60), None);
    }
}
