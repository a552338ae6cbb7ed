//! Checks that a new member can share its host with members of other clusters. Their files are never written.

use super::copy::LISTENER_SETTINGS;
use super::{JoinPlan, NewMember};
use crate::error::CallError;
use crate::inspection::service;
use crate::plan::config::{ConfigFile, MemberConfig};
use crate::planner::Planner;
use crate::shared::certificates::TlsFiles;
use crate::shared::membership::PlanningContext;
use quorate_domain::ClusterId;
use quorate_domain::backups::snapshots::SurvivorState;
use quorate_domain::clusters::{ClusterMemberRecord, Layout};
use quorate_domain::hosts::{EtcdFacts, HostSummary};
use quorate_domain::names::split_url;
use quorate_domain::operations::install::{BinarySource, InstallParams};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_remote::Host;
use std::collections::BTreeSet;
use std::path::Path;

/// A member of another cluster on the host of a new member.
struct Neighbor {
    record: ClusterMemberRecord,
    config: MemberConfig,
}

impl Neighbor {
    /// The unit, data directory, ports and files that `new` would take from this member. The host inspection cannot
    /// find all of them, because this member may be stopped.
    fn conflicts(&self, new: &NewMember) -> Vec<String> {
        let mut conflicts = Vec::new();
        if self.record.layout.unit == new.record.layout.unit {
            conflicts.push(format!("the unit {}", new.record.layout.unit));
        }
        if Path::new(&self.record.data_dir) == Path::new(&new.record.data_dir) {
            conflicts.push(format!("the data directory {}", new.record.data_dir));
        }
        let (used, needed) = (ports(&self.record, &self.config), ports(&new.record, &new.config));
        conflicts.extend(used.intersection(&needed).map(|port| format!("port {port}")));
        for file in &new.files {
            let is_changed =
                |own: &ConfigFile| (own.path == file.path || own.loaded_as == file.path) && own.text != file.text;
            if self.config.files().iter().any(is_changed) {
                conflicts.push(file.path.clone());
            }
        }
        conflicts
    }

    fn check(&self, host: &str, new: &NewMember) -> Check {
        let (name, conflicts) = (&self.record.name, self.conflicts(new));
        let (verdict, message) = if conflicts.is_empty() {
            (Verdict::Pass, format!("{name} of another cluster has its own unit, ports and data directory"))
        } else {
            (Verdict::Fail, format!("{name} of another cluster already uses {}", conflicts.join(", ")))
        };
        let advice = "A new member copies the unit, ports and paths of its cluster's members. Select another host";
        Check::new(CheckKind::SharedHost, host, verdict, message, advice)
    }
}

fn ports(record: &ClusterMemberRecord, config: &MemberConfig) -> BTreeSet<u16> {
    let listeners = LISTENER_SETTINGS.into_iter().filter_map(|name| config.get(name)).flat_map(|urls| urls.split(','));
    let urls = listeners.chain([record.client_url.as_str(), record.peer_url.as_str()]).map(str::trim);
    urls.filter(|url| url.starts_with("http")).filter_map(|url| Some(split_url(url).ok()?.1)).collect()
}

/// A failed check if the installation could replace the binary of another cluster's member, or restart that member.
fn shared_binary_check(host: &str, installed: &EtcdFacts, params: &InstallParams) -> Option<Check> {
    let has_etcd = installed.binaries.iter().any(|(name, _)| name == "etcd");
    let (message, advice) = if params.source == BinarySource::Package {
        ("installing the package could restart another cluster's member".to_owned(), "Select another source")
    } else if has_etcd && installed.binary_version != Some(params.version()) {
        let message = format!("etcd {} would replace a binary that another cluster's member may use", params.version());
        (message, "Upgrade the clusters to the same version first, or select another host")
    } else {
        return None;
    };
    Some(Check::new(CheckKind::SharedBinary, host, Verdict::Fail, message, advice))
}

/// Whether the inventory has a member of a cluster other than `own` on `host`.
pub(super) fn has_neighbors(host: &HostSummary, own: &ClusterId) -> bool {
    host.clusters.iter().any(|cluster| cluster != own)
}

/// Whether a member's unit is gone, as on a reinstalled host. Such a member has no files to reuse or to protect.
pub(super) async fn is_uninstalled(connection: Option<&Host>, layout: &Layout) -> bool {
    let Some(connection) = connection.filter(|_| !layout.is_containerized()) else { return false };
    service::status(connection, layout).await.is_ok_and(|status| status.presence == SurvivorState::Absent)
}

/// Reads the members of clusters other than `own` on `host`, and their TLS files.
async fn read(
    planner: &Planner,
    own: &ClusterId,
    host: &HostSummary,
    connection: &Host,
) -> Result<(Vec<Neighbor>, TlsFiles), CallError> {
    let (mut neighbors, mut tls) = (Vec::new(), TlsFiles::default());
    for id in &host.clusters {
        if id == own {
            continue;
        }
        let members = planner.clusters.cluster(id).await?.map(|cluster| cluster.members).unwrap_or_default();
        let record = members.into_iter().find(|member| member.host.as_ref() == Some(&host.id));
        let Some(record) = record else { continue };
        if is_uninstalled(Some(connection), &record.layout).await {
            continue;
        }
        let config = MemberConfig::read_layout(connection, &record.layout).await?;
        let files = TlsFiles::read(connection, &config).await?;
        tls.pairs.extend(files.pairs);
        tls.trust.extend(files.trust);
        neighbors.push(Neighbor { record, config });
    }
    Ok((neighbors, tls))
}

impl JoinPlan {
    /// Checks each new member against the other clusters' members on its host, and adjusts the inspection so that the
    /// host checks do not fail merely because those members exist.
    pub(super) async fn inspect_neighbors(&mut self, planner: &Planner, context: &PlanningContext) {
        let own = &context.record.id;
        for ((host, inspected), new) in self.hosts.iter_mut().zip(&mut self.inspection.hosts).zip(&mut self.new_members)
        {
            let has_own_member = context
                .remaining(&self.leaving_ids)
                .any(|member| member.host.as_ref().is_some_and(|member_host| member_host.id == host.id));
            if has_own_member || !has_neighbors(host, own) {
                continue;
            }
            host.cluster = None;
            inspected.assume_shared();
            // Another check reports an unreachable host.
            let (Some(connection), Ok(facts)) = (&inspected.connection, &inspected.facts) else { continue };
            self.checks.extend(shared_binary_check(&host.name, &facts.etcd, &self.params));
            match read(planner, own, host, connection).await {
                Ok((neighbors, tls)) => {
                    self.checks.extend(neighbors.iter().map(|neighbor| neighbor.check(&host.name, new)));
                    new.shared_tls = tls;
                }
                Err(error) => {
                    let message = format!("cannot read the configuration of another cluster's member: {error}");
                    let advice = "Repair that member first, or select another host";
                    self.checks.push(Check::new(CheckKind::SharedHost, &host.name, Verdict::Fail, message, advice));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::membership::join::tests::join_plan;
    use crate::shared::membership::sample;
    use quorate_domain::etcd::conf::CONF_PATH;
    use quorate_domain::etcd::version::Version;

    #[test]
    fn new_member_cannot_share_a_unit_data_dir_port_or_file_with_another_etcd_on_its_host() {
        let mut new = join_plan(&sample::context(1, &[]), &[4], &[]).new_members.remove(0);
        let mut neighbor = Neighbor { record: new.record.clone(), config: MemberConfig::from_yaml("name: other\n") };
        let conflicts = neighbor.conflicts(&new).join(", ");
        for expected in ["the unit etcd.service", "directory /var/lib/etcd", "port 2379", "port 2380", CONF_PATH] {
            assert!(conflicts.contains(expected), "{expected} is not in {conflicts}");
        }
        assert_eq!(neighbor.check("lab4", &new).verdict, Verdict::Fail);

        new.files.clear();
        let record = &mut neighbor.record;
        (record.layout.unit, record.data_dir) = ("etcd-events.service".into(), "/var/lib/etcd-events".into());
        (record.client_url, record.peer_url) = ("http://10.77.0.14:2383".into(), "http://10.77.0.14:2382".into());
        assert_eq!(neighbor.check("lab4", &new).verdict, Verdict::Pass);
    }

    #[test]
    fn join_never_replaces_the_binary_on_a_host_that_runs_another_etcd() {
        let params = InstallParams { source: BinarySource::Download, ..InstallParams::new("demo", Vec::new()) };
        let installed = |version| EtcdFacts {
            binary_version: Some(version),
            binaries: vec![("etcd".into(), String::new())],
            ..EtcdFacts::default()
        };
        assert_eq!(shared_binary_check("lab4", &EtcdFacts::default(), &params), None);
        assert_eq!(shared_binary_check("lab4", &installed(params.version()), &params), None);
        assert!(shared_binary_check("lab4", &installed(Version::new(3, 4, 23)), &params).is_some());
        let packaged = InstallParams { source: BinarySource::Package, ..params };
        assert!(shared_binary_check("lab4", &EtcdFacts::default(), &packaged).is_some());
    }
}
