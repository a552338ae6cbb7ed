//! Inspects the members of a cluster without quorum: whether etcd runs, the state of their data, and which etcd release
//! can open it. Read-only, and needs no quorum.

use super::voters;
use crate::error::{CallError, PlanError};
use crate::inspection::service::{self, LOG_LINES, log_lines};
use crate::inspection::survivor::DataDirState;
use crate::inspection::{Directories, Inspection, Part};
use crate::plan::effect::{ClusterTarget, MemberTarget};
use crate::plan::steps::binaries::Release;
use crate::planner::Planner;
use crate::planner::quorum_probe::PLAN_SILENCE;
use crate::shared::membership::{self, host_of};
use crate::shared::restoring;
use crate::shared::restoring::inspect::{MemberHost, inspect_for_restore};
use futures::future::join_all;
use quorate_domain::backups::good_data::GoodData;
use quorate_domain::backups::snapshots::{
    MembershipDifference, RecoveryOption, RecoverySource, Snapshot, Survivor, SurvivorState, SurvivorSummary, WalState,
};
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord};
use quorate_domain::etcd::version::{Arch, Version};
use quorate_domain::hosts::HostSummary;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{ClusterId, HostId, SnapshotId, Timestamp};
use quorate_remote::{Command, Host, JournalStart, releases, strip_host_prefix};
use quorate_rules::backups::good_data::Catalog;
use quorate_rules::backups::snapshots::{rank_survivors, recovery_options, restart_advice};
use quorate_rules::monitoring::diagnosis::{fatal_line, reports_damaged_database};
use quorate_rules::operations::relocation::HostNetwork;
use quorate_store::StoreError;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(15);

/// Succeeds if a process listens on the TCP port `$1`, which is four hex digits.
const PORT_IN_USE_SCRIPT: &str = r#"cat /proc/net/tcp* | grep -qE ":$1 0+:0000 0A ""#;

/// The state of a cluster that has lost quorum.
pub(super) struct SurvivorReport {
    pub cluster: ClusterId,
    pub member_hosts: Vec<MemberHost>,
    /// All members, the most up to date first.
    pub survivors: Vec<Survivor>,
    pub networks: BTreeMap<HostId, HostNetwork>,
    /// The hosts where an unfinished operation blocks the unit from starting, whether or not etcd is running.
    pub blocked: BTreeSet<HostId>,
    /// The response of each host that the user declared powered off or isolated, but that responds.
    pub signs_of_life: BTreeMap<HostId, String>,
    /// A majority responds, so no recovery is needed.
    pub has_quorum: bool,
    /// The members that each run a cluster of their own.
    pub standalone: Vec<String>,
    /// How etcd's member list differs from the inventory.
    pub membership: MembershipDifference,
    /// Usable snapshots, in the order in which they are offered.
    pub snapshots: Vec<Snapshot>,
    pub catalog: Catalog,
    /// The cluster's revision samples, oldest first.
    pub marks: Vec<(Timestamp, JsonU64)>,
    pub now: Timestamp,
}

impl SurvivorReport {
    /// How to restore quorum without a recovery. A member whose host lost its peer address cannot rejoin.
    pub fn restart_advice(&self, excluded: &[HostId]) -> Option<String> {
        // A restart does not open the members that an unfinished restore has closed to clients.
        let mut inspections = self.member_hosts.iter().filter_map(|member_host| member_host.inspection.as_ref().ok());
        if inspections.any(|inspection| inspection.config_before_loopback.is_some()) {
            return None;
        }
        let mut survivors = self.survivors.clone();
        for MemberHost { member, host, inspection } in &self.member_hosts {
            if let (Some(network), Ok(inspection)) = (self.networks.get(&host.id), inspection)
                && network.is_member_isolated(&member.peer_url, inspection.open_config().settings())
                && let Some(survivor) = survivors.iter_mut().find(|survivor| survivor.member == member.name)
            {
                survivor.state = SurvivorState::Failed;
            }
        }
        for survivor in survivors.iter_mut().filter(|survivor| self.standalone.contains(&survivor.member)) {
            survivor.state = SurvivorState::Failed;
        }
        restart_advice(&survivors, &self.membership, excluded)
    }

    /// All recovery options, the usable ones first. `extra_snapshot` is included even if it belongs to another cluster.
    pub fn options(&self, extra_snapshot: Option<&Snapshot>) -> Vec<RecoveryOption> {
        let is_new = |extra_snapshot: &&Snapshot| self.snapshots.iter().all(|known| known.id != extra_snapshot.id);
        let snapshots: Vec<Snapshot> =
            extra_snapshot.filter(is_new).into_iter().chain(&self.snapshots).cloned().collect();
        let good = self.good_data(&self.catalog);
        let mut options = recovery_options(&self.cluster, &self.survivors, &good, &snapshots, &self.marks, self.now);
        for option in options.iter_mut().filter(|option| option.refused.is_empty()) {
            let RecoverySource::Snapshot { snapshot: id } = &option.source else { continue };
            let snapshot = snapshots.iter().find(|snapshot| snapshot.id == *id);
            option.refused = snapshot.and_then(|snapshot| self.version_problem(snapshot)).unwrap_or_default();
        }
        options.sort_by_key(|option| !option.refused.is_empty());
        options
    }

    /// The good data. A source that the installed etcd cannot open has that problem.
    pub fn good_data(&self, catalog: &Catalog) -> GoodData {
        let mut good = catalog.good_data();
        for source in good.sources.iter_mut().filter(|source| source.problem.is_none()) {
            source.problem = self.version_problem(&source.snapshot);
        }
        good
    }

    fn version_problem(&self, snapshot: &Snapshot) -> Option<String> {
        let inspections = self.member_hosts.iter().filter_map(|member_host| member_host.inspection.as_ref().ok());
        inspections
            .filter_map(|found| found.etcd_version)
            .find_map(|etcd| restoring::snapshot_too_new_message(snapshot, etcd))
    }
}

/// The survivors and recovery options that the user sees before planning. `extra_snapshot` is offered even if it
/// belongs to another cluster.
pub async fn survivors(
    planner: &Planner,
    id: &ClusterId,
    extra_snapshot: Option<&SnapshotId>,
) -> Result<SurvivorSummary, PlanError> {
    let record = membership::load_record(planner, id).await?;
    let extra_snapshot = match extra_snapshot {
        Some(extra_snapshot) => Some(restoring::load_snapshot(planner, extra_snapshot).await?),
        None => None,
    };
    let report = inspect_survivors(planner, &record, "", &[]).await?;
    let options = report.options(extra_snapshot.as_ref());
    let quorum_advice = match report.has_quorum {
        true => Some("The cluster has quorum, so no recovery is needed".to_owned()),
        false => report.restart_advice(&[]),
    };
    Ok(SurvivorSummary {
        cluster: record.id,
        members: report.survivors,
        restart_advice: quorum_advice,
        membership: report.membership,
        options,
    })
}

/// Inspects the cluster and all of its hosts. `declared_off_hosts` lists the hosts that the user declared powered off
/// or isolated.
pub(super) async fn inspect_survivors(
    planner: &Planner,
    record: &ClusterRecord,
    token: &str,
    declared_off_hosts: &[HostId],
) -> Result<SurvivorReport, PlanError> {
    let target = ClusterTarget::from(record);
    let hosts = hosts_of_members(planner, record).await?;
    let is_declared_off = |host: &&HostSummary| declared_off_hosts.contains(&host.id);
    let members = || record.members.iter().zip(&hosts);
    let powered_off_names: Vec<String> = members()
        .filter_map(|(member, host)| host.as_ref().filter(is_declared_off).map(|_| member.name.clone()))
        .collect();
    // The quorum probe and the connections to lost hosts usually wait until their timeouts, so run the probe and all
    // host inspections concurrently.
    let inspections = join_all(members().map(|(member, host)| {
        let is_declared_off = powered_off_names.contains(&member.name);
        async move {
            let target = MemberTarget { host: host.as_ref().map(|host| host.id.clone()), ..member.into() };
            let sign = if is_declared_off { Box::pin(planner.sign_of_life(&target, PLAN_SILENCE)).await } else { None };
            let inspection =
                inspect_member(planner, member, host.as_ref(), token, is_declared_off && sign.is_none()).await;
            (target.host.zip(sign), inspection)
        }
    }));
    let (probe, inspections) =
        tokio::join!(planner.probe_quorum(&target, &powered_off_names, PLAN_SILENCE), inspections);
    let (mut survivors, mut blocked) = (Vec::new(), BTreeSet::new());
    let (mut member_hosts, mut networks) = (Vec::new(), BTreeMap::new());
    let mut signs_of_life = BTreeMap::new();
    for (sign, (survivor, inspected)) in inspections {
        signs_of_life.extend(sign);
        survivors.push(survivor);
        let Some((member_host, inspection)) = inspected else { continue };
        if let (Ok(status), Ok(addresses), host) = (inspection.service, inspection.addresses, &member_host.host) {
            blocked.extend(status.blocked.then(|| host.id.clone()));
            networks.insert(host.id.clone(), HostNetwork { addresses, ssh: host.address.parse().ok() });
        }
        member_hosts.push(member_host);
    }
    rank_survivors(&mut survivors);
    let mut original_members = survivors.clone();
    original_members.retain(|survivor| !probe.standalone.contains(&survivor.member));
    let membership = voters::difference(planner, record, probe.members, &original_members, &member_hosts).await;
    Ok(SurvivorReport {
        cluster: record.id.clone(),
        member_hosts,
        survivors,
        networks,
        blocked,
        signs_of_life,
        has_quorum: probe.majority.is_some(),
        standalone: probe.standalone,
        membership,
        snapshots: planner.snapshots.usable_snapshots(&record.id).await?,
        catalog: restoring::source::catalog(planner, &record.id).await?,
        marks: observed_revisions(planner, &record.id).await?,
        now: planner.environment.now(),
    })
}

/// The last stored sample can be a minute older than the last response of a lost member.
async fn observed_revisions(planner: &Planner, cluster: &ClusterId) -> Result<Vec<(Timestamp, JsonU64)>, PlanError> {
    let mut samples = planner.clusters.revision_samples(cluster).await?;
    // A revert goes back to lower revisions.
    if let Some(revert) =
        planner.clusters.restore_history(cluster).await?.0.pop().filter(|last| last.reverted.is_some())
    {
        samples.retain(|(at, _)| *at > revert.ended_at);
    }

    let members = planner.clusters.last_known_members(cluster);
    let excluded = planner.clusters.excluded_revisions(cluster).await?.into_iter().map(|seen| (seen.at, seen.revision));
    let polled = members.iter().filter_map(|member| member.last_revision()).chain(excluded);
    let newer = polled.filter(|(at, revision)| samples.last().is_none_or(|last| *at > last.0 && *revision > last.1));
    let newest = newer.max_by_key(|(_, revision)| *revision);
    samples.extend(newest);
    Ok(samples)
}

/// Tests the connection with a single command, so that an unreachable host causes only one timeout. A pooled connection
/// can appear open after the host has gone down.
async fn reachable_host(planner: &Planner, host: &HostId, name: &str) -> Result<Arc<Host>, CallError> {
    let connection = planner.connect(host, name).await?;
    connection.run(Command::new(["true"]).any_user().deadline(DEADLINE)).await?;
    Ok(connection)
}

/// Returns the host of each member. A host that was registered after the cluster's adoption is found by its address.
pub(super) async fn hosts_of_members(
    planner: &Planner,
    record: &ClusterRecord,
) -> Result<Vec<Option<HostSummary>>, StoreError> {
    let hosts = planner.hosts.all_hosts().await?;
    let find = |member: &ClusterMemberRecord| match &member.host {
        Some(id) => hosts.iter().find(|host| host.id == *id).cloned(),
        None => host_of(&hosts, &[member.peer_url.clone(), member.client_url.clone()]).cloned(),
    };
    Ok(record.members.iter().map(find).collect())
}

pub(super) async fn inspect_member(
    planner: &Planner,
    member: &ClusterMemberRecord,
    host: Option<&HostSummary>,
    token: &str,
    is_silent: bool,
) -> (Survivor, Option<(MemberHost, Inspection)>) {
    let mut survivor = Survivor {
        member: member.name.clone(),
        host: host.map(|host| host.id.clone()),
        host_name: host.map_or(&member.name, |host| &host.name).clone(),
        state: SurvivorState::Unknown,
        data: None,
        problem: String::new(),
        moved_data_path: String::new(),
        unmounted: String::new(),
        unfenced: true,
    };
    let Some(host) = host else { return (Survivor { problem: "host not registered".into(), ..survivor }, None) };
    let connection = match is_silent {
        true => Err("the host does not respond over SSH".into()),
        false => reachable_host(planner, &host.id, &member.name).await,
    };
    let mut parts = vec![Part::Service, Part::Addresses];
    parts.extend(member.host.is_some().then_some(Part::Config));
    let inspection = Inspection::read(Some(host.clone()), connection.clone(), &member.layout, &parts).await;
    let for_restore = match member.host {
        Some(_) => Box::pin(inspect_for_restore(member, &inspection, token)).await,
        None => Err("the etcd startup method was not detected when the cluster was adopted".into()),
    };

    let wal = for_restore.as_ref().ok().and_then(|found| found.wal_dir.clone());
    match Box::pin(presence(connection, member, &inspection)).await {
        Err(reason) => {
            (survivor.state, survivor.problem) =
                (SurvivorState::Unreachable, strip_host_prefix(&host.name, reason.into()));
        }
        Ok((connection, state)) => {
            (survivor.state, survivor.unfenced) = (state, member.layout.check_controllable().is_err());
            match Box::pin(read_data(planner, &connection, member, wal)).await {
                Ok(DataDirState::Present(member_data)) => survivor.data = Some(*member_data),
                // Report the path even if no operation is unfinished: a rollback or fencing may have moved aside the
                // only copy of some data.
                Ok(DataDirState::Empty { aside }) => survivor.moved_data_path = aside.unwrap_or_default(),
                Ok(DataDirState::Unmounted { mount_point: at }) => {
                    survivor.problem = format!("{at} is not mounted");
                    survivor.unmounted = at;
                }
                Err(reason) => survivor.problem = reason.into(),
            }
        }
    }
    let member_host = MemberHost { member: member.clone(), host: host.clone(), inspection: for_restore };
    (survivor, Some((member_host, inspection)))
}

/// Whether etcd runs on a host that has answered all commands.
async fn presence(
    connection: Result<Arc<Host>, CallError>,
    member: &ClusterMemberRecord,
    inspection: &Inspection,
) -> Result<(Arc<Host>, SurvivorState), CallError> {
    let (host, status) = (connection?, inspection.service.clone()?);
    inspection.addresses.as_ref().map_err(Clone::clone)?;
    if member.layout.check_controllable().is_ok() {
        return Ok((host, status.presence));
    }
    // There is no unit to query, so the peer port shows whether etcd runs.
    let port = format!("{:04X}", restoring::ports(member)[1]);
    let listens = host.run(Command::script(PORT_IN_USE_SCRIPT, &[&port]).deadline(DEADLINE)).await?.success();
    Ok((host, if listens { SurvivorState::Running } else { SurvivorState::Stopped }))
}

async fn read_data(
    planner: &Planner,
    host: &Host,
    member: &ClusterMemberRecord,
    wal: Option<String>,
) -> Result<DataDirState, CallError> {
    if member.data_dir.is_empty() {
        return Err("data directory unknown".into());
    }
    let directories = Directories { data: member.data_dir.clone(), wal };
    let volume = planner.absent_volume(host, member, &directories, None).await?;
    if let Some(change) = volume.filter(|change| change.is_missing) {
        return Ok(DataDirState::Unmounted { mount_point: change.mount_point });
    }

    let mut data = directories.read(host).await;
    // Only a few database pages were read. etcd's own startup error reveals damage in the other pages.
    if let Ok(DataDirState::Present(data)) = &mut data
        && data.db_problem.is_empty()
        && data.log_end != WalState::Damaged
        && let Ok(log) = service::logs(host, &member.layout, &JournalStart::Last(LOG_LINES)).await
    {
        let fatal = fatal_line(&log_lines(&log));
        let damage = fatal.filter(|line| reports_damaged_database(line));
        data.db_problem = damage.map(|line| format!("etcd failed to open it: {line}")).unwrap_or_default();
    }
    data
}

/// The newest patch release of `version`'s minor version that is available at `base`. `None` if there is none.
pub(super) async fn newest_patch(base: &str, version: Version, arch: Arch) -> Option<Release> {
    let base = base.trim_end_matches('/').to_owned();
    let newer = version.patch_releases().into_iter().filter(|other| *other > version);
    let version = releases::newest_available_version(&base, &newer.chain([version]).collect::<Vec<_>>(), arch).await?;
    let (sha256, _) = releases::fetch_digest(&base, version, arch).await.ok()?;
    Some(Release { version, arch, sha256, base_url: base })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    /// Starts a mirror that serves only the SHA256SUMS of these versions.
    async fn start_mirror(available: &'static [Version]) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let base = format!("http://{}/", listener.local_addr().expect("an address"));
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = [0; 2048];
                let read = stream.read(&mut request).await.unwrap_or(0);
                let request_text = String::from_utf8_lossy(&request[..read]).into_owned();
                let requested =
                    available.iter().find(|version| request_text.contains(&format!("/v{version}/SHA256SUMS")));
                let sums = requested
                    .map(|version| format!("{}  {}.tar.gz\n", "ab".repeat(32), version.archive_stem(Arch::Amd64)));
                let state = if sums.is_some() { "200 OK" } else { "404 Not Found" };
                let body = sums.unwrap_or_default();
                let head = format!("HTTP/1.1 {state}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", body.len());
                let _ = stream.write_all(format!("{head}{body}").as_bytes()).await;
                let _ = stream.shutdown().await;
            }
        });
        base
    }

    #[tokio::test]
    async fn picks_the_newest_available_patch_of_the_same_minor_version() {
        const AVAILABLE_VERSIONS: [Version; 3] =
            [Version::new(3, 5, 16), Version::new(3, 5, 30), Version::new(3, 6, 14)];
        let base = start_mirror(&AVAILABLE_VERSIONS).await;
        let newest = async |version: Version| {
            newest_patch(&base, version, Arch::Amd64).await.map(|release| (release.version, release.sha256))
        };
        assert_eq!(newest(AVAILABLE_VERSIONS[0]).await, Some((AVAILABLE_VERSIONS[1], "ab".repeat(32))));
        assert_eq!(newest(Version::new(3, 5, 33)).await, None, "an older patch release is never used");
        assert_eq!(newest(Version::new(3, 4, 23)).await, None, "another minor version is never used");
    }
}
