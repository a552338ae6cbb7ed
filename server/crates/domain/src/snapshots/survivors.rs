//! What is left of a cluster that lost its quorum, which of it knows most, and whether a majority can come back without a rescue.
//! Invariant: pure; data that could not be read is never taken for none. What each way out would lose is reckoned in `ways`.

use super::RescueWay;
use crate::{
    ids::{ClusterId, HostId},
    quorum::quorum,
    wide::Wide,
};
use serde::{Deserialize, Serialize};

mod ways;

pub use ways::ways_out;

/// The state of a member in a cluster without quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Presence {
    /// etcd is running and waiting for peers.
    Runs,
    /// The host is reachable, and etcd is stopped but can be started.
    Stopped,
    /// etcd was started and exited.
    Fails,
    /// The host is reachable but has no etcd unit.
    Absent,
    /// The host is unreachable.
    Silent,
    /// The member's host is unknown.
    Unknown,
    /// The host is reachable, but an unfinished operation prevents etcd from starting.
    Held,
}

/// A position in a Raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LogPosition {
    /// Raft term. Terms are compared first: a shorter log with a higher term is more recent.
    pub term: Wide,
    /// Raft index.
    pub index: Wide,
}

/// The state of the end of a WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum LogEnd {
    /// The WAL ends with a complete record.
    Whole,
    /// The WAL ends with a partial, uncommitted record, for example after a power failure. etcd repairs this
    /// automatically.
    Cut,
    /// The WAL is corrupt, and etcd rejects it.
    Damaged,
}

/// The state of a surviving member's data directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Remains {
    /// The last WAL entry, or the Raft snapshot that the WAL starts with.
    pub last: Option<LogPosition>,
    /// Commit index.
    pub commit: Option<Wide>,
    /// State of the end of the WAL.
    pub log_end: LogEnd,
    /// The WAL error; empty if there is none.
    pub log_problem: String,
    /// Applied (consistent) index of the database; null if the database was not read.
    pub consistent_index: Option<Wide>,
    /// The latest revision in the database.
    pub revision: Option<Wide>,
    /// etcd's cluster ID in hex from the WAL; empty if absent. Each restore creates a new cluster ID.
    #[serde(default)]
    pub etcd_cluster: String,
    /// Why the database could not be read; empty on success.
    pub db_problem: String,
    /// The etcd alarms recorded in the database.
    #[serde(default)]
    pub alarms: Vec<String>,
    /// Database file size in bytes.
    pub db_bytes: Wide,
    /// Total size in bytes of the database, Raft snapshots and WAL.
    pub bytes: Wide,
}

impl Remains {
    /// Whether an etcd can open it, log and all.
    pub fn opens(&self) -> bool {
        self.log_end != LogEnd::Damaged && self.last.is_some() && self.db_problem.is_empty()
    }

    /// The highest index known to be committed. etcd records the commit index lazily, so the database can be ahead of it.
    pub fn committed(&self) -> Option<Wide> {
        self.commit.max(self.consistent_index)
    }

    /// About the revision that it reaches with its log; never less than that, because no entry of the log makes more than one.
    pub fn reaches(&self) -> Option<Wide> {
        let known = self.commit.or(self.last.map(|last| last.index));
        let ahead = match (known, self.consistent_index) {
            (Some(known), Some(has)) => known.0.saturating_sub(has.0),
            _ => 0,
        };
        self.revision.map(|revision| Wide(revision.0.saturating_add(ahead)))
    }
}

/// A member of a cluster without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Survivor {
    /// The member's name.
    pub member: String,
    /// The member's host, if known.
    pub host: Option<HostId>,
    /// Host name, or the member's name if the host is unknown.
    pub host_name: String,
    /// Member state.
    pub presence: Presence,
    /// State of the data directory; null if there is no data or it could not be read (see `problem`).
    pub remains: Option<Remains>,
    /// Why the host was unreachable or its data could not be read; empty on success.
    pub problem: String,
    /// Path of data that an operation moved aside; set only if the data directory has no data.
    #[serde(default)]
    pub aside: String,
    /// A required mount point at or above the data directory that is not mounted; empty if there is none.
    #[serde(default)]
    pub unmounted: String,
    /// The console cannot stop this member's etcd. Recovery can exclude the member only after a user declares its host
    /// powered off or isolated.
    #[serde(default)]
    pub unfenced: bool,
}

impl Survivor {
    /// Whether the console is on its host.
    pub fn reached(&self) -> bool {
        !matches!(self.presence, Presence::Silent | Presence::Unknown)
    }

    /// Why its data could not be read though its host is reached: it may know anything. None if it was read, or there is none.
    pub fn unread(&self) -> Option<&str> {
        let unread = self.reached() && self.remains.is_none() && !self.problem.is_empty();
        unread.then_some(self.problem.as_str())
    }

    /// Whether its etcd could take part again without anybody's rescue: it runs, or has only to be started, or its disk to be mounted.
    /// Data that could not be read may be good: that is seen once etcd is started.
    pub fn can_come_back(&self) -> bool {
        match self.presence {
            // How its etcd fares without the disk says nothing of what is on it.
            Presence::Runs | Presence::Stopped | Presence::Fails if !self.unmounted.is_empty() => true,
            Presence::Runs | Presence::Stopped => self.remains.as_ref().map_or(self.unread().is_some(), Remains::opens),
            _ => false,
        }
    }

    /// Whether a person goes on without what is on its disk; `hosts` are all that this was said of.
    pub fn is_left_out(&self, hosts: &[HostId]) -> bool {
        !self.unmounted.is_empty() && self.host.as_ref().is_some_and(|host| hosts.contains(host))
    }

    /// What is not known of it, in words, though its host is reached.
    fn uncounted(&self) -> Option<String> {
        if let Some(why) = self.unread() {
            return Some(format!("The data of {} could not be read ({why})", self.member));
        }
        let aside = self.reached() && !self.aside.is_empty();
        aside.then(|| format!("The data of {} was moved aside by an earlier operation ({})", self.member, self.aside))
    }
}

/// A recovery option and its data loss.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WayOut {
    /// Recovery source.
    pub way: RescueWay,
    /// Name of the member or snapshot.
    pub from: String,
    /// Description of the data loss.
    pub loses: String,
    /// Why the option is unavailable; empty if it is available.
    pub refused: String,
}

/// How etcd's member list differs from the members in the console's inventory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct MembershipDifference {
    /// Names of inventory members that do not vote: learners and removed members.
    pub non_voters: Vec<String>,
    /// Peer URLs of voting members that are not in the inventory, such as one that was added but never started.
    pub other_voters: Vec<String>,
}

impl MembershipDifference {
    /// A warning about each voter that is not in the inventory.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.other_voters.iter().map(|url| {
            format!(
                "The voting member {url} was added outside the console and counts toward quorum. Starting it can restore quorum \
                 without data loss. Recovery removes it from the cluster but cannot fence it: make sure that it stays stopped."
            )
        })
    }
}

/// The surviving data and recovery options of a cluster without quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Survivors {
    /// The cluster.
    pub cluster: ClusterId,
    /// All members, most up-to-date first.
    pub members: Vec<Survivor>,
    /// How to restart a majority without a quorum recovery; null if that is not possible or the cluster has quorum.
    pub comes_back: Option<String>,
    /// How the actual membership differs from `members`.
    #[serde(default)]
    pub membership: MembershipDifference,
    /// Recovery options, least data loss first.
    pub ways: Vec<WayOut>,
}

/// Puts the one that knows most first: by the last entry of its log, then by what its database has of it.
pub fn rank(members: &mut [Survivor]) {
    let knows = |member: &Survivor| {
        let remains = member.remains.as_ref();
        let opens = remains.is_some_and(Remains::opens);
        (opens, remains.and_then(|r| r.last), remains.and_then(|r| r.consistent_index))
    };
    members.sort_by(|a, b| knows(b).cmp(&knows(a)).then_with(|| a.member.cmp(&b.member)));
}

/// What brings a majority back, in words; none if nothing that is reached does. Hosts that are `left_out` for want of their disk do not
/// count.
pub fn comes_back(members: &[Survivor], membership: &MembershipDifference, left_out: &[HostId]) -> Option<String> {
    let known = members.iter().filter(|member| !membership.non_voters.contains(&member.member));
    let voters = known.clone().count() + membership.other_voters.len();
    let able: Vec<&Survivor> = known.filter(|member| member.can_come_back() && !member.is_left_out(left_out)).collect();
    if able.len() < quorum(voters) {
        return None;
    }
    let of = format!("{} of {voters} members", able.len());
    if let Some(advice) = mount_first(&able, &of) {
        return Some(advice);
    }
    let stopped = able.iter().filter(|member| member.presence == Presence::Stopped);
    let names: Vec<&str> = stopped.map(|member| member.host_name.as_str()).collect();
    let unread: Vec<String> = able.iter().filter(|m| m.unread().is_some()).filter_map(|m| m.uncounted()).collect();
    if !unread.is_empty() {
        let begin = match names.as_slice() {
            [] => "Check the peer ports and logs of the running members".to_owned(),
            names => format!("Start etcd on {}", names.join(" and ")),
        };
        return Some(format!(
            "{begin}: {of} may still have their data, which is a majority. {}; if etcd cannot read it either, \
             etcd exits and quorum recovery becomes available",
            unread.join(". ")
        ));
    }
    Some(match names.as_slice() {
        [] => format!(
            "{of} are running with their data and will elect a leader once they can reach each other. Check \
             their peer ports and logs"
        ),
        names => format!(
            "Start etcd on {}: {of} have their data, which is a majority. No data will be lost",
            names.join(" and ")
        ),
    })
}

/// What to do where disks are not mounted; none where all are. Mounting comes first: an etcd that starts on the bare directory has
/// forgotten what it confirmed, and votes all the same.
fn mount_first(able: &[&Survivor], of: &str) -> Option<String> {
    let away = |member: &&&Survivor| !member.unmounted.is_empty();
    let mounts: Vec<String> = able.iter().filter(away).map(|m| format!("{} on {}", m.unmounted, m.host_name)).collect();
    if mounts.is_empty() {
        return None;
    }
    let anew = able.iter().filter(|member| away(member) || member.presence == Presence::Stopped);
    let anew: Vec<&str> = anew.map(|member| member.host_name.as_str()).collect();
    Some(format!(
        "Mount {} first, then restart etcd on {}: with those disks, {of} may still have their data, which is a \
         majority. If a disk is permanently lost, exclude its host to make quorum recovery available",
        mounts.join(" and "),
        anew.join(" and ")
    ))
}

#[cfg(test)]
mod tests;
