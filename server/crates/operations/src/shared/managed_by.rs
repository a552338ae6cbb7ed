//! Adds a note to the plan if another tool also manages the cluster. The note lists the changes to repeat in that tool,
//! whose next run would otherwise revert them.

use crate::error::PlanError;
use crate::plan::Plan;
use crate::plan::effect::{ClusterUpdate, Effect, LaneLocation, PkiWork};
use crate::planner::Planner;
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord};
use quorate_domain::operations::OperationParams;
use std::collections::BTreeSet;

impl Planner {
    pub(crate) async fn add_managed_by_note(&self, plan: &mut Plan) -> Result<(), PlanError> {
        let Some(id) = &plan.cluster else { return Ok(()) };
        let tool = self.clusters.managed_by(id).await?;
        if tool.is_empty() {
            return Ok(());
        }
        let Some(record) = self.clusters.cluster(id).await? else { return Ok(()) };
        let changes = changes(plan, &record);
        if !changes.is_empty() {
            plan.notes.push(format!(
                "This cluster is also managed by {tool}, which can revert this operation. Before its next run, make \
                 these changes there: {}.",
                changes.join("; ")
            ));
        }
        Ok(())
    }
}

/// Instructions to update the other tool's configuration from `before` to the result of `plan`.
fn changes(plan: &Plan, before: &ClusterRecord) -> Vec<String> {
    let (mut members, mut version, mut token) = (&before.members, before.version, &before.token);
    for effect in plan.effects() {
        if let Effect::UpdateCluster(ClusterUpdate { members: m, version: v, token: t, .. }) = effect {
            members = m.as_ref().unwrap_or(members);
            version = v.unwrap_or(version);
            token = t.as_ref().unwrap_or(token);
        }
    }
    let mut changes = member_change_instructions(plan, &before.members, members);
    if version != before.version {
        changes.push(format!("set the etcd version to {version}"));
    }
    if *token != before.token {
        changes.push(format!("set initial-cluster-token to {token}"));
    }
    match plan.params() {
        Some(OperationParams::EditSettings(params)) => {
            for (name, value) in params.settings.changes() {
                changes.push(match value {
                    Some(value) => format!("set {name} to {value}"),
                    None => format!("remove the setting {name}"),
                });
            }
        }
        Some(OperationParams::EnableTls(_)) => changes.push("enable TLS with the settings that the steps show".into()),
        Some(OperationParams::RepairDrift(_) | OperationParams::RevertChange(_)) => {
            changes.push("apply the corrections that the steps show".into())
        }
        Some(OperationParams::UninstallCluster(_)) => {
            changes.extend(member_change_instructions(plan, &before.members, &[]))
        }
        _ => {}
    }
    changes.extend(certificate_instruction(plan));
    changes
}

fn member_change_instructions(
    plan: &Plan,
    before: &[ClusterMemberRecord],
    after: &[ClusterMemberRecord],
) -> Vec<String> {
    let is_same_member = |a: &ClusterMemberRecord, b: &ClusterMemberRecord| a.name == b.name && a.host == b.host;
    let urls = |member: &ClusterMemberRecord| format!("peer URL {}, client URL {}", member.peer_url, member.client_url);
    let mut changes = Vec::new();
    for old in before.iter().filter(|old| !after.iter().any(|new| is_same_member(old, new))) {
        changes.push(format!("remove {} ({})", describe_member(plan, old), old.peer_url));
    }
    for new in after {
        match before.iter().find(|old| is_same_member(old, new)) {
            None => changes.push(format!("add {} ({})", describe_member(plan, new), urls(new))),
            Some(old) if urls(old) != urls(new) => {
                changes.push(format!("give {} {}", describe_member(plan, new), urls(new)))
            }
            Some(_) => {}
        }
    }
    changes
}

/// The member's name, with its host's name if the plan has a lane on that host.
fn describe_member(plan: &Plan, member: &ClusterMemberRecord) -> String {
    let host = plan.steps.iter().flat_map(|step| &step.lanes).find_map(|lane| match &lane.location {
        LaneLocation::Host { id, name } if member.host.as_ref() == Some(id) => Some(format!(" on host {name}")),
        _ => None,
    });
    format!("member {}{}", member.name, host.unwrap_or_default())
}

fn certificate_instruction(plan: &Plan) -> Option<String> {
    let mut paths = BTreeSet::new();
    for effect in plan.effects() {
        match effect {
            Effect::Pki(PkiWork::WriteCertificate { certificate, key, .. }) => {
                paths.extend([certificate.as_str(), key.as_str()]);
            }
            Effect::Pki(PkiWork::WriteTrust { path, .. }) => {
                paths.insert(path.as_str());
            }
            _ => {}
        }
    }
    let paths = Vec::from_iter(paths).join(", ");
    (!paths.is_empty()).then(|| format!("keep the new {paths} instead of deploying other certificates"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::{edit_settings, renew_certificates};
    use crate::plan::tests::sample;
    use crate::shared::membership::sample::context;

    #[test]
    fn playbook_changes_list_added_and_removed_members_and_the_new_version() {
        let (record, mut plan) = (context(3, &[]).record, sample());
        assert_eq!(changes(&plan, &record), Vec::<String>::new());
        let mut members = record.members.clone();
        members[2].name = "etcd4".into();
        plan.steps[0].lanes[0].actions = vec![
            ClusterUpdate::members(Vec::new()),
            ClusterUpdate::members(members),
            ClusterUpdate::version("3.6.99".parse().expect("a version")),
        ];
        let changes = changes(&plan, &record);
        assert_eq!(changes.len(), 3, "{changes:?}");
        assert!(changes[0].starts_with("remove member lab3") && changes[1].starts_with("add member etcd4"));
        assert_eq!(changes[2], "set the etcd version to 3.6.99");
    }

    #[test]
    fn playbook_changes_list_edited_settings_and_renewed_certificate_files() {
        let record = context(3, &[]).record;
        assert!(changes(&edit_settings::tests::sample_plan(), &record)[0].starts_with("set "));
        assert!(changes(&renew_certificates::tests::sample_plan(), &record)[0].starts_with("keep the new /"));
    }
}
