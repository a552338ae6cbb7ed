//! What each way out of a lost quorum would lose, and which loses least. Invariant: pure; a log that etcd itself would refuse is never a
//! way out; ways are compared by the revision that they reach, and only within one life of the cluster, because a restore begins
//! another one with revisions of its own. What nobody can know is said instead of being reckoned.

use super::{LogEnd, Remains, Survivor, WayOut};
use crate::{
    ids::ClusterId,
    snapshots::{RescueWay, Snapshot},
    time::Timestamp,
    wide::Wide,
    words::counted,
};
use std::cmp::Reverse;

/// What nobody who is left can know.
const UNSEEN: &str = "Writes that were committed only on the lost members cannot be detected.";
/// Of data whose revisions say nothing about the others'.
const ANOTHER_LIFE: &str =
    "This data belongs to a different history of the cluster: a restore separates it from most of the surviving data.";

/// A way and the revision that it reaches, where that can be compared with the others'.
type Way = (Option<Wide>, WayOut);

/// All ways out of `cluster`: a survivor's log, a survivor's database, snapshots. The one that loses least first. `marks` are the revisions
/// that the console saw, oldest first.
pub fn ways_out(
    cluster: &ClusterId,
    members: &[Survivor],
    snapshots: &[Snapshot],
    marks: &[(Timestamp, Wide)],
    now: Timestamp,
) -> Vec<WayOut> {
    let known = Known { cluster, members, snapshots, marks, now, life: life(members) };
    let ways = [known.with_logs(), known.with_databases(), known.with_snapshots()];
    in_order(ways.into_iter().flatten().collect())
}

/// Open ones by how far they reach, and then those that are not open. Ways that reach as far as each other stay as they are, and one of
/// which nobody knows it overtakes none.
fn in_order(ways: Vec<Way>) -> Vec<WayOut> {
    let (open, refused): (Vec<Way>, Vec<Way>) = ways.into_iter().partition(|(_, way)| way.refused.is_empty());
    let mut least = Wide(u64::MAX);
    let mut open: Vec<(Wide, WayOut)> = open
        .into_iter()
        .map(|(reach, way)| {
            let reach = reach.unwrap_or(least);
            least = least.min(reach);
            (reach, way)
        })
        .collect();
    open.sort_by_key(|(reach, _)| Reverse(*reach));
    open.into_iter().map(|(_, way)| way).chain(refused.into_iter().map(|(_, way)| way)).collect()
}

/// etcd's numbers of the cluster, as what is left names them.
fn lives(members: &[Survivor]) -> impl DoubleEndedIterator<Item = &str> {
    let remains = members.iter().filter_map(|member| member.remains.as_ref());
    remains.map(|remains| remains.etcd_cluster.as_str()).filter(|life| !life.is_empty())
}

/// The one that most of them name; of two the one whose first member knows more.
fn life(members: &[Survivor]) -> Option<&str> {
    lives(members).rev().max_by_key(|life| lives(members).filter(|other| other == life).count())
}

/// What is known of a cluster that lost its quorum.
struct Known<'a> {
    cluster: &'a ClusterId,
    members: &'a [Survivor],
    snapshots: &'a [Snapshot],
    marks: &'a [(Timestamp, Wide)],
    now: Timestamp,
    /// etcd's number of the cluster before it lost its quorum; none where nothing that is left names it.
    life: Option<&'a str>,
}

impl Known<'_> {
    /// Ways that begin with a log. etcd keeps only what a member itself knows to be confirmed: a shorter log that knows more of itself
    /// loses less.
    fn with_logs(&self) -> Vec<Way> {
        let way = |survivor: &Survivor, remains: &Remains| {
            let refused = match remains.log_end {
                LogEnd::Damaged => remains.log_problem.clone(),
                _ if remains.last.is_none() => "its WAL is empty".into(),
                _ => remains.db_problem.clone(),
            };
            let way = RescueWay::Survivor { host: survivor.host.clone()? };
            let out = WayOut { way, from: survivor.member.clone(), loses: self.lost_with_log(remains), refused };
            Some((remains.reaches().filter(|_| self.is_current(remains)), out))
        };
        self.ranked(Remains::committed, way)
    }

    /// Ways that begin with a database alone.
    fn with_databases(&self) -> Vec<Way> {
        let way = |survivor: &Survivor, remains: &Remains| {
            let (way, refused) = (RescueWay::Database { host: survivor.host.clone()? }, remains.db_problem.clone());
            let out = WayOut { way, from: survivor.member.clone(), loses: self.lost_with_database(remains), refused };
            Some((remains.revision.filter(|_| self.is_current(remains)), out))
        };
        self.ranked(|remains| remains.consistent_index, way)
    }

    /// What `way` makes of each member that has data, the one with most of `by` first.
    fn ranked(&self, by: fn(&Remains) -> Option<Wide>, way: impl Fn(&Survivor, &Remains) -> Option<Way>) -> Vec<Way> {
        let with_data = self.members.iter().filter_map(|survivor| Some((survivor, survivor.remains.as_ref()?)));
        let mut all: Vec<(&Survivor, &Remains)> = with_data.collect();
        all.sort_by_key(|(_, remains)| Reverse(by(remains)));
        all.into_iter().filter_map(|(survivor, remains)| way(survivor, remains)).collect()
    }

    /// Snapshots in their order.
    fn with_snapshots(&self) -> Vec<Way> {
        let way = |snapshot: &Snapshot| {
            let out = WayOut {
                way: RescueWay::Snapshot { snapshot: snapshot.id.clone() },
                from: snapshot.name.clone(),
                loses: self.lost_with_snapshot(snapshot),
                refused: snapshot.unusable().unwrap_or_default(),
            };
            (snapshot.revision.filter(|_| self.is_of_this_life(snapshot)), out)
        };
        self.snapshots.iter().map(way).collect()
    }

    /// Whether nothing says that a member's data is of another life.
    fn is_current(&self, remains: &Remains) -> bool {
        remains.etcd_cluster.is_empty() || self.life.is_none_or(|life| life == remains.etcd_cluster)
    }

    /// Whether its revisions are known to go on from, or to, those of what is left.
    fn is_of_this_life(&self, snapshot: &Snapshot) -> bool {
        snapshot.cluster.as_ref() == Some(self.cluster) && self.life == Some(snapshot.etcd_cluster.as_str())
    }

    /// The newest revision that was seen of the cluster before, and by what, in words.
    fn seen(&self) -> Option<(Wide, String)> {
        let taken = self.snapshots.iter().filter(|snapshot| self.is_of_this_life(snapshot));
        let taken = taken.filter_map(|snapshot| Some((snapshot.revision?, format!("Snapshot {} has", snapshot.name))));
        let mark = self
            .marks
            .last()
            .map(|(at, revision)| (*revision, format!("At {} the console observed", at.to_utc_text())));
        taken.chain(mark).max_by_key(|(revision, _)| *revision)
    }

    /// What was seen beyond the revision that a member's data reaches, in words; none if nothing was.
    fn beyond(&self, remains: &Remains, reach: Option<Wide>) -> Option<String> {
        if !self.is_current(remains) {
            return Some(ANOTHER_LIFE.to_owned());
        }
        let (reach, (newest, seen)) = (reach?, self.seen()?);
        (newest > reach).then(|| {
            let missing = counted(newest.0 - reach.0, "revision");
            format!(
                "{seen} revision {newest}; this source reaches about revision {reach} and loses at least {missing}."
            )
        })
    }

    /// How many entries beyond `index` of a member's log others know to be confirmed; logs of two lives have nothing in common.
    fn missing(&self, remains: &Remains, index: Wide) -> u64 {
        if !self.is_current(remains) {
            return 0;
        }
        let others = self.members.iter().filter_map(|member| member.remains.as_ref());
        let commits = others.filter(|other| self.is_current(other)).filter_map(Remains::committed);
        commits.max().unwrap_or_default().0.saturating_sub(index.0)
    }

    /// What may be lost beyond what is counted, because nobody could look; none if all that are reached were looked at.
    fn uncounted(&self) -> Option<String> {
        let all: Vec<String> = self.members.iter().filter_map(Survivor::uncounted).collect();
        (!all.is_empty())
            .then(|| format!("{}: any writes stored only there are lost, and their number is unknown.", all.join(". ")))
    }

    /// What is lost if the cluster begins again from a survivor's data and log.
    fn lost_with_log(&self, remains: &Remains) -> String {
        let own = remains.committed().unwrap_or_default();
        let last = remains.last.map_or(0, |last| last.index.0);
        let known = match self.missing(remains, own) {
            0 => None,
            1 => Some("1 entry committed on other members is lost.".to_owned()),
            n => Some(format!("{} committed on other members are lost.", entries(n))),
        };
        let mut lost: Vec<String> =
            known.into_iter().chain(self.beyond(remains, remains.reaches())).chain(self.uncounted()).collect();
        if lost.is_empty() {
            lost.push("No entries known to be committed are lost.".into());
        }
        if last > own.0 {
            // etcd leaves out what it does not know to be confirmed when it begins a cluster of one.
            let more = entries(last - own.0);
            lost.push(format!("etcd discards {more} beyond the commit index in this WAL."));
        }
        lost.push(UNSEEN.into());
        lost.join(" ")
    }

    /// What is lost if the cluster begins again from a survivor's database, without its log.
    fn lost_with_database(&self, remains: &Remains) -> String {
        let known = match remains.consistent_index.map(|index| self.missing(remains, index)) {
            None => Some("The lag between the database and the WAL is unknown.".to_owned()),
            Some(0) => None,
            Some(1) => Some("1 committed entry is not in the database and is lost.".into()),
            Some(n) => Some(format!("{} are committed but not in the database, and are lost.", entries(n))),
        };
        let mut lost: Vec<String> =
            known.into_iter().chain(self.beyond(remains, remains.revision)).chain(self.uncounted()).collect();
        if lost.is_empty() {
            lost.push("The database contains all entries known to be committed.".into());
        }
        lost.push(UNSEEN.into());
        lost.join(" ")
    }

    /// What is lost if the cluster begins again from a snapshot.
    fn lost_with_snapshot(&self, snapshot: &Snapshot) -> String {
        if snapshot.cluster.as_ref() != Some(self.cluster) {
            let name = &snapshot.cluster_name;
            let of = if name.is_empty() { "an unknown cluster" } else { name };
            return format!("This snapshot is from {of}: it replaces all data of this cluster.");
        }
        let another = !snapshot.etcd_cluster.is_empty() && self.life.is_some_and(|life| life != snapshot.etcd_cluster);
        let more = match (snapshot.revision, self.newest()) {
            (Some(taken), Some(newest)) if newest > taken && !another => {
                format!(": at least {}", counted(newest.0 - taken.0, "revision"))
            }
            _ => String::new(),
        };
        let lost = match (snapshot.taken_at(), snapshot.revision) {
            (Some(at), _) => {
                let age = age_words(self.now.since(at));
                format!("Everything written in the {age} since {} is lost{more}.", at.to_utc_text())
            }
            (None, Some(revision)) => {
                format!("This snapshot was uploaded. Everything written after revision {revision} is lost{more}.")
            }
            (None, None) => {
                "This snapshot was uploaded, and its age is unknown. Everything written since it was taken is \
                 lost."
                    .into()
            }
        };
        if another { format!("{lost} {ANOTHER_LIFE}") } else { lost }
    }

    /// The newest revision that anything knows of.
    fn newest(&self) -> Option<Wide> {
        let remains = self.members.iter().filter_map(|member| member.remains.as_ref());
        let left = remains.filter(|remains| self.is_current(remains)).filter_map(|remains| remains.revision);
        left.chain(self.seen().map(|(revision, _)| revision)).max()
    }
}

fn entries(n: u64) -> String {
    if n == 1 { "1 entry".to_owned() } else { format!("{n} entries") }
}

fn age_words(millis: u64) -> String {
    let minutes = millis / 60_000;
    match minutes {
        0..=1 => "minute".to_owned(),
        2..=119 => format!("{minutes} minutes"),
        120..=2879 => format!("{} hours", minutes / 60),
        _ => format!("{} days", minutes / 1440),
    }
}

#[cfg(test)]
mod tests;
