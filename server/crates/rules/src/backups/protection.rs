//! The data that the loss of the console would destroy, and what a restored console has missed.

use crate::clusters::expected::is_comparable;
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord, ClusterView, MemberView};
use quorate_domain::etcd::version::Version;
use quorate_domain::plural::pluralize;
use std::collections::BTreeMap;

/// A type of data that could not be recreated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Asset {
    CaKey,
    Credential,
    Cluster,
    Host,
    Storage,
    User,
}

/// The number of assets of each type that have no copy outside the data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unprotected(pub BTreeMap<Asset, u64>);

impl Unprotected {
    pub fn descriptions(&self) -> Vec<String> {
        let noun = |asset: Asset| match asset {
            Asset::CaKey => "CA key",
            Asset::Credential => "stored credential",
            Asset::Cluster => "cluster record",
            Asset::Host => "host record",
            Asset::Storage => "storage location",
            Asset::User => "user",
        };
        self.0.iter().map(|(asset, count)| pluralize(*count, noun(*asset))).collect()
    }
}

pub fn is_listed(view: &ClusterView, member: &ClusterMemberRecord) -> bool {
    view.members.iter().any(|listed| listed.peer_urls.contains(&member.peer_url))
}

/// How a live cluster differs from the record in a restored backup. `etcd_cluster` is the cluster ID of the newest
/// snapshot that the backup lists.
pub fn changes_since_backup(record: &ClusterRecord, view: &ClusterView, etcd_cluster: Option<&str>) -> Vec<String> {
    if !is_comparable(view) {
        return vec!["The cluster could not be compared, because no quorum responds. Its members, CA or password may have changed.".into()];
    }

    let removed = record.members.iter().filter(|member| !is_listed(view, member));
    let mut changes: Vec<String> =
        removed.map(|member| format!("{} ({}) is no longer a member.", member.name, member.peer_url)).collect();

    let is_new =
        |listed: &&MemberView| record.members.iter().all(|member| !listed.peer_urls.contains(&member.peer_url));
    changes.extend(view.members.iter().filter(is_new).map(|member| {
        let url = member.peer_urls.join(", ");
        format!("{} ({url}) has joined: add its host, and set it under Actions → Connection.", member.name)
    }));

    let versions = view.members.iter().filter_map(|member| member.status.as_ref()?.version.parse::<Version>().ok());
    if let Some(version) = versions.min().filter(|version| *version != record.version) {
        changes.push(format!("etcd has changed from {} to {version}.", record.version));
    }
    if etcd_cluster.is_some_and(|id| view.cluster_id_hex.as_deref() != Some(id)) {
        changes.push("The cluster was restored or recovered after the last snapshot that the backup lists.".into());
    }
    changes
}
