//! Carries the current v2 store into a restored cluster, because a snapshot has only v3 data.
//!
//! The store is read from the stopped members' files and put into the restored members' Raft snapshot. The v2 API would
//! not do: a member that starts without quorum serves nothing, a listing omits hidden keys and v2 users, and a write
//! cannot set an index.

use super::inspect::{HostInspection, LiveStatus, MemberHost};
use super::{WAL_BYTES, evaluate_space};
use crate::inspection::survivor::{self, DataDirState};
use crate::plan::effect::{Action, Condition, Effect, LaneLocation, SnapshotWork, V2Copy};
use crate::plan::rescue::RecoveryEtcd;
use crate::plan::steps::ReversibleActions;
use crate::plan::steps::restore::RestoreSpec;
use crate::plan::{Lane, Plan, Step, StepRole};
use crate::planner::Planner;
use crate::shared::upgrade_clients::v2_files;
use futures::future::join_all;
use quorate_domain::HostId;
use quorate_domain::backups::snapshots::{Snapshot, SurvivingData, Survivor, WalCommit};
use quorate_domain::etcd::settings::is_true;
use quorate_domain::operations::acceptance::V2_KEYS;
use quorate_domain::operations::plan::{Check, Verdict};
use quorate_domain::operations::restore::RevisionBump;
use quorate_remote::Command;

/// Fixed, because the size of a running member's data changes between the review and the start.
const REPLAY_TIMEOUT_SECONDS: u32 = 900;
const IS_3_5_SCRIPT: &str = r#""$0" --version | grep -q '^etcd Version: 3\.5\.'"#;

/// The additions to a plan that replaces the data of `member_hosts`.
pub(crate) struct V2Carry<'a> {
    pub member_hosts: &'a [MemberHost],
    /// The snapshot to restore, or else the newest. It records whether the cluster had v2 keys.
    pub snapshot: Option<&'a Snapshot>,
    pub token: &'a str,
    pub bump: RevisionBump,
    pub discard: bool,
}

#[derive(Clone, Copy)]
struct Member<'a> {
    at: &'a MemberHost,
    inspection: &'a HostInspection,
}

/// A member whose files a temporary etcd opens.
struct Source<'a> {
    member: Member<'a>,
    /// The space for the temporary copy, and for the files that the operation has created by then.
    needed_bytes: u64,
    wal_commit: Option<WalCommit>,
}

impl<'a> V2Carry<'a> {
    pub async fn add_to_restore(&self, planner: &Planner, live: &LiveStatus, mut plan: Plan) -> Plan {
        if let Some(members) = self.check_target(planner, &mut plan).await {
            let restored_bytes = self.snapshot.map_or(0, |snapshot| snapshot.bytes.0);
            let mut sources = find_sources(planner, live, &members).await;
            sources.iter_mut().for_each(|source| source.needed_bytes += restored_bytes);
            self.add_steps(&mut plan, &members, &sources);
        }
        plan
    }

    /// `survivors` has the most up-to-date member first. The WAL of a `standalone` member still grows.
    pub async fn add_to_recovery(
        &self,
        planner: &Planner,
        (survivors, standalone): (&[Survivor], &[String]),
        source_host: Option<&HostId>,
        mut plan: Plan,
    ) -> Plan {
        if let Some(members) = self.check_target(planner, &mut plan).await {
            let sources = survivors.iter().filter_map(|survivor| {
                let member = *members.iter().find(|member| member.at.member.name == survivor.member)?;
                let data = survivor.data.as_ref().filter(|data| data.is_usable())?;
                // The recovery has restored the database by then.
                let database = self.snapshot.map_or(0, |snapshot| snapshot.bytes.0).max(data.db_bytes.0);
                let wal_commit = data.wal_commit.clone().filter(|_| !standalone.contains(&survivor.member));
                Some(Source { member, needed_bytes: data.bytes.0 + database, wal_commit })
            });
            let source = sources.min_by_key(|source| Some(&source.member.at.host.id) != source_host);
            self.add_steps(&mut plan, &members, source.as_slice());
        }
        plan
    }

    /// Returns the restored members if they can take a v2 store. Otherwise, fails a check if keys would be lost.
    async fn check_target(&self, planner: &Planner, plan: &mut Plan) -> Option<Vec<Member<'a>>> {
        let inspected =
            self.member_hosts.iter().filter_map(|at| Some(Member { at, inspection: at.inspection.as_ref().ok()? }));
        let inspected = Vec::from_iter(inspected);
        let lanes = &plan.steps[plan.steps_with(StepRole::Close).next()?].lanes;
        let is_restored = |member: &Member<'_>| lanes.iter().any(|lane| lane.location == member.location());
        let members = Vec::from_iter(inspected.iter().copied().filter(is_restored));

        let Some(problem) = target_problem(&members) else {
            plan.checks.extend(self.discard.then(|| v2_loss_check("the v2 keys are not carried over", "", true)));
            return (!self.discard).then_some(members);
        };
        // etcd 3.6 ignores `enable-v2` in a file or a variable, so the setting alone proves nothing.
        let scans =
            inspected.iter().filter(|member| member.enables_v2()).map(|member| member.may_have_v2_keys(planner));
        if self.snapshot.is_some_and(|snapshot| snapshot.omits_v2_data) || join_all(scans).await.contains(&true) {
            let advice = "Only etcd 3.5 with enable-v2 can take v2 keys. Save them first if a client still needs them";
            plan.checks.push(v2_loss_check(&format!("v2 keys would be lost: {problem}"), advice, self.discard));
        }
        None
    }

    fn add_steps(&self, plan: &mut Plan, members: &[Member<'_>], sources: &[Source<'_>]) {
        let Some(index) = plan.steps_with(StepRole::Close).next() else { return };
        let read: Result<(Vec<V2Copy>, Vec<Lane>), String> =
            sources.iter().map(|source| self.read_lane(source)).collect();
        let check = match &read {
            Ok(_) => sources_check(sources),
            Err(reason) => v2_loss_check(&format!("cannot read the v2 keys: {reason}"), "Correct this setting", false),
        };
        let read = read.ok().filter(|_| check.verdict == Verdict::Pass);
        plan.checks.push(check);
        let Some((copies, lanes)) = read else { return };

        let title = "Read the current v2 keys with a temporary etcd (skipping this step can lose them)";
        // Damaged data must not block the operation that replaces it.
        plan.insert_step(index, Step { skippable: true, ..Step::new("read_v2", title, lanes) });
        // This step cannot be skipped, because the members would then differ.
        let lanes = members.iter().map(|member| self.write_lane(*member, &copies)).collect();
        plan.insert_step(index + 1, Step::new("write_v2", "Add the v2 keys to the restored data", lanes));
    }

    fn read_lane(&self, Source { member, wal_commit, .. }: &Source<'_>) -> Result<(V2Copy, Lane), String> {
        let old = member.at.restore_spec(member.inspection, "", self.token, self.bump);
        // A recovery still has the directory of its own temporary etcd.
        let token = format!("{}-v2", self.token);
        let temp_etcd = RecoveryEtcd {
            spec: RestoreSpec { token: &token, ..old.clone() },
            installed_binary: &member.inspection.config.binary,
            release: None,
            timeout_seconds: REPLAY_TIMEOUT_SECONDS,
            wal_commit: wal_commit.clone(),
        };

        let (host, path) = (&member.at.host, format!("{}/v2.snap", old.old_data_dir()));
        let work = temp_etcd.save_v2_store(&old.old_data_dir(), old.old_wal_dir().as_deref(), &path)?;
        Ok((V2Copy { host: host.id.clone(), host_name: host.name.clone(), path }, Lane::new(member.location(), work)))
    }

    fn write_lane(&self, member: Member<'_>, copies: &[V2Copy]) -> Lane {
        let guard = Effect::Guard {
            condition: Condition::succeeds(["/bin/sh", "-c", IS_3_5_SCRIPT, &member.inspection.config.binary]),
            otherwise: "etcd 3.5 is no longer installed, and later versions do not start with v2 keys. Install it \
                again and retry, or roll back"
                .into(),
        };
        let write = SnapshotWork::AddV2Store {
            copies: copies.to_vec(),
            directory: format!("{}/member/snap", member.at.member.data_dir),
            owner: member.inspection.owner.clone(),
            bump: self.bump.number(),
        };
        let actions = [guard, Effect::Snapshot(write)].map(Action::from).into();
        Lane::new(member.location(), ReversibleActions { actions, undo: Vec::new() })
    }
}

pub(crate) fn v2_loss_check(message: &str, advice: &str, is_accepted: bool) -> Check {
    V2_KEYS.apply(Check::new(V2_KEYS.check, "", Verdict::Fail, message, advice), is_accepted)
}

fn target_problem(members: &[Member<'_>]) -> Option<String> {
    let other_version = members.iter().find_map(|member| {
        let version = member.inspection.etcd_version.filter(|version| version.major_minor() != (3, 5))?;
        Some(format!("{} has etcd {version}", member.at.host.name))
    });
    other_version.or_else(|| (!members.iter().any(Member::enables_v2)).then(|| "enable-v2 is off".to_owned()))
}

fn sources_check(sources: &[Source<'_>]) -> Check {
    if sources.is_empty() {
        let message = "v2 keys would be lost: enable-v2 is on, but no member has a readable database and WAL";
        return v2_loss_check(message, "A snapshot has no v2 keys. Bring back a member with its data", false);
    }
    for Source { member, needed_bytes, .. } in sources {
        let (needed, free) = (needed_bytes + 2 * WAL_BYTES, member.inspection.data_free_bytes);
        if let (Verdict::Fail, space) = evaluate_space(needed, free, "the data directory") {
            let message = format!("cannot read the v2 keys on {}: {space}", member.at.host.name);
            return v2_loss_check(&message, "Free some disk space for a temporary copy of the data", false);
        }
    }

    let hosts = Vec::from_iter(sources.iter().map(|source| source.member.at.host.name.as_str())).join(", ");
    let message = format!("the current v2 keys on {hosts} are carried over; a snapshot has none");
    Check::new(V2_KEYS.check, "", Verdict::Pass, message, "")
}

/// With quorum, any member can have the last write when all have stopped. Without quorum, the longest WAL has it.
async fn find_sources<'a>(planner: &Planner, live: &LiveStatus, members: &[Member<'a>]) -> Vec<Source<'a>> {
    let is_majority = |count: usize| count > members.len() / 2;
    let mut running = members.to_vec();
    running.retain(|member| live.responding_voters.contains(&member.at.member.name));

    if !is_majority(running.len()) {
        let data = join_all(members.iter().map(|member| member.usable_data(planner))).await;
        let usable = Vec::from_iter(members.iter().zip(data).filter_map(|(member, data)| Some((*member, data?))));
        // These can have a quorum that the console does not reach.
        running = usable
            .iter()
            .map(|(member, _)| *member)
            .filter(|member| member.inspection.running && !member.inspection.crash_looped)
            .collect();
        if !is_majority(running.len()) {
            let newest = usable.into_iter().max_by_key(|(_, data)| data.last);
            return Vec::from_iter(newest.map(|(member, data)| Source {
                member,
                needed_bytes: data.bytes.0,
                wal_commit: data.wal_commit,
            }));
        }
    }

    let sizes = join_all(running.iter().map(|member| member.data_bytes(planner))).await;
    let sources = running.into_iter().zip(sizes);
    sources.map(|(member, bytes)| Source { member, needed_bytes: bytes.unwrap_or(0), wal_commit: None }).collect()
}

impl Member<'_> {
    fn location(&self) -> LaneLocation {
        LaneLocation::for_host(&self.at.host)
    }

    fn enables_v2(&self) -> bool {
        self.inspection.config.get("enable-v2").is_some_and(is_true)
    }

    async fn may_have_v2_keys(&self, planner: &Planner) -> bool {
        let Ok(host) = planner.connect(&self.at.host.id, &self.at.host.name).await else { return true };
        let directories = v2_files::directories(&self.inspection.config, &self.at.member.data_dir);
        !v2_files::read(&host, &directories).await.is_ok_and(|store| store.keys.is_empty())
    }

    async fn usable_data(&self, planner: &Planner) -> Option<SurvivingData> {
        let host = planner.connect(&self.at.host.id, &self.at.host.name).await.ok()?;
        match survivor::inspect_data_dir(&host, &self.at.member.data_dir, self.inspection.wal_dir.as_deref()).await {
            Ok(DataDirState::Present(data)) if data.is_usable() => Some(*data),
            _ => None,
        }
    }

    async fn data_bytes(&self, planner: &Planner) -> Option<u64> {
        let host = planner.connect(&self.at.host.id, &self.at.host.name).await.ok()?;
        let du =
            Command::new(["du", "-scbL", "--exclude=aside-*", "--", &format!("{}/member", self.at.member.data_dir)]);
        let output = host.run(du.args(self.inspection.wal_dir.clone()).root()).await.ok()?;
        output.text().lines().last()?.split_whitespace().next()?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::install_cluster::tests::host;
    use crate::kinds::restore_in_place::tests::inspection;
    use crate::plan::config::MemberConfig;
    use quorate_domain::etcd::version::Version;

    fn member_host() -> MemberHost {
        let member = crate::shared::membership::sample::context(1, &[]).record.members.remove(0);
        MemberHost { member, host: host(1), inspection: Ok(inspection(1)) }
    }

    #[test]
    fn only_etcd_3_5_with_enable_v2_takes_v2_keys() {
        let at = member_host();
        let problem = |members: &[(_, &str)]| {
            let inspections = Vec::from_iter(members.iter().map(|(minor, yaml)| HostInspection {
                etcd_version: Some(Version::new(3, *minor, 16)),
                config: MemberConfig::from_yaml(&format!("enable-v2: {yaml}\n")),
                ..inspection(1)
            }));
            target_problem(&Vec::from_iter(inspections.iter().map(|inspection| Member { at: &at, inspection })))
        };
        assert_eq!(problem(&[(5, "true"), (5, "false")]), None);
        assert_eq!(problem(&[(5, "false")]).as_deref(), Some("enable-v2 is off"));
        assert_eq!(problem(&[(5, "true"), (6, "true")]).as_deref(), Some("lab1 has etcd 3.6.16"));
    }

    #[test]
    fn v2_keys_without_a_source_or_without_space_fail_the_check() {
        let (at, inspection) = (member_host(), inspection(1));
        let member = Member { at: &at, inspection: &inspection };
        let check = |needed_bytes| sources_check(&[Source { member, needed_bytes, wal_commit: None }]);

        assert_eq!(check(1 << 30).verdict, Verdict::Pass);
        for failed in [check(8 << 30), sources_check(&[])] {
            assert!(failed.verdict == Verdict::Fail && failed.advice.ends_with("(discard_v2_keys)"), "{failed:?}");
        }
    }
}
