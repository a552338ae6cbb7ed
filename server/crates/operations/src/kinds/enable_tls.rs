//! Migrates a running cluster to mutual TLS on its existing ports, in three rolling passes: serve both HTTP and HTTPS,
//! switch the peer URLs to HTTPS, and disable HTTP. Before the last pass, the operation waits for the user to switch
//! the clients to HTTPS. Every step can be rolled back.

mod clients;
mod stages;

use super::tls::{Node, Restart, TlsInspection, console_step, create_ca};
use crate::error::PlanError;
use crate::plan::config::MemberConfig;
use crate::plan::effect::{Action, ClusterTarget, ClusterUpdate, Effect, LEARNER_PROMOTION_BUG, MemberCall, PkiWork};
use crate::plan::steps::ReversibleActions;
use crate::plan::{Plan, Step, Warning};
use crate::planner::Planner;
use crate::shared::certificates::{
    MANAGED_CA_PATH, MANAGED_CERTIFICATE_PATH, MANAGED_KEY_PATH, TlsSide, credentials_id, managed_tls_file_actions,
};
use crate::shared::membership::{self, ClusterMember};
use quorate_domain::clusters::{ClusterMemberRecord, Scheme};
use quorate_domain::names::split_url;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{Check, CheckKind, Confirmation, Verdict};
use quorate_domain::operations::tls::TlsParams;
use quorate_domain::pki::CaSlot;
use stages::{MigrationStages, is_plain_http, to_https, urls, uses_tls};
use std::collections::BTreeSet;
use std::net::IpAddr;

pub(super) async fn plan(planner: &Planner, mut params: TlsParams) -> Result<Plan, PlanError> {
    let inspection = TlsInspection::inspect(planner, &params.cluster).await?;
    super::ensure_token(planner, &mut params.token)?;
    build_plan(&inspection, &params)
}

fn build_plan(inspection: &TlsInspection, params: &TlsParams) -> Result<Plan, PlanError> {
    let mut plan = inspection.plan(OperationKind::EnableTls, "enable TLS", params)?;
    plan.checks.extend(
        inspection.unreadable_member_checks(Verdict::Fail, "Every member needs a certificate. Fix this problem first"),
    );
    plan.checks.extend(inspection.rolling_restart_checks());
    plan.checks.extend(inspection.ca_check(CaSlot::Current));
    let initial_cluster = membership::initial_cluster(&inspection.context, &[], &[]).replace("=http://", "=https://");
    let mut members = Vec::new();
    for (node, cluster_member) in
        inspection.nodes.iter().filter_map(|node| Some((node, inspection.cluster_member(node)?)))
    {
        match MigrationStages::new(
            &node.config,
            &cluster_member.listed.client_urls,
            &to_https(&node.member.peer_url),
            &initial_cluster,
        ) {
            Ok(stages) => members.push(MigratingMember { node, cluster_member, stages }),
            Err(reason) => {
                let advice = "Enabling TLS changes the member's settings. Fix this problem first";
                plan.checks.push(Check::new(CheckKind::EtcdConf, node.name(), Verdict::Fail, reason, advice));
            }
        }
    }
    plan.checks.extend(
        members.iter().flat_map(|member| [member.peer_url_check(inspection), member.ca_check(inspection)]).flatten(),
    );
    if members.is_empty() {
        return Ok(plan);
    }
    let (target, records) = (inspection.target(), inspection.context.records_without(&[]));
    let mut migration = TlsMigration { inspection, token: &params.token, target, records, steps: Vec::new() };
    migration.steps.extend(create_ca(inspection, CaSlot::Current));
    migration.serve_http_and_https(&members);
    migration.switch_console_to_https();
    migration.switch_peers_to_https(&members);
    migration.close_http(&members);
    migration.add_verify_step("verify");
    plan.steps = migration.steps;
    if plan.steps.iter().any(|step| step.confirmation.is_some()) {
        let warning = "Every client needs a client certificate and HTTPS endpoints. The operation serves both kinds of \
                       client while it waits for you to move them";
        plan.warnings.push(Warning::Cost(warning.into()));
    }
    plan.confirm = inspection.restart_stops_writes().then(|| inspection.context.record.name.clone());
    plan.expected_seconds = 3 * u32::try_from(plan.steps.len()).unwrap_or(1);
    Ok(plan)
}

struct MigratingMember<'a> {
    node: &'a Node,
    cluster_member: &'a ClusterMember,
    stages: MigrationStages,
}

impl MigratingMember<'_> {
    fn needs_tls_files(&self) -> bool {
        [TlsSide::Client, TlsSide::Peer].into_iter().any(|side| !uses_tls(&self.node.config, side))
    }

    fn has_plain_peer_url(&self) -> bool {
        self.cluster_member.listed.peer_urls.iter().any(|url| is_plain_http(url))
    }

    /// The subject alternative names for the member's certificate. A peer verifies the source address of a connection,
    /// which can be any address of the host.
    fn names(&self) -> Vec<String> {
        let (node, listed) = (self.node, &self.cluster_member.listed);
        let listeners = ["listen-client-urls", "listen-peer-urls"].map(|name| urls(&node.config, name)).concat();
        let all_urls =
            listed.client_urls.iter().chain(&listed.peer_urls).chain(&listeners).chain([&node.member.client_url]);
        let hosts = all_urls.filter(|url| url.starts_with("http")).filter_map(|url| Some(split_url(url).ok()?.0));
        let addresses = node.host.facts.iter().flat_map(|facts| facts.addresses.clone());
        let mut names: BTreeSet<String> = hosts.chain(addresses).collect();
        names.extend([node.host.address.as_str(), "localhost", "127.0.0.1"].map(str::to_owned));
        names.into_iter().filter(|name| !name.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())).collect()
    }

    fn peer_url_check(&self, inspection: &TlsInspection) -> Option<Check> {
        let peer_urls = &self.cluster_member.listed.peer_urls;
        let learners_are_safe =
            inspection.context.observation.as_ref().is_ok_and(|observation| observation.can_update_learner_peer_url());
        let (kind, message, advice) = if !self.has_plain_peer_url() {
            return None;
        } else if peer_urls.len() > 1 {
            let message = format!("the member has several peer URLs: {}", peer_urls.join(", "));
            (CheckKind::Urls, message, "Remove all but one with etcdctl member update")
        } else if !membership::is_voter(self.cluster_member) && !learners_are_safe {
            let message = format!("the member is a learner, and {LEARNER_PROMOTION_BUG}");
            (CheckKind::Learner, message, "Promote or remove the learner first")
        } else {
            return None;
        };
        Some(Check::new(kind, self.node.name(), Verdict::Fail, message, advice))
    }

    /// Returns a failed check if the member has a certificate that the console's CA did not issue, and the migration
    /// would overwrite that certificate or use it together with new certificates.
    fn ca_check(&self, inspection: &TlsInspection) -> Option<Check> {
        let (files, config) = (&self.node.files, &self.node.config);
        let paths = files.pairs.iter().flat_map(|pair| [&pair.certificate, &pair.key]);
        let mut paths = paths.chain(files.trust.iter().map(|file| &file.path));
        let overwritten = self.needs_tls_files()
            && paths.any(|path| [MANAGED_CA_PATH, MANAGED_CERTIFICATE_PATH, MANAGED_KEY_PATH].contains(&path.as_str()));
        let is_side_incomplete = |side: TlsSide| {
            let console_uses_http = side == TlsSide::Client && inspection.context.record.scheme == Scheme::Http;
            console_uses_http || inspection.nodes.iter().any(|node| !uses_tls(&node.config, side))
        };
        let affected = |side: &TlsSide| uses_tls(config, *side) && (overwritten || is_side_incomplete(*side));
        let issued_by_console_ca = |pem: &str| {
            inspection.pki.current.as_ref().is_some_and(|ca| quorate_pki::trusts(&ca.pem, pem, inspection.now))
        };
        let pair =
            files.pairs.iter().find(|pair| pair.sides.iter().any(affected) && !issued_by_console_ca(&pair.info.pem))?;
        let message =
            format!("{} was issued by \"{}\", which is not the console's CA", pair.certificate, pair.info.issuer);
        Some(Check::new(
            CheckKind::Certificate,
            self.node.name(),
            Verdict::Fail,
            message,
            "Import that CA on the Security tab",
        ))
    }
}

struct TlsMigration<'a> {
    inspection: &'a TlsInspection,
    token: &'a str,
    target: ClusterTarget,
    records: Vec<ClusterMemberRecord>,
    steps: Vec<Step>,
}

impl TlsMigration<'_> {
    fn restart<'r>(&'r self, member: &MigratingMember<'r>, after: &'r ClusterTarget) -> Restart<'r> {
        let (node, cluster_member, outage) =
            (member.node, member.cluster_member, self.inspection.restart_stops_writes());
        Restart { node, member: cluster_member, before: &self.target, after, outage, token: self.token }
    }

    fn add_verify_step(&mut self, key: &str) {
        let step = membership::verify_step(&self.target, &[], &self.inspection.context.learner_names(), self.token);
        self.steps.push(Step { key: key.into(), ..step });
    }

    fn serve_http_and_https(&mut self, members: &[MigratingMember]) {
        for member in members {
            let Node { config, .. } = member.node;
            let (name, mut work) = (member.node.name(), member.stages.dual_protocol.write(config, self.token));
            if member.needs_tls_files() {
                work = managed_tls_file_actions(
                    name,
                    &member.names(),
                    &config.user,
                    &config.group,
                    config.needs_rsa_key(),
                    self.token,
                )
                .then(work);
            }
            if !work.actions.is_empty() {
                let title = format!("Configure TLS on {name} and restart it");
                let step =
                    self.restart(member, &self.target).step("serve_both", title, ReversibleActions::default(), work);
                self.steps.push(step);
            }
        }
    }

    /// Switches the console to HTTPS. Its credentials and URLs change in one step, because the console sends no
    /// password over HTTP once a CA is configured.
    fn switch_console_to_https(&mut self) {
        let (record, pki) = (&self.inspection.context.record, &self.inspection.pki);
        let access = record.access.clone().unwrap_or_else(|| credentials_id(&record.name, self.token));
        let before = self.records.clone();
        self.records.iter_mut().for_each(|member| member.client_url = to_https(&member.client_url));
        self.target.members.iter_mut().for_each(|member| member.client_url = to_https(&member.client_url));
        if record.scheme == Scheme::Https {
            return;
        }
        self.target.access = Some(access.clone());
        let credentials = |issuer: Option<CaSlot>, extra_pem: &str| {
            let (access, trust) = (access.clone(), issuer.into_iter().collect());
            Action::from(PkiWork::ConsoleCredentials { access, issuer, trust, extra_pem: extra_pem.into() })
        };
        let update = |scheme: Scheme, members: Vec<ClusterMemberRecord>| {
            let (scheme, members, access) = (Some(scheme), Some(members), Some(access.clone()));
            Action::from(Effect::UpdateCluster(ClusterUpdate { scheme, members, access, ..ClusterUpdate::default() }))
        };
        let actions = vec![credentials(Some(CaSlot::Current), ""), update(Scheme::Https, self.records.clone())];
        let undo = vec![credentials(None, &pki.console_trust), update(Scheme::Http, before)];
        self.steps.push(console_step("console", "Switch the console to HTTPS", actions, undo));
        self.add_verify_step("verify_https");
    }

    fn switch_peers_to_https(&mut self, members: &[MigratingMember]) {
        for member in members {
            let MigrationStages { dual_protocol: dual_config, peer_tls: peer_tls_config, .. } = &member.stages;
            if !member.has_plain_peer_url() && dual_config == peer_tls_config {
                continue;
            }
            let (member_ref, mut after, mut records) =
                (member.cluster_member.member_ref(), self.target.clone(), self.records.clone());
            let url = to_https(&member_ref.peer_url);
            after.members.iter_mut().filter(|m| m.name == member_ref.name).for_each(|m| m.peer_url.clone_from(&url));
            records.iter_mut().filter(|m| m.name == member_ref.name).for_each(|m| m.peer_url.clone_from(&url));
            let update = |to: &str, records: &[ClusterMemberRecord]| {
                let call = MemberCall::UpdatePeer {
                    member: member_ref.clone(),
                    to: to.into(),
                    outage: self.inspection.restart_stops_writes(),
                };
                vec![membership::member_call_action(&self.target, call), ClusterUpdate::members(records.to_vec())]
            };
            let etcd_changes = ReversibleActions {
                actions: update(&url, &records),
                undo: update(&member_ref.peer_url, &self.records),
            };
            let title = format!("Change the peer URL of {} to HTTPS and restart it", member_ref.name);
            let step = self.restart(member, &after).step(
                "peers",
                title,
                etcd_changes,
                rewrite_config(dual_config, peer_tls_config),
            );
            self.steps.push(step);
            (self.target, self.records) = (after, records);
        }
    }

    fn close_http(&mut self, members: &[MigratingMember]) {
        let mut confirmation = Some(Confirmation {
            label: "Close plain HTTP".into(),
            prompt: format!(
                "The members serve HTTP and HTTPS. Install each application's download now, and restart the application. \
                 Any other client needs a certificate from the Security tab, and the endpoints {}. When you continue, \
                 clients that still use HTTP lose access.",
                self.target.endpoints()
            ),
        });
        for member in members.iter().filter(|member| member.stages.peer_tls != member.stages.https_only) {
            let title = format!("Close plain HTTP on {} and restart it", member.node.name());
            let work = rewrite_config(&member.stages.peer_tls, &member.stages.https_only);
            let step = self.restart(member, &self.target).step("close_http", title, ReversibleActions::default(), work);
            self.steps.push(Step { confirmation: confirmation.take(), ..step });
        }
    }
}

fn rewrite_config(from: &MemberConfig, to: &MemberConfig) -> ReversibleActions {
    ReversibleActions { actions: to.overwrite(from), undo: from.overwrite(to) }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::kinds::tls::sample::{failure_text, inspection_with_tls, keys, plain};
    use crate::shared::membership::sample;

    fn plan_for(inspection: &TlsInspection) -> Plan {
        build_plan(inspection, &TlsParams { cluster: inspection.context.record.id.clone(), token: "tok".into() })
            .expect("a plan")
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_for(&plain(sample::context(3, &[])))
    }

    #[test]
    fn confirmation_comes_before_closing_plain_http() {
        let plan = plan_for(&plain(sample::context(2, &[])));
        let expected = "create_ca serve_both_lab2 serve_both_lab1 console verify_https peers_lab2 peers_lab1 \
                        close_http_lab2 close_http_lab1 verify";
        assert_eq!(keys(&plan), expected);
        assert_eq!(plan.steps.iter().position(|step| step.confirmation.is_some()), Some(7));
        assert!(plan.can_start() && plan.confirm.is_some(), "{:?}", plan.checks);
        assert_eq!(sample_plan().confirm, None);
    }

    #[test]
    fn enabling_tls_is_refused_if_a_member_is_down_or_old_etcd_would_promote_a_learner() {
        assert!(failure_text(&plan_for(&plain(sample::context(5, &[5])))).contains("not healthy"));
        assert!(failure_text(&plan_for(&plain(sample::with_learner(4, "3.5.16")))).contains("silently promotes"));
        assert_eq!(failure_text(&plan_for(&plain(sample::with_learner(4, "3.5.31")))), "");
    }

    #[test]
    fn member_that_already_serves_tls_needs_the_same_ca() {
        let mut inspection = inspection_with_tls();
        let listener = [("listen-client-urls", Some("https://10.77.0.12:2379".to_owned()))];
        inspection.nodes[0].config = inspection.nodes[0].config.with(&listener).expect("editable");
        assert_eq!(failure_text(&plan_for(&inspection)), "");
        inspection.pki.current = None;
        assert!(failure_text(&plan_for(&inspection)).contains("Import that CA"));
    }
}
