//! Decides which files are leftovers, which of them must stay, and what deleting the others gives up.

#[cfg(test)]
mod tests;

use crate::backups::restore_history::RestoreHistory;
use quorate_domain::backups::snapshots::{Snapshot, SnapshotOrigin};
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::hosts::HostSummary;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::cleanup::{Leftover, LeftoverKind as Kind, item_id};
use quorate_domain::operations::{OperationKind, Replaces};
use quorate_domain::plural::pluralize;
use quorate_domain::{ClusterId, HostId, OperationId, SnapshotId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const IN_USE: &str = "A member, a process or a mount uses these files.";
const HOLDS_OLDER_DATA: &str = "It also holds the WAL of older member data on this host. Delete that data first.";

/// The text that precedes an operation's token in the paths that it creates.
const PATH_MARKERS: [(&str, Kind); 8] = [
    ("/aside-", Kind::MemberData),
    (".aside-", Kind::MemberData),
    ("/copy-", Kind::MemberData),
    ("/var/lib/quorate-host/undo/", Kind::ConfigurationBackup),
    ("/var/lib/quorate/undo/", Kind::ConfigurationBackup),
    ("/.restore-", Kind::Temporary),
    ("/.rescue-", Kind::Temporary),
    ("/.quorate-", Kind::Temporary),
];

/// If a command's `argument` is in a path that is named after the operation's `token`, returns that path.
pub fn created_path<'a>(argument: &'a str, token: &str) -> Option<(&'a str, Kind)> {
    if token.is_empty() || !argument.starts_with('/') || argument.contains('\n') {
        return None;
    }

    argument.match_indices(token).find_map(|(start, _)| {
        let (_, kind) = PATH_MARKERS.iter().find(|(marker, _)| argument[..start].ends_with(marker))?;
        let end = start + token.len();
        let suffix = argument[end..].split('/').next()?;
        (suffix.is_empty() || suffix.starts_with(['-', '.'])).then_some((&argument[..end + suffix.len()], *kind))
    })
}

/// An operation, with the paths that its plan creates.
#[derive(Clone, Debug)]
pub struct Footprint {
    pub operation: OperationId,
    pub kind: Option<OperationKind>,
    pub title: String,
    pub cluster: Option<ClusterId>,
    pub cluster_name: String,
    pub at: Timestamp,
    pub paths: BTreeMap<HostId, BTreeMap<String, Kind>>,
    pub token: String,
    /// It is a quorum recovery, or fences a member that one has excluded.
    pub is_recovery: bool,
}

impl Footprint {
    fn label(&self) -> String {
        format!("“{}” ({})", self.title, self.operation)
    }
}

/// A path that exists on a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundPath {
    pub path: String,
    /// Set for caches and uploads, which belong to no single operation.
    pub shared_kind: Option<Kind>,
    pub bytes: u64,
    pub modified_at: Timestamp,
    /// A process, a mount or the next start of etcd uses it.
    pub is_in_use: bool,
    /// Why the files of etcd's next start are unknown.
    pub unknown_use: Option<String>,
    /// A database or a WAL in it is newer than the directory.
    pub was_written_later: bool,
    /// The revision of its database.
    pub revision: Option<u64>,
    /// It contains `member`. A rollback or a revert moves that directory back.
    pub has_member: bool,
    /// Its parent directory contains `member`.
    pub is_beside_member: bool,
    /// It contains the separate WALs that earlier operations set aside.
    pub has_older_wals: bool,
}

impl FoundPath {
    /// What the host says against deleting the path.
    pub fn reason_to_keep(&self, kind: Kind) -> Option<String> {
        if self.is_in_use {
            return Some(IN_USE.into());
        }
        if kind == Kind::MemberData && self.was_written_later {
            return Some(
                "etcd has written to this data since it was set aside. Check it, and delete it by hand.".into(),
            );
        }
        let reason = self.unknown_use.as_ref().filter(|_| kind == Kind::MemberData)?;
        Some(format!("The console cannot tell which data etcd uses on this host: {}.", reason.trim_end_matches('.')))
    }
}

/// The console's records that the rules read.
#[derive(Clone, Debug, Default)]
pub struct Records {
    /// Newest first.
    pub footprints: Vec<Arc<Footprint>>,
    /// The unfinished operations, each with the JSON of its plan.
    pub unfinished: Vec<(OperationId, String)>,
    pub clusters: Vec<ClusterRecord>,
    pub newest_backups: Vec<SnapshotId>,
    pub safety_snapshots: Vec<Snapshot>,
    pub restores: BTreeMap<ClusterId, RestoreHistory>,
}

impl Records {
    /// The paths that operations may have left on a host.
    pub fn paths_on(&self, host: &HostId) -> BTreeSet<&str> {
        let by_operation = self.footprints.iter().filter_map(|footprint| footprint.paths.get(host));
        by_operation.flat_map(|paths| paths.keys()).map(String::as_str).collect()
    }

    /// Whether `host` has, or once had, a member of `cluster`.
    pub fn has_used(&self, cluster: &ClusterId, host: &HostSummary) -> bool {
        let mut on_host = self.footprints.iter().filter(|footprint| footprint.paths.contains_key(&host.id));
        host.clusters.contains(cluster) || on_host.any(|footprint| self.cluster_of(footprint) == Some(cluster))
    }

    /// The operation that finishes a removal has no cluster, but it has the token of the removal or recovery.
    fn cluster_of<'a>(&'a self, footprint: &'a Footprint) -> Option<&'a ClusterId> {
        let is_origin =
            |other: &&Arc<Footprint>| other.token == footprint.token && other.cluster_name == footprint.cluster_name;
        let mut origins = self.footprints.iter().filter(is_origin);
        footprint.cluster.as_ref().or_else(|| origins.find_map(|origin| origin.cluster.as_ref()))
    }

    pub fn host_items(&self, host: &HostSummary, mut found: Vec<FoundPath>) -> Vec<Leftover> {
        // The data is deleted before a separate WAL, so that a revert never finds it without that WAL.
        found.sort_by_key(|path| !path.has_member);

        let mut items = Vec::new();
        for footprint in &self.footprints {
            let Some(created) = footprint.paths.get(&host.id) else { continue };
            let own: Vec<FoundPath>;
            (own, found) = found.into_iter().partition(|path| created.contains_key(&path.path));
            let has_data = own.iter().any(|path| path.has_member && created[&path.path] == Kind::MemberData);
            let needed = created.keys().find_map(|path| self.needed_by_operation(path));
            let (cluster, has_older_data) = (self.cluster_of(footprint), found.iter().any(|path| path.has_member));

            for kind in created.values().copied().collect::<BTreeSet<Kind>>() {
                let paths: Vec<&FoundPath> = own.iter().filter(|path| created[&path.path] == kind).collect();
                let Some(item) = self.host_item(host, kind, &paths) else { continue };
                let holds_older_data = has_older_data && paths.iter().any(|path| path.has_older_wals);
                items.push(Leftover {
                    id: item_id(cluster, Some(&host.id), &item.paths[0]),
                    cluster: cluster.cloned(),
                    at: footprint.at,
                    operation: Some(footprint.operation.clone()),
                    operation_title: footprint.title.clone(),
                    consequence: self.consequence(footprint, &host.id, kind, &paths).filter(|_| has_data),
                    blocked: needed.clone().or(item.blocked).or(holds_older_data.then(|| HOLDS_OLDER_DATA.into())),
                    ..item
                });
            }
        }

        for item in found.iter().filter_map(|path| self.host_item(host, path.shared_kind?, &[path])) {
            items.push(Leftover { blocked: self.needed_by_operation(host.id.as_str()).or(item.blocked), ..item });
        }
        items
    }

    fn host_item(&self, host: &HostSummary, kind: Kind, paths: &[&FoundPath]) -> Option<Leftover> {
        let first = paths.first()?;
        let reason_to_keep = |found: &&FoundPath| {
            let is_recorded = self.data_dirs(&host.id).any(|data_dir| is_within(data_dir, &found.path));
            found.reason_to_keep(kind).or_else(|| is_recorded.then(|| IN_USE.into()))
        };
        let bytes = paths.iter().map(|found| found.bytes).sum();

        Some(Leftover {
            id: item_id(None, Some(&host.id), &first.path),
            host: Some(host.id.clone()),
            paths: paths.iter().map(|found| found.path.clone()).collect(),
            blocked: paths.iter().find_map(reason_to_keep),
            ..plain_item(kind, &host.name, &first.path, bytes, first.modified_at)
        })
    }

    fn consequence(&self, footprint: &Footprint, host: &HostId, kind: Kind, paths: &[&FoundPath]) -> Option<String> {
        let is_managed = self.clusters.iter().any(|record| match self.cluster_of(footprint) {
            Some(id) => record.id == *id,
            None => record.name == footprint.cluster_name,
        });
        let is_restore =
            matches!(footprint.kind, Some(OperationKind::RestoreInPlace | OperationKind::ReturnFromRestore));
        let member_lacks_data = paths.iter().any(|found| {
            found.has_member
                && !found.is_beside_member
                && self.data_dirs(host).any(|data_dir| is_within(&found.path, data_dir))
        });

        let revert = (is_managed && is_restore && kind != Kind::Temporary)
            .then(|| format!("You give up reverting {}.", footprint.label()));
        let loss = match kind {
            Kind::MemberData if !is_managed || member_lacks_data => {
                Some(format!("You may lose the last copy of the data of {}.", footprint.cluster_name))
            }
            Kind::MemberData => self.lost_writes(footprint, paths.iter().filter_map(|found| found.revision).max()),
            _ => None,
        };
        revert.into_iter().chain(loss).reduce(|first, second| format!("{first} {second}"))
    }

    /// Names the writes that old data of this revision has, and that its cluster lacks.
    fn lost_writes(&self, footprint: &Footprint, revision: Option<u64>) -> Option<String> {
        let history = self.cluster_of(footprint).and_then(|cluster| self.restores.get(cluster));
        let discarded =
            history.zip(revision).and_then(|(history, revision)| history.discarded_writes(&footprint.token, revision));
        let Some(count) = discarded.filter(|count| *count > 0) else {
            // Its WAL can have more writes than its database.
            return footprint
                .is_recovery
                .then(|| "You give up any writes that the quorum recovery did not keep.".into());
        };

        let origin = SnapshotOrigin::Operation { operation: footprint.operation.clone() };
        let has_all = |snapshot: &Snapshot| {
            snapshot.origin == origin && snapshot.is_good() && snapshot.revision >= revision.map(JsonU64)
        };
        let writes = format!("{} that {} discarded", pluralize(count, "revision"), footprint.label());
        Some(match self.safety_snapshots.iter().any(has_all) {
            true => format!("The {writes} survive only if you keep its safety snapshot."),
            false => format!("You may lose the last copy of {writes}."),
        })
    }

    /// Returns `None` unless an operation of this console took the snapshot.
    pub fn snapshot_item(&self, snapshot: &Snapshot, storage: &str) -> Option<Leftover> {
        let SnapshotOrigin::Operation { operation } = &snapshot.origin else { return None };
        let footprint = self.footprints.iter().find(|footprint| footprint.operation == *operation)?;

        let blocked = if self.unfinished.iter().any(|(id, _)| id == operation) {
            Some(needed_message(operation))
        } else if snapshot.protected {
            Some("The snapshot is protected.".to_owned())
        } else if let Some(hold) = &snapshot.hold {
            Some(format!("The snapshot has the {}. Release its hold first.", hold.reason()))
        } else if self.newest_backups.contains(&snapshot.id) {
            Some(format!("This is the newest backup of {}. Take a snapshot first.", snapshot.cluster_name))
        } else {
            self.needed_by_operation(snapshot.id.as_str())
        };

        let consequence = match footprint.kind.map(OperationKind::replaces) {
            Some(Replaces::Data) => {
                format!("You may lose the last copy of the data from before {}.", footprint.label())
            }
            _ => format!("You give up a snapshot from before {}.", footprint.label()),
        };

        let location = format!("Backup storage {storage}");
        Some(Leftover {
            id: item_id(snapshot.owning_cluster(), None, snapshot.id.as_str()),
            cluster: snapshot.owning_cluster().cloned(),
            snapshot: Some(snapshot.id.clone()),
            operation: Some(operation.clone()),
            operation_title: footprint.title.clone(),
            consequence: snapshot.is_good().then_some(consequence),
            blocked,
            ..plain_item(Kind::SafetySnapshot, &location, &snapshot.name, snapshot.bytes.0, snapshot.at)
        })
    }

    /// Returns `None` unless the file in the console's cache is named like an archive that the console downloads.
    pub fn release_item(&self, name: &str, bytes: u64, at: Timestamp) -> Option<Leftover> {
        let (_, digest) = name.strip_prefix("etcd-v")?.strip_suffix(".tar.gz")?.rsplit_once('-')?;
        digest.bytes().all(|byte| byte.is_ascii_hexdigit()).then(|| Leftover {
            blocked: self.needed_by_operation(digest),
            ..plain_item(Kind::Release, "Console", name, bytes, at)
        })
    }

    fn needed_by_operation(&self, name: &str) -> Option<String> {
        self.unfinished.iter().find(|(_, plan)| plan.contains(name)).map(|(id, _)| needed_message(id))
    }

    fn data_dirs(&self, host: &HostId) -> impl Iterator<Item = &str> {
        let members = self.clusters.iter().flat_map(|record| &record.members);
        members.filter(move |member| member.host.as_ref() == Some(host)).map(|member| member.data_dir.as_str())
    }
}

fn is_within(path: &str, directory: &str) -> bool {
    std::path::Path::new(path).starts_with(directory)
}

fn needed_message(operation: &OperationId) -> String {
    format!("The unfinished operation {operation} may need this item.")
}

fn plain_item(kind: Kind, location: &str, name: &str, bytes: u64, at: Timestamp) -> Leftover {
    Leftover {
        id: item_id(None, None, name),
        kind,
        cluster: None,
        host: None,
        snapshot: None,
        location: location.to_owned(),
        paths: vec![name.to_owned()],
        bytes: JsonU64(bytes),
        at,
        operation: None,
        operation_title: String::new(),
        consequence: None,
        blocked: None,
    }
}
