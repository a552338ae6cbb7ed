//! Applies the rule to each inspected member, with the files and the data to which it would return.

use super::certificates::TlsCase;
use super::host::{self, ask};
use super::quorum::Roles;
use super::{Refusal, Revert, marker_name};
use crate::diagnosis::InspectedMember;
use crate::diagnosis::known_good::{FileSet, KnownGoodSet, revert_target};
use crate::diagnosis::revert::{self, CaFiles, Reverted};
use crate::diagnosis::revert_previews::lacks_binary;
use crate::error::CallError;
use crate::inspection::Directories;
use crate::inspection::survivor;
use crate::plan::config::{FileRevert, MemberConfig};
use crate::plan::steps::HOST_DIR;
use crate::shared::membership::{ClusterMember, PlanningContext};
use futures::future::join_all;
use quorate_domain::Timestamp;
use quorate_domain::clusters::{MemberRole, MemberView};
use quorate_domain::etcd::conf::OVERRIDE_DROP_IN;
use quorate_domain::etcd::version::Version;
use quorate_domain::operations::acceptance::{ABANDONED_WRITES, REPEATED_REVERT, WIDER_ACCESS};
use quorate_domain::operations::plan::{Check, Verdict};
use quorate_domain::operations::revert::RevertChangeParams;
use quorate_domain::pki::ClusterPki;
use quorate_etcd::{ListedMember, StatusReply};
use quorate_remote::Host;
use quorate_rules::monitoring::diagnosis::{NextStartConfig, pending_settings};
use quorate_rules::operations::revert::Reason;
use quorate_rules::operations::revert::rule::{
    self, DataChoice, Listed, Membership, ProcessFacts, Restart, SettingFacts, StoredData,
};
use std::collections::BTreeMap;

/// Earlier files that last worked this close to each other were replaced by the same change.
const SAME_CHANGE_MILLIS: u64 = 24 * 3_600_000;

pub(super) struct Inputs<'a> {
    pub context: &'a PlanningContext,
    pub members: &'a [InspectedMember],
    pub sets: BTreeMap<String, Vec<KnownGoodSet>>,
    /// The names of the host-wide variables on each member's host.
    pub variables: BTreeMap<String, Vec<String>>,
    pub last_known: Vec<MemberView>,
    pub pki: ClusterPki,
    pub managed_by: String,
    pub now: Timestamp,
    pub params: &'a RevertChangeParams,
}

pub(super) struct Decision {
    pub reverts: Vec<Revert>,
    pub refusals: Vec<(String, Refusal)>,
    /// The members that may be part of a quorum now.
    pub voting: Vec<String>,
    pub roles: Roles,
}

#[derive(Clone, Copy)]
struct Target<'a> {
    set: &'a KnownGoodSet,
    /// Whether the member has not worked with any other files since.
    is_latest: bool,
}

/// A member's files and data on its host.
struct Found<'a> {
    member: &'a InspectedMember,
    host: &'a Host,
    present: Option<&'a MemberConfig>,
    /// `None` for a member that is not reverted.
    revert: Option<(Target<'a>, FileRevert)>,
    /// The directories of the known-good files, or else of the present ones.
    directories: Directories,
    data: Option<StoredData>,
    /// The data that the member uses instead.
    other_data: Option<StoredData>,
}

impl Found<'_> {
    fn name(&self) -> &String {
        &self.member.record.name
    }

    fn has_data_open(&self) -> bool {
        self.data.as_ref().is_some_and(|data| data.is_open)
    }
}

impl Inputs<'_> {
    pub async fn decide(&self) -> Decision {
        let (targets, mut refusals) = self.targets();
        let reads =
            self.members.iter().map(|member| Box::pin(self.read(member, targets.get(&member.record.name).copied())));
        let mut found = Vec::new();
        for (member, result) in self.members.iter().zip(join_all(Vec::from_iter(reads)).await) {
            match result {
                Ok(read) => found.extend(read),
                Err(error) if targets.contains_key(&member.record.name) => {
                    refusals.push((member.record.name.clone(), error.into()));
                }
                Err(_) => {}
            }
        }

        let (membership, learners) = Box::pin(self.membership(&found)).await;
        let names = membership.iter().flat_map(|(_, members)| members).map(|member| member.name.clone());
        let (learners, voters) = names.partition(|name| learners.contains(name));
        let roles = Roles { voters, learners };
        let voting = self.voting(&found, membership.as_ref().ok(), &roles);
        let files: Vec<(&String, FileSet)> = found.iter().map(|one| (one.name(), future_files(one, &voting))).collect();
        let mut reverts = Vec::new();
        for one in &found {
            let Some((target, file_revert)) = &one.revert else { continue };
            let peers = files.iter().filter(|(name, _)| *name != one.name()).map(|(_, files)| files).collect();
            let result = match &membership {
                Ok(membership) => Box::pin(self.revert(one, (*target, file_revert), membership, peers, &voting)).await,
                Err(reason) => Err((*reason).into()),
            };
            match result {
                Ok(revert) => reverts.push(revert),
                Err(refusal) => refusals.push((one.name().clone(), refusal)),
            }
        }
        Decision { reverts, refusals, voting, roles }
    }

    /// The set to which each selected member returns.
    fn targets(&self) -> (BTreeMap<String, Target<'_>>, Vec<(String, Refusal)>) {
        let (mut targets, mut refusals, named) = (BTreeMap::new(), Vec::new(), &self.params.members);
        for member in self.members.iter().filter(|member| named.is_empty() || named.contains(&member.record.name)) {
            let name = member.record.name.clone();
            match (self.target(member), member.is_inspected()) {
                (_, false) => refusals.push((name, Refusal::unreadable(member.diagnosis.problem.clone()))),
                (Some(target), _) => targets.extend([(name, target)]),
                (None, _) if named.is_empty() => {}
                (None, _) => {
                    let message = match self.sets.get(&name).is_some_and(|sets| !sets.is_empty()) {
                        true => "its files have not changed",
                        false => "the console has not seen it work, or its version or the members have changed since",
                    };
                    refusals.push((
                        name,
                        Refusal { message: message.into(), advice: "Follow the finding on the cluster's overview" },
                    ));
                }
            }
        }

        // Every member has some earlier change, which nobody wants reverted along with the latest.
        let rank = |target: &Target| (target.is_latest, target.set.worked_at);
        if let Some((is_latest, at)) = targets.values().map(rank).max().filter(|_| named.is_empty()) {
            targets.retain(|_, target| {
                target.is_latest || (!is_latest && at.since(target.set.worked_at) < SAME_CHANGE_MILLIS)
            });
        }
        // A change that has worked, and that only some members can give up, is reverted only by name.
        if named.is_empty() && targets.len() < self.sets.len() {
            targets.retain(|_, target| target.is_latest);
        }
        (targets, refusals)
    }

    fn target(&self, member: &InspectedMember) -> Option<Target<'_>> {
        let sets = self.sets.get(&member.record.name)?;
        let next = member.diagnosis.input.as_ref()?.inspection.next.as_ref();
        let config = member.inspection.config();
        let latest = sets.first()?;
        // A comparison of the files shows neither a new key nor a new variable.
        let has_other_change = next.is_ok_and(|next| !next.mismatched_keys.is_empty())
            || config.is_some_and(|config| {
                config.without_host_variables(&self.new_variables(member, latest)).is_ok_and(|after| after != *config)
            });

        let set = if has_other_change { latest } else { revert_target(sets, FileSet::of(member).as_ref())? };
        Some(Target { set, is_latest: std::ptr::eq(set, latest) })
    }

    fn new_variables(&self, member: &InspectedMember, set: &KnownGoodSet) -> Vec<String> {
        let names = self.variables.get(&member.record.name).into_iter().flatten();
        rule::new_variables(set.host_variables.as_ref(), names.map(String::as_str))
    }

    /// The status of a member that follows a leader.
    fn status(&self, member: &InspectedMember) -> Option<&StatusReply> {
        let mut members = self.context.members.iter();
        let listed = members.find(|listed| listed.record.as_ref() == Some(&member.record) && listed.state.healthy)?;
        self.context.observation.as_ref().ok()?.statuses.get(&listed.listed.id)
    }

    fn last_view(&self, member: &InspectedMember) -> Option<&MemberView> {
        self.last_known.iter().find(|view| view.name == member.record.name)
    }

    async fn read<'s>(
        &'s self,
        member: &'s InspectedMember,
        target: Option<Target<'s>>,
    ) -> Result<Option<Found<'s>>, CallError> {
        let Some(process) = member.inspection.process() else { return Ok(None) };
        let (host, present) =
            (member.inspection.connection.as_deref().ok_or("not connected")?, member.inspection.config());
        let revert = match target {
            Some(target) => {
                Some((target, FileRevert::read(host, &member.record.layout, &target.set.files.config).await?))
            }
            None => None,
        };
        let Some(config) = revert.as_ref().map(|(_, file_revert)| &file_revert.known_good).or(present) else {
            return Ok(None);
        };

        let (directories, pid) = (Directories::of(config), process.pid);
        let is_open = host::is_open(host, &directories, pid).await?;
        let served = self.status(member).map(|reply| StoredData {
            cluster: format!("{:x}", reply.cluster_id),
            is_intact: true,
            revision: Some(reply.status.revision.0),
            is_open: true,
            index: reply.status.raft_index.0,
            database_bytes: reply.status.db_size.0,
        });
        let (data, other_data) = match (served, present.map(Directories::of).filter(|other| *other != directories)) {
            (Some(served), _) if is_open => (Some(served), None),
            (Some(served), _) => (host::data(host, &directories, false).await?, Some(served)),
            (None, Some(other)) if !is_open => {
                let is_other_open = host::is_open(host, &other, pid).await?;
                (host::data(host, &directories, false).await?, host::data(host, &other, is_other_open).await?)
            }
            (None, _) => (host::data(host, &directories, is_open).await?, None),
        };
        Ok(Some(Found { member, host, present, revert, directories, data, other_data }))
    }

    /// The cluster's own answer counts only if it comes from the members' data. Otherwise their databases decide. Also
    /// returns the names of the learners.
    async fn membership(&self, found: &[Found<'_>]) -> (Result<Membership, Reason>, Vec<String>) {
        let mut learners = Vec::new();
        let mut listed = |member: &ListedMember, name: String| {
            let was_promoted = |view: &MemberView| view.id == member.id && view.role == MemberRole::Voter;
            learners.extend((member.is_learner && !self.last_known.iter().any(was_promoted)).then(|| name.clone()));
            Listed { name, peer_urls: member.peer_urls.clone(), client_urls: member.client_urls.clone() }
        };
        let observed = self.context.observation.as_ref().ok().map(|observation| {
            // A member publishes the name in its present file, even a wrong one.
            let name =
                |member: &ClusterMember| member.record.as_ref().map_or_else(|| member.name(), |r| r.name.clone());
            let members = self.context.members.iter().map(|member| listed(&member.listed, name(member)));
            (format!("{:x}", observation.list.cluster_id), Vec::from_iter(members))
        });
        let serves_own_data = |one: &Found| one.has_data_open() && self.status(one.member).is_some();
        if let Some(observed) = observed.as_ref().filter(|_| found.iter().any(serves_own_data)) {
            return (Ok(observed.clone()), learners);
        }

        let mut stored = Vec::new();
        for one in found {
            let Some(data) = one.data.as_ref().filter(|data| data.is_intact) else { continue };
            let members = survivor::stored_members(one.host, &one.directories.data).await.unwrap_or_default();
            let members = Vec::from_iter(members.iter().map(|member| listed(member, self.recorded_name(member))));
            stored.extend((!members.is_empty()).then(|| (data.cluster.clone(), members)));
        }
        match observed {
            Some(observed) if stored.is_empty() => (Ok(observed), learners),
            _ => (rule::agreed_membership(&stored).cloned(), learners),
        }
    }

    fn recorded_name(&self, stored: &ListedMember) -> String {
        let record = self.context.record.members.iter().find(|record| stored.peer_urls.contains(&record.peer_url));
        record.map_or(&stored.name, |record| &record.name).clone()
    }

    fn newest_data<'f>(&self, one: &'f Found, cluster: &str) -> Result<(DataChoice, &'f StoredData), Reason> {
        let reported = self.last_view(one.member).and_then(|view| view.status.as_ref());
        let index = reported.map_or(0, |status| status.raft_applied.0);
        rule::newest_data(one.data.as_ref(), one.other_data.as_ref(), cluster, index)
    }

    /// A member that the console cannot reach may still serve other clients.
    fn voting(&self, found: &[Found<'_>], membership: Option<&Membership>, roles: &Roles) -> Vec<String> {
        let Some((cluster, _)) = membership else { return Vec::new() };
        let may_vote = |member: &&InspectedMember| {
            let one = found.iter().find(|one| *one.name() == member.record.name);
            let has_data = one.is_none_or(|one| self.newest_data(one, cluster).is_ok_and(|(_, data)| data.is_open));
            let is_leaderless = self.last_view(member).is_some_and(|view| !view.poll_failed() && !view.is_healthy());
            let is_ready = member.diagnosis.running && member.inspection.is_ready();
            has_data && (self.status(member).is_some() || (is_ready && !is_leaderless))
        };
        let voting: Vec<String> =
            self.members.iter().filter(may_vote).map(|member| member.record.name.clone()).collect();

        let may_be_up = |name: &String| {
            voting.contains(name)
                || self.members.iter().any(|member| member.record.name == *name && !member.is_inspected())
                || self.context.record.members.iter().all(|record| record.name != *name)
        };
        let may_have_quorum = self.context.observation.is_ok() || roles.may_have_quorum(may_be_up);
        if may_have_quorum { voting } else { Vec::new() }
    }

    async fn revert(
        &self,
        one: &Found<'_>,
        (target, file_revert): (Target<'_>, &FileRevert),
        (cluster, members): &Membership,
        peers: Vec<&FileSet>,
        voting: &[String],
    ) -> Result<Revert, Refusal> {
        let (record, set, token) = (&one.member.record, target.set, self.params.token.as_str());
        let listed = members.iter().find(|listed| listed.peer_urls.contains(&record.peer_url));
        let listed = listed.or_else(|| members.iter().find(|listed| listed.name == record.name));
        let (choice, data) = self.newest_data(one, cluster)?;
        let facts = SettingFacts {
            known_good: &set.files.settings,
            present: one.present.map(MemberConfig::settings),
            // The member list repeats the client URLs of the last start, even wrong ones.
            member: &Listed {
                client_urls: vec![record.client_url.clone()],
                ..listed.ok_or(Reason::NotListed)?.clone()
            },
            members,
            database_bytes: data.database_bytes,
            data: choice,
            is_containerized: record.layout.is_containerized(),
        };
        let Reverted { config, mut kept } = revert::reverted(file_revert, &facts)?;
        let config =
            config.without_host_variables(&self.new_variables(one.member, set)).map_err(|_| Reason::Uneditable)?;

        // The directories can also depend on the name, the working directory and the unit's mounts.
        let directories = Directories::of(&config);
        let expected = if choice == DataChoice::KnownGood {
            Some(one.directories.clone())
        } else {
            one.present.map(Directories::of)
        };
        if expected.as_ref() != Some(&directories) {
            return Err(Reason::DataMoved.into());
        }
        let changes_program = one.present.map_or(facts.is_containerized, |present| present.binary != config.binary);
        let latest = if changes_program { latest_version(one, &directories, data).await } else { None };
        rule::check_version(changes_program, set.version, latest)?;
        // The diagnosis has seen only the binary of the present files.
        if (changes_program || one.present.is_none()) && lacks_binary(one.host, &config).await? {
            return Err(Reason::Binary.into());
        }

        let (known_good, pki, now) = (&set.files, &self.pki, self.now);
        let directories = revert::blocking_directories(one.member, known_good);
        let tls = TlsCase {
            host: one.host,
            member: &record.name,
            known_good,
            directories,
            config: &config,
            peers,
            pki,
            now,
            token,
        };
        let tls = Box::pin(tls.revert()).await?;
        let mut paths: Vec<String> = file_revert.changed_files(&config).iter().map(|file| file.path.clone()).collect();
        // The kubelet applies a manifest at once, but the console's edit only at a restart.
        let edits_manifest = record.layout.is_static_pod() && !paths.is_empty();
        paths.extend(tls.paths);
        kept.extend(tls.kept);

        let may_vote = voting.contains(&record.name);
        let is_applied = edits_manifest || is_applied(one, target, &config, &paths, may_vote).await?;
        let restart = ProcessFacts { has_data_open: data.is_open, is_applied, may_vote }.restart();
        if let Some(reason) = revert::start_refusal(one.member, Some(&config)).filter(|_| restart != Restart::None) {
            return Err(reason.into());
        }

        let mut checks = self.checks(one, set, choice, &paths).await?;
        checks.extend(self.access_check(one.member, &config, known_good, tls.cas));
        let mut watched = file_revert.watched_paths();
        watched.extend(tls.watched);
        Ok(Revert {
            name: record.name.clone(),
            settings: one.present.map(|present| revert::changed_settings(present, &config)).unwrap_or_default(),
            files: file_revert.write(&config, token).then(tls.work),
            unchanged_guard: host::unchanged_guard(one.host, &watched).await?,
            checks,
            config,
            paths,
            kept,
            restart,
        })
    }

    fn access_check(
        &self,
        member: &InspectedMember,
        after: &MemberConfig,
        known_good: &FileSet,
        mut cas: CaFiles,
    ) -> Option<Check> {
        // The present settings can name other CA files than the earlier ones.
        cas.present.extend(FileSet::of(member).iter().flat_map(CaFiles::of));
        let widened = revert::widened_access(member, self.members, (after, known_good), &cas, self.now);
        let message = format!("the revert would widen access: {}", widened.join("; "));
        let advice = "Correct the files on the host instead, and keep these restrictions";
        (!widened.is_empty()).then(|| WIDER_ACCESS.failure(&member.record.name, message, advice))
    }

    async fn checks(
        &self,
        one: &Found<'_>,
        set: &KnownGoodSet,
        choice: DataChoice,
        paths: &[String],
    ) -> Result<Vec<Check>, CallError> {
        let (mut checks, name) = (Vec::new(), one.name());
        if one.other_data.as_ref().is_some_and(|other| rule::abandons_writes(choice, other)) {
            let message = "the change has given etcd another data directory, which has writes of its own. They \
                           stay on the disk, but the cluster will not have them";
            checks.push(ABANDONED_WRITES.failure(name, message, "Export those keys first if you need them"));
        }

        let (root, marker) = (format!("{HOST_DIR}/undo"), format!("begun-{}", marker_name(name)));
        let (files, sets) = (FileSet::of(one.member), self.sets.get(name).into_iter().flatten());
        if sets.map(|known| Some(&known.files)).any(|known| known == files.as_ref())
            && Some(&set.files) != files.as_ref()
        {
            let reverted_at = host_time(one.member, &ask(one.host, &["last-revert", &root, &marker]).await?);
            if reverted_at > set.worked_at {
                let message = "its present files are the result of a revert, and have worked";
                checks.push(REPEATED_REVERT.failure(name, message, "A revert goes back only one step"));
                return Ok(checks);
            }
        }

        let mut arguments = vec!["returned", root.as_str(), marker.as_str()];
        arguments.extend(paths.iter().map(String::as_str));
        let returned = ask(one.host, &arguments).await?.replace('\n', ", ");
        if !returned.is_empty() {
            let message = format!("the same change of {returned} was reverted before, and has returned");
            checks.push(match self.managed_by.as_str() {
                "" => Check::new(
                    REPEATED_REVERT.check,
                    name,
                    Verdict::Warn,
                    message,
                    "Find the tool that writes the file",
                ),
                tool => {
                    REPEATED_REVERT.failure(name, message, &format!("Correct the file in {tool}, and run it again"))
                }
            });
        }
        Ok(checks)
    }
}

/// Converts the seconds that a host has printed to the console's clock. No output is the earliest time.
fn host_time(member: &InspectedMember, seconds: &str) -> Timestamp {
    let offset = member.inspection.clock_offset_millis();
    Timestamp((seconds.parse::<f64>().unwrap_or(0.0) * 1000.0) as i64 - offset)
}

/// Whether the process started before the member last worked with the files of `target`.
fn predates_change(member: &InspectedMember, target: Target<'_>) -> bool {
    let started = member.inspection.process().and_then(|process| process.start.as_ref()).map(|(_, started)| *started);
    target.is_latest && started.is_some_and(|started| started <= target.set.worked_at)
}

/// The files that a member will run with after the revert, unless it works with its present ones.
fn future_files(one: &Found<'_>, voting: &[String]) -> FileSet {
    match &one.revert {
        Some((target, _)) if !voting.contains(one.name()) || predates_change(one.member, *target) => {
            target.set.files.clone()
        }
        _ => FileSet::of(one.member).unwrap_or_default(),
    }
}

/// Whether the process may run with anything other than `after`.
async fn is_applied(
    one: &Found<'_>,
    target: Target<'_>,
    after: &MemberConfig,
    paths: &[String],
    may_vote: bool,
) -> Result<bool, CallError> {
    let running = one.member.diagnosis.input.as_ref().and_then(|input| input.inspection.running.as_ref());
    let (Some(process), Some(running)) = (one.member.inspection.process(), running) else { return Ok(true) };
    if predates_change(one.member, target) {
        return Ok(false);
    }

    // The member has restarted since it was last seen to work, which may still have been before the edit.
    let next = NextStartConfig { settings: after.settings().clone(), ..Default::default() };
    let cancels_variable = paths.iter().any(|path| path.ends_with(OVERRIDE_DROP_IN));
    if !target.is_latest || !may_vote || cancels_variable || !pending_settings(running, &next).names.is_empty() {
        return Ok(true);
    }
    let mut arguments = vec!["first-change"];
    arguments.extend(paths.iter().map(String::as_str));
    let changed = host_time(one.member, &ask(one.host, &arguments).await?);
    Ok(process.start.as_ref().is_none_or(|(_, started)| changed <= *started))
}

/// The version that last ran on the member's data. A database records only the minor version.
async fn latest_version(one: &Found<'_>, directories: &Directories, data: &StoredData) -> Option<Version> {
    let running = one.member.diagnosis.input.as_ref().and_then(|input| input.inspection.running.as_ref());
    if let Some(version) = running.and_then(|running| running.version).filter(|_| data.is_open) {
        return Some(version);
    }
    let (major, minor) = Box::pin(survivor::stored_version(one.host, &directories.data)).await.ok()??;
    Some(Version::new(major, minor, 0))
}
