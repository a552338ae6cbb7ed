//! Reports how authentication affects the listed applications and the connected clients.

use crate::planner::Planner;
use crate::shared::membership::{Connections, PlanningContext, inspect_connections};
use futures::future::join_all;
use quorate_domain::clusters::applications::list::ApplicationList;
use quorate_domain::clusters::applications::outline::{KeyOutline, v3_prefixes};
use quorate_domain::clusters::patroni::{PATRONI_UPGRADE_ADVICE, PatroniCluster, PatroniNode, PatroniScope};
use quorate_domain::etcd::auth::{EtcdAccess, EtcdAuth, ROOT};
use quorate_domain::etcd::version::Version;
use quorate_domain::keys::Key;
use quorate_domain::operations::acceptance::{BROKEN_CLIENTS, OPEN_V2_API};
use quorate_domain::operations::clients::{ClientStatus, list_names};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_etcd::{EtcdError, MemberClient};
use quorate_rules::clusters::patroni::{describe_nodes, etcd_requires_login_for_lease_renewal};
use quorate_rules::operations::clients::before_authentication;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_NAMED_KEYS: usize = 10;

#[derive(Default)]
pub(super) struct DetectedClients {
    pub applications: ApplicationList,
    outline: KeyOutline,
    connections: Connections,
    /// The members that serve v2 keys without a login.
    open_v2_members: Vec<String>,
}

#[quorate_macros::boxed_futures]
impl DetectedClients {
    pub async fn read(
        planner: &Planner,
        context: &PlanningContext,
        client: &MemberClient,
        auth: &EtcdAuth,
    ) -> Result<Self, EtcdError> {
        let granted: Vec<Key> = auth.application_permissions().into_iter().map(|permission| permission.key).collect();
        let (applications, outline) = planner.read_applications(&context.target(), client, &granted).await?;
        let open_v2_members = open_v2_members(planner, context).await;
        let connections = inspect_connections(planner, context, false).await;
        Ok(Self { applications, outline, connections, open_v2_members })
    }

    /// The checks for the detected clients. A client fails if no user would give it access.
    pub fn checks(&self, auth: &EtcdAuth, etcd: Version, uses_tls: bool) -> Vec<Check> {
        let mut checks = Vec::from_iter(self.client_login_check(auth));
        for PatroniCluster { scope, nodes } in self.v3_patroni() {
            checks.push(patroni_login_check(scope, nodes, auth));
            checks.extend(patroni_version_check(scope, nodes, etcd));
        }
        checks.extend(self.kubernetes_check(auth, uses_tls));
        checks.extend(self.folder_login_check(auth));
        checks
    }

    pub fn open_v2_check(&self) -> Option<Check> {
        if self.open_v2_members.is_empty() {
            return None;
        }
        let message = format!(
            "enable-v2 is on for {}. Authentication covers only the v3 API, so every client that can connect may still \
             read and change the v2 keys",
            self.open_v2_members.join(", ")
        );
        let advice = match self.applications.patroni.iter().any(|cluster| cluster.scope.uses_v2_api) {
            true => "Move Patroni from its etcd section to etcd3, then turn off enable-v2",
            false => "Move the clients of the v2 API to v3, then turn off enable-v2",
        };
        Some(OPEN_V2_API.failure("", message, advice))
    }

    /// A Patroni cluster on the v2 API does not log in to v3.
    fn v3_patroni(&self) -> impl Iterator<Item = &PatroniCluster> {
        self.applications.patroni.iter().filter(|cluster| !cluster.scope.uses_v2_api)
    }

    fn kubernetes_check(&self, auth: &EtcdAuth, uses_tls: bool) -> Option<Check> {
        let prefixes = &self.applications.kubernetes;
        let message = format!(
            "Kubernetes stores its state under {}. kube-apiserver cannot send a password, so it loses access unless its \
             client certificate names an etcd user",
            list_keys(prefixes.iter())?
        );
        let advice = "Use TLS, and create a user with the role root that is named like the certificate's Common Name";
        let has_user = uses_tls && prefixes.iter().all(|prefix| auth.writers(prefix).iter().any(|user| *user != ROOT));
        Some(Check::new(
            CheckKind::Kubernetes,
            "",
            if has_user { Verdict::Warn } else { Verdict::Fail },
            message,
            advice,
        ))
    }

    /// Fails for a folder without any user. A reader or a superuser may be the folder's application, and a single key may
    /// have none, so these only warn.
    fn folder_login_check(&self, auth: &EtcdAuth) -> Option<Check> {
        let check = |verdict: Verdict, message: String| {
            let advice =
                "Use Add application for each program that uses these keys, or delete the keys that are unused";
            Check::new(CheckKind::FolderLogin, "", verdict, message, advice)
        };
        let (patroni, mut permissions) = (v3_prefixes(&self.applications.patroni), auth.application_permissions());
        if !auth.has_application_with_root_role()
            && let Some(folders) = list_keys(self.outline.unclaimed(&patroni, &permissions).folders.iter())
        {
            let message = format!("no etcd user has access to these folders, so their clients lose access: {folders}");
            return Some(check(Verdict::Fail, message));
        }

        permissions.retain(|permission| permission.access != EtcdAccess::Read);
        let unclaimed = self.outline.unclaimed(&patroni, &permissions);
        let keys = list_keys(unclaimed.folders.iter().chain(&unclaimed.single_keys))?;
        Some(check(Verdict::Warn, format!("only users with the role root could write these keys: {keys}")))
    }

    /// The one warning about everything that the console cannot verify. It is no check, so that a client that comes or
    /// goes does not change the plan's digest.
    pub fn access_warning(&self, auth: &EtcdAuth, uses_tls: bool) -> String {
        let clients = before_authentication(&self.connections.all, &self.applications.patroni, auth);
        let is_v3_node = |name: &String| self.v3_patroni().flat_map(|it| &it.nodes).any(|node| node.name == *name);
        let v3_clients = clients.iter().filter(|client| client.patroni_node.as_ref().is_none_or(is_v3_node));
        let unknown = list_names(v3_clients.filter(|client| client.status == ClientStatus::Unknown));
        let mut lines = vec!["Every client without credentials loses access.".to_owned()];
        lines.extend(
            unknown.map(|names| format!("The console cannot verify that these clients have their login: {names}.")),
        );
        if self.v3_patroni().next().is_some() {
            let certificate = if uses_tls { " and a certificate without a Common Name" } else { "" };
            lines.push(format!("Patroni demotes the primary unless every node has its login{certificate}."));
        }
        if self.applications.is_partial {
            lines.push("The console could not read every folder, so it may have missed an application.".into());
        }
        lines.extend(self.connections.gaps.iter().cloned());
        lines.push("A client that is not connected now is not listed.".into());
        lines.join(" ")
    }

    fn client_login_check(&self, auth: &EtcdAuth) -> Option<Check> {
        let clients = before_authentication(&self.connections.all, &self.applications.patroni, auth);
        // A Patroni cluster has its own check.
        let others = clients.iter().filter(|it| it.status == ClientStatus::NotMoved && it.patroni_node.is_none());
        let message = format!("no etcd user exists, so these clients cannot log in: {}", list_names(others)?);
        let advice = "Use Add application for each client, unless it only reads /metrics or /health";
        Some(Check::new(CheckKind::ClientLogin, "", Verdict::Fail, message, advice))
    }
}

/// A member that does not respond is left out.
async fn open_v2_members(planner: &Planner, context: &PlanningContext) -> Vec<String> {
    let Ok(observation) = &context.observation else { return Vec::new() };
    let (cluster, mut probes) = (&context.target(), Vec::new());
    for member in observation.targets.values() {
        probes.push(async move {
            let client = planner.client(cluster, member).await.ok()?;
            client.has_open_v2_api(REQUEST_TIMEOUT).await.then(|| member.name.clone())
        });
    }
    let mut names: Vec<String> = join_all(probes).await.into_iter().flatten().collect();
    names.sort();
    names
}

fn list_keys<'a>(keys: impl Iterator<Item = &'a Key>) -> Option<String> {
    let mut names: Vec<String> = keys.map(Key::label).collect();
    if names.len() > MAX_NAMED_KEYS {
        let more = names.split_off(MAX_NAMED_KEYS).len();
        names.push(format!("and {more} more"));
    }
    (!names.is_empty()).then(|| names.join(", "))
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
    use quorate_domain::etcd::auth::{EtcdPermission, EtcdRole, EtcdUser};

    fn with_user(name: &str, role: &str, prefix: &str, access: EtcdAccess) -> EtcdAuth {
        let permissions = vec![EtcdPermission { key: Key::raw(prefix), range_end: None, access }];
        EtcdAuth {
            users: vec![EtcdUser { name: name.into(), roles: vec![role.into()] }],
            roles: vec![EtcdRole { name: role.into(), permissions }],
            ..EtcdAuth::default()
        }
    }

    #[test]
    fn folder_without_a_user_fails_and_one_without_its_own_writer_warns() {
        let keys = ["/apps/billing/1", "/apps/orders/1"].map(Key::raw).into();
        let clients = DetectedClients { outline: KeyOutline { keys, is_partial: false }, ..DetectedClients::default() };
        let check = |name, role, prefix, access| clients.folder_login_check(&with_user(name, role, prefix, access));
        let failure = check("orders", "app", "/apps/orders/", EtcdAccess::ReadWrite).expect("a check");
        assert!(failure.verdict == Verdict::Fail && failure.message.ends_with(": /apps/billing/"), "{failure:?}");

        for (name, role, access, verdict) in [
            ("app", "app", EtcdAccess::ReadWrite, None),
            ("app", "app", EtcdAccess::Read, Some(Verdict::Warn)),
            ("admin", ROOT, EtcdAccess::ReadWrite, Some(Verdict::Warn)),
            (ROOT, ROOT, EtcdAccess::ReadWrite, Some(Verdict::Fail)),
            ("quorate", "app", EtcdAccess::ReadWrite, Some(Verdict::Fail)),
        ] {
            assert_eq!(check(name, role, "/apps/", access).map(|check| check.verdict), verdict, "{name} {access:?}");
        }
    }

    #[test]
    fn patroni_on_the_v2_api_needs_no_login_but_its_keys_stay_open() {
        let scope = PatroniScope { uses_v2_api: true, ..crate::shared::patroni::sample_scope() };
        let nodes = vec![PatroniNode { name: "pg1".into(), version: "3.0.2".parse().ok(), ..PatroniNode::default() }];
        let mut clients = DetectedClients { open_v2_members: vec!["db1".into()], ..DetectedClients::default() };
        clients.applications.patroni.push(PatroniCluster { scope, nodes });

        let auth = with_user(ROOT, ROOT, "", EtcdAccess::ReadWrite);
        assert!(clients.checks(&auth, Version::new(3, 5, 36), false).is_empty());
        assert!(!clients.access_warning(&auth, false).contains("Patroni"));
        let check = clients.open_v2_check().expect("a check");
        assert!(check.verdict == Verdict::Fail && check.advice.contains("accept=open_v2_api"), "{check:?}");
    }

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
