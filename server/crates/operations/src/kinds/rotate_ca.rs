//! Replaces the cluster's CA. The members first trust both CAs, which requires a restart. Clients can then replace
//! their CA file and their certificate in one change, so the operation waits for the user only once. Afterwards the
//! members get new certificates and stop trusting the old CA.

use super::tls::{Node, Restart, TlsInspection, console_step, create_ca, replace_key_pair, write_and_verify_lane};
use crate::error::PlanError;
use crate::plan::effect::{Action, ClusterTarget, Issuer, PkiWork};
use crate::plan::steps::{ReversibleActions, files};
use crate::plan::{Lane, Plan, Step, StepRole, Warning};
use crate::planner::Planner;
use crate::shared::certificates::{TlsSide, TrustedCaFile, credentials_id};
use crate::shared::membership;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::acceptance::CA_WITHOUT_OVERLAP;
use quorate_domain::operations::plan::{Check, CheckKind, Confirmation, Verdict};
use quorate_domain::operations::tls::TlsParams;
use quorate_domain::pki::CaSlot;
use std::collections::BTreeSet;

/// The maximum number of CAs in a trust file. A file with more CAs is assumed to be the operating system's trust store,
/// which must not be overwritten.
const MAX_CAS_PER_TRUST_FILE: usize = 20;

pub(super) async fn plan(planner: &Planner, mut params: TlsParams) -> Result<Plan, PlanError> {
    let inspection = TlsInspection::inspect(planner, &params.cluster).await?;
    super::ensure_token(planner, &mut params.token)?;
    build_plan(&inspection, &params)
}

fn build_plan(inspection: &TlsInspection, params: &TlsParams) -> Result<Plan, PlanError> {
    let mut plan = inspection.plan(OperationKind::RotateCa, "rotate the CA", params)?;
    plan.checks.extend(
        inspection
            .unreadable_member_checks(Verdict::Fail, "Every member must trust the new CA. Fix this problem first"),
    );
    plan.checks.extend(inspection.ca_check(CaSlot::Next));
    plan.checks.extend(inspection.nodes.iter().filter_map(system_trust_store_check));
    let rotation = CaRotation { inspection, target: inspection.target(), token: &params.token };
    // With an expired CA, a restarted member cannot reconnect to the others.
    let restart_all_at_once = inspection.is_locked_out()
        || inspection.nodes.iter().any(|node| node.expired_ca_file(inspection.now).is_some());
    plan.steps.extend(create_ca(inspection, CaSlot::Next));
    if restart_all_at_once {
        plan.steps.extend(rotation.simultaneous_steps());
        let warning = "Certificates have expired, so all members restart at the same time. Afterwards, every client needs \
                       the new CA and a new certificate from the Security tab";
        plan.warnings.push(Warning::Cost(warning.into()));
        if !inspection.nodes.iter().any(|node| node.has_expired(inspection.now)) {
            let message = "only the console's client certificate has expired, but all members would restart and reject their current clients";
            let advice =
                "To avoid the outage, first renew the certificates or enter a new one under Actions → Connection";
            plan.checks.push(CA_WITHOUT_OVERLAP.failure("", message, advice));
        }
    } else {
        plan.checks.extend(inspection.rolling_restart_checks());
        plan.steps.extend(rotation.rolling_steps());
        let warning =
            "Every client needs a new CA file and a new certificate. The operation waits for you to distribute them";
        plan.warnings.push(Warning::Cost(warning.into()));
    }
    let trusted = inspection.nodes.iter().flat_map(|node| &node.files.trust);
    let paths: BTreeSet<&str> = trusted.clone().map(|file| file.path.as_str()).collect();
    let subjects: BTreeSet<&str> = trusted.flat_map(|file| &file.cas).map(|ca| ca.subject.as_str()).collect();
    if !paths.is_empty() {
        let [paths, subjects] = [paths, subjects].map(|texts| Vec::from_iter(texts).join("; "));
        plan.notes.push(format!("In the end, only the new CA remains in {paths}. Trusted now: {subjects}"));
    }
    plan.notes.extend(inspection.pki.next.as_ref().map(|ca| format!("The new CA is {}", ca.subject)));
    let activation = plan.steps_with(StepRole::ActivateCa).next();
    plan.point_of_no_return = activation.and_then(|step| u32::try_from(step).ok());
    plan.confirm =
        (restart_all_at_once || inspection.restart_stops_writes()).then(|| inspection.context.record.name.clone());
    plan.expected_seconds = 3 * u32::try_from(plan.steps.len()).unwrap_or(1);
    Ok(plan)
}

fn system_trust_store_check(node: &Node) -> Option<Check> {
    let peer_certificate = node.files.pairs.iter().any(|pair| pair.sides.contains(&TlsSide::Peer));
    let verifies_peers = peer_certificate && node.member.peer_url.starts_with("https:");
    let uses_system_store = verifies_peers && node.trusted_ca_file(TlsSide::Peer).is_none()
        || node.files.trust.iter().any(|file| file.cas.len() > MAX_CAS_PER_TRUST_FILE);
    let advice = "Set trusted-ca-file and peer-trusted-ca-file to a file that only etcd uses";
    uses_system_store.then(|| {
        Check::new(CheckKind::HostKey, node.name(), Verdict::Fail, "the member uses the system's trust store", advice)
    })
}

struct CaRotation<'a> {
    inspection: &'a TlsInspection,
    target: ClusterTarget,
    token: &'a str,
}

impl CaRotation<'_> {
    fn rolling_steps(&self) -> Vec<Step> {
        let mut steps = self.restart_steps("trust_both", "Trust both CAs", |file| self.trust_next_ca(file, &file.pem));
        // From here on, new client certificates come from the next CA.
        let trusted = &self.inspection.pki.console_trust;
        let (both, old) = (
            self.console_credentials_action(None, &[CaSlot::Next], trusted),
            self.console_credentials_action(None, &[], trusted),
        );
        steps.push(console_step("console", "Trust both CAs in the console", vec![both], vec![old]));
        let lanes =
            self.inspection.nodes.iter().map(|node| write_and_verify_lane(node, &self.target, self.certificates(node)));
        let confirmation = Confirmation {
            label: "Switch to the new CA".into(),
            prompt: "The members trust both CAs. On the Security tab, select New certificate for each application, \
                       which keeps its password. For other clients, use Connect. Install each certificate with the new \
                       CA file. When you continue, clients with the old files lose access."
                .into(),
        };
        let title = "Replace the members' certificates and verify that they are served";
        steps.push(Step::new("certificates", title, lanes.collect()).with_confirmation(confirmation));
        steps.push(Step { key: "verify_certificates".into(), ..self.verify_cluster_step() });
        steps.push(self.activate_ca_step());
        let trust_only_new_ca = |file: &TrustedCaFile| ReversibleActions {
            actions: vec![write_trust_file(file, CaSlot::Current, "")],
            undo: Vec::new(),
        };
        steps.extend(self.restart_steps("drop_old_ca", "Remove the old CA", trust_only_new_ca));
        steps.push(self.verify_cluster_step());
        steps
    }

    fn simultaneous_steps(&self) -> Vec<Step> {
        let lane_per_node = |actions: &dyn Fn(&Node) -> ReversibleActions| -> Vec<Lane> {
            self.inspection.nodes.iter().map(|node| Lane::new(node.location(), actions(node))).collect()
        };
        let write = lane_per_node(&|node: &Node| {
            node.files
                .trust
                .iter()
                .fold(self.certificates(node), |actions, file| actions.then(self.trust_next_ca(file, "")))
        });
        // A member reports readiness only once there is a quorum.
        let restart = lane_per_node(&|node: &Node| ReversibleActions {
            actions: node.config.service().restart_without_waiting(),
            undo: Vec::new(),
        });
        let agreement_wait =
            ReversibleActions { actions: vec![membership::wait_for_agreement(&self.target, &[])], undo: Vec::new() };
        vec![
            Step::new("certificates", "Replace the CA and the members' certificates", write),
            self.activate_ca_step(),
            Step::new("restart", "Restart all members", restart),
            Step::new(
                "verify",
                "Wait until the members follow one leader",
                vec![Lane::new(self.target.location(), agreement_wait)],
            ),
        ]
    }

    /// One step per member that applies `change` to each CA file and restarts etcd, which reads these files only at
    /// startup.
    fn restart_steps(
        &self,
        key_prefix: &str,
        title: &str,
        change: impl Fn(&TrustedCaFile) -> ReversibleActions,
    ) -> Vec<Step> {
        let (inspection, target) = (self.inspection, &self.target);
        let step = |node: &Node| {
            let member = inspection.cluster_member(node)?;
            let work = node.files.trust.iter().map(&change).reduce(ReversibleActions::then)?;
            let restart = Restart {
                node,
                member,
                before: target,
                after: target,
                outage: inspection.restart_stops_writes(),
                token: self.token,
            };
            Some(restart.step(
                key_prefix,
                format!("{title} on {} and restart it", node.name()),
                ReversibleActions::default(),
                work,
            ))
        };
        inspection.nodes.iter().filter_map(step).collect()
    }

    fn trust_next_ca(&self, file: &TrustedCaFile, extra_pem: &str) -> ReversibleActions {
        let write =
            ReversibleActions { actions: vec![write_trust_file(file, CaSlot::Next, extra_pem)], undo: Vec::new() };
        files::back_up(&file.path, self.token).then(write)
    }

    fn certificates(&self, node: &Node) -> ReversibleActions {
        let replacements = node.files.pairs.iter().map(|pair| {
            replace_key_pair(
                node,
                pair,
                Issuer::Ca(CaSlot::Next),
                node.files.lifetime_days_to_preserve(pair),
                self.token,
            )
        });
        replacements.fold(ReversibleActions::default(), ReversibleActions::then)
    }

    /// Switches the console to the new CA. This is the point of no return: the old CA's key and the console's old
    /// certificate are deleted.
    fn activate_ca_step(&self) -> Step {
        let console_credentials_action = self.console_credentials_action(Some(CaSlot::Current), &[CaSlot::Current], "");
        let actions = vec![PkiWork::ActivateNextCa.into(), console_credentials_action];
        console_step("activate", "Switch the console to the new CA", actions, Vec::new())
            .with_role(StepRole::ActivateCa)
    }

    fn console_credentials_action(&self, issuer: Option<CaSlot>, trust: &[CaSlot], extra_pem: &str) -> Action {
        let access = self.target.access.clone().unwrap_or_else(|| credentials_id(&self.target.name, self.token));
        PkiWork::ConsoleCredentials { access, issuer, trust: trust.to_vec(), extra_pem: extra_pem.into() }.into()
    }

    fn verify_cluster_step(&self) -> Step {
        membership::verify_step(&self.target, &[], &self.inspection.context.learner_names(), self.token)
    }
}

fn write_trust_file(file: &TrustedCaFile, ca: CaSlot, extra_pem: &str) -> Action {
    let (owner, group) = (file.ownership.owner.clone(), file.ownership.group.clone());
    PkiWork::WriteTrust { cas: vec![ca], extra_pem: extra_pem.into(), path: file.path.clone(), owner, group }.into()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::kinds::tls::sample::{failure_text, inspection_with_tls, keys, unreachable_after_years};

    fn plan_for(inspection: &TlsInspection) -> Plan {
        build_plan(inspection, &TlsParams { cluster: inspection.context.record.id.clone(), token: "tok".into() })
            .expect("a plan")
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_for(&inspection_with_tls())
    }

    #[test]
    fn ca_rotation_makes_members_trust_both_cas_before_confirmation_and_restarts_the_leader_last() {
        let plan = sample_plan();
        let expected = "create_ca trust_both_lab2 trust_both_lab3 trust_both_lab1 console certificates verify_certificates \
                        activate drop_old_ca_lab2 drop_old_ca_lab3 drop_old_ca_lab1 verify";
        assert_eq!(keys(&plan), expected);
        assert_eq!((plan.steps[5].confirmation.is_some(), plan.point_of_no_return), (true, Some(7)));
        assert!(plan.can_start() && plan.confirm.is_none(), "{:?}", plan.checks);
    }

    #[test]
    fn expired_ca_is_replaced_on_all_members_at_once_by_a_valid_ca() {
        let mut inspection = unreachable_after_years(11);
        let plan = plan_for(&inspection);
        assert_eq!(keys(&plan), "create_ca certificates activate restart verify");
        assert!(plan.can_start() && plan.confirm.is_some(), "{:?}", plan.checks);
        inspection.pki.next.clone_from(&inspection.pki.current);
        assert!(failure_text(&plan_for(&inspection)).contains("the next CA"));
    }
}
