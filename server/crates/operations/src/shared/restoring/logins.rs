//! Keeps the logins of clients from hanging after the data is replaced; see [`quorate_rules::backups::raft_index`].
//!
//! A client logs in again only after an error. A restore therefore raises the index. A revert cannot, because it never
//! edits the data that was moved aside.

use super::inspect::MemberHost;
use crate::error::PlanError;
use crate::plan::effect::LaneLocation;
use crate::plan::steps::restore::raise_raft_index;
use crate::plan::{Lane, Plan, Step, StepRole, Warning};
use crate::planner::Planner;
use quorate_domain::ClusterId;
use quorate_domain::backups::snapshots::Survivor;
use quorate_domain::etcd::auth::{CONSOLE_USER, ROOT};
use quorate_domain::etcd::restored_auth::SnapshotAuth;
use quorate_domain::hosts::HostSummary;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::acceptance::HANGING_LOGINS;
use quorate_rules::backups::raft_index::restored_index;

const RAISED_NOTE: &str = "The Raft index is raised, so that etcd rejects old tokens and clients log in again.";
const ROLLBACK_NOTE: &str = "After a rollback, restart any client that logs in with a password through localhost on a \
    member's host. Such a client can reach the restored members.";
const REVERT_WARNING: &str = "The Raft index goes back. Restart all clients that log in with a password, or their \
    requests time out.";
const REVERT_ADVICE: &str = "Restore the snapshot from before the restore instead, after which clients log in again";

pub(crate) struct MemberDirectories<'a> {
    pub host: &'a HostSummary,
    pub data: &'a str,
    pub wal: Option<&'a str>,
}

pub(crate) fn directories_of(member_hosts: &[MemberHost]) -> Vec<MemberDirectories<'_>> {
    let directories = member_hosts.iter().filter_map(|MemberHost { member, host, inspection }| {
        Some(MemberDirectories { host, data: &member.data_dir, wal: inspection.as_ref().ok()?.wal_dir.as_deref() })
    });
    directories.collect()
}

/// The Raft index for members that replace those of `cluster`.
pub(crate) async fn raised_index(
    planner: &Planner,
    cluster: Option<&ClusterId>,
    survivors: &[Survivor],
) -> Result<JsonU64, PlanError> {
    let recorded = planner.clusters.recorded_raft_index(cluster).await?;
    let members = cluster.map(|id| planner.clusters.last_known_members(id)).unwrap_or_default();
    let reported = members.iter().filter_map(|member| Some(member.status.as_ref()?.raft_index));
    let data = survivors.iter().filter_map(|survivor| survivor.data.as_ref());
    let stored = data.flat_map(|data| [data.last.map(|last| last.index), data.commit, data.consistent_index]).flatten();

    let known = reported.chain(stored).map(|index| index.0).chain([recorded]);
    Ok(JsonU64(restored_index(known, planner.environment.now())))
}

/// Adds the step that raises the index, right after the snapshot is restored. It cannot be skipped, because the members
/// would then differ.
pub(crate) fn add_step(plan: &mut Plan, members: &[MemberDirectories<'_>], token: &str, index: JsonU64) {
    let Some(position) = plan.steps_with(StepRole::Prepare).next_back() else { return };
    let lanes = members.iter().map(|member| {
        Lane::new(LaneLocation::for_host(member.host), raise_raft_index(member.data, member.wal, token, index))
    });
    let restored = Vec::from_iter(plan.steps_with(StepRole::Prepare).flat_map(|index| &plan.steps[index].lanes));
    let is_restored = |lane: &Lane| restored.iter().any(|other| other.location == lane.location);
    let step =
        Step::new("raise_index", "Raise the Raft index of the restored data", lanes.filter(is_restored).collect());

    plan.insert_step(position + 1, step);
    plan.raft_index = Some(index);
    plan.notes.push(RAISED_NOTE.to_owned());
    if plan.steps_with(StepRole::Close).next().is_some() {
        plan.notes.push(ROLLBACK_NOTE.to_owned());
    }
}

/// Says which clients must restart after a revert to data with the users `earlier`. Patroni has no other way to log in
/// than a password, and it can use that of `root`.
pub(crate) fn add_revert_check(plan: &mut Plan, earlier: &SnapshotAuth, has_patroni: bool) {
    plan.warnings.push(Warning::Cost(REVERT_WARNING.to_owned()));

    let with_password = earlier.password_hashes.iter().filter(|(_, hash)| !hash.is_empty());
    let users = with_password.map(|(name, _)| name.as_str()).filter(|name| ![ROOT, CONSOLE_USER].contains(name));
    let mut clients = Vec::from_iter(users.map(|name| format!("the user {name}")));
    clients.extend(has_patroni.then(|| "Patroni".to_owned()));
    if !clients.is_empty() {
        let message = format!("clients that use a password time out until you restart them: {}", clients.join(", "));
        plan.checks.push(HANGING_LOGINS.failure("", message, REVERT_ADVICE));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::runbook;
    use crate::kinds::install_cluster::tests::host;
    use crate::kinds::{quorum_recovery, restore_in_place, restore_new, return_from_restore};

    /// The fourth host has no restored member.
    fn raised(mut plan: Plan, index: u64) -> Plan {
        let hosts = [1, 2, 3, 4].map(host);
        let members = hosts.each_ref().map(|host| MemberDirectories { host, data: "/data", wal: Some("/wal") });
        add_step(&mut plan, &members, "tok", JsonU64(index));
        plan
    }

    #[test]
    fn index_is_raised_on_each_restored_member_before_its_data_is_moved_into_place() {
        let plans = [
            restore_in_place::tests::sample_plan,
            quorum_recovery::tests::sample_plan,
            restore_new::tests::sample_plan,
        ];
        for plan in plans.map(|sample_plan| raised(sample_plan(), 77)) {
            let position = plan.steps.iter().position(|step| step.key == "raise_index").expect("a step");
            let (prepare, raise) = (&plan.steps[position - 1], &plan.steps[position]);
            assert_eq!((prepare.key.as_str(), prepare.lanes.len()), ("prepare", raise.lanes.len()), "{}", plan.kind);

            let expected = r#""snap_dir":"/data/.restore-tok/member/snap","wal_dir":"/wal/.restore-tok","index":"77""#;
            assert!(raise.lanes.iter().all(|lane| serde_json::to_string(lane).unwrap().contains(expected)));
        }
    }

    #[test]
    fn recovery_raises_the_index_on_all_survivors_after_the_source_is_copied() {
        let plan = raised(quorum_recovery::tests::plan_with_two_survivors(), 77);
        let position = plan.steps.iter().position(|step| step.key == "raise_index").expect("a step");
        assert_eq!((plan.steps[position - 1].key.as_str(), plan.steps[position].lanes.len()), ("distribute", 2));
    }

    #[test]
    fn review_still_applies_after_the_index_has_risen() {
        let digest = |index| raised(restore_in_place::tests::sample_plan(), index).digest();
        assert_eq!(digest(1), digest(2));
        assert_ne!(digest(1), restore_in_place::tests::sample_plan().digest());
    }

    #[test]
    fn runbook_asks_for_a_restart_of_the_clients_before_its_first_step() {
        let plan = restore_in_place::tests::sample_plan();
        let asks =
            |plan: &Plan| runbook::render(plan).split("\nstep '").next().unwrap().contains("restart every client");
        assert!(!asks(&plan) && asks(&raised(plan, 1)));
    }

    #[test]
    fn revert_fails_a_check_only_for_a_known_client_with_a_password() {
        let failure = |users: &[(&str, &str)], has_patroni| {
            let password_hashes =
                users.iter().map(|(name, hash)| ((*name).to_owned(), hash.as_bytes().to_vec())).collect();
            let mut plan = Plan { checks: Vec::new(), ..return_from_restore::tests::sample_plan() };
            add_revert_check(&mut plan, &SnapshotAuth { password_hashes, ..SnapshotAuth::default() }, has_patroni);
            assert!(plan.warning_texts().iter().any(|text| text == REVERT_WARNING));
            plan.checks.pop().map(|check| check.message)
        };
        assert_eq!(failure(&[(ROOT, "hash"), (CONSOLE_USER, "hash"), ("certificate", "")], false), None);
        assert!(failure(&[(ROOT, "hash")], true).unwrap().ends_with(": Patroni"));
        assert!(failure(&[("app", "hash")], false).unwrap().ends_with(": the user app"));
    }
}
