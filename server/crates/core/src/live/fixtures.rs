//! Cluster and member views for tests of member selection.

use quorate_domain::clusters::{ClusterView, MemberRole, MemberStatus, MemberView, Reachability};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::{MemberId, Timestamp};

/// A reachable voter that has applied `applied` of 10,000 entries.
pub(crate) fn member(id: u64, applied: u64) -> MemberView {
    let status = MemberStatus {
        db_size: JsonU64(4096),
        db_size_in_use: JsonU64(4096),
        raft_index: JsonU64(10_000),
        raft_applied: JsonU64(applied),
        revision: JsonU64(5),
        ..quorate_domain::fixtures::member_status()
    };
    MemberView {
        id: MemberId(id),
        name: format!("m{id}"),
        role: MemberRole::Voter,
        peer_urls: Vec::new(),
        client_urls: vec![format!("http://10.0.0.{id}:2379")],
        host: None,
        reachability: Reachability::Answering,
        status: Some(status),
        last_seen: Some(Timestamp(1)),
        verdict: Default::default(),
        unit: None,
    }
}

pub(crate) fn view(members: Vec<MemberView>) -> ClusterView {
    ClusterView { members, notes: Default::default(), ..quorate_domain::fixtures::cluster_view() }
}
