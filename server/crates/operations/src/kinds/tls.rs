//! Shared by `enable_tls`, `renew_certificates` and `rotate_ca`: the members' TLS files, and the steps that change
//! them.

mod acceptance;
#[cfg(test)]
pub(super) mod sample;
mod steps;

pub(super) use acceptance::{new_client_check, peer_check};
pub(super) use steps::{Restart, console_step, create_ca, replace_key_pair, write_and_verify_lane};

use crate::error::{CallError, PlanError};
use crate::inspection::Part;
use crate::plan::config::MemberConfig;
use crate::plan::effect::{ClusterTarget, LaneLocation, MemberTarget};
use crate::plan::{Plan, Warning};
use crate::planner::Planner;
use crate::shared::certificates::{TlsFiles, TlsSide, TrustedCaFile};
use crate::shared::membership::{self, ClusterMember, PlanningContext};
use crate::shared::provision::login;
use futures::future::join_all;
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::pki::{CaSlot, CertificateInfo, ClusterPki};
use quorate_domain::{ClusterId, Timestamp};
use serde::Serialize;

const PARTS: &[Part] = &[Part::Config, Part::Tls];

pub(super) struct Node {
    pub member: MemberTarget,
    pub host: HostSummary,
    pub config: MemberConfig,
    pub files: TlsFiles,
}

impl Node {
    pub fn name(&self) -> &str {
        &self.member.name
    }

    pub fn location(&self) -> LaneLocation {
        LaneLocation::for_host(&self.host)
    }

    /// The file of the CAs that the member accepts on `side`.
    pub fn trusted_ca_file(&self, side: TlsSide) -> Option<&TrustedCaFile> {
        self.files.trust.iter().find(|file| file.sides.contains(&side))
    }

    /// A trust file in which all CAs have expired.
    pub fn expired_ca_file(&self, now: Timestamp) -> Option<&TrustedCaFile> {
        self.files.trust.iter().find(|file| file.cas.iter().all(|ca| has_expired(ca, now)))
    }

    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.files.pairs.iter().any(|pair| has_expired(&pair.info, now)) || self.expired_ca_file(now).is_some()
    }
}

fn has_expired(certificate: &CertificateInfo, now: Timestamp) -> bool {
    certificate.not_after < now
}

pub(super) struct TlsInspection {
    pub context: PlanningContext,
    /// The members whose files were read, with the leader last.
    pub nodes: Vec<Node>,
    /// The name of each member whose files could not be read, and the reason.
    pub unreadable: Vec<(String, String)>,
    pub pki: ClusterPki,
    pub now: Timestamp,
}

#[quorate_macros::boxed_futures]
impl TlsInspection {
    /// Reads the hosts over SSH. If etcd does not respond, the members are taken from the inventory.
    pub async fn inspect(planner: &Planner, id: &ClusterId) -> Result<Self, PlanError> {
        let context =
            PlanningContext::inspect_parts(planner, membership::load_record(planner, id).await?, PARTS).await?;
        let pki = planner.secrets.pki(id).await.map_err(|reason| PlanError::field("cluster", reason))?;
        let mut unreadable = Vec::new();
        let mut records =
            if context.observation.is_ok() { context.records_without(&[]) } else { context.record.members.clone() };
        for member in context.members.iter().filter(|member| member.record.is_none()) {
            unreadable.push((member.name(), "its host is not registered".to_owned()));
        }
        let restart_order: Vec<String> = context.leader_last(|_| true).into_iter().map(ClusterMember::name).collect();
        records.sort_by_key(|record| restart_order.iter().position(|name| *name == record.name));
        let results = join_all(records.iter().map(|record| read_node(planner, &context, record))).await;
        let mut nodes = Vec::new();
        for (record, node) in records.into_iter().zip(results) {
            match node {
                Ok(node) => nodes.push(node),
                Err(reason) => unreadable.push((record.name, reason.to_string())),
            }
        }
        Ok(Self { context, nodes, unreadable, pki, now: planner.environment.now() })
    }

    /// The node's entry in the confirmed member list; `None` if the cluster could not be observed.
    pub fn cluster_member(&self, node: &Node) -> Option<&ClusterMember> {
        self.context.members.iter().find(|member| member.name() == node.name())
    }

    pub fn target(&self) -> ClusterTarget {
        if self.context.observation.is_ok() { self.context.target() } else { ClusterTarget::from(&self.context.record) }
    }

    /// Whether etcd is unreachable and a certificate of the console or of a member has expired.
    pub fn is_locked_out(&self) -> bool {
        let console = self.pki.console.as_ref().is_some_and(|certificate| has_expired(certificate, self.now));
        self.context.observation.is_err() && (console || self.nodes.iter().any(|node| node.has_expired(self.now)))
    }

    /// Whether a member's certificate has expired or is not yet valid.
    pub fn has_invalid_member_certificate(&self) -> bool {
        self.nodes.iter().flat_map(|node| &node.files.pairs).any(|pair| !pair.info.is_valid_at(self.now))
    }

    /// Like [`Self::has_invalid_member_certificate`], but includes the console's certificate.
    pub fn has_invalid_certificate(&self) -> bool {
        self.has_invalid_member_certificate() || self.pki.console.iter().any(|info| !info.is_valid_at(self.now))
    }

    /// A plan without steps that locks the members' hosts.
    pub fn plan(&self, kind: OperationKind, action: &str, params: &impl Serialize) -> Result<Plan, PlanError> {
        let mut plan =
            super::base_plan(kind, &self.context, format!("{}: {action}", self.context.record.name), params)?;
        plan.hosts = self.nodes.iter().map(|node| node.host.id.clone()).collect();
        if self.context.observation.is_err() {
            plan.logins = self.nodes.iter().map(|node| login(&node.host)).collect();
        }
        let issuer = self.pki.ca(if kind == OperationKind::RotateCa { CaSlot::Next } else { CaSlot::Current });
        plan.warnings.extend(issuer.and_then(|ca| quorate_pki::strict_client_warning(&ca.pem)).map(Warning::Risk));
        // A renewal also replaces certificates that a fast clock has dated in the future.
        let repairs_dates = kind == OperationKind::RenewCertificates && self.has_invalid_certificate();
        if self.is_locked_out() || repairs_dates && self.context.observation.is_err() {
            let state = if self.is_locked_out() { "have expired" } else { "are not yet valid" };
            plan.checks = vec![locked_out_check(state)];
        }
        Ok(plan)
    }

    pub fn unreadable_member_checks(&self, verdict: Verdict, advice: &str) -> Vec<Check> {
        self.unreadable
            .iter()
            .map(|(name, reason)| Check::new(CheckKind::Contact, name, verdict, reason, advice))
            .collect()
    }

    /// Checks that every member is healthy and can be restarted. A member that misses a rolling TLS change could not
    /// rejoin.
    pub fn rolling_restart_checks(&self) -> Vec<Check> {
        let check = |member: &ClusterMember| {
            if member.state.healthy {
                return membership::restart_check(&self.context, member);
            }
            let advice = "Bring the member back online or remove it first";
            Check::new(CheckKind::Healthy, member.name(), Verdict::Fail, "the member is not healthy", advice)
        };
        self.context.members.iter().map(check).collect()
    }

    /// A failed check if `slot` holds a CA that is not valid now.
    pub fn ca_check(&self, slot: CaSlot) -> Option<Check> {
        let error = quorate_pki::check_dates(&self.pki.ca(slot)?.pem, self.now).err()?;
        let message = format!("the {} CA {error}", slot.as_str());
        Some(Check::new(CheckKind::Ca, "", Verdict::Fail, message, "Import a valid CA on the Security tab"))
    }

    /// Whether a restart stops writes.
    pub fn restart_stops_writes(&self) -> bool {
        membership::restart_is_an_outage(&self.context, 0)
    }
}

/// Replaces the checks that need etcd, if certificates in this `state` are why etcd does not respond.
pub(super) fn locked_out_check(state: &str) -> Check {
    let message = format!("etcd does not respond, and certificates {state}");
    let advice = "The console uses SSH and the members in its inventory";
    Check::new(CheckKind::MembersConfirmed, "", Verdict::Warn, message, advice)
}

async fn read_node(
    planner: &Planner,
    context: &PlanningContext,
    record: &ClusterMemberRecord,
) -> Result<Node, CallError> {
    let host = planner.host_of(record).await?.ok_or("its host is not registered")?;
    record.layout.check_controllable()?;
    let inspection = match context.members.iter().find(|member| member.name() == record.name) {
        Some(member) => &member.inspection,
        None => &planner.inspect(Some(host.clone()), &record.layout, PARTS).await,
    };
    Ok(Node {
        member: MemberTarget::from(record),
        host,
        config: inspection.config.clone()?,
        files: inspection.tls.clone()?,
    })
}
