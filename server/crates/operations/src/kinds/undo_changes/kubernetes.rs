//! Plans the restore of a deleted Kubernetes namespace or CRD.

use super::{KIND, MAX_PREVIEW_TIME};
use crate::error::{CallError, PlanError};
use crate::plan::effect::{ClusterTarget, KeysCall, ObjectSelection};
use crate::plan::{Plan, Warning};
use crate::planner::Planner;
use crate::shared::bulk::{self, MAX_SAMPLE_KEYS, PROBE_TIMEOUT};
use crate::shared::kubernetes_objects::{ETCD_HISTORY, FoundObjects};
use quorate_domain::Timestamp;
use quorate_domain::backups::continuous::{EarlierState, UndoChangesParams};
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::Key;
use quorate_domain::keys::kubernetes::{Scope, ScopeKind};
use quorate_domain::operations::acceptance::{
    DELETED_BEFORE, EARLIER_BACKUP, OBJECT_CONFLICT, RECREATED, RETIRED_KEY, UNCHECKED_OBJECTS,
};
use quorate_domain::operations::format_thousands;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::plural::join_with_and;
use quorate_keys::kubernetes::restore::read::find_mark;
use quorate_keys::kubernetes::restore::{Object, Outcome};
use std::collections::BTreeMap;
use tokio::time::timeout;

const MAX_NAME_BYTES: usize = 253;
const WATCH_SECONDS: u32 = 15;

struct Preview {
    selection: ObjectSelection,
    found: FoundObjects,
    began_at: Option<Timestamp>,
    /// Whether the objects are those of the revision just before the deletion began.
    is_exact: bool,
    retired_encryption: Vec<String>,
    /// The objects that were deleted just before the namespace or CRD, unless they are included.
    omitted: Result<Vec<Object>, CallError>,
}

fn validate(params: &UndoChangesParams, scope: &Scope) -> Result<(), PlanError> {
    let field = scope.kind.parameter();
    let unused = [
        ("crd", params.namespace.is_some() && params.crd.is_some()),
        ("to_revision", params.to_revision.is_some()),
        ("timeline", params.timeline.is_some()),
        ("include_leased", params.include_leased),
    ];
    if let Some((name, _)) = unused.iter().find(|(_, is_set)| *is_set) {
        return Err(PlanError::field(*name, format!("Omit this parameter when you set `{field}`")));
    }
    if params.from_revision.is_some_and(|from| !(2..=i64::MAX.cast_unsigned()).contains(&from.0)) {
        return Err(PlanError::field("from_revision", "Enter the revision at which the deletion began, or omit it"));
    }

    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-.".contains(&byte);
    let is_name = (1..=MAX_NAME_BYTES).contains(&scope.name.len()) && scope.name.bytes().all(is_allowed);
    match scope.kind {
        kind if is_name && scope.name.contains('.') == (kind == ScopeKind::Crd) => Ok(()),
        ScopeKind::Namespace => Err(PlanError::field(field, "Enter the name of a namespace, such as shop")),
        ScopeKind::Crd => Err(PlanError::field(field, "Enter the full name of a CRD, such as widgets.example.com")),
    }
}

fn only_prefix(record: &ClusterRecord, mut prefixes: Vec<Key>) -> Result<Key, PlanError> {
    let message = match prefixes.len() {
        1 => return Ok(prefixes.remove(0)),
        0 => format!("No Kubernetes cluster was found in {}. Enter the --etcd-prefix of kube-apiserver", record.name),
        _ => {
            let names = join_with_and(&Vec::from_iter(prefixes.iter().map(Key::to_string)));
            format!("{} has several Kubernetes clusters. Enter one of {names}", record.name)
        }
    };
    Err(PlanError::field("prefix", message))
}

pub(super) async fn plan(
    planner: &Planner,
    record: &ClusterRecord,
    mut params: UndoChangesParams,
    mut scope: Scope,
) -> Result<Plan, PlanError> {
    validate(&params, &scope)?;
    let target = ClusterTarget::from(record);

    let preview = match planner.any_voter_client(&target, PROBE_TIMEOUT).await {
        Ok(client) => {
            if scope.prefix.is_empty() {
                scope.prefix = only_prefix(record, planner.kubernetes_prefixes(&target, &client).await)?;
            } else if !scope.prefix.0.ends_with(b"/") {
                scope.prefix.0.push(b'/');
            }
            params.prefix = scope.prefix.clone();

            let slow = "the console is still fetching the objects from backup storage; review the plan again";
            let preview = timeout(MAX_PREVIEW_TIME, preview(planner, record, &params, &scope)).await;
            preview.unwrap_or_else(|_| Err(slow.into()))
        }
        Err(error) => Err(error),
    };

    // The title omits the name, because it goes to the audit log, where key names may have to be redacted.
    let title = format!("{}: restore a Kubernetes {}", record.name, scope.kind.label());
    let mut plan = bulk::plan(KIND, record, title, serde_json::to_value(&params)?);
    let selection = match preview {
        Ok(preview) => {
            describe_objects(&mut plan, &preview);
            plan.checks.extend(omitted_check(&preview));
            describe_source(&mut plan, &preview, params.snapshot.is_some());
            preview.selection
        }
        Err(reason) => {
            let advice = "Check the name. If you have an older snapshot of this cluster, upload it and set `snapshot`";
            plan.checks.push(Check::new(CheckKind::Keys, "", Verdict::Fail, reason, advice));
            ObjectSelection {
                scope,
                from_revision: None,
                earlier: None,
                replace_recreated: false,
                include_deleted_before: false,
            }
        }
    };

    let undo = KeysCall::UndoRestoreObjects(selection.scope.clone());
    let (save, restore) = (KeysCall::SaveObjects(selection.clone()), KeysCall::RestoreObjects(selection));
    plan.steps = vec![
        bulk::step("keep", "Save the earlier and the current objects to encrypted files", &target, save, None),
        bulk::step("restore", "Restore the objects, and check that they stay", &target, restore, Some(undo)),
    ];
    Ok(plan)
}

/// Reads the objects from the newest source that has them.
async fn preview(
    planner: &Planner,
    record: &ClusterRecord,
    params: &UndoChangesParams,
    scope: &Scope,
) -> Result<Preview, CallError> {
    let (id, target) = (&record.id, ClusterTarget::from(record));
    let last = planner.clusters.last_deletion(id, scope).await?;
    let mut from = params.from_revision.or(last.as_ref().map(|last| last.from_revision));
    let mut began_at = last.filter(|last| last.exact && Some(last.from_revision) == from).map(|last| last.at);
    let next = planner.revision(&target).await? + 1;

    // The console's watch skips a long backlog, such as the deletion of a large namespace during a restart.
    if params.from_revision.is_none() && began_at.is_none() {
        let client = planner.any_voter_client(&target, PROBE_TIMEOUT).await?;
        if let Some((revision, at)) = find_mark(&client, scope, from.map_or(2, |from| from.0).max(2) - 1..next).await? {
            (from, began_at) = (Some(JsonU64(revision)), Some(at));
        }
    }
    let is_exact = params.from_revision.is_some() || began_at.is_some();
    if let Some(from) = from.filter(|from| from.0 > next) {
        return Err(format!("{} has not reached revision {from}", record.name).into());
    }

    let sources = match &params.snapshot {
        Some(snapshot) => vec![Some(EarlierState::Snapshot(snapshot.clone()))],
        None => {
            let backups = planner.snapshots.earlier_backups(id, from.unwrap_or(JsonU64(next)).0).await?;
            // Even if the deletion began later than `from`, no backup from before `from` has newer objects.
            from.map(|_| None).into_iter().chain(backups.into_iter().map(Some)).collect()
        }
    };

    let mut problems = String::new();
    for earlier in sources {
        let UndoChangesParams { replace_recreated, include_deleted_before, .. } = *params;
        let selection = ObjectSelection {
            scope: scope.clone(),
            from_revision: from,
            earlier,
            replace_recreated,
            include_deleted_before,
        };
        match planner.find_objects(id, &target, &selection).await {
            Ok(found) => {
                let client = planner.any_voter_client(&target, PROBE_TIMEOUT).await?;
                let writes = found.outcomes(scope).into_iter().filter(|(_, outcome)| outcome.is_write());
                let writes: Vec<&Object> = writes.map(|(object, _)| object).collect();
                let retired_encryption = found.earlier.retired_encryption(&client, scope, &writes).await?;
                // After a first restore, an object can be missing because it was deleted on purpose.
                let mut outcomes = found.outcomes(scope).into_iter();
                let is_back =
                    outcomes.any(|(object, outcome)| *object.key() == scope.key() && outcome == Outcome::Intact);
                let is_exact = is_exact && selection.earlier.is_none() && !is_back;
                let omitted = match include_deleted_before {
                    true => Ok(Vec::new()),
                    false => planner.deleted_before(id, &client, &selection, &found.source).await,
                };
                return Ok(Preview { selection, found, began_at, is_exact, retired_encryption, omitted });
            }
            Err(error) => problems += &format!("\n{error}"),
        }
    }
    let known = if from.is_none() { "the console has seen no deletion of" } else { "etcd's history does not have" };
    Err(format!("{known} the {scope}, and no backup has it{problems}").into())
}

/// Names the first objects for which `reason` returns a text, one in each line.
fn list(outcomes: &[(&Object, Outcome)], reason: impl Fn(&Object, &Outcome) -> Option<String>) -> Option<String> {
    let mut lines = outcomes.iter().filter_map(|(object, outcome)| Some((object, reason(object, outcome)?)));
    let first = lines.by_ref().take(MAX_SAMPLE_KEYS).map(|(object, reason)| match reason.is_empty() {
        true => format!("\n{}", object.label()),
        false => format!("\n{}: {reason}", object.label()),
    });
    let first: String = first.collect();
    match lines.count() {
        0 => (!first.is_empty()).then_some(first),
        more => Some(format!("{first}\nand {} more", format_thousands(more as u64))),
    }
}

fn describe_objects(plan: &mut Plan, preview: &Preview) {
    let (scope, found) = (&preview.selection.scope, &preview.found);
    let outcomes = found.outcomes(scope);
    let names = |wanted: Outcome| list(&outcomes, |_, outcome| (*outcome == wanted).then(String::new));

    let mut counts = BTreeMap::<&str, BTreeMap<&str, u64>>::new();
    for (object, outcome) in outcomes.iter().filter(|(_, outcome)| *outcome != Outcome::Transient) {
        *counts.entry(&object.resource).or_default().entry(outcome.label()).or_default() += 1;
    }
    let writes = outcomes.iter().filter(|(_, outcome)| outcome.is_write()).count() as u64;
    let (verdict, message) = match writes {
        0 => (Verdict::Fail, format!("no object of the {scope} would change")),
        _ => (Verdict::Pass, format!("{} to write for the {scope}", format_thousands(writes))),
    };
    plan.checks.push(Check::new(CheckKind::Keys, "", verdict, message, "Check the name and the source"));
    for (resource, counts) in counts {
        let counts =
            Vec::from_iter(counts.iter().map(|(label, count)| format!("{} {label}", format_thousands(*count))));
        plan.checks.push(Check::new(CheckKind::Item, resource, Verdict::Pass, counts.join(", "), ""));
    }
    for outcome in [Outcome::Recreate, Outcome::Revive, Outcome::Orphaned] {
        let message = names(outcome.clone()).map(|names| format!("objects {}:{names}", outcome.label()));
        plan.checks.extend(message.map(|message| Check::new(CheckKind::Sample, "", Verdict::Pass, message, "")));
    }

    let lost = list(&outcomes, |_, outcome| if let Outcome::Lost(why) = outcome { Some(why.clone()) } else { None });
    plan.warnings.extend(lost.map(|names| Warning::Declared(format!("These objects cannot return:{names}"))));
    if outcomes.iter().any(|(object, outcome)| object.is_claim() && !outcome.returns() && *outcome != Outcome::Kept) {
        let text = "A StatefulSet creates a new, empty volume for a claim that is missing.";
        plan.warnings.push(Warning::Declared(text.into()));
    }

    let conflicts =
        list(&outcomes, |_, outcome| if let Outcome::Conflict(why) = outcome { Some(why.clone()) } else { None });
    plan.checks.extend(conflicts.map(|names| {
        let advice = "Delete the other object first, or create these objects again from their manifests afterwards";
        OBJECT_CONFLICT.failure("", format!("these objects conflict with others:{names}"), advice)
    }));
    let unchecked = list(&outcomes, |object, outcome| {
        let can_conflict =
            object.is_volume() || (outcome.is_write() && (object.is_claim() || object.resource == "services"));
        (can_conflict && object.is_encrypted()).then(String::new)
    });
    plan.checks.extend(unchecked.map(|names| {
        let advice =
            "Check with kubectl that their volumes still exist, and that no new Service can have their addresses";
        UNCHECKED_OBJECTS.failure(
            "",
            format!("these objects are encrypted, so conflicts cannot be found:{names}"),
            advice,
        )
    }));
    if !preview.retired_encryption.is_empty() {
        let message =
            format!("the encryption of {} has changed since the source", join_with_and(&preview.retired_encryption));
        let advice = "Add the earlier provider or key to the EncryptionConfiguration of every API server. One object \
                      that kube-apiserver cannot decrypt makes every list of its resource fail";
        plan.checks.push(RETIRED_KEY.failure("", message, advice));
    }

    let kept = names(Outcome::Kept).map(|names| format!("objects that were created again are kept:{names}"));
    match kept {
        Some(message) if preview.selection.replace_recreated => plan.notes.push(format!("These {message}")),
        Some(message) => {
            let advice = "Their content can differ from that before the deletion (`replace_recreated`)";
            plan.checks.push(Check::new(RECREATED.check, "", Verdict::Warn, message, advice));
        }
        None => {}
    }
    let detached = list(&outcomes, |claim, outcome| {
        let volume = found.live.objects.get(&claim.volume(scope).filter(|_| *outcome == Outcome::Kept)?)?;
        Some(format!("its earlier data is on {}", volume.label()))
    });
    plan.warnings.extend(detached.map(|names| {
        Warning::Declared(format!(
            "These claims were created again. Delete them first to get the earlier ones back:{names}"
        ))
    }));
    let replaced =
        list(&outcomes, |object, outcome| (*outcome == Outcome::Replace && !object.is_default()).then(String::new));
    plan.warnings.extend(replaced.map(|names| {
        Warning::Accepted(format!(
            "These recreated objects are replaced, and Kubernetes deletes their dependents:{names}"
        ))
    }));

    let has_claims = outcomes.iter().any(|(object, outcome)| object.is_claim() && outcome.returns());
    if found.is_terminating {
        let volumes =
            if has_claims { " A volume with the reclaim policy Delete can still be lost until then." } else { "" };
        plan.warnings.push(Warning::Risk(format!(
            "Kubernetes is still deleting the {scope}. Start now: the restore first ends the deletion.{volumes}"
        )));
    }
    plan.rollback_harm = rollback_harm(scope.kind, &outcomes, has_claims);
    plan.expected_seconds = bulk::estimated_seconds(writes * 3) + WATCH_SECONDS;
}

fn omitted_check(preview: &Preview) -> Option<Check> {
    let omitted = match &preview.omitted {
        Ok(omitted) => {
            omitted.iter().filter(|object| preview.found.live.objects.get(object.key()).is_none_or(Object::is_marked))
        }
        Err(error) => return Some(Check::undecided(CheckKind::Keys, "", "The time before the deletion", error)),
    };
    let names = list(&Vec::from_iter(omitted.map(|object| (object, Outcome::Recreate))), |_, _| Some(String::new()))?;
    let message =
        format!("these objects were deleted shortly before the {}, and do not return:{names}", preview.selection.scope);
    let advice = "An uninstall or a GitOps tool deletes the contents first (`include_deleted_before`)";
    Some(Check::new(DELETED_BEFORE.check, "", Verdict::Warn, message, advice))
}

fn rollback_harm(kind: ScopeKind, outcomes: &[(&Object, Outcome)], has_claims: bool) -> Option<String> {
    let marks = outcomes.iter().any(|(_, outcome)| *outcome == Outcome::Revive).then(|| {
        format!("A rollback puts the deletion marks back, so Kubernetes continues to delete in the {}.", kind.label())
    });
    let claims = "A rollback deletes the restored claims. A volume with the reclaim policy Delete then loses its data.";
    let sentences = Vec::from_iter(marks.into_iter().chain(has_claims.then(|| claims.to_owned())));
    (!sentences.is_empty()).then(|| sentences.join(" "))
}

fn describe_source(plan: &mut Plan, preview: &Preview, is_named: bool) {
    let (source, revision) = (&preview.found.source, preview.found.earlier.revision);
    if preview.is_exact {
        let moment = preview.began_at.map(|at| format!(", just before the deletion began at {}", at.to_utc_text()));
        let moment = moment.unwrap_or_default();
        plan.notes.push(format!("Source: {source}. The values are those of revision {revision}{moment}."));
        if source == ETCD_HISTORY {
            plan.notes.push("Kubernetes compacts that history within minutes, so start the restore soon.".into());
        }
    } else {
        let source = match preview.selection.earlier {
            Some(_) => source.clone(),
            None => format!("{source}, at revision {revision}"),
        };
        plan.notes.push(format!("Source: {source}."));
        let message = format!(
            "The objects return as they were in {source}, without their later changes. Objects that were deleted on \
             purpose since then also return"
        );
        let advice = "Check the objects to recreate";
        plan.checks.push(match is_named {
            true => Check::new(EARLIER_BACKUP.check, "", Verdict::Warn, message, advice),
            false => EARLIER_BACKUP.failure("", message, advice),
        });
    }

    plan.notes.push(match preview.selection.scope.kind {
        ScopeKind::Namespace => {
            "The objects keep their UIDs. Controllers create new Pods, so the workloads restart.".into()
        }
        ScopeKind::Crd => {
            "The objects keep their UIDs. Their operator has to recreate dependents of other kinds.".into()
        }
    });
    plan.notes
        .push("Resources that a finalizer has deleted outside etcd, such as a load balancer, are not restored.".into());
}
