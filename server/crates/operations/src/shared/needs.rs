//! Checks that a host has everything that a plan's effects and their rollback need, before the first of them runs.
//!
//! A command needs its program. A script lists its other programs in lines that start with `# Needs:`, apart from those
//! of coreutils. A request to a member that is closed to clients needs a tunnel.

use crate::error::CallError;
use crate::plan::effect::{Action, ClusterTarget, Condition, Effect, LaneLocation, MemberTarget, Run, SnapshotWork};
use crate::plan::steps::restore::RESTORE_SCRIPT;
use crate::plan::{Lane, Plan};
use crate::plan::{durability, service};
use crate::planner::Planner;
use crate::planner::observe::LOOPBACK;
use crate::planner::turns::join_hosts;
use crate::shared::restoring;
use quorate_domain::HostId;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::names::split_url;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_remote::{Command, Host, RemoteError};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const JOB_PROGRAMS: &str = "systemd-run systemctl flock xargs";
const SYNC_PROGRAMS: &str = "grep xargs";
const CONTAINER_RELAY_PROGRAMS: &str = "bash nsenter";
const LIST_MISSING_SCRIPT: &str = r#"for program; do command -v "$program" >/dev/null || echo "$program"; done"#;

#[derive(Default)]
struct Needs {
    programs: BTreeSet<String>,
    /// A port on loopback that the console must reach.
    tunnel: Option<u16>,
    /// Whether this is a periodic inspection instead of a plan.
    is_routine: bool,
}

impl Needs {
    fn add_programs(&mut self, names: &str) {
        self.programs.extend(names.split_whitespace().map(str::to_owned));
    }

    fn add_command(&mut self, argv: &[String]) {
        // etcd's own programs have their own checks, and an earlier step can install them.
        let program = argv.first().filter(|program| !program.contains('/') && !program.starts_with("etcd"));
        self.programs.extend(program.cloned());

        let lines = argv.iter().flat_map(|argument| argument.lines());
        lines.filter_map(|line| line.strip_prefix("# Needs:")).for_each(|names| self.add_programs(names));
    }

    fn add_condition(&mut self, condition: &Condition) {
        if let Condition::Succeeds { argv } | Condition::Prints { argv, .. } = condition {
            self.add_command(argv);
        }
    }

    fn add_action(&mut self, action: &Action) {
        action.unless.iter().for_each(|condition| self.add_condition(condition));
        if durability::changes_host(action) {
            self.add_programs(SYNC_PROGRAMS);
        }

        match &action.effect {
            Effect::Run(run) => {
                self.add_command(&run.argv);
                self.add_programs(if run.job { JOB_PROGRAMS } else { "" });
            }
            Effect::Guard { condition, .. } | Effect::Wait { condition, .. } => self.add_condition(condition),
            _ => {}
        }
    }

    fn add_closed_member(&mut self, member: &MemberTarget) {
        match member.container {
            Some(_) => self.add_programs(CONTAINER_RELAY_PROGRAMS),
            None => self.tunnel = split_url(&member.client_url).ok().map(|(_, port)| port),
        }
    }
}

fn needs_of(plan: &Plan) -> BTreeMap<HostId, Needs> {
    let mut by_host = BTreeMap::<HostId, Needs>::new();
    for lane in plan.steps.iter().flat_map(|step| &step.lanes) {
        if let LaneLocation::Host { id, .. } = &lane.location {
            let needs = by_host.entry(id.clone()).or_default();
            lane.actions.iter().chain(&lane.undo).for_each(|action| needs.add_action(action));
            lane.unless.iter().chain(&lane.undo_unless).for_each(|condition| needs.add_condition(condition));
        }

        for member in clusters_queried_by_lane(lane).flat_map(|cluster| &cluster.members) {
            if let Some(id) = member.host.as_ref().filter(|_| member.loopback) {
                by_host.entry(id.clone()).or_default().add_closed_member(member);
            }
        }
    }
    by_host
}

/// The needs of every restore in place, whatever its snapshot.
fn restore_needs(record: &ClusterRecord) -> BTreeMap<HostId, Needs> {
    let mut by_host = BTreeMap::<HostId, Needs>::new();
    for member in &record.members {
        let Some(host) = member.host.as_ref().filter(|_| member.layout.check_controllable().is_ok()) else { continue };
        let (needs, service) = (by_host.entry(host.clone()).or_default(), service::of(&member.layout));

        let prepare = Run::new(["/bin/sh", "-c", RESTORE_SCRIPT]).as_job().into();
        let stop = service.stop_and_verify(&member.data_dir, restoring::ports(member), 0);
        let actions = [vec![prepare, service.restart()], service.block(), stop, service.start()].concat();
        actions.iter().for_each(|action| needs.add_action(action));
        needs.add_closed_member(&member.into());
        needs.is_routine = true;
    }
    by_host
}

#[quorate_macros::boxed_futures]
impl Planner {
    pub(crate) async fn check_needs(&self, plan: &Plan) -> Vec<Check> {
        self.unmet_needs(needs_of(plan)).await
    }

    /// The checks of host requirements that a restore of this cluster would fail, and warnings for those that could not run.
    pub async fn unmet_restore_needs(&self, record: &ClusterRecord) -> Vec<Check> {
        self.unmet_needs(restore_needs(record)).await
    }

    /// A host on which root commands can be tried.
    pub(crate) async fn usable_host(&self, id: &HostId) -> Result<Arc<Host>, CallError> {
        let connection = tokio::time::timeout(
            CONNECT_TIMEOUT + self.pool.distance_allowance(Some(id)),
            self.connect(id, id.as_str()),
        )
        .await;
        let host = connection.map_err(|_| "the SSH connection timed out")??;
        if host.sudo_rejected_password() { Err("sudo rejected the stored password".into()) } else { Ok(host) }
    }

    async fn unmet_needs(&self, by_host: BTreeMap<HostId, Needs>) -> Vec<Check> {
        let checks: Vec<_> = by_host.iter().map(|(id, needs)| self.unmet_need(id, needs)).collect();
        join_hosts(checks).await.into_iter().flatten().collect()
    }

    async fn unmet_need(&self, id: &HostId, needs: &Needs) -> Option<Check> {
        if needs.programs.is_empty() && needs.tunnel.is_none() {
            return None;
        }
        let error = match self.check_host_needs(id, needs).await {
            Ok(check) => return check,
            Err(error) => error,
        };
        let name = self.hosts.host(id).await.ok().flatten().map_or_else(|| id.to_string(), |host| host.name);
        Some(Check::undecided(CheckKind::Requirements, name, "the required programs", error))
    }

    async fn check_host_needs(&self, id: &HostId, needs: &Needs) -> Result<Option<Check>, CallError> {
        let host = self.usable_host(id).await?;
        let failed = |message, advice| {
            Ok(Some(Check::new(CheckKind::Requirements, host.name(), Verdict::Fail, message, advice)))
        };

        let list = Command::script(LIST_MISSING_SCRIPT, &["bash"]).args(&needs.programs);
        let output = host.run_ok(list.root().deadline(2 * CONNECT_TIMEOUT)).await?.text().into_owned();
        let is_missing = |program: &&str| output.lines().any(|line| line == *program);
        let missing: Vec<&str> = needs.programs.iter().map(String::as_str).filter(is_missing).collect();
        if !missing.is_empty() {
            return failed(format!("missing programs: {}", missing.join(", ")), "Install them on the host");
        }

        // A probe can cost a login, and with bash a tunnel works whatever sshd allows.
        let Some(port) = needs.tunnel.filter(|_| !needs.is_routine || is_missing(&"bash")) else { return Ok(None) };
        let advice = match is_missing(&"bash") {
            true => "Install bash, or allow local forwarding in sshd_config",
            false => "Allow the SSH user to connect to etcd's client port on loopback",
        };

        // A hung etcd makes the probe time out, and must not prevent its own recovery.
        let Err(error) = host.probe_tunnel(LOOPBACK, port).await else { return Ok(None) };
        if !matches!(error, RemoteError::Forward { .. }) {
            return Err(error.into());
        }
        failed(quorate_remote::strip_host_prefix(host.name(), error.to_string()), advice)
    }
}

pub(crate) fn clusters_queried_by_lane(lane: &Lane) -> impl Iterator<Item = &ClusterTarget> {
    let unless = lane.unless.iter().chain(lane.actions.iter().filter_map(|action| action.unless.as_ref()));
    let from_effects = lane.actions.iter().filter_map(|action| match &action.effect {
        Effect::Member { cluster, .. }
        | Effect::Canary { cluster, .. }
        | Effect::KeepPatroniState { cluster, .. }
        | Effect::SaveMembers { cluster }
        | Effect::Downgrade { cluster, .. }
        | Effect::ClearAlarms { cluster, .. }
        | Effect::Space { cluster, .. }
        | Effect::Snapshot(SnapshotWork::Save { cluster, .. }) => Some(cluster),
        Effect::Guard { condition, .. } | Effect::Wait { condition, .. } => condition_cluster(condition),
        _ => None,
    });
    unless.filter_map(condition_cluster).chain(from_effects)
}

fn condition_cluster(condition: &Condition) -> Option<&ClusterTarget> {
    match condition {
        Condition::Succeeds { .. }
        | Condition::Prints { .. }
        | Condition::Serves { .. }
        | Condition::NoNewerData { .. }
        | Condition::Unused { .. }
        | Condition::LongHealthy { .. }
        | Condition::WouldRestart { .. } => None,
        Condition::Host(state) => state.cluster(),
        Condition::MembersAgree { cluster, .. }
        | Condition::CaughtUp { cluster, .. }
        | Condition::ContentIs { cluster, .. }
        | Condition::NoQuorum { cluster, .. }
        | Condition::AcceptsClient { cluster, .. }
        | Condition::Leads { cluster, .. }
        | Condition::Version { cluster, .. }
        | Condition::StillDown { cluster, .. }
        | Condition::CanStop { cluster, .. } => Some(cluster),
    }
}
