//! Steps and parts of the TLS operations.

use super::{Node, Survey};
use crate::{
    certificates::KeyPairFiles,
    effect::{Action, ClusterTarget, Condition, Effect, Issuer, PkiWork, Place, Run},
    membership::{self, Seat},
    plan::{Lane, Step},
    steps::{Part, begun, files, service},
};
use quorate_domain::pki::CaSlot;

const RESTART_SECONDS: u32 = 180;
/// Includes the start of a member that was not running.
const SERVE_SECONDS: u32 = 60;

/// A step that changes only the console.
pub fn console_step(key: &str, title: &str, actions: Vec<Action>, undo: Vec<Action>) -> Step {
    Step::of(key, title, vec![Lane::at(Place::Console, Part { actions, undo })])
}

/// Generates a CA, unless `slot` already has one.
pub fn create_ca(survey: &Survey, slot: CaSlot) -> Option<Step> {
    let (create, discard) = (PkiWork::CreateCa { slot }, PkiWork::DiscardCa { slot });
    let step = console_step("create_ca", "Generate a CA", vec![create.into()], vec![discard.into()]);
    survey.pki.ca(slot).is_none().then_some(step)
}

/// Replaces a certificate and its key, and keeps the Common Name and the names. etcd reads both files at each handshake.
pub fn replace_pair(node: &Node, pair: &KeyPairFiles, issuer: Issuer, token: &str) -> Part {
    let write = PkiWork::WriteCertificate {
        issuer,
        common_name: pair.info.common_name.clone(),
        names: pair.info.names.clone(),
        certificate: pair.certificate.clone(),
        key: pair.key.clone(),
        owner: node.config.user.clone(),
        group: node.config.group.clone(),
    };
    let write = Part { actions: vec![write.into()], undo: Vec::new() };
    files::keep(&pair.certificate, token).then(files::keep(&pair.key, token)).then(write)
}

/// `files`, and then a wait until the member serves them.
///
/// A running member is not restarted. A stopped one is started, because a power failure between the writes of a
/// certificate and its key leaves a pair that etcd refuses.
pub fn serving(node: &Node, cluster: &ClusterTarget, mut files: Part) -> Lane {
    let unit = &node.config.unit;
    let start = [reset_failed(unit), Run::new(["systemctl", "start", "--no-block", unit]).into()];
    files.actions.extend(start.clone());
    files.undo.extend(start);
    for (peer, setting, url) in
        [(false, "cert-file", &node.member.client_url), (true, "peer-cert-file", &node.member.peer_url)]
    {
        let Some(path) = node.config.path(setting).filter(|_| url.starts_with("https:")) else { continue };
        let condition = Condition::Serves { cluster: cluster.clone(), member: node.member.clone(), peer, path };
        files.actions.push(Effect::Wait { condition, deadline_seconds: SERVE_SECONDS }.into());
    }
    Lane { diagnose: vec![service::journal(unit)], ..Lane::at(node.place(), files) }
}

fn reset_failed(unit: &str) -> Action {
    Run::new(["systemctl", "reset-failed", unit]).also_ok(1).into()
}

/// One member's turn in a rolling change.
pub struct Restart<'a> {
    pub node: &'a Node,
    pub seat: &'a Seat,
    /// The members before the step.
    pub before: &'a ClusterTarget,
    /// The members after the step.
    pub after: &'a ClusterTarget,
    /// The user has confirmed that the restart stops writes.
    pub outage: bool,
    pub token: &'a str,
}

impl Restart<'_> {
    /// Transfers leadership, applies `in_etcd` and `on_host`, and restarts the member.
    ///
    /// The rollback reverts `in_etcd` only after the restart, because etcd may have no quorum until then.
    pub fn step(&self, stage: &str, title: String, in_etcd: Part, on_host: Part) -> Step {
        let (key, unit) = (format!("{stage}_{}", self.node.name()), &self.node.config.unit);
        let (note, untouched) = begun(self.token, stage);
        let prepare = membership::before_restart(self.before, self.seat, self.outage);
        let restart = Run::new(["systemctl", "restart", unit]).within(RESTART_SECONDS);
        let restart = vec![reset_failed(unit), restart.into()];
        let agree = |target: &ClusterTarget| vec![membership::agree(target, &[])];
        // Without a spare voter, a member that did not start leaves no quorum for a leadership transfer.
        let prepare_undo = if self.outage { Vec::new() } else { prepare.clone() };
        let part = Part {
            actions: [prepare, note.actions, in_etcd.actions, on_host.actions, restart.clone(), agree(self.after)]
                .concat(),
            undo: [prepare_undo, on_host.undo, restart, in_etcd.undo, agree(self.before), note.undo].concat(),
        };
        let lane = Lane::at(self.node.place(), part);
        Step::of(
            key,
            title,
            vec![Lane { undo_unless: Some(untouched), diagnose: vec![service::journal(unit)], ..lane }],
        )
    }
}
