//! Checks for clients that an upgrade would break while etcd itself stays healthy.

mod v2;
pub(crate) mod v2_files;

pub(crate) use v2::{V2CleanupPlan, plan_v2_cleanup};

use crate::planner::Planner;
use crate::shared::membership::PlanningContext;
use quorate_domain::clusters::patroni::{PATRONI_UPGRADE_ADVICE, PatroniNode, PatroniScope};
use quorate_domain::etcd::version::Version;
use quorate_domain::operations::acceptance::{AUTH_BYPASS, BROKEN_CLIENTS};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_rules::clusters::patroni::{describe_nodes, etcd_requires_login_for_lease_renewal};
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const PATRONI_VERSION_CHECK: CheckKind = BROKEN_CLIENTS.check;

/// Returns one check for each Patroni cluster. `path` lists the etcd releases of the upgrade, without the current
/// release.
pub(crate) async fn patroni_checks(
    planner: &Planner,
    context: &PlanningContext,
    path: &[Version],
    overridden: bool,
) -> Vec<Check> {
    // Another check reports a cluster that does not respond.
    let Ok(observed) = &context.observation else { return Vec::new() };
    let read = async {
        let client = planner.leader_client(&context.target(), observed).await?;
        let namespaces = planner.patroni_namespaces(&context.target().name).await;
        let clusters = client.patroni_clusters(&namespaces, REQUEST_TIMEOUT).await;
        // etcd 3.4 cannot report its authentication status.
        let auth_is_enabled = client.auth_enabled().await.unwrap_or(client.login_user().is_some());
        clusters.map(|clusters| (clusters, auth_is_enabled)).map_err(|error| error.to_string())
    };
    match read.await {
        Ok((clusters, auth_is_enabled)) => {
            let login_required_by =
                path.iter().copied().find(|etcd| auth_is_enabled && etcd_requires_login_for_lease_renewal(*etcd));
            let v2_removed_by = path.iter().copied().find(|etcd| !etcd.can_serve_v2());
            let check = |(scope, nodes): (PatroniScope, Vec<PatroniNode>)| match scope.uses_v2_api {
                true => v2_patroni_check(&scope, &nodes, v2_removed_by),
                false => patroni_check(&scope, &nodes, login_required_by),
            };
            clusters.into_iter().map(check).map(|check| BROKEN_CLIENTS.apply(check, overridden)).collect()
        }
        Err(error) => {
            let message = format!("cannot read Patroni's keys: {error}");
            vec![Check::new(
                PATRONI_VERSION_CHECK,
                "",
                Verdict::Warn,
                message,
                format!("If you use Patroni: {PATRONI_UPGRADE_ADVICE}"),
            )]
        }
    }
}

/// Fails if the cluster uses authentication, and the target release has new ways around it.
pub(crate) async fn bypass_check(
    planner: &Planner,
    context: &PlanningContext,
    from: Version,
    to: Version,
) -> Option<Check> {
    let bypasses = to.bypasses_added_to(from);
    let observed = context.observation.as_ref().ok().filter(|_| !bypasses.is_empty())?;
    let is_enabled = match planner.leader_client(&context.target(), observed).await {
        Ok(client) => client.auth_enabled().await.unwrap_or(true),
        Err(_) => true,
    };
    is_enabled.then(|| AUTH_BYPASS.failure(format!("etcd {to}"), bypasses.join(". "), "Choose a later patch release"))
}

/// `login_required_by` is the first release on the path that requires a login for member lists and lease renewal.
fn patroni_check(scope: &PatroniScope, nodes: &[PatroniNode], login_required_by: Option<Version>) -> Check {
    let outdated_nodes = describe_nodes(nodes.iter().filter(|node| node.skips_login()));
    let all_nodes = if nodes.is_empty() { "no running nodes".to_owned() } else { describe_nodes(nodes) };
    let (verdict, message) = match login_required_by {
        Some(etcd) if !outdated_nodes.is_empty() => (
            Verdict::Fail,
            format!("{outdated_nodes}: too old for authentication on etcd {etcd}. PostgreSQL would become read-only"),
        ),
        Some(etcd) if nodes.is_empty() || nodes.iter().any(|node| node.version.is_none()) => {
            (Verdict::Warn, format!("{all_nodes}: cannot verify that Patroni supports authentication on etcd {etcd}"))
        }
        _ => (Verdict::Pass, all_nodes),
    };
    Check::new(PATRONI_VERSION_CHECK, scope.name(), verdict, message, PATRONI_UPGRADE_ADVICE)
}

/// `removed_by` is the first release on the path without the v2 API. The v3 authentication does not apply to that API.
fn v2_patroni_check(scope: &PatroniScope, nodes: &[PatroniNode], removed_by: Option<Version>) -> Check {
    let Some(etcd) = removed_by.filter(|_| !nodes.is_empty()) else { return patroni_check(scope, nodes, None) };
    let message = format!("{}: etcd {etcd} has no v2 API, so PostgreSQL would become read-only", describe_nodes(nodes));
    Check::new(PATRONI_VERSION_CHECK, scope.name(), Verdict::Fail, message, "Replace Patroni's etcd section with etcd3")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn running_patroni_on_the_v2_api_fails_the_check_only_for_a_release_without_that_api() {
        let (scope, nodes) = (crate::shared::patroni::sample_scope(), [PatroniNode::default()]);
        let verdict = |nodes: &[PatroniNode], removed_by| v2_patroni_check(&scope, nodes, removed_by).verdict;
        let removed_by = Some(Version::new(3, 6, 18));
        assert_eq!(verdict(&nodes, removed_by), Verdict::Fail);
        assert_eq!([verdict(&nodes, None), verdict(&[], removed_by)], [Verdict::Pass; 2]);
    }

    #[test]
    fn patroni_check_fails_only_if_patroni_is_too_old_and_etcd_requires_authentication() {
        let scope = crate::shared::patroni::sample_scope();
        let node = |name: &str, version: &str| PatroniNode {
            name: name.into(),
            version: version.parse().ok(),
            ..Default::default()
        };
        let nodes = [node("pg1", "3.0.2"), node("pg2", "4.1.5"), node("pg3", "")];
        let login_required_by = Some(Version::new(3, 5, 36));
        let verdict =
            |nodes: &[PatroniNode], login_required_by| patroni_check(&scope, nodes, login_required_by).verdict;
        assert_eq!([verdict(&nodes, None), verdict(&nodes[1..2], login_required_by)], [Verdict::Pass; 2]);
        assert_eq!([verdict(&nodes[1..], login_required_by), verdict(&[], login_required_by)], [Verdict::Warn; 2]);

        let failed = BROKEN_CLIENTS.apply(patroni_check(&scope, &nodes, login_required_by), false);
        assert_eq!(failed.verdict, Verdict::Fail);
        assert!(failed.message.starts_with("pg1 (Patroni 3.0.2): too old") && failed.advice.contains("4.1.1"));
        assert_eq!(BROKEN_CLIENTS.apply(failed, true).verdict, Verdict::Warn);
    }
}
