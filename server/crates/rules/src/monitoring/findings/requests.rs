//! Requests that keep failing. They show that clients have a problem, whatever its cause.

use super::{ClusterObservation, Finding, FindingCode as Code, Severity};
use crate::monitoring::changes::Topic;
use quorate_domain::Timestamp;
use quorate_domain::etcd::version::Version;
use quorate_domain::monitoring::history::RequestOutcome;
use std::collections::BTreeSet;

/// A client that tries every ten seconds reaches this.
const MIN_FAILURES_PER_MINUTE: u64 = 3;
/// Several concurrent requests can carry the same expired token.
const FAILURES_PER_LOGIN: u64 = 3;
/// A busy cluster always has a few timeouts.
const MIN_TRANSIENT_PERCENT: u64 = 5;

/// What applications call. Tools for administration provoke errors on purpose, such as by adding a user that exists.
const METHODS: [&str; 13] = [
    "Range",
    "Put",
    "DeleteRange",
    "Txn",
    "LeaseGrant",
    "LeaseRevoke",
    "LeaseTimeToLive",
    "MemberList",
    "Authenticate",
    "Lock",
    "Unlock",
    "Campaign",
    "Proclaim",
];

/// What else is known about the cluster.
#[derive(Clone, Copy, Default)]
struct Context {
    is_authentication_new: bool,
    /// etcd gives a denied lock request the code `Unknown`. Before 3.6, a client that stops waiting gets the same code.
    suspects_locks: bool,
}

impl Context {
    fn of(observed: &ClusterObservation<'_>) -> Self {
        let inspected = observed.diagnosis.iter().flat_map(|diagnosis| &diagnosis.members);
        let facts = inspected.flat_map(|member| &member.differences.facts);
        let changes = Vec::from_iter(facts.filter(|fact| fact.topic == Topic::Authentication));

        let versions =
            observed.view.voters().filter_map(|voter| voter.status.as_ref()?.version.parse::<Version>().ok());
        let counts_cancellations_apart = versions.min().is_some_and(|oldest| oldest.major_minor() >= (3, 6));
        Self {
            is_authentication_new: changes.iter().any(|fact| fact.after.as_deref() == Some("enabled")),
            suspects_locks: counts_cancellations_apart || !changes.is_empty(),
        }
    }
}

/// `None` for the errors of ordinary clients, such as a compacted revision, an expired lease or a cancelled request.
fn likely_meaning(method: &str, code: &str, context: Context) -> Option<&'static str> {
    Some(match (method, code) {
        ("Authenticate", "InvalidArgument") => "A client probably has a wrong user name or password.",
        (_, "PermissionDenied") => "A client probably uses keys that its role does not permit.",
        (_, "Unauthenticated") => "A client probably keeps using a token that is no longer valid.",
        (_, "InvalidArgument") if context.is_authentication_new => {
            "Give every client a user and a password, or disable authentication until you have."
        }
        (_, "InvalidArgument") => "A client probably does not log in, or sends requests that are too large or invalid.",
        (_, "ResourceExhausted") => "The requests are probably too large, or etcd is overloaded.",
        ("Lock" | "Campaign", "Unknown") if context.suspects_locks => {
            "A client probably does not log in, or its role does not permit the lock's keys."
        }
        ("Lock" | "Campaign", _) => return None,
        (_, "Unavailable" | "DeadlineExceeded" | "Unknown" | "Internal") => {
            "etcd probably responds too slowly. Check its disks and its peer network."
        }
        _ => return None,
    })
}

pub(super) fn findings(observed: &ClusterObservation<'_>) -> Vec<Finding> {
    // A learner rejects most requests by design, and clients then try a voter.
    let voters = observed.recent.members.iter().filter(|member| observed.view.voters().any(|v| v.id == member.id));
    failing_requests(&Vec::from_iter(voters.flat_map(|member| &member.outcomes)), Context::of(observed))
}

fn failing_requests(outcomes: &[&RequestOutcome], context: Context) -> Vec<Finding> {
    let relevant = outcomes.iter().filter(|outcome| METHODS.contains(&outcome.method.as_str()));
    let kinds: BTreeSet<(&str, &str, &str)> = relevant
        .filter_map(|outcome| {
            Some((&*outcome.method, &*outcome.code, likely_meaning(&outcome.method, &outcome.code, context)?))
        })
        .collect();
    let scrapes: BTreeSet<Timestamp> = outcomes.iter().map(|outcome| outcome.at).collect();

    let finding = |(method, code, meaning): (&str, &str, &str)| {
        let counts = scrapes.iter().filter_map(|at| unexplained_failures(outcomes, *at, method, code, context));
        let counts: Vec<u64> = counts.collect();
        let latest = counts.last().filter(|_| counts.len() >= RequestOutcome::SCRAPES)?;

        let problem =
            format!("{method} requests keep failing with the gRPC code {code}, about {latest} times a minute.");
        let mut finding = Finding::new(Code::RequestsFailing, Severity::Warning, problem);
        let is_rejected = matches!(code, "InvalidArgument" | "PermissionDenied" | "Unauthenticated")
            || matches!(method, "Lock" | "Campaign");
        if context.is_authentication_new && is_rejected {
            finding.explain("Authentication was enabled recently.");
        }
        let advice = format!("{meaning} etcd does not record which client it is, so check the clients' logs.");
        Some(finding.with_subject(format!("{method} {code}")).with_advice(&advice))
    };
    kinds.into_iter().filter_map(finding).collect()
}

/// The failures of one minute on all members, if there are more than ordinary clients cause.
fn unexplained_failures(
    outcomes: &[&RequestOutcome],
    at: Timestamp,
    method: &str,
    code: &str,
    context: Context,
) -> Option<u64> {
    let count = |method: &str, code: Option<&str>| -> u64 {
        let matching = outcomes.iter().filter(|outcome| outcome.at == at && outcome.method == method);
        matching.filter(|outcome| code.is_none_or(|code| outcome.code == code)).map(|outcome| outcome.count).sum()
    };

    let ordinary = match (method, code) {
        ("Range", "PermissionDenied") => count("Alarm", Some("OK")),
        ("Authenticate", "InvalidArgument") | (_, "PermissionDenied" | "ResourceExhausted") => 0,
        // The logins may be those of other clients.
        (_, "InvalidArgument") if context.is_authentication_new => 0,
        // A client that logs in again repeats its request, which then succeeds.
        (_, "Unauthenticated" | "InvalidArgument") => {
            count("Authenticate", Some("OK")).min(count(method, Some("OK"))) * FAILURES_PER_LOGIN
        }
        _ => count(method, None) * MIN_TRANSIENT_PERCENT / 100,
    };
    Some(count(method, Some(code))).filter(|failures| *failures >= ordinary + MIN_FAILURES_PER_MINUTE)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The subjects of the findings after `minutes` with the same outcomes.
    fn reported(minutes: i64, each_minute: &[(&str, &str, u64)]) -> Vec<String> {
        findings_after(minutes, each_minute, Context::default()).into_iter().map(|finding| finding.subject).collect()
    }

    fn findings_after(minutes: i64, each_minute: &[(&str, &str, u64)], context: Context) -> Vec<Finding> {
        let outcomes = (0..minutes).flat_map(|minute| {
            each_minute.iter().map(move |(method, code, count)| RequestOutcome {
                at: Timestamp(minute * 60_000),
                method: (*method).into(),
                code: (*code).into(),
                count: *count,
            })
        });
        let outcomes: Vec<_> = outcomes.collect();
        failing_requests(&Vec::from_iter(&outcomes), context)
    }

    #[test]
    fn logins_of_others_do_not_excuse_a_client_without_a_password() {
        let failing = [("Put", "InvalidArgument", 30), ("Authenticate", "OK", 60), ("Put", "OK", 60)];
        assert_eq!(reported(3, &failing[..2]), ["Put InvalidArgument"]);
        assert_eq!(reported(3, &failing), [""; 0]);

        let context = Context { is_authentication_new: true, ..Context::default() };
        let [finding] = findings_after(3, &failing, context).try_into().unwrap();
        assert!(finding.problem.ends_with("30 times a minute. Authentication was enabled recently."), "{finding:?}");
    }

    #[test]
    fn denied_lock_is_reported_unless_it_could_be_a_client_that_stops_waiting() {
        let denied = [("Lock", "Unknown", 6)];
        assert_eq!(reported(3, &denied), [""; 0]);

        let [finding] =
            findings_after(3, &denied, Context { suspects_locks: true, ..Context::default() }).try_into().unwrap();
        assert!(finding.advice.contains("its role does not permit"), "{finding:?}");
    }

    #[test]
    fn failures_of_three_minutes_are_reported_by_method_and_code() {
        let denied = [("Range", "PermissionDenied", 60), ("Range", "OK", 1_000_000), ("Authenticate", "OK", 60)];
        assert_eq!(reported(3, &denied), ["Range PermissionDenied"]);
        assert_eq!(reported(2, &denied), [""; 0]);

        // The client uses the members in turn.
        assert_eq!(reported(3, &[("Txn", "InvalidArgument", 1); 3]), ["Txn InvalidArgument"]);
        assert_eq!(reported(3, &[("Put", "Unavailable", 20), ("Put", "OK", 80)]), ["Put Unavailable"]);
    }

    #[test]
    fn errors_of_ordinary_clients_are_not_reported() {
        for outcomes in [
            &[("Range", "OutOfRange", 60), ("Range", "Canceled", 60), ("LeaseRevoke", "NotFound", 60)][..],
            &[("Range", "Unauthenticated", 40), ("Range", "OK", 40), ("Authenticate", "OK", 20)],
            &[("Authenticate", "FailedPrecondition", 60), ("UserAdd", "InvalidArgument", 60)],
            &[("Range", "PermissionDenied", 18), ("Alarm", "OK", 18)],
            &[("Range", "Unknown", 20), ("Range", "OK", 10_000), ("Lock", "DeadlineExceeded", 60)],
            &[("Put", "PermissionDenied", 2)],
        ] {
            assert_eq!(reported(3, outcomes), [""; 0], "{outcomes:?}");
        }
    }
}
