use super::{Node, TlsInspection};
use crate::plan::effect::{Action, ClusterTarget, Condition, Effect, Issuer, LaneLocation, PkiWork};
use crate::plan::steps::{ReversibleActions, files, start_marker};
use crate::plan::{Lane, Step, StepRole};
use crate::shared::certificates::KeyPairFiles;
use crate::shared::membership::{self, ClusterMember};
use quorate_domain::pki::CaSlot;

/// How long to wait for a member to serve a new certificate, including the time to start a stopped member.
const CERTIFICATE_WAIT_SECONDS: u32 = 60;

pub fn console_step(key: &str, title: &str, actions: Vec<Action>, undo: Vec<Action>) -> Step {
    Step::new(key, title, vec![Lane::new(LaneLocation::Console, ReversibleActions { actions, undo })])
}

/// A step that generates a CA; `None` if `slot` already holds a CA.
pub fn create_ca(inspection: &TlsInspection, slot: CaSlot) -> Option<Step> {
    let (create, discard) = (PkiWork::CreateCa { slot }, PkiWork::DiscardCa { slot });
    let step = console_step("create_ca", "Generate a CA", vec![create.into()], vec![discard.into()])
        .with_role(StepRole::CreateCa);
    inspection.pki.ca(slot).is_none().then_some(step)
}

/// Replaces a certificate and its key, keeping the Common Name and the subject alternative names. etcd reads both files
/// at each handshake.
pub fn replace_key_pair(
    node: &Node,
    pair: &KeyPairFiles,
    issuer: Issuer,
    lifetime_days: Option<u32>,
    token: &str,
) -> ReversibleActions {
    let write = PkiWork::WriteCertificate {
        issuer,
        common_name: pair.info.common_name.clone(),
        names: pair.info.names.clone(),
        lifetime_days,
        rsa: node.config.needs_rsa_key(),
        keep_mode: true,
        certificate: pair.certificate.clone(),
        key: pair.key.clone(),
        owner: node.config.user.clone(),
        group: node.config.group.clone(),
    };
    let write = ReversibleActions { actions: vec![write.into()], undo: Vec::new() };
    files::back_up(&pair.certificate, token).then(files::back_up(&pair.key, token)).then(write)
}

/// Writes `files`, then waits until the member serves the new certificates.
///
/// A running member is not restarted. A stopped member is started, because a power failure between writing a
/// certificate and writing its key leaves a mismatched pair that etcd refuses.
pub fn write_and_verify_lane(node: &Node, cluster: &ClusterTarget, mut files: ReversibleActions) -> Lane {
    let service = node.config.service();
    let start = service.start();
    files.actions.extend(start.clone());
    files.undo.extend(start);
    for (peer, setting, url) in
        [(false, "cert-file", &node.member.client_url), (true, "peer-cert-file", &node.member.peer_url)]
    {
        let Some(path) = node.config.path(setting).filter(|_| url.starts_with("https:")) else { continue };
        let condition = Condition::Serves { cluster: cluster.clone(), member: node.member.clone(), peer, path };
        files.actions.push(Effect::Wait { condition, deadline_seconds: CERTIFICATE_WAIT_SECONDS }.into());
    }
    Lane { diagnose: vec![service.log_tail_command()], ..Lane::new(node.location(), files) }
}

pub struct Restart<'a> {
    pub node: &'a Node,
    pub member: &'a ClusterMember,
    pub before: &'a ClusterTarget,
    pub after: &'a ClusterTarget,
    /// The user has confirmed that the restart stops writes.
    pub outage: bool,
    pub token: &'a str,
}

impl Restart<'_> {
    /// Transfers leadership, applies `etcd_changes` and `host_changes`, and restarts the member.
    ///
    /// The rollback reverts `etcd_changes` only after the restart, because etcd may have no quorum until then.
    pub fn step(
        &self,
        key_prefix: &str,
        title: String,
        etcd_changes: ReversibleActions,
        host_changes: ReversibleActions,
    ) -> Step {
        let (key, service) = (format!("{key_prefix}_{}", self.node.name()), self.node.config.service());
        let (marker, not_started) = start_marker(self.token, key_prefix);
        let prepare = membership::pre_restart_actions(self.before, self.member, self.outage);
        let restart = vec![service.reset_failure(), service.restart()];
        let agreement_wait = |target: &ClusterTarget| vec![membership::wait_for_agreement(target, &[])];
        // In a cluster without failure tolerance, a member that failed to start leaves no quorum for a leadership
        // transfer, so the rollback skips the transfer.
        let prepare_undo = if self.outage { Vec::new() } else { prepare.clone() };
        let actions = ReversibleActions {
            actions: [
                prepare,
                marker.actions,
                etcd_changes.actions,
                host_changes.actions,
                restart.clone(),
                agreement_wait(self.after),
            ]
            .concat(),
            undo: [
                prepare_undo,
                host_changes.undo,
                restart,
                etcd_changes.undo,
                agreement_wait(self.before),
                marker.undo,
            ]
            .concat(),
        };
        let lane = Lane::new(self.node.location(), actions);
        Step::new(
            key,
            title,
            vec![Lane { undo_unless: Some(not_started), diagnose: vec![service.log_tail_command()], ..lane }],
        )
    }
}
