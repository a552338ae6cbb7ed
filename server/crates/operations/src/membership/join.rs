//! New members copy the layout of an existing member, then join one at a time as learners and are promoted.
//! A member never joins with a vote, and a rollback removes it from the cluster before it stops etcd.

mod copy;
mod identity;
mod look;
mod template;
#[cfg(test)]
pub(crate) mod tests;
mod tls;

pub(crate) use look::look;

use super::{PlanningContext, Seat, initial_cluster};
use crate::{
    config::MemberConfig,
    effect::{ClusterTarget, ClusterUpdate, MemberCall, MemberRef, MemberTarget, Run},
    plan::{Lane, Step},
    provision::{Blueprint, Provision, Resolved, Site, Survey},
    steps::{Part, service},
};
use copy::{NewFile, UnitSource};
use identity::Translation;
use quorate_domain::{
    MemberId,
    cluster::{ClusterMemberRecord, client_url},
    host::{EtcdFacts, HostSummary},
    install::{BinarySource, InstallMember, InstallParams},
    plan::Check,
};
use template::Template;
use tls::Certificates;

/// The requested members. Planning fills in the defaults.
pub(crate) struct JoinRequest<'a> {
    /// The new members.
    pub members: &'a mut Vec<InstallMember>,
    /// The source of the binaries.
    pub source: &'a mut Option<BinarySource>,
    /// The base download URL.
    pub download_url: &'a mut String,
    /// The name of the rollback directory on hosts.
    pub token: &'a str,
    /// The members that are removed first. Their hosts are free afterwards.
    pub leaving: &'a [&'a Seat],
}

/// The new members and their hosts.
pub(crate) struct Joining {
    params: InstallParams,
    hosts: Vec<HostSummary>,
    survey: Survey,
    release: Resolved,
    without: Vec<MemberId>,
    /// In the order of `hosts`; empty if there is no member to copy.
    new: Vec<Newcomer>,
    /// All verdicts.
    pub checks: Vec<Check>,
    /// Risks of the source of the binaries.
    pub warnings: Vec<String>,
}

/// One new member.
struct Newcomer {
    record: ClusterMemberRecord,
    translation: Translation,
    /// The configuration for its first start.
    config: MemberConfig,
    unit: UnitSource,
    /// The files of `config`.
    files: Vec<NewFile>,
    /// The same files after all new members have joined.
    final_files: Vec<NewFile>,
    certificates: Certificates,
}

impl Joining {
    fn new(scene: &PlanningContext, request: &JoinRequest<'_>, hosts: Vec<HostSummary>) -> Self {
        let (client_port, peer_port) = scene.ports();
        // The hosts are inspected and provisioned as for an install with the cluster's properties.
        let params = InstallParams {
            version: scene.version(),
            source: request.source.clone().unwrap_or_default(),
            download_url: request.download_url.trim_end_matches('/').to_owned(),
            client_port,
            peer_port,
            token: request.token.to_owned(),
            reach: scene.record.reach,
            ..InstallParams::new(scene.record.name.clone(), request.members.clone())
        };
        Self {
            params,
            hosts,
            survey: Survey::default(),
            release: Resolved::default(),
            without: request.leaving.iter().map(|seat| seat.listed.id).collect(),
            new: Vec::new(),
            checks: Vec::new(),
            warnings: Vec::new(),
        }
    }

    /// Derives each new member from the template. `installed` is the existing etcd installation of each host.
    fn derive(
        &mut self,
        scene: &PlanningContext,
        template: &Template,
        translations: Vec<Translation>,
        installed: &[EtcdFacts],
    ) -> Result<Vec<Blueprint>, String> {
        let peer =
            |translation: &Translation| (translation.to.name.clone(), translation.advertised(&template.peer_url));
        let peers: Vec<(String, String)> = translations.iter().map(peer).collect();
        let everyone = initial_cluster(scene, &self.without, &peers);
        let mut blueprints = Vec::new();
        for (i, (translation, installed)) in translations.into_iter().zip(installed).enumerate() {
            // etcd refuses a first start unless initial-cluster lists exactly the current members.
            let config = template.config_for(&translation, &initial_cluster(scene, &self.without, &peers[..=i]))?;
            let unit = template.unit_source(installed, self.params.source == BinarySource::Package);
            let files = template.files_for(&config, unit);
            let final_files = template.files_for(&template.config_for(&translation, &everyone)?, unit);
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
            let certificates = Certificates::default();
            self.new.push(Newcomer { record, translation, config, unit, files, final_files, certificates });
            blueprints.push(blueprint);
        }
        Ok(blueprints)
    }

    /// The hosts of the new members.
    pub fn hosts(&self) -> &[HostSummary] {
        &self.hosts
    }

    fn first(&self, count: usize) -> impl Iterator<Item = &ClusterMemberRecord> {
        self.new.iter().take(count).map(|new| &new.record)
    }

    /// The remaining members and the first `new` of the new members.
    pub fn target(&self, scene: &PlanningContext, new: usize) -> ClusterTarget {
        let mut target = scene.target_without(&self.without);
        target.members.extend(self.first(new).map(MemberTarget::from));
        target
    }

    /// The client URLs of the new members.
    pub fn client_urls(&self) -> Vec<String> {
        self.new.iter().map(|new| new.record.client_url.clone()).collect()
    }

    /// `initial-cluster` with the first `new` of the new members.
    pub fn initial_cluster(&self, scene: &PlanningContext, new: usize) -> String {
        let new: Vec<(String, String)> = self.first(new).map(|m| (m.name.clone(), m.peer_url.clone())).collect();
        initial_cluster(scene, &self.without, &new)
    }

    /// The inventory after the first `new` members have joined.
    fn records(&self, scene: &PlanningContext, new: usize) -> Vec<ClusterMemberRecord> {
        let mut records = scene.records_without(&self.without);
        records.extend(self.first(new).cloned());
        records
    }

    /// Everything from bare hosts to members; those that stay learners are not promoted.
    pub fn steps(&self, scene: &PlanningContext, leave_as_learner: bool) -> Vec<Step> {
        let provision = Provision::new(&self.params, &self.hosts, &self.survey, &self.release);
        let mut steps = provision.until_configuration();
        let title = "Write the configuration and the systemd unit";
        steps.push(provision.step("write_files", title, |site| self.write_files(&provision, site)));
        for site in &provision.sites {
            let i = site.index;
            let ClusterMemberRecord { name, client_url, peer_url, .. } = self.new[i].record.clone();
            let who = MemberRef { name: name.clone(), id: None, peer_url, client_url };
            let remove = || Some(MemberCall::Remove(who.clone()));
            let (before, with) = (self.target(scene, i), self.target(scene, i + 1));
            let title = format!("Add {name} as a learner");
            let add = MemberCall::AddLearner(who.clone());
            let mut add = super::call_step(&format!("add_{name}"), &title, &before, add, remove());
            let lane = add.lanes.remove(0);
            add.lanes.push(self.noting(scene, i, lane));
            steps.push(add);
            // systemd calls a member active only once it has all of the log, which is the next step's to wait for: it has an hour.
            let start = vec![provision.start_first(site)];
            steps.push(Step::of(format!("start_{name}"), format!("Start etcd on {}", site.host.name), start));
            steps.push(super::catch_up_step(&with, &who));
            if !leave_as_learner {
                let promote = MemberCall::Promote(who.clone());
                let title = format!("Promote {name} to a voting member");
                steps.push(super::call_step(&format!("promote_{name}"), &title, &with, promote, remove()));
            }
        }
        steps.extend(self.later_ones(&provision));
        steps.extend(provision.remove_archives());
        steps
    }

    fn write_files(&self, provision: &Provision<'_>, site: &Site<'_>) -> Lane {
        let new = &self.new[site.index];
        let paths = new.files.iter().map(|file| &file.path).chain(&new.certificates.paths);
        let mut part = paths.map(|path| provision.preserve(site, path)).fold(Part::default(), Part::then);
        part.actions.extend(new.certificates.actions.iter().cloned());
        part.actions.extend(new.files.iter().map(|file| file.put(None)));
        if new.unit == UnitSource::Package {
            // The package was installed with its unit masked, so that it could not start a cluster of its own.
            part.actions.push(Run::new(["systemctl", "unmask", "--no-reload", &new.config.unit]).into());
        }
        provision.write_files(site, service::reload_around(part))
    }

    /// Adds the members that joined later to each new member's `initial-cluster`.
    fn later_ones(&self, provision: &Provision<'_>) -> Option<Step> {
        let lane = |site: &Site<'_>| {
            let new = &self.new[site.index];
            let changed = new.files.iter().zip(&new.final_files).filter(|(first, last)| first != last);
            let mut actions: Vec<_> = changed.map(|(first, last)| last.put(Some(&first.text))).collect();
            actions.push(Run::new(["systemctl", "daemon-reload"]).into());
            // The rollback of `write_files` also undoes this.
            site.lane(Part { actions, undo: Vec::new() })
        };
        let lanes: Vec<Lane> = provision.sites.iter().take(self.new.len().saturating_sub(1)).map(lane).collect();
        (!lanes.is_empty()).then(|| Step::of("later_members", "Update initial-cluster on the new members", lanes))
    }

    /// Before a member is added the console expects it, so that the screen knows its host from the first moment; after it
    /// was taken out again it does not.
    fn noting(&self, scene: &PlanningContext, i: usize, lane: Lane) -> Lane {
        let note = |new| ClusterUpdate::members(self.records(scene, new));
        let noted = Part { actions: vec![note(i + 1)], undo: vec![note(i)] };
        let part = noted.then(Part { actions: lane.actions, undo: lane.undo });
        Lane { actions: part.actions, undo: part.undo, ..lane }
    }
}
