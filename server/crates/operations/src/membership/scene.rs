//! Looking at a cluster and its hosts before a plan. Invariant: a host that is not reached, or a cluster that confirms no
//! members, becomes a check with its reason, never an error of the whole.

use crate::{
    config::{MemberConfig, ReadError},
    context::Planner,
    effect::{ClusterTarget, MemberRef, MemberTarget, Place},
    error::PlanError,
    membership::{alarms, host_of},
    observe::Observed,
    plan::Plan,
    provision::login,
};
use futures::future::join_all;
use quorate_domain::{
    ClusterId, HostId, MemberId,
    cluster::{ClusterMemberRecord, ClusterRecord, Layout, MemberRole, client_url},
    host::HostSummary,
    names::split_url,
    operation::OperationKind,
    plan::{Check, Verdict},
    quorum::{Change, Roster, Standing},
    version::Version,
};
use quorate_etcd::{ListedMember, MemberList};
use quorate_remote::Host;
use quorate_store::StoreError;
use serde_json::Value;
use std::sync::Arc;

/// A cluster as it is found when a plan is made.
pub(crate) struct PlanningContext {
    /// What the console keeps.
    pub record: ClusterRecord,
    /// The confirmed members, with what is known of each.
    pub seats: Vec<Seat>,
    /// Votes, health, leader.
    pub roster: Roster,
    /// What the cluster says, or why it says nothing.
    pub seen: Result<Observed, String>,
    /// Members that the console expected and that are in the cluster no more.
    pub(super) gone: Vec<String>,
}

/// One confirmed member.
pub(crate) struct Seat {
    /// As listed.
    pub listed: ListedMember,
    /// Its vote and health.
    pub standing: Standing,
    /// Where the console expects it.
    pub record: Option<ClusterMemberRecord>,
    /// Its host.
    pub host: Option<HostSummary>,
    /// Whether its host was reached, or why not.
    pub reached: Result<(), String>,
    /// The connection to its host.
    pub connection: Option<Arc<Host>>,
    /// Its configuration, or why it could not be read.
    pub config: Result<MemberConfig, String>,
}

impl Seat {
    /// Its name; the recorded one while it has not started.
    pub fn name(&self) -> String {
        match (&self.record, self.listed.name.as_str()) {
            (Some(record), "") => record.name.clone(),
            (None, "") => self.listed.id.to_string(),
            (_, name) => name.to_owned(),
        }
    }

    /// As plans name it.
    pub fn member(&self) -> MemberRef {
        MemberRef {
            name: self.name(),
            id: Some(self.listed.id),
            peer_url: self.listed.peer_urls.first().cloned().unwrap_or_default(),
            client_url: self.client_url(),
        }
    }

    /// How etcd lies on its host.
    pub fn layout(&self) -> Layout {
        self.record.as_ref().map_or_else(Layout::default, |r| r.layout.clone())
    }

    fn client_url(&self) -> String {
        let recorded = self.record.as_ref().map(|r| r.client_url.clone());
        self.listed.client_urls.first().cloned().or(recorded).unwrap_or_default()
    }

    /// The URL at which other machines reach it. The advertised one can be loopback or `0.0.0.0`.
    pub fn usable_client_url(&self) -> String {
        let recorded = self.record.as_ref().map(|record| record.client_url.as_str());
        client_url(&self.listed.client_urls, &self.listed.peer_urls, recorded).unwrap_or_else(|| self.client_url())
    }

    /// None of one that nobody expected and that has not started: it does not tell yet where it serves.
    fn target(&self) -> Option<MemberTarget> {
        let (MemberRef { name, peer_url, .. }, client_url) = (self.member(), self.usable_client_url());
        let host = self.record.as_ref().and_then(|record| record.host.clone());
        let known = self.record.is_some() || !client_url.is_empty();
        known.then_some(MemberTarget { name, host, client_url, peer_url, loopback: false })
    }

    /// Where work on its host is done, if it can be.
    pub fn place(&self) -> Option<Place> {
        self.reached.as_ref().ok()?;
        self.host.as_ref().map(Place::of)
    }

    /// Its record, where its etcd is stopped and its data set aside as soon as it has left.
    pub fn rests(&self) -> Option<&ClusterMemberRecord> {
        self.place()?;
        self.record.as_ref().filter(|record| record.can_rest().is_ok())
    }
}

impl PlanningContext {
    /// Looks at the cluster and the hosts of its members.
    ///
    /// # Errors
    /// No such cluster, or the store failed.
    pub async fn look(planner: &Planner, id: &ClusterId) -> Result<Self, PlanError> {
        let record = record(planner, id).await?;
        let expected = ClusterTarget::from(&record);
        let seen = planner.observe(&expected).await;
        let list = seen.as_ref().map_or(MemberList { cluster_id: 0, members: Vec::new() }, |seen| seen.list.clone());
        let roster = seen.as_ref().map_or_else(
            |_| Roster { members: Vec::new(), leader: None, adds_need_all: false },
            |seen| seen.roster.clone(),
        );
        let hosts = join_all(record.members.iter().map(|member| planner.host_of(member))).await;
        let hosts = hosts.into_iter().collect::<Result<Vec<_>, StoreError>>()?;
        let seats = join_all(list.members.iter().zip(&roster.members).map(|(listed, standing)| {
            let (record, host) = record_of(&record, &hosts, listed).unzip();
            seat(planner, listed.clone(), standing.clone(), record.cloned(), host.flatten().cloned())
        }))
        .await;
        let found = |m: &ClusterMemberRecord| seats.iter().any(|s| s.record.as_ref().is_some_and(|r| r == m));
        let gone = record.members.iter().filter(|m| seen.is_ok() && !found(m)).map(|m| m.name.clone()).collect();
        Ok(Self { record, seats, roster, seen, gone })
    }

    /// The members but those of `without`.
    pub fn staying(&self, without: &[MemberId]) -> impl Iterator<Item = &Seat> {
        self.seats.iter().filter(move |seat| !without.contains(&seat.listed.id))
    }

    /// Some members in the order in which they are restarted: the leader last, so that it hands over once.
    pub fn leader_last(&self, chosen: impl Fn(&Seat) -> bool) -> Vec<&Seat> {
        let mut seats: Vec<&Seat> = self.seats.iter().filter(|seat| chosen(seat)).collect();
        seats.sort_by_key(|seat| (Some(seat.listed.id) == self.roster.leader, seat.name()));
        seats
    }

    /// The members that the console can get to.
    pub fn target(&self) -> ClusterTarget {
        self.target_without(&[])
    }

    /// The same but those of `without`.
    pub fn target_without(&self, without: &[MemberId]) -> ClusterTarget {
        let members = self.staying(without).filter_map(Seat::target).collect();
        ClusterTarget { members, ..ClusterTarget::from(&self.record) }
    }

    /// The members as the console expects them once `without` have left; those that are gone already are not among them.
    pub fn records_without(&self, without: &[MemberId]) -> Vec<ClusterMemberRecord> {
        let known = self.staying(without).filter_map(|seat| {
            let (MemberTarget { name, client_url, peer_url, .. }, record) = (seat.target()?, seat.record.clone()?);
            let place = self.record.members.iter().position(|m| *m == record);
            Some((place, ClusterMemberRecord { name, client_url, peer_url, ..record }))
        });
        let mut records: Vec<(Option<usize>, ClusterMemberRecord)> = known.collect();
        // In the order that people know.
        records.sort_by_key(|(place, _)| *place);
        records.into_iter().map(|(_, record)| record).collect()
    }

    /// The seat of a member.
    ///
    /// # Errors
    /// It is not in the cluster; at `field`. None when the cluster confirms no members at all, which a check says.
    pub fn seat(&self, field: &str, id: MemberId) -> Result<Option<&Seat>, PlanError> {
        if self.seen.is_err() {
            return Ok(None);
        }
        let found = self.seats.iter().find(|seat| seat.listed.id == id);
        found.map(Some).ok_or_else(|| PlanError::field(field, format!("Member {id} not found in {}", self.record.name)))
    }

    /// How many vote.
    pub fn voters(&self) -> usize {
        self.roster.members.iter().filter(|m| m.role == MemberRole::Voter).count()
    }

    /// Names of the members that are not healthy.
    pub fn down(&self) -> Vec<String> {
        self.seats.iter().filter(|seat| !seat.standing.healthy).map(Seat::name).collect()
    }

    /// Names of the learners.
    pub fn learners(&self) -> Vec<String> {
        let learner = |seat: &&Seat| seat.standing.role == MemberRole::Learner;
        self.seats.iter().filter(learner).map(Seat::name).collect()
    }

    /// The version that the cluster runs: the leader's.
    pub fn version(&self) -> Version {
        let running = self.seen.as_ref().ok().and_then(Observed::leader);
        running.and_then(|s| s.status.version.parse().ok()).unwrap_or(self.record.version)
    }

    /// The ports that most of its members use: client, peer.
    pub fn ports(&self) -> (u16, u16) {
        let common = |url: fn(&ClusterMemberRecord) -> &String, usual: u16| {
            let members = self.record.members.iter();
            let ports: Vec<u16> = members.filter_map(|m| Some(split_url(url(m)).ok()?.1)).collect();
            let count = |port: u16| ports.iter().filter(|p| **p == port).count();
            // Of two that are as common the first one's.
            ports.iter().rev().max_by_key(|port| count(**port)).copied().unwrap_or(usual)
        };
        (common(|m| &m.client_url, 2379), common(|m| &m.peer_url, 2380))
    }

    /// What must hold before any change: the members are confirmed and agree, and no alarm is raised.
    pub fn checks(&self) -> Vec<Check> {
        let check = |name: &str, verdict, answer: String, advice: &str| Check::new(name, "", verdict, answer, advice);
        let seen = match &self.seen {
            Ok(seen) => seen,
            Err(why) => {
                let advice = "etcd rejects changes without quorum. Bring members back online first";
                return vec![check("members_confirmed", Verdict::Fail, why.clone(), advice)];
            }
        };
        let t = self.roster.tolerance();
        let names: Vec<String> = self.seats.iter().map(Seat::name).collect();
        let mut checks = vec![check(
            "members_confirmed",
            Verdict::Pass,
            format!(
                "member list confirmed by a quorum: {}; {} of {} voting members healthy",
                names.join(", "),
                t.healthy,
                t.voters
            ),
            "",
        )];
        checks.push(alarms::check(seen));
        let version = self.version();
        if version < Version::OLDEST_MANAGED {
            let answer = format!("etcd {version}: membership changes require {} or later", Version::OLDEST_MANAGED);
            checks.push(check(
                "version",
                Verdict::Fail,
                answer,
                "Upgrade the cluster first. Until then, the console only monitors it",
            ));
        }
        if !self.gone.is_empty() {
            let answer = format!("removed outside the console: {}", self.gone.join(", "));
            checks.push(check(
                "expected_members",
                Verdict::Warn,
                answer,
                "The console follows the cluster's member list",
            ));
        }
        let strangers: Vec<String> = self.seats.iter().filter(|s| s.record.is_none()).map(Seat::name).collect();
        if !strangers.is_empty() {
            let answer = format!("added outside the console: {}", strangers.join(", "));
            let advice = "The member's host is not registered, so its configuration is not updated";
            checks.push(check("expected_members", Verdict::Warn, answer, advice));
        }
        checks
    }

    /// What the rules say to a change of the members as they are, as a check.
    pub fn ruling(&self, subject: &str, change: &Change, advice: &str) -> Check {
        ruling(&self.roster, subject, change, advice)
    }

    /// A plan about this cluster with no steps yet.
    pub fn plan(&self, kind: OperationKind, title: String, params: Value) -> Plan {
        Plan {
            kind: kind.name().into(),
            kind_version: kind.traits().version,
            title,
            params,
            cluster: Some(self.record.id.clone()),
            cluster_name: self.record.name.clone(),
            hosts: Vec::new(),
            steps: Vec::new(),
            checks: self.checks(),
            warnings: Vec::new(),
            notes: Vec::new(),
            point_of_no_return: None,
            expected_seconds: 5,
            class: kind.traits().class,
            confirm: None,
            logins: self.logins(),
        }
    }

    /// How a person's ssh gets to the members' hosts; those that are up first, because etcdctl runs on the first.
    fn logins(&self) -> Vec<(HostId, crate::plan::Login)> {
        let mut seats: Vec<&Seat> = self.seats.iter().filter(|seat| seat.host.is_some()).collect();
        seats.sort_by_key(|seat| !(seat.standing.healthy && seat.reached.is_ok()));
        seats.iter().filter_map(|seat| seat.host.as_ref()).map(login).collect()
    }
}

/// What the rules say to a change of `roster`, as a check.
pub(crate) fn ruling(roster: &Roster, subject: &str, change: &Change, advice: &str) -> Check {
    let ruling = roster.judge(change);
    let restart = matches!(change, Change::Restart(_));
    let (verdict, advice) = match (&ruling.refused, ruling.costs_the_spare()) {
        (Some(_), _) => (Verdict::Fail, advice),
        (None, true) if restart => (Verdict::Warn, "During the restart, one more member failure causes quorum loss"),
        (None, true) => (
            Verdict::Warn,
            "After this change, one member failure causes quorum loss. Add a member first or soon afterwards",
        ),
        (None, false) => (Verdict::Pass, ""),
    };
    let words = if restart { ruling.words_of_restart() } else { ruling.words() };
    Check::new("quorum", subject, verdict, ruling.refused.unwrap_or(words), advice)
}

/// What the console keeps of a cluster.
///
/// # Errors
/// No such cluster, at the field `cluster`; or the store failed.
pub(crate) async fn record(planner: &Planner, id: &ClusterId) -> Result<ClusterRecord, PlanError> {
    let record = planner.inventory.cluster(id).await?;
    record.ok_or_else(|| PlanError::field("cluster", format!("Cluster {id} not found")))
}

/// Where the console expects a listed member, and the host there; `hosts` are those of `record`'s members. By its peer URL, or else by
/// its name, but not on a host that has none of its addresses: somebody gave the name to a member on another machine then, and what
/// runs on the old one is none of this cluster's.
fn record_of<'r>(
    record: &'r ClusterRecord,
    hosts: &'r [Option<HostSummary>],
    listed: &ListedMember,
) -> Option<(&'r ClusterMemberRecord, Option<&'r HostSummary>)> {
    let known = || record.members.iter().zip(hosts.iter().map(Option::as_ref));
    let urls: Vec<String> = listed.peer_urls.iter().chain(&listed.client_urls).cloned().collect();
    let lives_on = |host: &HostSummary| host_of(std::slice::from_ref(host), &urls).is_some();
    let by_url = known().find(|(member, _)| listed.peer_urls.contains(&member.peer_url));
    by_url.or_else(|| known().find(|(member, host)| member.name == listed.name && host.is_none_or(lives_on)))
}

async fn seat(
    planner: &Planner,
    listed: ListedMember,
    standing: Standing,
    record: Option<ClusterMemberRecord>,
    host: Option<HostSummary>,
) -> Seat {
    let layout = record.as_ref().map_or_else(Layout::default, |record| record.layout.clone());
    let found = async {
        let host = host.as_ref().ok_or("host not registered")?;
        let connection = planner.connect(&host.id, &host.name).await.map_err(|error| error.to_string())?;
        let config = match layout.steerable() {
            Ok(()) => match MemberConfig::try_read(&connection, &layout.unit).await {
                Ok(config) => Ok(config),
                Err(ReadError::Files(why)) => Err(why),
                Err(ReadError::Host(error)) => return Err(error.to_string()),
            },
            Err(why) => Err(why),
        };
        Ok::<_, String>((connection, config))
    };
    let (reached, connection, config) = match found.await {
        Ok((connection, config)) => (layout.steerable(), Some(connection), config),
        Err(why) => (Err(why.clone()), None, Err(why)),
    };
    Seat { listed, standing, record, host, reached, connection, config }
}

#[cfg(test)]
mod tests;
