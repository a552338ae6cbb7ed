//! Reverts the changes of a range of revisions in the live cluster. Keys that changed later are skipped. Deleted keys
//! can also come from an earlier state, if no backup has the range.

mod kubernetes;

use crate::error::{CallError, PlanError};
use crate::plan::effect::{ClusterTarget, KeysCall};
use crate::plan::{Plan, Warning};
use crate::planner::Planner;
use crate::shared::bulk::{self, MAX_SAMPLE_KEYS, MAX_SCAN_TIME, PROBE_TIMEOUT, REQUEST_TIMEOUT};
use crate::shared::kubernetes_deletion;
use crate::shared::membership::load_record;
use quorate_domain::backups::continuous::{EarlierState, UndoChangesParams};
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::keys::Key;
use quorate_domain::operations::acceptance::EARLIER_BACKUP;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::operations::{OperationKind, format_thousands};
use quorate_keys::bulk::read_existing;
use quorate_keys::files::KeyRecord;
use quorate_keys::kubernetes::guard::{Hazards, RestoreGuard};
use quorate_keys::revert::{KeyChanges, RevertAction};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

const KIND: OperationKind = OperationKind::UndoChanges;
/// Shorter than the server's request timeout, whose error would not say that the history is still being fetched.
const MAX_PREVIEW_TIME: Duration = Duration::from_secs(80);

#[derive(Default)]
struct UndoPreview {
    keys: u64,
    /// The number of keys compared with the cluster before the scan reached its time limit.
    scanned: u64,
    source: String,
    /// The state that has the deleted keys, and why no backup supplied the range.
    earlier: Option<(EarlierState, String)>,
    last_checked_revision: u64,
    /// For each action, the total number of keys and a list of the first few keys.
    actions: BTreeMap<RevertAction, (u64, Vec<Key>)>,
    /// The Kubernetes prefixes that the keys can be in.
    kubernetes: Vec<Key>,
    hazards: Hazards,
    has_kubernetes_keys: bool,
}

impl UndoPreview {
    fn add(&mut self, key: &Key, action: RevertAction) {
        self.scanned += 1;
        self.has_kubernetes_keys |= action.is_write() && bulk::is_under(&self.kubernetes, key.as_bytes());
        let (count, sample) = self.actions.entry(action).or_default();
        *count += 1;
        if sample.len() < MAX_SAMPLE_KEYS {
            sample.push(key.clone());
        }
    }

    /// The most keys that can be deleted or overwritten. That includes every key that the scan did not reach.
    fn max_replaced(&self) -> u64 {
        let count = |action: RevertAction| self.actions.get(&action).map_or(0, |(count, _)| *count);
        count(RevertAction::Delete) + count(RevertAction::Overwrite) + self.keys.saturating_sub(self.scanned)
    }

    fn checks(&self) -> Vec<Check> {
        let counts: Vec<String> = self
            .actions
            .iter()
            .map(|(action, (count, _))| format!("{} {}", format_thousands(*count), action.label()))
            .collect();
        let scope = bulk::partial_scan_note(self.scanned, self.keys);
        let message = if self.keys == 0 { "no keys".to_owned() } else { format!("{scope}{}", counts.join(", ")) };
        let changes_nothing = self.scanned >= self.keys && !self.actions.keys().any(|action| action.is_write());
        let verdict = if changes_nothing { Verdict::Fail } else { Verdict::Pass };
        let mut checks = vec![Check::new(CheckKind::Keys, "", verdict, message, "No keys would change")];
        checks.extend(kubernetes_deletion::checks(&self.hazards));
        for (action, (count, sample)) in self.actions.iter().filter(|(action, _)| **action != RevertAction::Same) {
            let check = bulk::sample_keys_check(sample, *count, &format!("keys {}", action.label()));
            checks.extend(check);
        }
        checks
    }

    fn describe_source(&self, plan: &mut Plan, is_named: bool) {
        let revision = self.last_checked_revision;
        plan.notes.push(format!("Source: {}.", self.source));
        match &self.earlier {
            None => plan.notes.push(format!(
                "Keys that changed later are skipped. The recorded history ends at revision {revision}; a key that was \
                 created and deleted again after that revision counts as unchanged."
            )),
            Some((EarlierState::Cluster, _)) => plan.notes.push(
                "Existing keys are not changed. A key that the range wrote before it deleted it gets its value from \
                 before the range."
                    .into(),
            ),
            Some((_, reason)) => {
                plan.notes.push("Existing keys are not changed.".into());
                let message = format!(
                    "The keys return as they were at revision {revision}, without their later changes. Keys that were \
                     deleted on purpose after that revision also return"
                );
                let advice = format!("Check the keys to recreate. The deletion cannot be read from a backup: {reason}");
                plan.checks.push(match is_named {
                    true => Check::new(EARLIER_BACKUP.check, "", Verdict::Warn, message, advice),
                    false => EARLIER_BACKUP.failure("", message, &advice),
                });
            }
        }
    }
}

pub(super) async fn plan(planner: &Planner, params: UndoChangesParams) -> Result<Plan, PlanError> {
    let record = load_record(planner, &params.cluster).await?;
    if let Some(scope) = params.scope() {
        return Box::pin(kubernetes::plan(planner, &record, params, scope)).await;
    }

    let range = params.range();
    if params.from_revision.is_none() || params.to_revision.is_none() {
        let field = if params.from_revision.is_none() { "from_revision" } else { "to_revision" };
        return Err(PlanError::field(field, "Enter both ends of the range, or set `namespace` or `crd`"));
    }
    if !(1..=range.to_revision.0).contains(&range.from_revision.0) {
        return Err(PlanError::field("from_revision", "Enter a revision from 1 to `to_revision`"));
    }
    let preview = preview(planner, &record, &params).await;
    let affected = preview.as_ref().ok().filter(|_| !params.only_deleted).map_or(0, UndoPreview::max_replaced);
    let mut plan = build_plan(&record, &params, preview)?;
    planner.confirm_if_most_keys(&mut plan, &record, affected, None).await;
    Ok(plan)
}

/// Reads the keys from the most exact source that has them. Also returns [`UndoPreview::earlier`].
async fn find_keys(
    planner: &Planner,
    record: &ClusterRecord,
    params: &UndoChangesParams,
    kubernetes: &[Key],
) -> Result<(KeyChanges, Option<(EarlierState, String)>), CallError> {
    let (id, target, range) = (&record.id, ClusterTarget::from(record), params.range());
    let reason = match planner.keys_to_undo(id, &target, &range, params.only_deleted, None, kubernetes).await {
        Ok(changes) => return Ok((changes, None)),
        Err(error) if !params.only_deleted || params.timeline.is_some() => return Err(error),
        Err(error) => error.to_string(),
    };

    let states = match &params.snapshot {
        Some(snapshot) => vec![EarlierState::Snapshot(snapshot.clone())],
        // A mistyped range must not select a snapshot.
        None if planner.revision(&target).await? < range.to_revision.0 => {
            return Err(format!("{} has not reached revision {}", record.name, range.to_revision).into());
        }
        None => {
            let backups = planner.snapshots.earlier_backups(id, range.from_revision.0).await?;
            [vec![EarlierState::Cluster], backups].concat()
        }
    };

    let mut problems = vec![reason];
    for state in states {
        match planner.keys_to_undo(id, &target, &range, true, Some(&state), kubernetes).await {
            Ok(changes) => return Ok((changes, Some((state, problems.swap_remove(0))))),
            Err(error) => problems.push(error.to_string()),
        }
    }
    Err(format!("no source has the deleted keys:\n{}", problems.join("\n")).into())
}

async fn preview(
    planner: &Planner,
    record: &ClusterRecord,
    params: &UndoChangesParams,
) -> Result<UndoPreview, CallError> {
    let deadline = Instant::now() + MAX_PREVIEW_TIME;
    let target = ClusterTarget::from(record);
    let client = planner.any_voter_client(&target, PROBE_TIMEOUT).await?;
    let kubernetes = planner.kubernetes_prefixes(&target, &client).await;
    let kubernetes = kubernetes_deletion::overlapping(kubernetes, &params.prefix);
    let Ok(found) = timeout_at(deadline, find_keys(planner, record, params, &kubernetes)).await else {
        return Err("the console is still fetching the history from backup storage; review the plan again".into());
    };
    let (mut changes, earlier) = found?;

    let mut guard = RestoreGuard::new(kubernetes.clone());
    let mut preview = UndoPreview {
        keys: changes.count,
        source: changes.source.clone(),
        earlier,
        last_checked_revision: changes.last_checked_revision,
        kubernetes,
        ..UndoPreview::default()
    };
    let deadline = deadline.min(Instant::now() + MAX_SCAN_TIME);
    while let Some(batch) = changes.next_batch().await? {
        let keys: Vec<KeyRecord> = batch.iter().map(|change| change.key_record()).collect();
        let existing = read_existing(&client, &keys, REQUEST_TIMEOUT).await?;
        for change in batch {
            let current = existing.get(change.key.as_bytes());
            let action = change.decide(current, params.include_leased, params.only_deleted);
            preview.add(&change.key, action);
            change.add_to(&mut guard, action);
        }
        if Instant::now() >= deadline {
            break;
        }
    }
    preview.hazards = guard.hazards(&client, preview.scanned >= preview.keys, REQUEST_TIMEOUT).await?;
    Ok(preview)
}

fn build_plan(
    record: &ClusterRecord,
    params: &UndoChangesParams,
    preview: Result<UndoPreview, CallError>,
) -> Result<Plan, PlanError> {
    let (target, range) = (ClusterTarget::from(record), params.range());
    // The title omits the prefix, because it goes to the audit log, where key names may have to be redacted.
    let title = format!("{}: undo revisions {} to {}", record.name, range.from_revision, range.to_revision);
    let mut plan = bulk::plan(KIND, record, title, serde_json::to_value(params)?);
    let roots = preview.as_ref().map(|preview| preview.kubernetes.clone()).unwrap_or_default();
    let save = KeysCall::SaveChanges {
        range,
        include_leased: params.include_leased,
        only_deleted: params.only_deleted,
        earlier: preview.as_ref().ok().and_then(|preview| Some(preview.earlier.as_ref()?.0.clone())),
        kubernetes: roots.clone(),
    };
    let (save, revert) = (save.guarded(&roots), KeysCall::Revert.guarded(&roots));
    plan.steps = vec![
        bulk::step("keep", "Save the earlier and the current values to encrypted files", &target, save, None),
        bulk::step("revert", "Revert the keys", &target, revert, Some(KeysCall::UndoRevert)),
    ];
    if params.prefix.is_empty() {
        let changes = if params.only_deleted { "deletions" } else { "changes" };
        plan.warnings.push(Warning::Declared(format!(
            "This reverts the {changes} of EVERY application that uses {}.",
            record.name
        )));
        plan.confirm = Some(record.name.clone());
    }
    match preview {
        Ok(preview) => {
            plan.checks = preview.checks();
            // Report skipped keys as warnings instead of check verdicts. Verdicts are part of the plan's digest, so a
            // key that changed after the review would invalidate the plan.
            for action in [RevertAction::SkipChanged, RevertAction::SkipLeased, RevertAction::SkipTransient] {
                if let Some((count, _)) = preview.actions.get(&action) {
                    let count = format_thousands(*count);
                    plan.warnings.push(Warning::Cost(format!(
                        "Keys {}: {count}. The checks list the first keys.",
                        action.label()
                    )));
                }
            }
            plan.warnings.extend(preview.has_kubernetes_keys.then(bulk::kubernetes_warning));
            plan.expected_seconds = bulk::estimated_seconds(preview.keys * 3);
            preview.describe_source(&mut plan, params.snapshot.is_some());
        }
        Err(reason) => {
            let advice = "Check that the cluster is reachable, and that its continuous backup or a snapshot has these \
                          revisions and the revision before them";
            plan.checks.push(Check::new(CheckKind::Keys, "", Verdict::Fail, reason, advice));
        }
    }
    if params.include_leased {
        plan.warnings
            .push(Warning::Accepted("Leased keys are reverted too, which can move a lock or a leader key.".into()));
        plan.notes.push("A key gets its earlier lease. It is skipped if that lease has expired.".into());
    }
    plan.notes.push("The undo is not atomic. It writes new revisions, which clients see as ordinary changes.".into());
    plan.notes.push("A backup of the current values is kept with the cluster's key files for 7 days.".into());
    Ok(plan)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::shared::membership::sample;
    use serde_json::json;

    fn plan_with(prefix: &str, actions: &[RevertAction]) -> Plan {
        let record = sample::context(3, &[]).record;
        let params = json!({"cluster": record.id, "from_revision": "5", "to_revision": "7", "prefix": prefix});
        let params: UndoChangesParams = serde_json::from_value(params).expect("parameters");
        let mut preview = UndoPreview { keys: actions.len() as u64, ..UndoPreview::default() };
        for (number, action) in actions.iter().enumerate() {
            preview.add(&Key::raw(format!("/app/{number}").as_str()), *action);
        }
        build_plan(&record, &params, Ok(preview)).expect("a plan")
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_with("/app/", &[RevertAction::Recreate, RevertAction::SkipChanged])
    }

    #[test]
    fn plan_lists_skipped_keys_and_its_digest_does_not_depend_on_them() {
        let plan = sample_plan();
        assert_eq!(plan.checks[0].message, "1 to recreate, 1 to skip (changed later)");
        assert_eq!(plan.checks[2].message, "1 of 1 keys to skip (changed later):\n/app/1");
        assert_eq!(plan.digest(), plan_with("/app/", &[RevertAction::Recreate, RevertAction::Delete]).digest());
        assert!(plan.can_start() && plan.confirm.is_none() && !plan.title.contains("/app/"));
        assert!(KIND.params(&plan.params).expect("parameters").destroys_keys(), "the two-person rule applies");
    }

    #[test]
    fn deleted_overwritten_and_unscanned_keys_count_as_replaced() {
        let mut preview = UndoPreview { keys: 5, ..UndoPreview::default() };
        for action in [RevertAction::Delete, RevertAction::Overwrite, RevertAction::Recreate, RevertAction::Same] {
            preview.add(&Key::raw("/a"), action);
        }
        assert_eq!(preview.max_replaced(), 3);
    }

    #[test]
    fn undo_needs_a_revertible_key_and_an_empty_prefix_needs_confirmation() {
        assert!(!plan_with("/app/", &[]).can_start());
        assert!(!plan_with("/app/", &[RevertAction::Same, RevertAction::SkipLeased]).can_start());
        assert_eq!(plan_with("", &[RevertAction::Delete]).confirm.as_deref(), Some("demo"));
    }
}
