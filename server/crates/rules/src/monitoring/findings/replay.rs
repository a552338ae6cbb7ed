//! The input of the rules in a form that a support bundle can hold and a test can evaluate again.

use super::{
    ClusterObservation, Comparison, Evaluation, Inspection, Investigation, RevertPreview, Thresholds, evaluate,
};
use crate::clusters::at_work::AtWork;
use crate::clusters::expected::Losses;
use crate::monitoring::changes::Differences;
use crate::monitoring::diagnosis::{Diagnosis, MemberInput, Remedy, Tuning};
use quorate_domain::Timestamp;
use quorate_domain::backups::snapshots::{BackupHealth, Snapshot};
use quorate_domain::clusters::ClusterView;
use quorate_domain::keys::Key;
use quorate_domain::keys::space::SpaceQuery;
use quorate_domain::monitoring::activity::{Activity, LinkQuality, MemberActivity, SpaceUse};
use quorate_domain::monitoring::history::RecentMetrics;
use quorate_domain::operations::host_task::HostTask;
use quorate_domain::operations::{OperationKind, OperationSummary};
use quorate_domain::redaction::HIDDEN;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A [`ClusterObservation`] without key names and secrets.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RuleInput {
    view: ClusterView,
    recent: RecentMetrics,
    backups: Option<BackupHealth>,
    inspection: Option<Inspection>,
    diagnosis: Option<Diagnosis>,
    /// The parts of each member's diagnosis that its JSON omits.
    hosts: Vec<(Option<MemberInput>, Option<Tuning>)>,
    #[serde(default)]
    differences: Vec<Differences>,
    #[serde(default, rename = "reversions")]
    revert_previews: Vec<Option<RevertPreview>>,
    console_remedy: Option<Remedy>,
    investigation: Investigation,
    activity: Vec<(MemberActivity, Vec<LinkQuality>)>,
    comparison: Option<Comparison>,
    fenced_snapshots: Vec<Snapshot>,
    operation: Option<OperationSummary>,
    #[serde(default)]
    losses: Losses,
    tasks: Vec<HostTask>,
    thresholds: Thresholds,
    now: Timestamp,
}

impl RuleInput {
    pub fn redacted(observed: &ClusterObservation<'_>) -> Self {
        let id = &observed.view.id;
        let hosts = observed.diagnosis.iter().flat_map(|diagnosis| &diagnosis.members);
        let samples = observed.investigation.latest.iter().flat_map(|activity| &activity.members);
        let mut input = Self {
            view: observed.view.clone(),
            recent: observed.recent.clone(),
            backups: observed.backups.cloned(),
            inspection: observed.inspection.cloned(),
            diagnosis: observed.diagnosis.cloned(),
            differences: hosts.clone().map(|host| host.differences.clone()).collect(),
            revert_previews: hosts.clone().map(|host| host.revert_preview.clone()).collect(),
            hosts: hosts.map(|host| (host.input.as_deref().map(MemberInput::redacted), host.tuning)).collect(),
            console_remedy: observed.diagnosis.and_then(|diagnosis| Some(diagnosis.console.as_ref()?.remedy.clone())),
            investigation: observed.investigation.clone(),
            activity: samples.map(|sample| (sample.clone(), sample.symptoms.links.clone())).collect(),
            comparison: observed.comparison.cloned(),
            fenced_snapshots: observed
                .fenced_snapshots
                .iter()
                .filter(|snapshot| snapshot.cluster.as_ref() == Some(id))
                .cloned()
                .collect(),
            operation: observed.at_work.operation.cloned(),
            losses: observed.losses.clone(),
            tasks: observed.tasks.iter().filter(|task| task.cluster == *id).cloned().collect(),
            thresholds: *observed.thresholds,
            now: observed.now,
        };
        input.hide_keys();
        input
    }

    fn hide_keys(&mut self) {
        let Investigation { suspects, space, last_writes, .. } = &mut self.investigation;
        suspects.hide_keys();
        last_writes.iter_mut().for_each(|finding| finding.hide_keys(|_| false));
        for holder in space.iter_mut().flat_map(SpaceUse::holders_mut) {
            (holder.prefix, holder.query) = (Key(HIDDEN.into()), SpaceQuery::default());
        }

        for (loss, _) in self.losses.data_losses.iter_mut().filter(|(loss, _)| !loss.folder.is_empty()) {
            loss.folder = Key(HIDDEN.into());
        }

        let Losses { patroni, patroni_without_replica, paused_patroni, .. } = &mut self.losses;
        for (prefix, _) in patroni.iter_mut().chain(patroni_without_replica).chain(paused_patroni) {
            HIDDEN.clone_into(prefix);
        }

        if let Some(operation) = &mut self.operation
            && OperationKind::parse(&operation.kind).is_none_or(|kind| kind.properties().changes_keys)
        {
            [operation.title, operation.current, operation.reason] = [HIDDEN; 3].map(str::to_owned);
        }
    }

    /// Applies the current rules: first those for causes to each host's inspection, then those for findings.
    pub fn replay(mut self) -> Evaluation {
        if let Some(diagnosis) = &mut self.diagnosis {
            for (member, (input, tuning)) in diagnosis.members.iter_mut().zip(self.hosts) {
                (member.causes, member.tuning) = (input.map(|input| input.causes()).unwrap_or_default(), tuning);
            }
            diagnosis.members.iter_mut().zip(self.differences).for_each(|(member, all)| member.set_differences(all));
            diagnosis.members.iter_mut().zip(self.revert_previews).for_each(|(member, it)| member.revert_preview = it);
            diagnosis.console.iter_mut().zip(self.console_remedy).for_each(|(cause, remedy)| cause.remedy = remedy);
        }

        let members = self.activity.into_iter().map(|(mut member, links)| {
            member.symptoms.links = links;
            member
        });
        self.investigation.latest = Some(Arc::new(Activity { members: members.collect(), ..Activity::default() }));

        evaluate(&ClusterObservation {
            view: &self.view,
            recent: &self.recent,
            backups: self.backups.as_ref(),
            inspection: self.inspection.as_ref(),
            diagnosis: self.diagnosis.as_ref(),
            investigation: &self.investigation,
            comparison: self.comparison.as_ref(),
            fenced_snapshots: &self.fenced_snapshots,
            at_work: AtWork {
                operation: self.operation.as_ref(),
                ..AtWork::new(&self.view.id, &self.view.notes, &[], self.now)
            },
            losses: &self.losses,
            tasks: &self.tasks,
            thresholds: &self.thresholds,
            now: self.now,
        })
    }
}
