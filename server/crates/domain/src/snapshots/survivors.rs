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

/// How a member is while its cluster has no quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Presence {
    /// Its etcd runs, and waits for others.
    Runs,
    /// Its host is up, its etcd is not: it can be started.
    Stopped,
    /// Its etcd was started and ended by itself.
    Fails,
    /// Its host is up and has no such unit.
    Absent,
    /// Its host is not reached.
    Silent,
    /// The console does not know its host.
    Unknown,
    /// Its host is up, and an operation that has not ended keeps its etcd from starting.
    Held,
}

/// A place in a raft log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LogPosition {
    /// Term. Compared first: a later leader's shorter log is the newer one.
    pub term: Wide,
    /// Index.
    pub index: Wide,
}

/// How a log ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum LogEnd {
    /// After a whole record.
    Whole,
    /// In the middle of a record that was never confirmed, as after a power cut; etcd mends that itself.
    Cut,
    /// At something that is not what was written: etcd refuses it.
    Damaged,
}

/// What a data directory knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Remains {
    /// The last entry of its log, or the snapshot that the log begins with.
    pub last: Option<LogPosition>,
    /// The index up to which it knows the log to be confirmed by a majority.
    pub commit: Option<Wide>,
    /// How the log ends.
    pub log_end: LogEnd,
    /// What is wrong with the log, in words; empty if nothing is.
    pub log_problem: String,
    /// The index up to which its database has the log; none where the database was not read.
    pub consistent_index: Option<Wide>,
    /// The newest revision in its database.
    pub revision: Option<Wide>,
    /// etcd's number of the cluster in hex, as its log names it; empty where it names none. Each restore begins a cluster with another one.
    #[serde(default)]
    pub etcd_cluster: String,
    /// Why the database was not read, in words; empty if it was.
    pub db_problem: String,
    /// The etcd alarms that its database records.
    #[serde(default)]
    pub alarms: Vec<String>,
    /// Bytes of the database's file.
    pub db_bytes: Wide,
    /// Bytes of everything: database, snapshots and log.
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
    /// Its host, where the console knows it.
    pub host: Option<HostId>,
    /// That host's name; the member's where it is not known.
    pub host_name: String,
    /// How it is.
    pub presence: Presence,
    /// What its data directory knows. None where there is no data, or where `problem` says why it could not be read.
    pub remains: Option<Remains>,
    /// Why the host was not reached or its data could not be read, in words; empty if it was looked at.
    pub problem: String,
    /// Where data of it lies that an operation set aside; empty unless there is none in its place.
    #[serde(default)]
    pub aside: String,
    /// What should be mounted at or above its data directory and is not: its data lies on that disk. Empty if all is mounted.
    #[serde(default)]
    pub unmounted: String,
    /// The console cannot stop its etcd: a rescue goes on without it only once a person says that it is off or cut off.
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

/// A way out, and what it costs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WayOut {
    /// The way.
    pub way: RescueWay,
    /// Name of the member or snapshot.
    pub from: String,
    /// What is lost, in words.
    pub loses: String,
    /// Why it is not open, in words; empty if it is.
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

/// A cluster without quorum, looked at.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Survivors {
    /// The cluster.
    pub cluster: ClusterId,
    /// All its members, the one that knows most first.
    pub members: Vec<Survivor>,
    /// A majority can come back without a rescue: what to do for it, in words.
    pub comes_back: Option<String>,
    /// How the real membership differs from `members`.
    #[serde(default)]
    pub membership: MembershipDifference,
    /// Ways out, the one that loses least first.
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
