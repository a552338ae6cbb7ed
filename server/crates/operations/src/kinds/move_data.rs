//! Moves the data directory, the WAL or both to another disk, one member at a time.
//!
//! Each member has three steps: copy, switch and start. It is blocked from the first to the last, so that no step that
//! is repeated after a power cut finds newer data. A rollback first copies the current data over the old files, because
//! a member that starts on an outdated log forgets its votes and its writes. If etcd exits for good on the copy, the
//! member's three steps are rolled back without the user.

mod access;
mod full_disk;
mod transfer;

use crate::error::{CallError, PlanError};
use crate::inspection::Directories;
use crate::plan::config::MemberConfig;
use crate::plan::config::settings;
use crate::plan::effect::{Action, ClusterUpdate, Condition, Effect, LaneLocation, Run, StartChange};
use crate::plan::service::STOP_TIMEOUT_SECONDS;
use crate::plan::steps::ReversibleActions;
use crate::plan::{Fallback, Lane, Plan, Step};
use crate::planner::Planner;
use crate::shared::firewall::rename_ledger;
use crate::shared::membership::{self, ClusterMember, PlanningContext};
use futures::future::join_all;
use quorate_domain::clusters::ClusterMemberRecord;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::acceptance::UNSAFE_DISK;
use quorate_domain::operations::moves::MoveDataParams;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use std::collections::BTreeSet;
use std::path::Path;
use transfer::{Transfer, has_files_guard, is_copying};

const KIND: OperationKind = OperationKind::MoveData;
const EXITED_SCRIPT: &str = include_str!("move_data/exited.sh");

/// The move of one member.
struct Move<'a> {
    member: &'a ClusterMember,
    location: LaneLocation,
    config: &'a MemberConfig,
    old: Directories,
    new: Directories,
    transfers: Vec<Transfer>,
    /// The checks that ran on the host.
    checks: Vec<Check>,
}

pub(super) async fn plan(planner: &Planner, mut params: MoveDataParams) -> Result<Plan, PlanError> {
    let errors = params.validate();
    if !errors.is_empty() {
        return Err(PlanError::Invalid(errors));
    }
    let context = PlanningContext::inspect(planner, &params.cluster).await?;
    super::ensure_token(planner, &mut params.token)?;
    for id in &params.members {
        context.find_member("members", *id)?;
    }

    let members = context.leader_last(|member| params.members.is_empty() || params.members.contains(&member.listed.id));
    params.members = members.iter().map(|member| member.listed.id).collect();
    let inspections: Vec<_> = members.iter().map(|member| inspect(member, &params)).collect();
    let moves = members.iter().copied().zip(join_all(inspections).await).collect();
    build_plan(&context, &params, moves)
}

async fn inspect<'a>(member: &'a ClusterMember, params: &MoveDataParams) -> Result<Move<'a>, CallError> {
    let mut planned = Move::new(member, params)?;
    let host = member.connection.as_ref().ok_or("host not connected")?;
    for transfer in &mut planned.transfers {
        transfer.inspect(host, &planned.config.user, planned.new.wal.as_deref().unwrap_or_default()).await?;
        // A WAL that returns to the data directory changes nothing else in it.
        transfer.disk.is_shared &= transfer.to.root != planned.old.data || transfer.to.root != planned.new.data;
    }

    let config = planned.new_config()?;
    for root in planned.new_roots() {
        planned.checks.push(access::check(host, &member.name(), &config, &root).await);
    }
    planned.checks.extend(full_disk::check(host, &member.name(), &planned.old).await?);
    Ok(planned)
}

fn build_plan(
    context: &PlanningContext,
    params: &MoveDataParams,
    moves: Vec<(&ClusterMember, Result<Move<'_>, CallError>)>,
) -> Result<Plan, PlanError> {
    let parts = [("the data", &params.data_dir), ("the WAL", &params.wal_dir)];
    let parts: Vec<String> =
        parts.iter().filter(|(_, path)| !path.is_empty()).map(|(part, path)| format!("{part} to {path}")).collect();
    let mut plan =
        super::base_plan(KIND, context, format!("{}: move {}", context.record.name, parts.join(" and ")), params)?;

    let mut records = context.records_without(&[]);
    for (member, planned) in moves {
        let result = planned.and_then(|planned| planned.add_to(&mut plan, context, &mut records, params));
        if let Err(reason) = result {
            let advice = "Correct this, or leave the member out";
            plan.checks.push(Check::new(CheckKind::Settings, member.name(), Verdict::Fail, reason.to_string(), advice));
        }
    }
    if plan.steps.is_empty() && plan.can_start() {
        plan.checks.push(Check::new(
            CheckKind::Destination,
            "",
            Verdict::Fail,
            "the data is already there",
            "Enter another directory",
        ));
    }

    let (down, learners) = (context.down_member_names(), context.learner_names());
    plan.steps.push(membership::verify_step(&context.target(), &down, &learners, &params.token));
    plan.notes.push("If etcd exits on the copy, that member is rolled back automatically.".into());
    plan.notes.push("The old files stay on the hosts until you clean them up.".into());
    plan.confirm = membership::restart_is_an_outage(context, 0).then(|| context.record.name.clone());
    Ok(plan)
}

impl<'a> Move<'a> {
    fn new(member: &'a ClusterMember, params: &MoveDataParams) -> Result<Self, CallError> {
        member.host_access.clone()?;
        let (location, config) =
            (member.location().ok_or("host not registered")?, member.config.as_ref().map_err(Clone::clone)?);
        if config.has_managed_directories() {
            return Err(
                "the unit uses DynamicUser or a bind mount for its data. Mount the disk at the current path".into()
            );
        }

        let trimmed = |path: String| path.trim_end_matches('/').to_owned();
        let old =
            Directories { data: trimmed(settings::data_dir(config)), wal: settings::wal_dir(config).map(trimmed) };
        let requested = |path: &String| Some(path.clone()).filter(|path| !path.is_empty());
        let data = requested(&params.data_dir).unwrap_or_else(|| old.data.clone());
        let wal = requested(&params.wal_dir).or(old.wal.clone()).filter(|wal| *wal != format!("{data}/member/wal"));
        let new = Directories { data, wal };
        if new.wal.as_ref().is_some_and(|wal| Path::new(&new.data).starts_with(wal)) {
            return Err("the WAL directory would contain the data directory".into());
        }

        let transfers = old.transfers_to(&new, &params.token);
        let mut roots = transfers.iter().map(|transfer| &transfer.to.root);
        if let Some(root) = roots.find(|root| config.host_path(root).as_ref() != Some(*root)) {
            return Err(format!("etcd sees another directory at {root}, because of a bind mount or a container").into());
        }
        Ok(Self { member, location, config, old, new, transfers, checks: Vec::new() })
    }

    /// `records` is the inventory before this member's steps, and becomes the one after them.
    fn add_to(
        &self,
        plan: &mut Plan,
        context: &PlanningContext,
        records: &mut [ClusterMemberRecord],
        params: &MoveDataParams,
    ) -> Result<(), CallError> {
        if self.transfers.is_empty() {
            return Ok(());
        }
        let (name, config, token) = (self.member.name(), self.new_config()?, &params.token);

        plan.checks.push(membership::restart_check(context, self.member));
        for transfer in &self.transfers {
            let same_disk = self.transfers.iter().filter(|other| other.disk.mount_point == transfer.disk.mount_point);
            plan.checks.push(transfer.check(&name, same_disk.map(|other| other.disk.needed).sum()));
        }
        let risks = self.transfers.iter().filter_map(|transfer| transfer.file_system_check(&name));
        plan.checks.extend(risks.map(|check| UNSAFE_DISK.apply(check, params.accept_unsafe_disk)));
        plan.checks.extend(self.checks.iter().cloned().chain(self.old_disk_check(&config)));
        plan.checks.dedup();

        let undo = vec![ClusterUpdate::members(records.to_vec())];
        records
            .iter_mut()
            .filter(|record| record.name == name)
            .for_each(|record| record.data_dir.clone_from(&self.new.data));
        let inventory = ReversibleActions { actions: vec![ClusterUpdate::members(records.to_vec())], undo };
        let switch = self.switch_files().then(config.write(self.config, token)).then(inventory);

        let step = |key: &str, title: String, lane| Step::new(format!("{key}_{name}"), title, vec![lane]);
        let (copy, switch) = (self.copy_lane(context, &config, token), Lane::new(self.location.clone(), switch));
        let start = step("resume", format!("Start {name} on the copy"), self.start_lane(context));
        let has_exited = Run::new(["/bin/sh", "-c", EXITED_SCRIPT, "exited", &self.config.unit]).with_timeout(90);
        let test = Lane::new(self.location.clone(), ReversibleActions::run(has_exited));
        plan.steps.extend([
            step("copy", format!("Stop {name}, then copy and compare its data"), copy),
            step("switch", format!("Switch {name} to the copy, and move the old files aside"), switch),
            Step { fallback: Some(Fallback { test, earlier_steps: 2 }), ..start },
        ]);
        plan.hosts.extend(self.member.host.as_ref().map(|host| host.id.clone()));
        plan.expected_seconds +=
            8 + u32::try_from(self.transfers.iter().map(|transfer| transfer.disk.needed).sum::<u64>() >> 26)
                .unwrap_or(0);
        Ok(())
    }

    fn new_config(&self) -> Result<MemberConfig, String> {
        let directories: Vec<String> = [self.new.data.clone()].into_iter().chain(self.new.wal.clone()).collect();
        let is_unmoved =
            |directory: &&String| **directory == self.old.data || Some(*directory) == self.old.wal.as_ref();
        let is_still_needed = |mount: &String| {
            directories.iter().filter(is_unmoved).any(|directory| Path::new(directory).starts_with(mount))
        };

        let kept = self.config.required_mounts().into_iter().filter(is_still_needed);
        let mounts: BTreeSet<String> =
            kept.chain(self.transfers.iter().map(|transfer| transfer.disk.mount_point.clone())).collect();
        let mounts = Vec::from_iter(mounts.into_iter().filter(|mount| mount != "/"));

        let changes = [("data-dir", Some(self.new.data.clone())), ("wal-dir", self.new.wal.clone())];
        self.config.with(&changes)?.with_optional_paths(|path| self.is_left(path))?.with_mounts(&mounts, &directories)
    }

    /// Whether `path` can disappear with a directory or a disk that the member no longer uses.
    fn is_left(&self, path: &str) -> bool {
        let is_used = |parent: &Path| {
            [&self.new.data].into_iter().chain(&self.new.wal).any(|directory| Path::new(directory).starts_with(parent))
        };
        let path = Path::new(path);
        self.transfers.iter().any(|transfer| {
            let (root, mount) = (Path::new(&transfer.from.root), Path::new(&transfer.disk.old_mount_point));
            // The parent can be a link to the disk, as in Debian's /var/lib/etcd/default.
            (root.parent() == Some(path) && !is_used(path))
                || [root, mount].into_iter().any(|old| path.starts_with(old) && !is_used(old))
        })
    }

    fn old_disk_check(&self, new_config: &MemberConfig) -> Option<Check> {
        let paths = Vec::from_iter(new_config.required_paths().into_iter().filter(|path| self.is_left(path)));
        let message = format!("after the move, etcd still needs {}", paths.join(", "));
        let advice = "Keep the old disk and directory until the unit and etcd's settings no longer name these paths";
        (!paths.is_empty()).then(|| Check::new(CheckKind::OldDisk, self.member.name(), Verdict::Warn, message, advice))
    }

    fn new_roots(&self) -> BTreeSet<String> {
        self.transfers.iter().map(|transfer| transfer.to.root.clone()).collect()
    }

    fn owner(&self) -> [&String; 2] {
        [&self.config.user, &self.config.group]
    }

    /// A repeated step finds the member stopped, and must not need its vote.
    fn guarded(&self, context: &PlanningContext, more: Vec<Action>) -> Vec<Action> {
        let (guards, _) = membership::guarded_restart(context, self.member);
        membership::skip_if_member_down(&[more, guards].concat(), self.member)
    }

    fn block_and_stop(&self) -> Vec<Action> {
        let service = self.member.service();
        let ports = self.member.record.as_ref().map_or([0; 2], crate::shared::restoring::ports);
        let condition = service.is_stopped(&self.old.data, ports);
        let stopped = Effect::Guard { condition, otherwise: "etcd is still running. Stop it, then retry".into() };
        // The job of an earlier attempt has etcd's files open, and has passed this guard.
        let stopped = Action::from(stopped).unless(is_copying(&self.transfers));
        [service.block(), vec![service.stop(STOP_TIMEOUT_SECONDS), stopped]].concat()
    }

    /// A failure, such as a full disk, starts the member again on its old files.
    fn copy_lane(&self, context: &PlanningContext, new_config: &MemberConfig, token: &str) -> Lane {
        let (service, [owner, group]) = (self.member.service(), self.owner());
        let (marker, not_started) = full_disk::free_space_and_mark(service.as_ref(), &self.old, token);
        let mut actions: Vec<Action> = self.transfers.iter().map(Transfer::destination_guard).collect();
        for root in &self.new_roots() {
            actions.push(Run::new(["install", "-d", "-m", "0700", "-o", owner, "-g", group, root]).into());
            actions.push(access::guard(new_config, root));
        }
        actions
            .extend(self.guarded(context, vec![StartChange::default().guard(&context.record.id, &self.member.name())]));
        actions.extend([marker.actions, self.block_and_stop()].concat());

        let mut undo = Vec::new();
        for transfer in &self.transfers {
            actions.push(transfer.copy(self.owner()));
            undo.push(Run::new(["rm", "-rf", &transfer.to.scratch]).with_timeout(120).into());
        }
        if self.new.data != self.old.data {
            // The certificates that etcd has generated for itself.
            let fixtures = format!("{}/fixtures", self.old.data);
            actions.push(
                Action::from(Run::new(["cp", "--archive", &fixtures, &self.new.data]))
                    .unless(Condition::absent(&fixtures)),
            );
        }

        let rejoined = membership::wait_for_agreement(&context.target(), &context.down_member_names());
        undo.extend([service.unblock(), service.start(), vec![rejoined], marker.undo].concat());
        Lane {
            rolls_back: true,
            undo_unless: Some(not_started),
            ..Lane::new(self.location.clone(), ReversibleActions { actions, undo })
        }
    }

    fn switch_files(&self) -> ReversibleActions {
        let mut work = ReversibleActions::default();
        for transfer @ Transfer { from, to, .. } in &self.transfers {
            let moves = |source, destination| transfer.rename([source, destination], self.owner());
            work = work.then(ReversibleActions {
                actions: vec![
                    moves(&to.scratch, &to.files),
                    has_files_guard(&to.files),
                    moves(&from.files, &from.aside),
                ],
                undo: vec![moves(&from.aside, &from.files), has_files_guard(&from.files), moves(&to.files, &to.aside)],
            });
        }
        if self.new.data != self.old.data {
            let (old, new) = (&self.old.data, &self.new.data);
            work = work.then(ReversibleActions {
                actions: vec![rename_ledger(old, new)],
                undo: vec![rename_ledger(new, old)],
            });
        }
        work
    }

    fn start_lane(&self, context: &PlanningContext) -> Lane {
        // A member that a full disk has stopped must work on the new one.
        let (service, mut down) = (self.member.service(), context.down_member_names());
        down.retain(|name| *name != self.member.name());
        let restart = membership::restart_actions(&context.target(), &down, self.member);
        let copies = self.transfers.iter().map(|transfer| transfer.copy_back(self.owner()));

        let moved = self.transfers.iter().map(|transfer| transfer.to.files.as_str());
        let opened = access::require_open(&self.config.unit, moved);

        let actions = [service.unblock(), vec![service.reset_failure()], restart, vec![opened]].concat();
        let undo = [self.guarded(context, Vec::new()), self.block_and_stop(), copies.collect()].concat();
        Lane {
            diagnose: vec![service.log_tail_command()],
            ..Lane::new(self.location.clone(), ReversibleActions { actions, undo })
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::transfer::Disk;
    use super::*;
    use crate::shared::membership::sample;

    fn plan_for(data_dir: &str, free: u64) -> Plan {
        plan_on("xfs", false, data_dir, free)
    }

    fn plan_on(file_system: &str, accept_unsafe_disk: bool, data_dir: &str, free: u64) -> Plan {
        let mut context = sample::context(3, &[]);
        context.members.iter_mut().for_each(|member| sample::append(member, "data-dir: /var/lib/etcd\n"));
        let (cluster, data_dir, token) = (context.record.id.clone(), data_dir.into(), "tok".into());
        let params = MoveDataParams {
            cluster,
            members: Vec::new(),
            data_dir,
            wal_dir: String::new(),
            accept_unsafe_disk,
            token,
        };

        let mut moves = Vec::new();
        for member in context.leader_last(|_| true) {
            let mut planned = Move::new(member, &params).expect("a systemd member");
            for transfer in &mut planned.transfers {
                transfer.disk = Disk {
                    needed: 60,
                    free,
                    mount_point: "/mnt/fast".into(),
                    file_system: file_system.into(),
                    is_mounted_at_boot: true,
                    ..Disk::default()
                };
            }
            moves.push((member, Ok(planned)));
        }
        build_plan(&context, &params, moves).expect("a plan")
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_for("/mnt/fast/etcd", 120)
    }

    #[test]
    fn each_member_is_switched_before_the_next_stops_and_then_requires_the_mount() {
        let plan = sample_plan();
        assert!(plan.can_start() && plan.point_of_no_return.is_none(), "{:?}", plan.checks);
        let keys: Vec<&str> = plan.steps.iter().map(|step| step.key.as_str()).collect();
        assert_eq!(keys[..4], ["copy_lab2", "switch_lab2", "resume_lab2", "copy_lab3"]);

        let switch = serde_json::to_string(&plan.steps[1]).unwrap();
        assert!(switch.contains("AssertPathIsMountPoint=/mnt/fast"), "{switch}");
        assert!(crate::plan::final_members(&plan).unwrap().iter().all(|member| member.data_dir == "/mnt/fast/etcd"));
    }

    #[test]
    fn database_and_wal_must_fit_together_and_must_go_somewhere_else() {
        assert!(!plan_for("/mnt/fast/etcd", 119).can_start());
        assert!(!plan_for("/var/lib/etcd", 120).can_start());
    }

    #[test]
    fn network_and_memory_file_systems_need_an_acceptance() {
        for file_system in ["nfs4", "fuse.glusterfs", "tmpfs"] {
            let can_start = |is_accepted| plan_on(file_system, is_accepted, "/mnt/fast/etcd", 120).can_start();
            assert_eq!([false, true].map(can_start), [false, true], "{file_system}");
        }
    }
}
