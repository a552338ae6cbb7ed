//! Finds the files that operations left on hosts. The stored plans name them, so no directory is searched for
//! similar names, and the hosts of former members and of uninstalled clusters need no special case.

mod opened;

use crate::error::CallError;
use crate::inspection::survivor;
use crate::plan::Plan;
use crate::plan::effect::{Effect, HostCleanup, LaneLocation, Run, SnapshotWork};
use crate::planner::Planner;
use quorate_domain::hosts::HostSummary;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::cleanup::LeftoverKind;
use quorate_domain::redaction::redact_message;
use quorate_domain::{HostId, Timestamp};
use quorate_remote::Command;
use quorate_rules::operations::cleanup::{Footprint, FoundPath, created_path};
use quorate_store::OperationRow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const LIST_SCRIPT: &str = concat!(include_str!("leftovers/in_use.sh"), include_str!("leftovers/list.sh"));
const DELETE_SCRIPT: &str = concat!(include_str!("leftovers/in_use.sh"), include_str!("leftovers/delete.sh"));

/// SSH passes a command as a single argument, which Linux limits to 128 KiB.
const PATHS_PER_COMMAND: usize = 200;
const LIST_TIMEOUT: Duration = Duration::from_secs(60);
const DELETE_TIMEOUT_SECONDS: u32 = 600;

pub fn footprint(row: OperationRow) -> Footprint {
    let (plan, kind) = (serde_json::from_str::<Plan>(&row.plan_json).ok(), OperationKind::parse(&row.kind));
    let mut effects = plan.iter().flat_map(Plan::effects);
    let fences = effects.any(|effect| matches!(effect, Effect::Snapshot(SnapshotWork::SaveFenced(_))));

    Footprint {
        paths: plan.as_ref().map(created_paths).unwrap_or_default(),
        token: plan.as_ref().map(token).unwrap_or_default().to_owned(),
        is_recovery: fences || kind == Some(OperationKind::RescueCluster),
        kind,
        operation: row.id,
        title: row.title,
        cluster: row.cluster,
        cluster_name: plan.as_ref().and_then(host_task).map_or(row.cluster_name, |task| task.cluster_name.clone()),
        at: row.started_at,
    }
}

/// The task that a plan finishes. Such a plan has neither a cluster nor a token of its own.
fn host_task(plan: &Plan) -> Option<&HostCleanup> {
    plan.effects().find_map(|effect| match effect {
        Effect::CloseHostTask(task) => Some(task),
        _ => None,
    })
}

fn token(plan: &Plan) -> &str {
    let own = plan.params["token"].as_str().or(plan.params["install"]["token"].as_str());
    own.or_else(|| Some(host_task(plan)?.token.as_str())).unwrap_or_default()
}

fn created_paths(plan: &Plan) -> BTreeMap<HostId, BTreeMap<String, LeftoverKind>> {
    let token = token(plan);
    let mut by_host = BTreeMap::<HostId, BTreeMap<String, LeftoverKind>>::new();
    for lane in plan.steps.iter().flat_map(|step| &step.lanes) {
        let LaneLocation::Host { id, .. } = &lane.location else { continue };
        for action in lane.actions.iter().chain(&lane.undo) {
            let Effect::Run(run) = &action.effect else { continue };
            for (path, kind) in run.argv.iter().filter_map(|argument| created_path(argument, token)) {
                by_host.entry(id.clone()).or_default().insert(path.to_owned(), kind);
            }
        }
    }
    by_host
}

/// The first argument of the scripts. It begins with a line break, so that nothing takes it for one path.
fn path_list(paths: &BTreeSet<String>) -> String {
    paths.iter().map(|path| format!("\n{path}")).collect::<Vec<_>>().concat()
}

/// These are not jobs, because a job cannot start on a full disk.
pub(crate) fn delete_commands(paths: &[&str], opened: &BTreeSet<String>) -> Vec<Run> {
    let shell = ["/bin/sh", "-c", DELETE_SCRIPT, "delete", &path_list(opened)];
    let commands = paths.chunks(PATHS_PER_COMMAND).map(|paths| Run::new([&shell[..], paths].concat()));
    commands.map(|run| run.with_timeout(DELETE_TIMEOUT_SECONDS)).collect()
}

#[quorate_macros::boxed_futures]
impl Planner {
    /// Measures those of `paths` that exist, and the host's caches and abandoned uploads. Changes nothing.
    pub async fn find_leftovers(&self, host: &HostSummary, paths: Vec<String>) -> Result<Vec<FoundPath>, CallError> {
        let connection = self.connect(&host.id, &host.name).await?;
        let opened = if paths.is_empty() { Ok(BTreeSet::new()) } else { self.paths_opened_at_start(host).await };
        let list = opened.as_ref().map(path_list).unwrap_or_default();

        let mut found = BTreeMap::new();
        for start in (0..paths.len().max(1)).step_by(PATHS_PER_COMMAND) {
            let batch = paths[start..paths.len().min(start + PATHS_PER_COMMAND)].to_vec();
            let command = Command::script(LIST_SCRIPT, &[list.as_str(), host.user.as_str()]).args(batch);
            let output = connection.run_ok(command.root().deadline(LIST_TIMEOUT)).await?;
            found.extend(output.text().lines().filter_map(parse).map(|path| (path.path.clone(), path)));
        }

        for path in found.values_mut() {
            path.unknown_use = opened.as_ref().err().map(|error| redact_message(&error.to_string()));
            if path.has_member {
                path.revision = survivor::stored_revision(&connection, &path.path).await;
            }
        }
        Ok(found.into_values().collect())
    }

    /// Evaluates [`crate::plan::effect::Condition::Unused`].
    pub(crate) async fn check_unused(&self, host: &HostId, paths: &[String]) -> Result<(), CallError> {
        let host = self.hosts.host(host).await?.ok_or("the host is no longer registered")?;
        let mut found = self.find_leftovers(&host, paths.to_vec()).await?;
        found.retain(|found| paths.contains(&found.path));

        let reason =
            |found: &FoundPath| Some(format!("{}: {}", found.path, found.reason_to_keep(LeftoverKind::MemberData)?));
        found.iter().find_map(reason).map_or(Ok(()), |reason| Err(reason.into()))
    }
}

fn parse(line: &str) -> Option<FoundPath> {
    let fields: Vec<&str> = line.splitn(5, ' ').collect();
    let [kind, bytes, modified, flags, path] = fields[..] else { return None };
    let shared_kind = match kind {
        "release" => Some(LeftoverKind::Release),
        "upload" => Some(LeftoverKind::Temporary),
        _ => None,
    };

    Some(FoundPath {
        path: path.to_owned(),
        shared_kind,
        bytes: bytes.parse().ok()?,
        modified_at: Timestamp(modified.parse::<i64>().ok()?.saturating_mul(1000)),
        is_in_use: flags.contains("used"),
        unknown_use: None,
        was_written_later: flags.contains("written"),
        revision: None,
        has_member: flags.contains("member"),
        is_beside_member: flags.contains("beside"),
        has_older_wals: flags.contains("nested"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds;
    use std::fs;

    #[test]
    fn plans_name_the_files_that_they_leave() {
        for (plan, name) in [
            (kinds::finish_removal::tests::sample_plan(), "/aside-"),
            (kinds::quorum_recovery::tests::sample_plan(), "/aside-"),
            (kinds::quorum_recovery::tests::sample_plan(), "/.rescue-"),
            (kinds::remove_member::tests::sample_plan(), "/aside-"),
            (kinds::renew_certificates::tests::sample_plan(), "/undo/"),
            (kinds::repair_corruption::tests::sample_plan(), "/aside-"),
            (kinds::restore_in_place::tests::sample_plan(), "/aside-"),
            (kinds::restore_new::tests::sample_plan(), "/undo/"),
            (kinds::uninstall_cluster::tests::sample_plan(), "/aside-"),
            (kinds::upgrade_cluster::tests::sample_plan(), "/.quorate-"),
        ] {
            let paths = format!("{:?}", created_paths(&plan));
            assert!(paths.contains(name), "{}: {paths}", plan.kind);
        }
    }

    #[test]
    fn deletion_refuses_data_in_use_and_can_be_repeated() {
        let directory = tempfile::tempdir().expect("a directory");
        let (aside, live) = (directory.path().join("aside-a b"), directory.path().join("member"));
        fs::create_dir_all(aside.join("member/snap")).expect("created");
        let argv = delete_commands(&[aside.to_str().expect("UTF-8")], &BTreeSet::new()).remove(0).argv;
        let deletes = || std::process::Command::new(&argv[0]).args(&argv[1..]).status().expect("runs").success();

        let open_database = fs::File::create(aside.join("member/snap/db")).expect("created");
        assert!(!deletes());
        drop(open_database);

        std::os::unix::fs::symlink(aside.join("member"), &live).expect("linked");
        assert!(!deletes() && live.join("snap/db").exists());
        fs::remove_file(&live).expect("removed");

        assert!(deletes() && !aside.exists());
        assert!(deletes());
    }

    #[test]
    fn deletion_refuses_data_that_etcd_would_open_by_any_path() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
        let deletes = |opened: &str| {
            let argv = delete_commands(&[&path("old/aside-a")], &BTreeSet::from([path(opened)])).remove(0).argv;
            std::process::Command::new(&argv[0]).args(&argv[1..]).status().unwrap().success()
        };
        for name in ["old/aside-a/member/snap", "old/aside-a/member/wal", "linked/member/snap"] {
            fs::create_dir_all(path(name)).unwrap();
        }
        fs::write(path("old/aside-a/member/snap/db"), "").unwrap();
        std::os::unix::fs::symlink(path("old/aside-a"), path("data")).unwrap();
        std::os::unix::fs::symlink(path("old/aside-a/member/wal"), path("wal")).unwrap();
        fs::hard_link(path("old/aside-a/member/snap/db"), path("linked/member/snap/db")).unwrap();
        fs::write(path("unit"), format!("BindPaths={}:/data\n", path("old/aside-a"))).unwrap();
        fs::write(path("conf"), format!("# data-dir: {}\n", path("old/aside-a"))).unwrap();

        assert_eq!(["old/aside-a", "data", "wal", "linked", "unit"].map(deletes), [false; 5]);
        assert!(deletes("conf"));
    }

    #[test]
    fn listing_notices_writes_after_the_data_was_moved_aside() {
        let directory = tempfile::tempdir().unwrap();
        let database = fs::File::create(directory.path().join("db")).unwrap();
        let was_written_later = || {
            let mut command = std::process::Command::new("sh");
            let output = command.args(["-c", LIST_SCRIPT, "sh", "", "root"]).arg(directory.path()).output().unwrap();
            parse(String::from_utf8(output.stdout).unwrap().lines().next().unwrap()).unwrap().was_written_later
        };

        let now = database.metadata().unwrap().modified().unwrap();
        database.set_modified(now - Duration::from_secs(5)).unwrap();
        assert!(!was_written_later());
        database.set_modified(now + Duration::from_secs(5)).unwrap();
        assert!(was_written_later());

        fs::create_dir(directory.path().join("restored")).unwrap();
        fs::rename(directory.path().join("db"), directory.path().join("restored/db")).unwrap();
        assert!(!was_written_later());
    }
}
