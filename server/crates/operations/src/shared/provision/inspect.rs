//! Collects facts about the hosts of new members without changing them. An unreachable host becomes a failed check, not
//! an error. `connectivity` tests the network.

use super::{Blueprint, connectivity};
use crate::error::CallError;
use crate::plan::steps::files::Ownership;
use crate::plan::steps::{current_and_legacy_paths, undo_dir};
use crate::planner::Planner;
use futures::future::join_all;
use quorate_domain::etcd::conf;
use quorate_domain::hosts::{DEFAULT_DATA_DIR, HostFacts, HostSummary};
use quorate_domain::operations::install::{BinarySource, InstallLayout, InstallParams};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::operations::preflight;
use quorate_remote::{Command, Host, facts, packages};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

#[derive(Default)]
pub(crate) struct ProvisionInspection {
    /// The inspected hosts, in the order of the members.
    pub hosts: Vec<InspectedHost>,
    network_checks: Vec<Check>,
}

pub(crate) struct InspectedHost {
    pub connection: Option<Arc<Host>>,
    /// The error says why the host could not be inspected.
    pub facts: Result<HostFacts, CallError>,
    pub blueprint: Blueprint,
    /// The ownership of the blueprint's directories and files that exist on the host.
    pub ownership: BTreeMap<String, Ownership>,
    /// Whether members of other clusters stay on the host.
    pub shared: bool,
}

impl InspectedHost {
    /// Adjusts the inspection for a host on which other clusters' members keep running. Only the new member's unit must
    /// be stopped, and existing directories other than its data directory keep their ownership.
    pub(crate) fn assume_shared(&mut self) {
        self.shared = true;
        for directory in &mut self.blueprint.directories {
            directory.shared = directory.path != self.blueprint.footprint.data_dir;
        }
        if let Ok(facts) = &mut self.facts {
            facts.etcd.running = !matches!(facts.etcd.unit_active.as_deref(), None | Some("inactive" | "failed"));
        }
    }

    /// Adjusts the facts as if the host's etcd were stopped and disabled, and its data moved aside if `data_moved`.
    pub(crate) fn assume_retired(&mut self, ports: [u16; 2], data_moved: bool) {
        if let Ok(facts) = &mut self.facts {
            facts.ports_in_use.retain(|p| !ports.contains(&p.port));
            let etcd = &mut facts.etcd;
            (etcd.running, etcd.unit_enabled) = (false, false);
            etcd.data_dir_has_member &= !data_moved;
        }
    }
}

/// The default address for peer traffic: the SSH address if it is an IP address of the host, otherwise the host's first
/// IP address.
pub(crate) fn default_peer_address(host: &HostSummary, facts: Option<&HostFacts>) -> String {
    let addresses = facts.map(|f| f.addresses.as_slice()).unwrap_or_default();
    addresses.first().filter(|_| !addresses.contains(&host.address)).unwrap_or(&host.address).clone()
}

/// Inspects all hosts in parallel, each for its blueprint, unless the caller has just gathered its facts for that blueprint. Then tests the peer port of each pair, and the client ports.
pub(crate) async fn inspect_hosts(
    planner: &Planner,
    params: &InstallParams,
    hosts: &[HostSummary],
    blueprints: Vec<(Blueprint, Option<HostFacts>)>,
) -> ProvisionInspection {
    let inspections = hosts
        .iter()
        .zip(blueprints)
        .map(|(host, (blueprint, known))| inspect_host(planner, params, host, blueprint, known));
    let inspected = join_all(inspections).await;
    let members = inspected.iter().zip(hosts).zip(&params.members);
    let endpoints = members.map(|((inspected, host), member)| connectivity::PeerEndpoint {
        name: &host.name,
        connection: inspected.connection.as_ref(),
        address: match member.address.as_str() {
            "" => default_peer_address(host, inspected.facts.as_ref().ok()),
            chosen => chosen.to_owned(),
        },
    });
    let endpoints: Vec<connectivity::PeerEndpoint<'_>> = endpoints.collect();
    let network_checks = connectivity::probe(params, &endpoints).await;
    ProvisionInspection { hosts: inspected, network_checks }
}

async fn inspect_host(
    planner: &Planner,
    params: &InstallParams,
    host: &HostSummary,
    blueprint: Blueprint,
    known: Option<HostFacts>,
) -> InspectedHost {
    match try_inspect_host(planner, params, host, &blueprint, known).await {
        Ok((connection, facts, ownership)) => {
            InspectedHost { connection: Some(connection), facts: Ok(facts), blueprint, ownership, shared: false }
        }
        Err(reason) => {
            InspectedHost { connection: None, facts: Err(reason), blueprint, ownership: BTreeMap::new(), shared: false }
        }
    }
}

/// Gathers the facts of `host` for a member with the layout `footprint`. Includes the host's etcd packages if etcd is
/// installed from a package.
pub(crate) async fn gather(
    planner: &Planner,
    params: &InstallParams,
    host: &HostSummary,
    footprint: &InstallLayout,
) -> Result<(Arc<Host>, HostFacts), CallError> {
    let target = planner.hosts.target(&host.id).await?;
    let connection = planner.pool.host(&target).await?;
    let ports = [params.client_port, params.peer_port];
    let gathered = facts::gather_for_layout(&connection, footprint, &ports, planner.environment.now()).await;
    let mut facts = gathered?;
    // Reuse the disk benchmark from the last host check; measuring again could change the verdict between review and
    // start.
    facts.disk = host.facts.as_ref().and_then(|f| f.disk.clone());
    if params.source == BinarySource::Package {
        facts.packages = packages::inspect(&connection).await?;
    }
    Ok((connection, facts))
}

type HostDetails = (Arc<Host>, HostFacts, BTreeMap<String, Ownership>);

async fn try_inspect_host(
    planner: &Planner,
    params: &InstallParams,
    host: &HostSummary,
    blueprint: &Blueprint,
    known: Option<HostFacts>,
) -> Result<HostDetails, CallError> {
    let (connection, facts) = match known {
        Some(facts) => (planner.connect(&host.id, &host.name).await?, facts),
        None => gather(planner, params, host, &blueprint.footprint).await?,
    };
    let drop_in_dir = conf::DROP_IN_PATH.rsplit_once('/').map_or("/", |(dir, _)| dir);
    let mut paths = vec![drop_in_dir.to_owned(), DEFAULT_DATA_DIR.to_owned()];
    paths.extend(blueprint.directories.iter().map(|directory| directory.path.clone()));
    paths.extend(blueprint.files.iter().cloned());
    // An empty token is generated later, so it cannot be in use yet.
    if !params.token.is_empty() {
        paths.extend(current_and_legacy_paths(&undo_dir(&params.token)));
    }
    let ownership = ownership(&connection, paths).await?;
    Ok((connection, facts, ownership))
}

pub(crate) async fn ownership(host: &Host, paths: Vec<String>) -> Result<BTreeMap<String, Ownership>, CallError> {
    let stat = Command::new(["stat", "--dereference", "--format", "%n|%U|%G|%a|%u|%g", "--"]).args(paths);
    let output = host.run(stat.root().deadline(Duration::from_secs(10))).await?;
    Ok(parse_stat(&output.text()))
}

fn parse_stat(text: &str) -> BTreeMap<String, Ownership> {
    text.lines()
        .filter_map(|line| {
            let mut parts = line.split('|');
            let (path, owner, group) = (parts.next()?, parts.next()?, parts.next()?);
            let mode = u32::from_str_radix(parts.next()?, 8).ok()?;
            // stat prints `UNKNOWN` for a deleted user or group, so the rollback uses the numeric ID.
            let name_or_id = |name, number| if name == "UNKNOWN" { number } else { name };
            let (owner, group) = (name_or_id(owner, parts.next()?), name_or_id(group, parts.next()?));
            Some((path.to_owned(), Ownership::new(owner, group, mode)))
        })
        .collect()
}

impl ProvisionInspection {
    /// An inspection with these facts and no network checks.
    #[cfg(test)]
    pub(crate) fn from_facts(facts: Vec<HostFacts>) -> Self {
        let inspected = |facts| InspectedHost {
            connection: None,
            facts: Ok(facts),
            blueprint: Blueprint::standard(DEFAULT_DATA_DIR),
            ownership: BTreeMap::new(),
            shared: false,
        };
        Self { hosts: facts.into_iter().map(inspected).collect(), network_checks: Vec::new() }
    }

    pub(crate) fn checks(&self, params: &InstallParams, hosts: &[HostSummary]) -> Vec<Check> {
        let mut checks = Vec::new();
        for ((inspected, host), member) in self.hosts.iter().zip(hosts).zip(&params.members) {
            if current_and_legacy_paths(&undo_dir(&params.token))
                .iter()
                .any(|dir| inspected.ownership.contains_key(dir))
            {
                checks.push(Check {
                    name: CheckKind::TokenUsed.name().into(),
                    subject: host.name.clone(),
                    verdict: Verdict::Fail,
                    message: format!("an earlier operation already used token {} on this host", params.token),
                    advice: "Enter another token, or omit it to generate a new one".into(),
                });
            }
            match &inspected.facts {
                Ok(facts) => checks.extend(preflight::install_checks(
                    host,
                    facts,
                    params,
                    &member.address,
                    &inspected.blueprint.footprint,
                )),
                Err(reason) => checks.push(Check {
                    name: CheckKind::Contact.name().into(),
                    subject: host.name.clone(),
                    verdict: Verdict::Fail,
                    message: reason.to_string(),
                    advice: "Fix the connection on the host's page, then review the plan again".into(),
                }),
            }
        }
        checks.extend(self.network_checks.iter().cloned());
        checks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_ownership_from_stat_output() {
        let parsed =
            parse_stat("/var/lib/etcd|etcd|etcd|700|990|990\n/x|UNKNOWN|root|755|990|0\nstat: cannot stat '/y'\n");
        assert_eq!(parsed.get("/var/lib/etcd"), Some(&Ownership::new("etcd", "etcd", 0o700)));
        assert_eq!(parsed.get("/x"), Some(&Ownership::new("990", "root", 0o755)));
        assert_eq!(parsed.len(), 2);
    }
}
