//! What is left of a cluster, member by member: whether its etcd runs, what its data knows, and with which etcd a copy of it can be
//! opened. Invariant: looks only, and asks nothing that needs quorum to be answered.

use super::voters;
use crate::{
    context::Planner,
    effect::ClusterTarget,
    error::PlanError,
    kinds::restore_in_place::look::{Site, sites_except},
    membership::{self, host_of},
    quorum_probe::DECLARED_OFF,
    restoring,
    steps::{binaries::Release, hold},
    survivor::{self, Data},
};
use futures::future::join_all;
use quorate_domain::{
    ClusterId, HostId, SnapshotId, Timestamp,
    cluster::{ClusterMemberRecord, ClusterRecord},
    snapshots::{
        MembershipDifference, Presence, RescueWay, Snapshot, Survivor, Survivors, WayOut, comes_back, rank, ways_out,
    },
    version::{Arch, Version},
    wide::Wide,
};
use quorate_remote::{Command, beside, releases};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::time::timeout;

const DEADLINE: Duration = Duration::from_secs(15);

/// What is left.
pub(super) struct Left {
    /// Of which cluster.
    pub cluster: ClusterId,
    /// Members with hosts that the console knows.
    pub sites: Vec<Site>,
    /// All members, the one that knows most first.
    pub survivors: Vec<Survivor>,
    /// Architectures of the hosts that are reached.
    pub archs: BTreeMap<HostId, Arch>,
    /// Hosts on which an operation that has not ended keeps etcd from starting, whether it runs there or not.
    pub held: BTreeSet<HostId>,
    /// A majority answers after all.
    pub quorum: bool,
    /// How etcd's member list differs from the inventory.
    pub membership: MembershipDifference,
    /// Good snapshots, in the order in which they are offered.
    pub snapshots: Vec<Snapshot>,
    /// Revisions that the console saw, oldest first.
    pub marks: Vec<(Timestamp, Wide)>,
    /// When this was seen.
    pub now: Timestamp,
}

impl Left {
    /// All ways out, and which of them are not open. `named`: a snapshot that somebody chose, whose ever it is.
    pub fn ways(&self, named: Option<&Snapshot>) -> Vec<WayOut> {
        let strange = |named: &&Snapshot| self.snapshots.iter().all(|known| known.id != named.id);
        let all: Vec<Snapshot> = named.filter(strange).into_iter().chain(&self.snapshots).cloned().collect();
        let mut ways = ways_out(&self.cluster, &self.survivors, &all, &self.marks, self.now);
        for out in ways.iter_mut().filter(|out| out.refused.is_empty()) {
            let RescueWay::Snapshot { snapshot: id } = &out.way else { continue };
            let of = all.iter().find(|snapshot| snapshot.id == *id);
            let mut etcds = self.sites.iter().filter_map(|site| site.found.as_ref().ok()?.etcd);
            out.refused = of.and_then(|of| etcds.find_map(|etcd| restoring::too_new(of, etcd))).unwrap_or_default();
        }
        ways.sort_by_key(|way| !way.refused.is_empty());
        ways
    }
}

/// What a person is shown before a plan is made; `also`: a snapshot that is a way, whose ever it is.
///
/// # Errors
/// No such cluster or snapshot, or the store failed.
pub async fn survivors(planner: &Planner, id: &ClusterId, also: Option<&SnapshotId>) -> Result<Survivors, PlanError> {
    let record = membership::record(planner, id).await?;
    let also = match also {
        Some(also) => Some(restoring::snapshot(planner, also).await?),
        None => None,
    };
    let left = look(planner, &record, "", &[]).await?;
    let ways = left.ways(also.as_ref());
    let comes_back = match left.quorum {
        true => Some("The cluster has quorum, so no recovery is needed".to_owned()),
        false => comes_back(&left.survivors, &left.membership, &[]),
    };
    Ok(Survivors { cluster: record.id, members: left.survivors, comes_back, membership: left.membership, ways })
}

/// Looks at the cluster and at all hosts. `off`: hosts that the user declared off.
///
/// # Errors
/// The store failed.
pub(super) async fn look(
    planner: &Planner,
    record: &ClusterRecord,
    token: &str,
    off: &[HostId],
) -> Result<Left, PlanError> {
    let target = ClusterTarget::from(record);
    let late = registered_since(planner, record).await?;
    let recorded = record.members.iter().filter_map(|member| Some((&member.name, member.host.as_ref()?)));
    let hosts: Vec<_> = recorded.chain(late.iter().map(|site| (&site.member.name, &site.host.id))).collect();
    let off_names: Vec<String> =
        hosts.iter().filter(|(_, host)| off.contains(host)).map(|(name, _)| (*name).clone()).collect();
    let contacts = join_all(hosts.iter().map(async |(name, host)| {
        let error = contact(planner, host, name, off.contains(host)).await.err()?;
        Some(((*host).clone(), error))
    }));
    let (probe, contacts) = tokio::join!(planner.probe_quorum(&target, &off_names), contacts);
    let unreachable: BTreeMap<HostId, String> = contacts.into_iter().flatten().collect();
    let (mut sites, _) = sites_except(planner, record, token, &unreachable).await?;
    sites.extend(late);
    let found = join_all(record.members.iter().map(|member| {
        let site = sites.iter().find(|site| site.member.name == member.name);
        survivor_of(planner, member, site, &unreachable)
    }));
    let (mut survivors, mut archs, mut held) = (Vec::new(), BTreeMap::new(), BTreeSet::new());
    for (survivor, seen) in found.await {
        if let (Some(host), Some(seen)) = (&survivor.host, seen) {
            archs.extend(seen.arch.map(|arch| (host.clone(), arch)));
            held.extend(seen.held.then(|| host.clone()));
        }
        survivors.push(survivor);
    }
    rank(&mut survivors);
    let membership = voters::difference(planner, record, probe.members, &survivors, &sites).await;
    Ok(Left {
        cluster: record.id.clone(),
        sites,
        survivors,
        archs,
        held,
        quorum: probe.majority.is_some(),
        membership,
        snapshots: planner.inventory.good_snapshots(&record.id).await?,
        marks: planner.inventory.revision_marks(&record.id).await?,
        now: planner.inventory.now(),
    })
}

/// Runs one command, so that a dead host costs one timeout. A pooled connection can outlive its host.
async fn contact(planner: &Planner, host: &HostId, name: &str, declared_off: bool) -> Result<(), String> {
    let run = async {
        let connection = planner.connect(host, name).await.map_err(|error| error.to_string())?;
        connection.run(Command::new(["true"]).deadline(DEADLINE)).await.map(drop).map_err(|error| error.to_string())
    };
    if !declared_off {
        return run.await;
    }
    timeout(DECLARED_OFF, run).await.unwrap_or_else(|_| Err("the host does not respond over SSH".into()))
}

/// Members whose hosts nobody had registered when their cluster was adopted, and somebody has since: by their addresses.
async fn registered_since(planner: &Planner, record: &ClusterRecord) -> Result<Vec<Site>, PlanError> {
    if record.members.iter().all(|member| member.host.is_some()) {
        return Ok(Vec::new());
    }
    let hosts = planner.inventory.all_hosts().await?;
    let site = |member: &ClusterMemberRecord| {
        let host = host_of(&hosts, &[member.peer_url.clone(), member.client_url.clone()])?.clone();
        let found = Err("the etcd startup method was not detected when the cluster was adopted".to_owned());
        Some(Site { member: member.clone(), host, found })
    };
    Ok(record.members.iter().filter(|member| member.host.is_none()).filter_map(site).collect())
}

/// $1 unit, $2 the hold.
const PRESENCE: &str = r#"systemctl show --property=ActiveState --property=SubState --property=Result --property=LoadState "$1"
echo "machine=$(uname -m)"
[ ! -e "$2" ] || echo held=yes
"#;

async fn survivor_of(
    planner: &Planner,
    member: &ClusterMemberRecord,
    site: Option<&Site>,
    unreachable: &BTreeMap<HostId, String>,
) -> (Survivor, Option<Seen>) {
    let mut survivor = Survivor {
        member: member.name.clone(),
        host: None,
        host_name: member.name.clone(),
        presence: Presence::Unknown,
        remains: None,
        problem: "host not registered".into(),
        aside: String::new(),
        unmounted: String::new(),
        unfenced: true,
    };
    let Some(site) = site else { return (survivor, None) };
    (survivor.host, survivor.host_name) = (Some(site.host.id.clone()), site.host.name.clone());
    survivor.presence = Presence::Silent;
    let found = match unreachable.get(&site.host.id) {
        Some(cause) => Err(cause.clone()),
        None => looked_at(planner, member, site).await,
    };
    match found {
        Err(why) => {
            survivor.problem = beside(&site.host.name, why);
            (survivor, None)
        }
        Ok((seen, data)) => {
            survivor.presence = seen.presence;
            survivor.unfenced = member.layout.steerable().is_err();
            survivor.problem.clear();
            match data {
                Ok(Data::Remains(remains)) => survivor.remains = Some(remains),
                // Also of an operation that has ended: an undo or a fence may have left there what nobody else has.
                Ok(Data::Nothing { aside }) => survivor.aside = aside.unwrap_or_default(),
                Ok(Data::Unmounted { at }) => {
                    survivor.problem = format!("{at} is not mounted");
                    survivor.unmounted = at;
                }
                Err(why) => survivor.problem = why,
            }
            (survivor, Some(seen))
        }
    }
}

/// How its host is.
struct Seen {
    presence: Presence,
    arch: Option<Arch>,
    /// An operation that has not ended keeps its etcd from starting.
    held: bool,
}

/// How its host is, and what its data knows or why that could not be read.
async fn looked_at(
    planner: &Planner,
    member: &ClusterMemberRecord,
    site: &Site,
) -> Result<(Seen, Result<Data, String>), String> {
    let host = planner.connect(&site.host.id, &site.host.name).await.map_err(|error| error.to_string())?;
    let hold = hold::hold_path(&member.layout.unit);
    let ask = Command::script(PRESENCE, &[&member.layout.unit, &hold]).root().deadline(DEADLINE);
    let seen = parse(&host.run(ask).await.map_err(|error| error.to_string())?.text());
    if member.data_dir.is_empty() {
        return Ok((seen, Err("data directory unknown".into())));
    }
    let wal = site.found.as_ref().ok().and_then(|found| found.wal_dir.as_deref());
    Ok((seen, survivor::data(&host, &member.data_dir, wal).await))
}

/// Reads `name=value` lines.
fn parse(text: &str) -> Seen {
    let said: BTreeMap<&str, &str> = text.lines().filter_map(|line| line.split_once('=')).collect();
    let word = |name: &str| said.get(name).copied().unwrap_or_default();
    let held = word("held") == "yes";
    let presence = match (word("ActiveState"), word("SubState"), word("Result")) {
        _ if word("LoadState") == "not-found" => Presence::Absent,
        ("active" | "reloading", ..) | ("activating", "start", _) => Presence::Runs,
        // Without quorum it never says that it is ready; where systemd does not wait for that for ever, it starts it anew.
        (_, _, "timeout") => Presence::Runs,
        // Whoever starts it: it stays down until that is lifted.
        ("inactive" | "failed", ..) if held => Presence::Held,
        ("inactive", ..) => Presence::Stopped,
        _ => Presence::Fails,
    };
    Seen { presence, arch: Arch::from_uname(word("machine")), held }
}

/// The newest patch of the line of `version` that the console can bring from `base`; none if only what is installed is at hand.
pub(super) async fn newest_patch(base: &str, version: Version, arch: Arch) -> Option<Release> {
    let base = base.trim_end_matches('/').to_owned();
    let newer = version.line_releases().into_iter().filter(|other| *other > version);
    let version = releases::newest_held(&base, &newer.chain([version]).collect::<Vec<_>>(), arch).await?;
    let (sha256, _) = releases::fetch_digest(&base, version, arch).await.ok()?;
    Some(Release { version, arch, sha256, base_url: base })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    /// A source that tells the digests of these versions, and has nothing else.
    async fn source(held: &'static [Version]) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let base = format!("http://{}/", listener.local_addr().expect("an address"));
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = [0; 2048];
                let read = stream.read(&mut request).await.unwrap_or(0);
                let asked = String::from_utf8_lossy(&request[..read]).into_owned();
                let found = held.iter().find(|version| asked.contains(&format!("/v{version}/SHA256SUMS")));
                let sums = found.map(|it| format!("{}  {}.tar.gz\n", "ab".repeat(32), it.archive_stem(Arch::Amd64)));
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
    async fn a_members_data_is_opened_by_the_newest_patch_of_its_line_that_can_be_had() {
        const HELD: [Version; 3] = [Version::new(3, 5, 16), Version::new(3, 5, 30), Version::new(3, 6, 14)];
        let base = source(&HELD).await;
        let newest = async |version: Version| {
            newest_patch(&base, version, Arch::Amd64).await.map(|release| (release.version, release.sha256))
        };
        assert_eq!(newest(HELD[0]).await, Some((HELD[1], "ab".repeat(32))));
        assert_eq!(newest(Version::new(3, 5, 33)).await, None, "nothing older opens it");
        assert_eq!(newest(Version::new(3, 4, 23)).await, None, "and nothing of another line");
    }

    #[test]
    fn a_member_that_waits_for_others_runs_and_one_that_ended_by_itself_fails() {
        let said = |active: &str, sub: &str, result: &str| {
            format!("ActiveState={active}\nSubState={sub}\nResult={result}\nmachine=x86_64\n")
        };
        let of = |active: &str, sub: &str, result: &str| parse(&said(active, sub, result)).presence;
        assert_eq!(of("active", "running", "success"), Presence::Runs);
        assert_eq!(of("activating", "start", "success"), Presence::Runs);
        assert_eq!(of("activating", "auto-restart", "timeout"), Presence::Runs);
        assert_eq!(of("activating", "auto-restart", "exit-code"), Presence::Fails);
        assert_eq!(of("failed", "failed", "core-dump"), Presence::Fails);
        assert_eq!(of("inactive", "dead", "success"), Presence::Stopped);
        assert_eq!(parse("ActiveState=inactive\nLoadState=not-found\n").presence, Presence::Absent);
        let held = |active: &str| parse(&format!("{}held=yes\n", said(active, "dead", "success")));
        assert_eq!((held("inactive").presence, held("inactive").arch), (Presence::Held, Some(Arch::Amd64)));
        assert_eq!((held("active").presence, held("active").held), (Presence::Runs, true), "it was not stopped yet");
        let check = std::process::Command::new("sh").args(["-n", "-c", PRESENCE]).status().expect("sh runs");
        assert!(check.success());
    }
}
