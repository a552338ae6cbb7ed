//! Plans how new members join a cluster. They copy the layout of an existing member, then join one at a time as
//! learners and are promoted. A member never joins as a voter, and a rollback removes it from the cluster before
//! stopping etcd.

mod copy;
mod disk_space;
mod former;
mod identity;
mod inspect;
mod mounts;
mod neighbors;
mod rejoin;
mod template;
#[cfg(test)]
pub(crate) mod tests;
mod tls;

pub(crate) use inspect::inspect_hosts;

use super::{ClusterMember, PlanningContext, initial_cluster};
use crate::plan::config::MemberConfig;
use crate::plan::effect::{ClusterTarget, ClusterUpdate, MemberCall, MemberRef, MemberTarget};
use crate::plan::service::systemd;
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Plan, Step, StepRole, Warning};
use crate::shared::certificates::TlsFiles;
use crate::shared::provision::{Blueprint, Provision, ProvisionHost, ProvisionInspection, ResolvedRelease};
use copy::{NewFile, UnitSource};
use identity::MemberTranslation;
use quorate_domain::MemberId;
use quorate_domain::clusters::{ClusterMemberRecord, client_url};
use quorate_domain::hosts::{EtcdFacts, HostSummary};
use quorate_domain::operations::install::{BinarySource, InstallMember, InstallParams};
use quorate_domain::operations::plan::Check;
use template::Template;
use tls::CertificatePlan;

/// The requested members. Planning fills in the defaults.
pub(crate) struct JoinRequest<'a> {
    pub members: &'a mut Vec<InstallMember>,
    pub source: &'a mut Option<BinarySource>,
    pub download_url: &'a mut String,
    pub allow_selinux_enforcing: Option<bool>,
    pub accept_missing_disk: bool,
    /// The name of the rollback directory on hosts.
    pub token: &'a str,
    /// The members that are removed first. Their hosts are free afterwards.
    pub leaving: &'a [&'a ClusterMember],
    /// The members that are removed after the new ones have joined.
    pub retiring: &'a [MemberId],
}

pub(crate) struct JoinPlan {
    params: InstallParams,
    hosts: Vec<HostSummary>,
    inspection: ProvisionInspection,
    release: ResolvedRelease,
    leaving_ids: Vec<MemberId>,
    retiring_ids: Vec<MemberId>,
    /// The mounts that the template requires and that exist on each of `hosts`.
    mounts: Vec<Vec<String>>,
    /// The new members, in the order of `hosts`. Empty if no existing member can serve as the template.
    new_members: Vec<NewMember>,
    /// Members that join with their own manifest, container or unit, instead of `new_members`.
    returning: Vec<rejoin::ReturningMember>,
    /// The members that were removed outside the console, each with the lane that retires it.
    former: Vec<(String, Lane)>,
    pub checks: Vec<Check>,
    warnings: Vec<Warning>,
}

struct NewMember {
    record: ClusterMemberRecord,
    translation: MemberTranslation,
    /// The configuration for the member's first start.
    config: MemberConfig,
    unit: UnitSource,
    /// The files of `config`.
    files: Vec<NewFile>,
    /// The same files after all new members have joined.
    final_files: Vec<NewFile>,
    certificates: CertificatePlan,
    /// The TLS files of other clusters' members on its host.
    shared_tls: TlsFiles,
}

impl JoinPlan {
    fn new(context: &PlanningContext, request: &JoinRequest<'_>, hosts: Vec<HostSummary>) -> Self {
        let (client_port, peer_port) = context.ports();
        // The hosts are inspected and provisioned as for an install with the cluster's properties.
        let params = InstallParams {
            version: Some(context.version()),
            scheme: Some(context.record.scheme),
            source: request.source.clone().unwrap_or_default(),
            allow_selinux_enforcing: request.allow_selinux_enforcing,
            download_url: request.download_url.trim_end_matches('/').to_owned(),
            client_port,
            peer_port,
            token: request.token.to_owned(),
            reach: context.record.reach,
            ..InstallParams::new(context.record.name.clone(), request.members.clone())
        };
        Self {
            params,
            hosts,
            inspection: ProvisionInspection::default(),
            release: ResolvedRelease::default(),
            leaving_ids: request.leaving.iter().map(|member| member.listed.id).collect(),
            retiring_ids: request.retiring.to_vec(),
            mounts: Vec::new(),
            new_members: Vec::new(),
            returning: Vec::new(),
            former: Vec::new(),
            checks: Vec::new(),
            warnings: Vec::new(),
        }
    }

    pub fn add_warnings(&self, plan: &mut Plan) {
        plan.warnings.extend_from_slice(&self.warnings);
        plan.notes.extend_from_slice(&self.release.notes);
    }

    /// Derives each new member from the template. `installed` is the existing etcd installation of each host.
    fn derive_new_members(
        &mut self,
        context: &PlanningContext,
        template: &Template,
        translations: Vec<MemberTranslation>,
        installed: &[EtcdFacts],
    ) -> Result<Vec<Blueprint>, String> {
        let peer =
            |translation: &MemberTranslation| (translation.to.name.clone(), translation.advertised(&template.peer_url));
        let peers: Vec<(String, String)> = translations.iter().map(peer).collect();
        let final_initial_cluster =
            initial_cluster(context, &[&self.leaving_ids[..], &self.retiring_ids[..]].concat(), &peers);
        let mut blueprints = Vec::new();
        for (i, (translation, installed)) in translations.into_iter().zip(installed).enumerate() {
            let mounts = self.mounts.get(i).cloned().unwrap_or_default();
            let config_with = |members: &str| template.config_for(&translation, members)?.requiring_only(&mounts);
            // etcd refuses a first start unless initial-cluster lists exactly the current members.
            let config = config_with(&initial_cluster(context, &self.leaving_ids, &peers[..=i]))?;
            let unit = template.unit_source(installed, self.params.source == BinarySource::Package);
            let files = template.files_for(&config, unit);
            let final_files = template.files_for(&config_with(&final_initial_cluster)?, unit);
            let blueprint = template.blueprint(&translation, &files, &template.required_files());
            let (name, peer_url) = peers[i].clone();
            let client_url = client_url(&template.client_urls_for(&translation), std::slice::from_ref(&peer_url), None);
            let record = ClusterMemberRecord {
                name,
                host: Some(self.hosts[i].id.clone()),
                client_url: client_url.unwrap_or_default(),
                peer_url,
                data_dir: blueprint.footprint.data_dir.clone(),
                layout: template.layout(),
            };
            self.new_members.push(NewMember {
                record,
                translation,
                config,
                unit,
                files,
                final_files,
                certificates: CertificatePlan::default(),
                shared_tls: TlsFiles::default(),
            });
            blueprints.push(blueprint);
        }
        Ok(blueprints)
    }

    pub fn hosts(&self) -> &[HostSummary] {
        &self.hosts
    }

    pub fn first_joining_records(&self, count: usize) -> impl Iterator<Item = &ClusterMemberRecord> {
        let returning = self.returning.iter().map(|member| &member.record);
        self.new_members.iter().map(|new| &new.record).chain(returning).take(count)
    }

    /// The remaining members and the first `joined` new members.
    pub fn target(&self, context: &PlanningContext, joined: usize) -> ClusterTarget {
        let mut target = context.target_without(&self.leaving_ids);
        target.members.extend(self.first_joining_records(joined).map(MemberTarget::from));
        target
    }

    pub fn client_urls(&self) -> Vec<String> {
        self.first_joining_records(usize::MAX).map(|record| record.client_url.clone()).collect()
    }

    /// `initial-cluster` with the first `joined` new members.
    pub fn initial_cluster(&self, context: &PlanningContext, joined: usize) -> String {
        let joined: Vec<(String, String)> =
            self.first_joining_records(joined).map(|m| (m.name.clone(), m.peer_url.clone())).collect();
        initial_cluster(context, &self.leaving_ids, &joined)
    }

    /// The inventory after the first `joined` new members have joined.
    fn records(&self, context: &PlanningContext, joined: usize) -> Vec<ClusterMemberRecord> {
        let mut records = context.records_without(&self.leaving_ids);
        records.extend(self.first_joining_records(joined).cloned());
        records
    }

    /// All steps from provisioning the hosts to promoting the members.
    pub fn steps(&self, context: &PlanningContext, leave_as_learner: bool) -> Vec<Step> {
        if !self.returning.is_empty() {
            return self.rejoin_steps(context, leave_as_learner);
        }
        let provision = Provision::new(&self.params, &self.hosts, &self.inspection, &self.release);
        let mut steps = Vec::from_iter(self.retire_former_members_step());
        steps.extend(provision.preparation_steps());
        let title = "Write the configuration and the systemd unit";
        steps.push(provision.step("write_files", title, |member_host| self.write_files(&provision, member_host)));
        for member_host in &provision.hosts {
            let i = member_host.index;
            let ClusterMemberRecord { name, client_url, peer_url, .. } = self.new_members[i].record.clone();
            let member_ref = MemberRef { name: name.clone(), id: None, peer_url, client_url };
            let remove = || Some(MemberCall::Remove(member_ref.clone()));
            let (before, after) = (self.target(context, i), self.target(context, i + 1));
            let title = format!("Add {name} as a learner");
            let add = MemberCall::AddLearner(member_ref.clone());
            let mut add = super::member_call_step(&format!("add_{name}"), &title, &before, add, remove());
            let lane = add.lanes.remove(0);
            add.lanes.push(self.with_inventory_update(context, i, lane));
            steps.push(add);
            // systemd reports a member as active only after it has caught up, so wait only for the WAL here. The
            // catch-up step then waits for up to an hour.
            let start = vec![provision.start_and_wait_for_wal_lane(member_host)];
            steps.push(
                Step::new(format!("start_{name}"), format!("Start etcd on {}", member_host.host.name), start)
                    .with_role(StepRole::Start),
            );
            steps.push(super::catch_up_step(&after, &member_ref));
            if !leave_as_learner {
                let promote = MemberCall::Promote(member_ref.clone());
                let title = format!("Promote {name} to a voting member");
                let promote = super::member_call_step(&format!("promote_{name}"), &title, &after, promote, remove());
                steps.push(crate::shared::membership::disk::shrink_after(promote, context, &after, &name));
            }
        }
        steps.extend(self.update_initial_cluster_step(&provision));
        steps.extend(provision.remove_archives_step());
        steps
    }

    fn write_files(&self, provision: &Provision<'_>, member_host: &ProvisionHost<'_>) -> Lane {
        let new = &self.new_members[member_host.index];
        let paths = new.files.iter().map(|file| &file.path).chain(&new.certificates.paths);
        let mut actions = paths
            .map(|path| provision.back_up_before_overwrite(member_host, path))
            .fold(ReversibleActions::default(), ReversibleActions::then);
        actions.actions.extend(new.certificates.actions.iter().cloned());
        actions.actions.extend(new.files.iter().map(|file| file.put(None)));
        if new.unit == UnitSource::Package {
            // The package was installed with its unit masked, so that it could not start a cluster of its own.
            actions.actions.push(systemd::unmask(&new.config.unit));
        }
        provision.write_files(member_host, systemd::with_daemon_reload(actions))
    }

    fn update_initial_cluster_step(&self, provision: &Provision<'_>) -> Option<Step> {
        let lane = |member_host: &ProvisionHost<'_>| {
            let new = &self.new_members[member_host.index];
            let changed = new.files.iter().zip(&new.final_files).filter(|(initial, updated)| initial != updated);
            let mut actions: Vec<_> = changed.map(|(initial, updated)| updated.put(Some(&initial.text))).collect();
            actions.push(systemd::daemon_reload());
            // No rollback is needed, because the rollback of `write_files` restores these files.
            member_host.lane(ReversibleActions { actions, undo: Vec::new() })
        };
        // The last member starts with the final list, unless others retire.
        let count = self.new_members.len().saturating_sub(usize::from(self.retiring_ids.is_empty()));
        let lanes: Vec<Lane> = provision.hosts.iter().take(count).map(lane).collect();
        (!lanes.is_empty()).then(|| Step::new("later_members", "Update initial-cluster on the new members", lanes))
    }

    /// Records the member in the inventory before it is added, so that the UI knows its host immediately. The rollback
    /// removes the record.
    fn with_inventory_update(&self, context: &PlanningContext, i: usize, lane: Lane) -> Lane {
        let update = |joined| ClusterUpdate::members(self.records(context, joined));
        let recorded = ReversibleActions { actions: vec![update(i + 1)], undo: vec![update(i)] };
        let combined = recorded.then(ReversibleActions { actions: lane.actions, undo: lane.undo });
        Lane { actions: combined.actions, undo: combined.undo, ..lane }
    }
}
