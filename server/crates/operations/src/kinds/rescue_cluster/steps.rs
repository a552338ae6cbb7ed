//! The steps of a rescue, in an order that always leaves a way back to the old data until clients are let in. Invariant: pure; nothing is
//! held or stopped while a majority answers, however long ago the plan was made; nobody is given up or fenced before a person opened the
//! new cluster, nor while those who are given up have a quorum of their own; data is copied before any of it is opened or moved.

use crate::{
    effect::{
        Action, ClusterTarget, ClusterUpdate, Condition, Effect, HostPart, MemberTarget, Place, SnapshotRef,
        SnapshotWork,
    },
    kinds::restore_in_place::{Whole, Work, ports},
    membership,
    plan::{Lane, Step},
    steps::{
        Part,
        hold::{self, Before},
        rescue::{self, DATABASE, Needed, Throwaway, cold_copy, copy_path},
        restore::{self, Begin, carry_seconds_for, seconds_for},
        retire::Retirement,
        service,
    },
};
use quorate_domain::{HostId, cluster::ClusterMemberRecord, host::HostSummary, plan::Question, snapshots::Remains};

/// Where the new cluster's data comes from.
pub(super) enum Source<'a> {
    /// A throw-away etcd opens a copy of this host's data.
    Log { host: HostId, throwaway: Throwaway<'a> },
    /// The database of this host, as it is.
    Database { host: HostId },
    /// A snapshot of the vault, and whether etcd's own digest is at its end.
    Vault { snapshot: SnapshotRef, sealed: bool },
}

impl Source<'_> {
    /// What the new cluster needs of the copy of a host's data.
    fn needs(&self, host: &HostId) -> Needed {
        match self {
            Self::Log { host: from, .. } if from == host => Needed::All,
            Self::Database { host: from } if from == host => Needed::Database,
            _ => Needed::Nothing,
        }
    }
}

/// A member whose host is reached and that cannot take part.
pub(super) struct LeftOut<'a> {
    pub member: &'a ClusterMemberRecord,
    pub host: &'a HostSummary,
    /// How its unit was found.
    pub before: Before,
    /// There is data.
    pub data: bool,
    pub wal_dir: Option<&'a str>,
    pub bytes: u64,
}

/// All that a rescue needs.
pub(super) struct Rescue<'a> {
    /// The members that go on, as a restore sees them.
    pub whole: Whole<'a>,
    /// What their data has, in their order.
    pub remains: Vec<Option<&'a Remains>>,
    pub source: Source<'a>,
    pub left_out: Vec<LeftOut<'a>>,
    /// What is to be done on hosts that are not reached.
    pub unfenced: Vec<HostPart>,
    /// The members that are expected before, and from then on.
    pub before: &'a [ClusterMemberRecord],
    pub after: Vec<ClusterMemberRecord>,
}

impl Rescue<'_> {
    /// All steps, and the index of the first that cannot be taken back.
    ///
    /// # Errors
    /// In words; a fault of this code.
    pub fn build(&self) -> Result<(Vec<Step>, u32), String> {
        let mut steps = Vec::new();
        if let Source::Vault { snapshot, .. } = &self.source {
            steps.push(self.whole.fetch(snapshot));
        }
        let [mut hold, mut stop] =
            <[Step; 2]>::try_from(self.whole.outage()).map_err(|_| "internal error: expected two steps")?;
        hold.lanes.extend(self.left_out.iter().map(|out| out.lane(hold::hold_part(out.unit(), out.before))));
        stop.lanes.extend(self.left_out.iter().map(|out| out.lane(Part { actions: out.stop(), undo: Vec::new() })));
        for lane in hold.lanes.iter_mut().chain(&mut stop.lanes) {
            lane.actions.insert(0, self.still_lost());
        }
        steps.extend([hold, stop]);
        steps.extend(self.copy());
        steps.extend(self.take()?);
        steps.push(self.prepare());
        steps.extend(self.whole.change_places());
        let (mut open, others) = (self.whole.open(), self.others());
        if !others.members.is_empty() {
            // Whoever lets clients in gives the others up: that is asked before, and seen to be right while all can still be taken back.
            let question = open.first_mut().and_then(|first| first.waits.take());
            steps.push(self.alone(&others, question));
            open.insert(0, self.fence(&others));
        }
        let no_return = u32::try_from(steps.len()).unwrap_or(u32::MAX);
        steps.extend(open);
        steps.push(self.note());
        steps.push(membership::verify_step(&self.whole.target, &[], &[], self.whole.token));
        Ok((steps, no_return))
    }

    /// Goes on only while there is no quorum: a step may begin days after the plan was made, or again after it failed, and members that
    /// came back meanwhile lose nothing.
    fn still_lost(&self) -> Action {
        let members = self.before.iter().map(MemberTarget::from).collect();
        let cluster = ClusterTarget { members, ..self.whole.target.clone() };
        let otherwise = "the cluster has regained quorum, so no recovery is needed and no data is lost. Roll back this \
         operation, then repair or replace the members that are still down";
        self.lost(&cluster, otherwise)
    }

    /// Continues only while `cluster` has no quorum.
    fn lost(&self, cluster: &ClusterTarget, otherwise: &str) -> Action {
        let off = self.unfenced.iter().map(|part| part.member.clone()).collect();
        let condition = Condition::NoQuorum { cluster: cluster.clone(), off };
        Effect::Guard { condition, otherwise: otherwise.into() }.into()
    }

    /// The members that do not go on, as they were reached before. The others answer for the new cluster by now.
    fn others(&self) -> ClusterTarget {
        let goes_on = |member: &ClusterMemberRecord| self.after.iter().any(|on| on.name == member.name);
        let others = self.before.iter().filter(|member| !goes_on(member));
        ClusterTarget { members: others.map(MemberTarget::from).collect(), ..self.whole.target.clone() }
    }

    /// Once a person lets clients in. While the rescue was prepared, or waited, the others may have come back: what they have by then is
    /// the newest, and undo brings this member back to them.
    fn alone(&self, others: &ClusterTarget, question: Option<Question>) -> Step {
        let otherwise = "the excluded members are back and have quorum with all committed data. Roll back this operation to \
         avoid data loss";
        let part = Part { actions: vec![self.lost(others, otherwise)], undo: Vec::new() };
        let title = "Verify that the excluded members have no quorum";
        Step { waits: question, ..Step::of("alone", title, vec![Lane::at(self.whole.target.place(), part)]) }
    }

    /// From here on the console knows only those that go on, and fences the others as soon as it reaches them. It asks again, because it
    /// may begin long after the step before ended: the console died in between, or somebody cancelled and came back to it.
    fn fence(&self, others: &ClusterTarget) -> Step {
        let otherwise = "the excluded members are back and have quorum with all committed data. Choose Finish manually, then \
         replace the recovered members";
        let record = ClusterUpdate::members(self.after.clone());
        let tasks = self.unfenced.iter().cloned().map(Effect::LeaveHostTask);
        let actions = [self.lost(others, otherwise), record].into_iter().chain(tasks.map(Action::from)).collect();
        let title = "Remove the excluded members from the inventory and schedule their fencing";
        Step::of("fence", title, vec![Lane::at(self.whole.target.place(), Part { actions, undo: Vec::new() })])
    }

    /// A cold copy of what is reached. Whoever is not begun with may have a disk that cannot be read.
    fn copy(&self) -> Option<Step> {
        let token = self.whole.token;
        let here = self.whole.members.iter().zip(&self.remains).filter_map(|(work, remains)| {
            let (seconds, needed) = (seconds_for((*remains)?.bytes.0), self.source.needs(&work.site.host.id));
            Some(work.lane(cold_copy(work.begin.data_dir, work.begin.wal_dir, token, seconds, needed)))
        });
        let out = self.left_out.iter().filter(|out| out.data);
        let out = out.map(|out| {
            let seconds = seconds_for(out.bytes);
            out.lane(cold_copy(&out.member.data_dir, out.wal_dir, token, seconds, Needed::Nothing))
        });
        let lanes: Vec<Lane> = here.chain(out).collect();
        let title = "Make a backup copy of the existing data";
        (!lanes.is_empty()).then(|| Step::of("copy", title, lanes))
    }

    fn take(&self) -> Result<Option<Step>, String> {
        let Source::Log { host, throwaway } = &self.source else { return Ok(None) };
        let work = self.work(host)?;
        let lane = Lane { unless: Some(Condition::exists(&throwaway.saved())), ..work.lane(throwaway.take()?) };
        let title = format!("Take a snapshot from a copy of {}'s data with a temporary etcd", work.site.member.name);
        Ok(Some(Step::of("take", title, vec![lane])))
    }

    fn work(&self, host: &HostId) -> Result<&Work<'_>, String> {
        self.whole.members.iter().find(|work| work.site.host.id == *host).ok_or_else(|| "member not found".into())
    }

    /// Path of the database on the host that has it, and how many bytes it has at most.
    fn made(&self) -> Option<(&HostId, String, u64)> {
        let (host, path) = match &self.source {
            Source::Vault { .. } => return None,
            Source::Log { host, throwaway } => (host, throwaway.saved()),
            Source::Database { host } => {
                let begin = &self.work(host).ok()?.begin;
                (host, format!("{}/{DATABASE}", copy_path(begin.data_dir, begin.token)))
            }
        };
        let at = self.whole.members.iter().position(|work| work.site.host.id == *host)?;
        let bytes = self.remains.get(at).copied().flatten().map_or(0, |remains| remains.bytes.0);
        Some((host, path, bytes))
    }

    fn prepare(&self) -> Step {
        if let Source::Vault { snapshot, sealed } = &self.source {
            return self.whole.prepare(snapshot, *sealed);
        }
        let title = "Copy the recovery source to each host and restore it next to the existing data";
        self.whole.each("prepare", title, |work| {
            let Some((host, path, bytes)) = self.made() else { return work.lane(Part::default()) };
            let bring = self.bring(work, host, &path, bytes);
            // Its digest is not known before it is made; it never leaves these hosts but through the console's hands.
            let part = work.begin.prepare_from(vec![bring], seconds_for(bytes), false);
            Lane { unless: Some(work.begin.prepared()), ..work.lane(part) }
        })
    }

    fn bring(&self, work: &Work<'_>, host: &HostId, path: &str, bytes: u64) -> Action {
        let begin: &Begin<'_> = &work.begin;
        let database = begin.database();
        if work.site.host.id == *host {
            return rescue::bring(path, &database, seconds_for(bytes));
        }
        let name = self.work(host).map_or("", |from| from.site.host.name.as_str());
        Effect::Snapshot(SnapshotWork::Carry {
            from: host.clone(),
            from_name: name.to_owned(),
            source: path.to_owned(),
            path: database,
            deadline_seconds: carry_seconds_for(bytes),
        })
        .into()
    }

    /// What the console keeps of it; what is left over goes, and members that are left out stay down.
    fn note(&self) -> Step {
        let snapshot = match &self.source {
            Source::Vault { snapshot, .. } => Some(snapshot),
            _ => None,
        };
        let mut step = self.whole.note(snapshot);
        if let Source::Log { host, throwaway } = &self.source {
            let place = self.work(host).map(|work| Place::of(&work.site.host));
            let lane = step.lanes.iter_mut().find(|lane| place.as_ref().is_ok_and(|place| lane.place == *place));
            if let Some(lane) = lane {
                lane.actions.extend(throwaway.end());
            }
        }
        step.lanes.extend(self.left_out.iter().map(|out| out.lane(out.rest(self.whole.token))));
        step
    }
}

impl LeftOut<'_> {
    fn unit(&self) -> &str {
        &self.member.layout.unit
    }

    fn lane(&self, part: Part) -> Lane {
        Lane { diagnose: vec![service::journal(self.unit())], ..Lane::at(Place::of(self.host), part) }
    }

    /// Stopped for sure: old data that is still served beside the new is what a rescue must never leave.
    fn stop(&self) -> Vec<Action> {
        restore::stop(self.unit(), &self.member.data_dir, ports(self.member), restore::STOP_WITHOUT_QUORUM_SECONDS)
    }

    /// Its data is set aside and its unit disabled, so that the hold is not needed any more.
    fn rest(&self, token: &str) -> Part {
        let rest =
            Retirement { unit: self.unit(), data_dir: &self.member.data_dir, wal_dir: self.wal_dir, token }.part();
        rest.then(Part { actions: hold::lift(self.unit()), undo: Vec::new() })
    }
}
