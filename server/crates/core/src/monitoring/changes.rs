//! Updates the members' profiles from an inspection, and records their changes in the timeline.

use super::Monitoring;
use crate::error::CoreError;
use quorate_domain::clusters::{ClusterEventKind, ClusterRecord, ClusterView, MemberView};
use quorate_domain::live::LiveMessage;
use quorate_domain::monitoring::findings::Detail;
use quorate_domain::operations::OperationKind as Kind;
use quorate_domain::{OperationId, Timestamp};
use quorate_rules::monitoring::changes::{Change, Difference, Health, Profile, Reading, Topic};
use quorate_rules::monitoring::diagnosis::Diagnosis;
use quorate_rules::monitoring::findings::difference_details;
use quorate_store::{NewClusterEvent, OperationSpan};
use std::collections::BTreeMap;

type Profiles = BTreeMap<String, Profile>;

pub(super) fn health(view: &ClusterView, member: &str, is_failing: bool) -> Health {
    if !view.members.iter().any(|seen| seen.name == member && seen.is_healthy()) {
        Health::Down
    } else if view.operation.is_some() || !view.members.iter().all(MemberView::is_healthy) {
        Health::Disturbed
    } else if is_failing {
        Health::Failing
    } else {
        Health::Well
    }
}

/// Drops the profiles of members that have left or moved.
pub(super) fn current(mut profiles: Profiles, record: &ClusterRecord) -> Profiles {
    profiles.retain(|name, profile| record.members.iter().any(|m| m.name == *name && m.host == profile.host));
    profiles
}

fn author<'a>(change: &Change, operations: &'a [OperationSpan]) -> Option<&'a OperationSpan> {
    operations.iter().find(|span| span.kind.is_some_and(|kind| change.may_be_from(kind, span.start, span.end)))
}

/// Others work on a host during its maintenance. And a change without a time of its own may only be near an operation.
fn is_own(change: &Change, operations: &[OperationSpan]) -> Option<bool> {
    let is_certain = |operation: &&OperationSpan| {
        !operation.kind.is_some_and(Kind::takes_hosts_down)
            && (change.not_before == change.at || matches!(change.topic, Topic::Members | Topic::Binary))
    };
    author(change, operations).filter(is_certain).map_or(Some(false), |operation| operation.end.map(|_| true))
}

/// One line without values for each author, topic and file. Members with the same change share it.
fn event_lines(changes: &[(String, Vec<Change>)], operations: &[OperationSpan]) -> Vec<(Option<OperationId>, Detail)> {
    let mut lines: Vec<(Option<OperationId>, Detail)> = Vec::new();
    for (member, changes) in changes {
        let mut by_author: BTreeMap<Option<OperationId>, Vec<Difference>> = BTreeMap::new();
        changes.iter().for_each(|change| {
            by_author.entry(author(change, operations).map(|own| own.id.clone())).or_default().push(change.into())
        });

        for (author, differences) in by_author {
            for (_, line) in difference_details(member, &Difference::distinct(&differences), "") {
                let is_same =
                    |known: &Detail| (&known.topic, &known.text, &known.file) == (&line.topic, &line.text, &line.file);
                match lines.iter_mut().find(|(other, known)| *other == author && is_same(known)) {
                    Some((_, known)) => known.members.push(member.clone()),
                    None => lines.push((author.clone(), Detail { values: String::new(), ..line })),
                }
            }
        }
    }
    lines
}

#[quorate_macros::boxed_futures]
impl Monitoring {
    /// Gives each member of `diagnosis` its differences.
    pub(super) async fn compare_with_profiles(
        &self,
        record: &ClusterRecord,
        diagnosis: &mut Diagnosis,
        readings: &BTreeMap<String, Reading>,
        health: &(dyn Fn(&str) -> Health + Sync),
    ) -> Result<(), CoreError> {
        let profiles = match readings.is_empty() {
            true => current(self.store.profiles(&record.id).await?, record),
            false => self.update_profiles(record, readings, health).await?,
        };

        let read = record.members.iter().filter_map(|member| Some((member, readings.get(&member.name)?)));
        let (down, peers): (Vec<_>, Vec<_>) = read.partition(|(member, _)| health(&member.name) == Health::Down);
        for member in &mut diagnosis.members {
            let Some(profile) = profiles.get(&member.member) else { continue };
            let mut differences = profile.differences(readings.get(&member.member), self.now());
            if let Some(own) = down.iter().find(|(record, _)| record.name == member.member) {
                differences = differences.against_peers(*own, &peers);
            }
            member.set_differences(differences);
        }
        Ok(())
    }

    async fn update_profiles(
        &self,
        record: &ClusterRecord,
        readings: &BTreeMap<String, Reading>,
        health: &(dyn Fn(&str) -> Health + Sync),
    ) -> Result<Profiles, CoreError> {
        let now = self.now();
        let mut tx = self.store.begin().await?;
        let mut profiles = current(tx.profiles(&record.id).await?, record);

        let mut changes = Vec::new();
        for member in &record.members {
            let Some(reading) = readings.get(&member.name) else { continue };
            let profile = profiles.entry(member.name.clone()).or_default();
            // Inspections can overtake each other.
            if profile.read_at <= reading.at || profile.read_at > now {
                profile.host.clone_from(&member.host);
                changes.push((member.name.clone(), profile.update(reading, health(&member.name))));
            }
        }
        changes.sort_by(|a, b| a.0.cmp(&b.0));

        let times = changes.iter().flat_map(|(_, all)| all).map(|change| change.not_before);
        let earliest: Option<Timestamp> = times.chain(profiles.values().filter_map(Profile::unattributed_since)).min();
        let operations = match earliest {
            Some(since) => self.store.operation_spans(&record.id, since).await?,
            None => Vec::new(),
        };
        profiles.values_mut().for_each(|profile| profile.attribute(|change| is_own(change, &operations)));
        tx.set_profiles(&record.id, &profiles).await?;

        let mut events = Vec::new();
        for (operation, line) in event_lines(&changes, &operations) {
            let (cluster, kind) = (record.id.clone(), ClusterEventKind::MemberChanged);
            let event = NewClusterEvent { cluster, at: now, kind, text: line.line(), operation };
            events.push(tx.insert_cluster_event(&event).await?);
        }
        tx.commit().await?;

        events.into_iter().for_each(|event| self.publish(LiveMessage::ClusterEvent { event }));
        Ok(profiles)
    }
}
