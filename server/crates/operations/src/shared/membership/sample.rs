use super::{ClusterMember, PlanningContext};
use crate::inspection::Inspection;
use crate::kinds::install_cluster::tests::host;
use crate::plan::config::MemberConfig;
use crate::plan::effect::{ClusterTarget, MemberTarget};
use crate::planner::observe::Observation;
use quorate_domain::clusters::quorum::{MemberState, Roster};
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord, ConnectionMode, Layout, MemberRole, MemberStatus};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{ClusterId, HostId, MemberId};
use quorate_etcd::{ListedMember, MemberList, StatusReply};
use std::collections::BTreeMap;

/// Voters `lab1` to `labN`. The members in `down` and their hosts are unreachable. The first healthy member is the
/// leader.
pub(crate) fn context(size: u8, down: &[u8]) -> PlanningContext {
    let members: Vec<ClusterMember> = (1..=size).map(|n| member(n, !down.contains(&n))).collect();
    let leader = members.iter().find(|member| member.state.healthy).map(|member| member.listed.id);
    let states = members.iter().map(|member| member.state.clone()).collect();
    let roster = Roster { members: states, leader, member_add_requires_all_voters: true };
    let list = MemberList { cluster_id: 7, members: members.iter().map(|member| member.listed.clone()).collect() };
    let observation = Observation {
        list,
        statuses: BTreeMap::new(),
        roster: roster.clone(),
        errors: BTreeMap::new(),
        targets: BTreeMap::new(),
    };
    let record = ClusterRecord {
        id: ClusterId::from_random([9; 10]),
        name: "demo".into(),
        token: "demo-1".into(),
        quota: (2 << 30).into(),
        members: members.iter().filter_map(|member| member.record.clone()).collect(),
        ..quorate_domain::fixtures::cluster_record()
    };
    PlanningContext { record, members, roster, observation: Ok(observation), removed_externally: Vec::new() }
}

/// A healthy cluster whose last member is a learner. All members report `version`.
pub(crate) fn with_learner(size: u8, version: &str) -> PlanningContext {
    let mut context = context(size, &[]);
    if let Some(member) = context.members.last_mut() {
        (member.listed.is_learner, member.state.role) = (true, MemberRole::Learner);
    }
    context.roster.members = context.members.iter().map(|member| member.state.clone()).collect();
    if let Ok(observation) = &mut context.observation {
        observation.list.members = context.members.iter().map(|member| member.listed.clone()).collect();
        observation.roster = context.roster.clone();
        let status_entry = |m: &ListedMember| (m.id, status(m, context.roster.leader, version));
        observation.statuses = observation.list.members.iter().map(status_entry).collect();
    }
    context
}

fn status(member: &ListedMember, leader: Option<MemberId>, version: &str) -> StatusReply {
    let status = MemberStatus {
        version: version.into(),
        leader,
        raft_term: JsonU64(1),
        ..quorate_domain::fixtures::member_status()
    };
    StatusReply { member_id: member.id, cluster_id: 7, is_learner: member.is_learner, status, quota: None }
}

fn member(n: u8, up: bool) -> ClusterMember {
    let (name, url) = (format!("lab{n}"), |port: u16| format!("http://10.77.0.1{n}:{port}"));
    let conf = "name: 'x'\ninitial-cluster-state: 'existing'\ninitial-cluster: 'lab1=http://10.77.0.11:2380'\n";
    let unreachable = Inspection::failed(Some(host(n)), "no route to the host".into());
    ClusterMember {
        listed: ListedMember {
            id: MemberId(n.into()),
            name: name.clone(),
            peer_urls: vec![url(2380)],
            client_urls: vec![url(2379)],
            is_learner: false,
        },
        state: MemberState { id: MemberId(n.into()), name: name.clone(), role: MemberRole::Voter, healthy: up },
        record: Some(ClusterMemberRecord {
            name,
            host: Some(host(n).id),
            client_url: url(2379),
            peer_url: url(2380),
            data_dir: "/var/lib/etcd".into(),
            layout: Layout::default(),
        }),
        inspection: match up {
            true => Inspection { host_access: Ok(()), config: Ok(MemberConfig::from_yaml(conf)), ..unreachable },
            false => unreachable,
        },
    }
}

/// Appends lines to a member's YAML file.
pub(crate) fn append(member: &mut ClusterMember, lines: &str) {
    let text = &member.config.as_ref().expect("a configuration").main_file().text;
    member.inspection.config = Ok(MemberConfig::from_yaml(&format!("{text}{lines}")));
}

pub(crate) fn names(target: &ClusterTarget) -> Vec<&str> {
    target.members.iter().map(|m: &MemberTarget| m.name.as_str()).collect()
}

/// The member `m<n>` on the host `n`.
pub(crate) fn member_target(n: u8, peer_url: &str, client_url: &str) -> MemberTarget {
    MemberTarget {
        name: format!("m{n}"),
        host: Some(HostId::from_random([n; 10])),
        client_url: client_url.into(),
        peer_url: peer_url.into(),
        loopback: false,
        container: None,
    }
}

pub(crate) fn cluster_target(members: Vec<MemberTarget>) -> ClusterTarget {
    ClusterTarget { name: "demo".into(), reach: ConnectionMode::Direct, access: None, members }
}
