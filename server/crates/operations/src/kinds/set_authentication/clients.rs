//! Detects Patroni and Kubernetes from their keys in etcd, and other clients from their connections. Reports how
//! authentication affects them.

use crate::planner::Planner;
use crate::shared::membership::{Connections, PlanningContext, inspect_connections};
use quorate_domain::clusters::patroni::{PATRONI_UPGRADE_ADVICE, PatroniCluster, PatroniNode, PatroniScope};
use quorate_domain::etcd::auth::{EtcdAuth, ROOT};
use quorate_domain::etcd::version::Version;
use quorate_domain::keys::Key;
use quorate_domain::operations::acceptance::BROKEN_CLIENTS;
use quorate_domain::operations::clients::{ClientStatus, list_names};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_etcd::{EtcdError, MemberClient, Range, RangeEnd};
use quorate_rules::clusters::patroni::{describe_nodes, etcd_requires_login_for_lease_renewal};
use quorate_rules::operations::clients::before_authentication;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const KUBERNETES_PREFIX: &str = "/registry/";

#[derive(Default)]
pub(super) struct DetectedClients {
    pub patroni: Vec<PatroniCluster>,
    kubernetes: bool,
    connections: Connections,
}

#[quorate_macros::boxed_futures]
impl DetectedClients {
    pub async fn read(planner: &Planner, context: &PlanningContext, client: &MemberClient) -> Result<Self, EtcdError> {
        let namespaces = planner.patroni_namespaces(&context.record.name).await;
        let patroni = client.find_patroni_clusters(&namespaces, REQUEST_TIMEOUT).await?;
        let end = RangeEnd::of_prefix(KUBERNETES_PREFIX.as_bytes());
        let count = client
            .range(&Range { end, count_only: true, ..Range::single(KUBERNETES_PREFIX) }, REQUEST_TIMEOUT)
            .await?
            .count;
        Ok(Self { patroni, kubernetes: count > 0, connections: inspect_connections(planner, context, false).await })
    }

    /// The checks for the detected clients. A client fails if no user would give it access.
    pub fn checks(&self, auth: &EtcdAuth, etcd: Version, uses_tls: bool) -> Vec<Check> {
        let mut checks = Vec::from_iter(self.client_login_check(auth));
        for PatroniCluster { scope, nodes } in &self.patroni {
            checks.push(patroni_login_check(scope, nodes, auth));
            checks.extend(patroni_version_check(scope, nodes, etcd));
        }
        checks.extend(self.kubernetes.then(|| {
            let message = format!(
                "Kubernetes stores its state under {KUBERNETES_PREFIX}. kube-apiserver cannot send a password, so it \
                 loses access unless its client certificate names an etcd user"
            );
            let advice =
                "Use TLS, and create a user with the role root that is named like the certificate's Common Name";
            let has_user = uses_tls && auth.writers(&Key::raw(KUBERNETES_PREFIX)).iter().any(|user| *user != ROOT);
            Check::new(CheckKind::Kubernetes, "", if has_user { Verdict::Warn } else { Verdict::Fail }, message, advice)
        }));
        checks
    }

    /// The one warning about everything that the console cannot verify. It is no check, so that a client that comes or
    /// goes does not change the plan's digest.
    pub fn access_warning(&self, auth: &EtcdAuth, uses_tls: bool) -> String {
        let clients = before_authentication(&self.connections.all, &self.patroni, auth);
        let unknown = list_names(clients.iter().filter(|client| client.status == ClientStatus::Unknown));
        let mut lines = vec!["Every client without credentials loses access.".to_owned()];
        lines.extend(
            unknown.map(|names| format!("The console cannot verify that these clients have their login: {names}.")),
        );
        if !self.patroni.is_empty() {
            let certificate = if uses_tls { " and a certificate without a Common Name" } else { "" };
            lines.push(format!("Patroni demotes the primary unless every node has its login{certificate}."));
        }
        lines.extend(self.connections.gaps.iter().cloned());
        lines.push("A client that is not connected now is not listed.".into());
        lines.join(" ")
    }

    fn client_login_check(&self, auth: &EtcdAuth) -> Option<Check> {
        let clients = before_authentication(&self.connections.all, &self.patroni, auth);
        // A Patroni cluster has its own check.
        let others = clients.iter().filter(|it| it.status == ClientStatus::NotMoved && it.patroni_node.is_none());
        let message = format!("no etcd user exists, so these clients cannot log in: {}", list_names(others)?);
        let advice = "Use Add application for each client, unless it only reads /metrics or /health";
        Some(Check::new(CheckKind::ClientLogin, "", Verdict::Fail, message, advice))
    }
}

fn patroni_login_check(scope: &PatroniScope, nodes: &[PatroniNode], auth: &EtcdAuth) -> Check {
    let prefix = scope.prefix();
    let mut users = auth.writers(&Key::raw(&prefix));
    let verdict = if users.is_empty() && !nodes.is_empty() { Verdict::Fail } else { Verdict::Warn };
    let nodes = if nodes.is_empty() { "no running nodes".to_owned() } else { describe_nodes(nodes) };
    users.retain(|user| *user != ROOT);
    if !users.is_empty() {
        let message = format!("{nodes}. Users with access to {prefix}: {}", users.join(", "));
        return Check::new(CheckKind::PatroniLogin, scope.name(), Verdict::Pass, message, "");
    }

    let message =
        format!("{nodes}: without an etcd login, Patroni demotes the primary and PostgreSQL becomes read-only");
    let advice = format!(
        "Use Add application to create a user with readwrite access to the prefix {prefix}. Every node needs the login \
         in its etcd3 section. Reload Patroni if you add it now"
    );
    Check::new(CheckKind::PatroniLogin, scope.name(), verdict, message, advice)
}

fn patroni_version_check(scope: &PatroniScope, nodes: &[PatroniNode], etcd: Version) -> Option<Check> {
    let outdated_nodes = describe_nodes(nodes.iter().filter(|node| node.skips_login()));
    let (verdict, message) = if etcd_requires_login_for_lease_renewal(etcd) {
        let harm = "The primary would be demoted, even with a login";
        (Verdict::Fail, format!("{outdated_nodes}: too old for authentication on etcd {etcd}. {harm}"))
    } else {
        let risk = "fails from etcd 3.5.28 and 3.6.9 on";
        (Verdict::Warn, format!("{outdated_nodes}: works with authentication on etcd {etcd}, but {risk}"))
    };
    (!outdated_nodes.is_empty())
        .then(|| Check::new(BROKEN_CLIENTS.check, scope.name(), verdict, message, PATRONI_UPGRADE_ADVICE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_check_lists_only_outdated_patroni_nodes() {
        let scope = crate::shared::patroni::sample_scope();
        let node = |name: &str, version: &str| PatroniNode {
            name: name.into(),
            version: version.parse().ok(),
            ..Default::default()
        };
        let nodes = [node("pg1", "3.0.2"), node("pg2", "4.1.5")];
        let message = |nodes: &[PatroniNode], patch| {
            patroni_version_check(&scope, nodes, Version::new(3, 5, patch)).map(|check| check.message)
        };
        assert!(message(&nodes, 36).is_some_and(|text| text.starts_with("pg1 (Patroni 3.0.2): too old")));
        assert!(message(&nodes, 16).is_some_and(|text| text.contains("works with authentication on etcd 3.5.16")));
        assert_eq!(message(&nodes[1..], 36), None);
        let verdict =
            |patch| patroni_version_check(&scope, &nodes, Version::new(3, 5, patch)).map(|check| check.verdict);
        assert_eq!([16, 36].map(verdict), [Some(Verdict::Warn), Some(Verdict::Fail)]);
        assert!(patroni_login_check(&scope, &nodes, &EtcdAuth::default()).advice.contains("prefix /service/pg/."));
    }
}
