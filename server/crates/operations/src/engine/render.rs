//! Renders a plan for review, from the same data that the executor runs. Files appear in their visible form.

mod changes;

use crate::engine::runbook;
use crate::plan::effect::{
    Action, AuthCall, Condition, Effect, LaneLocation, SnapshotWork, V2Copy, downgrade_etcdctl_args,
};
use crate::plan::shell;
use crate::plan::{Lane, Plan, Step, visible_diff};
use quorate_domain::operations::plan::{EffectView, PlanStep, PlanView};
use quorate_domain::plural::pluralize;
use std::collections::HashSet;

pub fn plan_view(plan: &Plan) -> PlanView {
    PlanView {
        kind: plan.kind.clone(),
        title: plan.title.clone(),
        digest: plan.digest(),
        params: plan.params.clone(),
        steps: plan.steps.iter().zip(0u32..).map(|(step, index)| step_view(step, index)).collect(),
        checks: plan.checks.clone(),
        warnings: [plan.warning_texts(), plan.notes.clone()].concat(),
        notes: plan.notes.clone(),
        point_of_no_return: plan.point_of_no_return,
        rollback_harm: plan.rollback_harm.clone(),
        expected_seconds: plan.expected_seconds,
        runbook: runbook::render(plan),
        class: plan.class,
        confirm: plan.confirm.clone(),
        // `core` sets this, because the two-person rule is not part of the plan.
        needs_approval: false,
    }
}

fn step_view(step: &Step, index: u32) -> PlanStep {
    let views_of = |select_actions: fn(&Lane) -> &Vec<Action>, forward: bool| {
        let lanes = step.lanes.iter();
        let views = |lane| select_actions(lane).iter().map(move |action| effect_view(action, lane, forward));
        lanes.flat_map(views).collect::<Vec<_>>()
    };
    // A host can have several lanes.
    let mut seen = HashSet::new();
    let targets = step.lanes.iter().map(|lane| lane.location.name()).filter(|name| seen.insert(*name));

    PlanStep {
        index,
        key: step.key.clone(),
        title: step.title.clone(),
        targets: targets.map(str::to_owned).collect(),
        effects: views_of(|lane| &lane.actions, true),
        undo: views_of(|lane| &lane.undo, false),
        skippable: step.skippable,
        confirmation: step.confirmation.clone(),
    }
}

fn effect_view(action: &Action, lane: &Lane, forward: bool) -> EffectView {
    let host = lane.location.name().to_owned();
    let lane_condition = if forward { lane.unless.as_ref() } else { lane.undo_unless.as_ref() };
    let unless = action.unless.as_ref().or(lane_condition).map_or_else(String::new, describe_condition);
    match &action.effect {
        Effect::Run(run) => {
            let command = shell::command_line(&run.argv);
            let command = match &run.stdin {
                Some(text) => format!("printf %s {} | {command}", shell::quote(text)),
                None => command,
            };
            EffectView::Run { host, command, unless }
        }
        Effect::PutFile { path, owner, group, mode, content, before } => EffectView::PutFile {
            host,
            path: path.clone(),
            ownership: format!("{owner}:{group} {mode:04o}"),
            diff: visible_diff(before.as_deref().unwrap_or(""), content),
        },
        Effect::PushArchive { version, arch, sha256, path, .. } => EffectView::Run {
            host,
            command: format!(
                "# the console uploads {}.tar.gz (SHA-256 {sha256}) to {path}",
                version.archive_stem(*arch)
            ),
            unless,
        },
        Effect::Guard { condition, otherwise } => EffectView::Record {
            description: format!("continue only if {}; otherwise: {otherwise}", describe_condition(condition)),
        },
        Effect::Notice { text } => EffectView::Record { description: format!("unless {unless}, warn: {text}") },
        Effect::ForgetCluster { name } => EffectView::Record { description: format!("remove {name} from the console") },
        Effect::Wait { condition, deadline_seconds } => {
            EffectView::Wait { condition: describe_condition(condition), deadline_seconds: *deadline_seconds }
        }
        Effect::Canary { cluster, key } => EffectView::Etcd {
            call: format!(
                "put {key}, get it with a linearizable read from each of {}, del {key}",
                cluster.members.iter().map(|m| m.name.as_str()).collect::<Vec<_>>().join(", ")
            ),
        },
        Effect::KeepPatroniState { scopes, .. } => EffectView::Etcd {
            call: scopes.iter().map(crate::plan::effect::PatroniState::describe).collect::<Vec<_>>().join("; "),
        },
        Effect::ClearAlarms { corrupt, .. } => EffectView::Etcd {
            call: format!(
                "alarm disarm  # {}; compact and defrag first if the database is near its quota",
                if *corrupt { "NOSPACE and CORRUPT" } else { "NOSPACE only" }
            ),
        },
        Effect::Keys { call, .. } => EffectView::Etcd { call: call.summary() },
        Effect::Member { call, .. } => EffectView::Etcd { call: call.etcdctl_args() },
        Effect::Auth {
            call: call @ (AuthCall::StoreLogin { .. } | AuthCall::RemoveLogin { .. } | AuthCall::CopyLogin { .. }),
            ..
        } => EffectView::Record { description: call.summary() },
        Effect::Auth { call, .. } => EffectView::Etcd { call: call.summary() },
        Effect::Space { call, .. } => EffectView::Etcd { call: call.summary() },
        Effect::SaveMembers { .. } => {
            EffectView::Etcd { call: "member update <id> --peer-urls=<unchanged>  # each voting member".into() }
        }
        Effect::Downgrade { to, .. } => EffectView::Etcd { call: downgrade_etcdctl_args(*to) },
        Effect::Snapshot(work) => snapshot_view(work, host),
        Effect::DeleteStored { name, .. } => EffectView::Record { description: format!("delete {name}") },
        Effect::RecordBaseline { member, .. } => EffectView::Record {
            description: format!("record the file systems, revision, peer links and firewall rules of {member}"),
        },
        Effect::SshKey(work) => EffectView::Record { description: work.summary(&host) },
        Effect::Pki(work) if matches!(lane.location, LaneLocation::Host { .. }) => {
            EffectView::Run { host, command: format!("# {}", work.summary()), unless }
        }
        Effect::Pki(work) => EffectView::Record { description: work.summary() },
        Effect::UpdateCluster(update) => EffectView::Record { description: update.summary() },
        Effect::CreateHostTask(cleanup) => EffectView::Record {
            description: format!(
                "if {} is unreachable, stop and disable etcd and move {}/member aside when the host is back \
                 online",
                cleanup.host_name, cleanup.data_dir
            ),
        },
        Effect::CloseHostTask(cleanup) => EffectView::Record {
            description: format!("close the cleanup task for {} on {}", cleanup.member, cleanup.host_name),
        },
        Effect::RegisterCluster(new) => {
            let then = match (new.daily_backup, new.continuous_backup) {
                (true, true) => {
                    "start continuous backup and daily snapshots at 02:00 UTC if backup storage is available"
                }
                (true, false) => "schedule a daily snapshot at 02:00 UTC if backup storage is available",
                (false, true) => "start continuous backup if backup storage is available",
                (false, false) => "start monitoring it",
            };
            EffectView::Record { description: format!("add {} to the console and {then}", new.name) }
        }
    }
}

fn snapshot_view(work: &SnapshotWork, host: String) -> EffectView {
    match work {
        SnapshotWork::Save { member, unless_same_as: Some(other), .. } => {
            EffectView::Etcd { call: format!("snapshot save from {member}, unless {other} has the same data") }
        }
        SnapshotWork::Save { member, .. } => {
            EffectView::Etcd { call: format!("snapshot save from {member} to the default backup storage") }
        }
        SnapshotWork::SaveFenced(data) => EffectView::Record { description: data.summary() },
        SnapshotWork::Fetch(snapshot) => {
            let change = snapshot.auth.as_ref().map(|change| format!("; in this copy, {}", change.summary()));
            let description = format!("fetch {} from backup storage{}", snapshot.name, change.unwrap_or_default());
            EffectView::Record { description }
        }
        SnapshotWork::Hash { snapshot, .. } => {
            EffectView::Record { description: format!("calculate the key-value hash of {}", snapshot.name) }
        }
        SnapshotWork::Upload { snapshot, path, .. } => EffectView::Run {
            host,
            command: format!("# the console uploads {} (SHA-256 {}) to {path}", snapshot.name, snapshot.sha256),
            unless: String::new(),
        },
        SnapshotWork::CopyFromHost { from_name, source, path, .. } => EffectView::Run {
            host,
            command: format!("# the console copies {source} from {from_name} to {path}"),
            unless: String::new(),
        },
        SnapshotWork::AddV2Store { copies, directory, .. } => EffectView::Run {
            host,
            command: format!("# the console adds the newest v2 store of {} to {directory}", V2Copy::list(copies)),
            unless: String::new(),
        },
        SnapshotWork::RaiseRaftIndex { snap_dir, wal_dir, .. } => EffectView::Run {
            host,
            command: format!("# the console raises the Raft index in {snap_dir} and {wal_dir}"),
            unless: String::new(),
        },
        SnapshotWork::Release(snapshot) => {
            EffectView::Record { description: format!("delete the console's temporary copy of {}", snapshot.name) }
        }
    }
}

pub fn describe_condition(condition: &Condition) -> String {
    match condition {
        Condition::Succeeds { argv } => format!("{} succeeds", shell::summary(argv)),
        Condition::Prints { argv, text } => format!("{} prints “{}”", shell::summary(argv), text.trim()),
        Condition::MembersAgree { cluster, down } if down.is_empty() => match cluster.members.len() {
            1 => format!("the only member of {} is healthy and is the leader", cluster.name),
            count => format!("all {count} members of {} are healthy and agree on a leader", cluster.name),
        },
        Condition::MembersAgree { cluster, down } => format!(
            "the {} members of {} match the plan, and all except {} are healthy and agree on a leader",
            cluster.members.len(),
            cluster.name,
            down.join(", ")
        ),
        Condition::CaughtUp { member, entries, .. } => {
            format!("{} has at least 90% of the leader's log and is at most {entries} entries behind", member.name)
        }
        Condition::ContentIs { member, content, .. } => {
            format!(
                "{member} has exactly the {} of the snapshot (checksum {:.12}…)",
                pluralize(content.keys.0, "live key"),
                content.digest
            )
        }
        Condition::NoQuorum { cluster, .. } => {
            format!("the {} members of {} have no quorum", cluster.members.len(), cluster.name)
        }
        Condition::Serves { member, peer, path, .. } => {
            format!("{} serves {path} to {}", member.name, if *peer { "peers" } else { "clients" })
        }
        Condition::AcceptsClient { member, .. } => format!("a new client can connect to {}", member.name),
        Condition::Leads { member, .. } => format!("{} is the leader", member.name),
        Condition::Version { state, .. } => state.summary(),
        Condition::WouldRestart { member, .. } => format!("{member} would come back from a restart"),
        Condition::Host(state) => state.summary(),
        Condition::NoNewerData { members, .. } => {
            format!("the hosts of {} have stayed silent, or have no newer data", members.join(", "))
        }
        Condition::Unused { paths } => format!("etcd would not open {}", paths.join(", ")),
        Condition::LongHealthy { members, seconds, .. } => {
            format!("{} has been healthy for {seconds} s", members.join(" or "))
        }
        Condition::StillDown { member, .. } => format!("{} is still down", member.name),
        Condition::CanStop { member, .. } => format!("the other members keep quorum while {} is down", member.name),
    }
}

/// Returns the host name for output lines; empty for the cluster and the console.
pub fn output_host(lane_location: &LaneLocation) -> String {
    match lane_location {
        LaneLocation::Host { name, .. } => name.clone(),
        LaneLocation::Cluster { .. } | LaneLocation::Console => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plan_view_shows_every_effect() {
        let plan = crate::plan::tests::sample();
        let view = plan_view(&plan);
        assert_eq!(view.steps.iter().map(|s| s.effects.len()).sum::<usize>(), plan.effects().count());
        assert_eq!(view.digest, plan.digest());
        assert!(view.runbook.contains("true"));
    }

    #[test]
    fn host_with_two_lanes_is_one_target() {
        let mut step = crate::plan::tests::sample().steps.remove(0);
        step.lanes = vec![step.lanes[0].clone(); 2];

        assert_eq!(step_view(&step, 0).targets.len(), 1);
    }
}
