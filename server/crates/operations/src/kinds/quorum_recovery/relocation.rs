//! Moves members to new URLs during a quorum recovery, because their hosts have new addresses. Changes no host.

use super::{MemberDisposition, SurvivorReport, disposition};
use crate::error::{CallError, PlanError};
use crate::kinds::update_member_urls::certificate::{AddressChange, reissue_actions};
use crate::plan::config::MemberConfig;
use crate::plan::steps::ReversibleActions;
use crate::planner::Planner;
use crate::shared::certificates::{TlsFiles, TlsSide};
use crate::shared::restoring::inspect::MemberHost;
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord};
use quorate_domain::names::split_url;
use quorate_domain::operations::membership::MemberUrls;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::operations::restore::RescueParams;
use std::collections::BTreeMap;

/// The changes for new addresses. The maps are keyed by member name, and are empty if no address changes.
#[derive(Default)]
pub(super) struct Relocation {
    pub configs: BTreeMap<String, MemberConfig>,
    pub certificates: BTreeMap<String, ReversibleActions>,
    pub checks: Vec<Check>,
}

/// Completes `params.urls`, and gives the members in `report.member_hosts` their new URLs.
pub(super) fn relocate(
    record: &ClusterRecord,
    params: &mut RescueParams,
    report: &mut SurvivorReport,
) -> Result<Relocation, PlanError> {
    let (mut relocation, mut requests) = (Relocation::default(), std::mem::take(&mut params.urls));
    let mut used_urls: Vec<String> = Vec::new();
    for member in &record.members {
        let MemberDisposition::Included(member_host, inspection) = disposition(report, member) else { continue };
        let (name, config, old) = (&member.name, inspection.open_config(), urls_of(member));
        let network = report.networks.get(&member_host.host.id).cloned().unwrap_or_default();
        let requested = requests.iter().position(|urls| urls.member == *name).map(|index| requests.remove(index));
        let failed_check = |reason: String| {
            let advice = "Set the host's SSH target to the address that etcd must use, or enter the member's URLs \
                 under Member URLs (`urls`)";
            Check::new(CheckKind::Address, name, Verdict::Fail, reason, advice)
        };
        let new = match network.propose_urls(&old, requested.as_ref(), config.settings()) {
            Ok(new) => new,
            Err(reason) => {
                relocation.checks.push(failed_check(reason));
                params.urls.extend(requested);
                continue;
            }
        };
        new.validate(&old).map_err(|reason| PlanError::field("urls", format!("{name}: {reason}")))?;
        used_urls.extend([new.peer_url.clone(), new.client_url.clone()]);
        match network.changed_settings(&old, &new, config.settings()).and_then(|changes| config.with(&changes)) {
            Ok(changed) if new == old && changed == *config => {}
            Ok(changed) => {
                let message =
                    format!("moves to new addresses: peer URL {}, client URL {}", new.peer_url, new.client_url);
                let advice = "Make sure that firewalls and DNS let the other members and the clients reach these URLs";
                relocation.checks.push(Check::new(CheckKind::Address, name, Verdict::Warn, message, advice));
                relocation.configs.insert(name.clone(), changed);
            }
            Err(reason) => relocation.checks.push(failed_check(reason)),
        }
        if new != old || requested.is_some() {
            params.urls.push(new);
        }
    }
    if let Some(urls) = requests.first() {
        let message = format!("{} is listed twice, or is not a member that takes part in the recovery", urls.member);
        return Err(PlanError::field("urls", message));
    }
    let mut new_urls = params.urls.iter().flat_map(|urls| [&urls.peer_url, &urls.client_url]);
    if let Some(url) = new_urls.find(|url| used_urls.iter().filter(|other| other == url).count() > 1) {
        return Err(PlanError::field("urls", format!("{url} is used twice. Each URL must be unique")));
    }
    for MemberHost { member, .. } in &mut report.member_hosts {
        let urls = params.urls.iter().find(|urls| urls.member == member.name);
        if let Some(urls) = urls.filter(|_| relocation.configs.contains_key(&member.name)) {
            member.peer_url.clone_from(&urls.peer_url);
            member.client_url.clone_from(&urls.client_url);
        }
    }
    Ok(relocation)
}

fn urls_of(member: &ClusterMemberRecord) -> MemberUrls {
    MemberUrls { member: member.name.clone(), peer_url: member.peer_url.clone(), client_url: member.client_url.clone() }
}

#[quorate_macros::boxed_futures]
impl Relocation {
    /// Plans a replacement for each certificate that is not valid for its member's new URLs.
    pub async fn plan_certificates(&mut self, planner: &Planner, params: &RescueParams, report: &SurvivorReport) {
        for member_host in &report.member_hosts {
            let name = &member_host.member.name;
            let Some(config) = self.configs.get(name) else { continue };
            match plan_certificate_reissue(planner, params, member_host, config).await {
                Ok(work) if work.actions.is_empty() => {}
                Ok(work) => {
                    self.certificates.insert(name.clone(), work);
                }
                Err(check) => self.checks.push(check),
            }
        }
    }
}

async fn plan_certificate_reissue(
    planner: &Planner,
    params: &RescueParams,
    member_host: &MemberHost,
    config: &MemberConfig,
) -> Result<ReversibleActions, Check> {
    let MemberHost { member, host, .. } = member_host;
    let mut address_changes = Vec::new();
    for (side, url) in [(TlsSide::Peer, &member.peer_url), (TlsSide::Client, &member.client_url)] {
        if let Ok((to, _)) = split_url(url)
            && url.starts_with("https:")
        {
            // The member is stopped first, so an uploaded certificate need not cover the old address.
            address_changes.push(AddressChange { side, from: to.clone(), to });
        }
    }
    if address_changes.is_empty() {
        return Ok(ReversibleActions::default());
    }
    let failed_check = |error: CallError| {
        Check::new(
            CheckKind::Certificate,
            &member.name,
            Verdict::Fail,
            error.to_string(),
            "Fix this problem, then plan again",
        )
    };
    let connection = planner.connect(&host.id, &host.name).await.map_err(|error| failed_check(error.into()))?;
    let files = TlsFiles::read(&connection, config).await.map_err(failed_check)?;
    let pki = planner.secrets.pki(&params.cluster).await.map_err(failed_check)?;
    reissue_actions(&member.name, config, &files, &address_changes, &pki, (planner.environment.now(), &params.token))
}
