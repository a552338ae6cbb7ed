//! Restores a Kubernetes namespace or CRD while its controllers keep working. One file has the objects to restore, and
//! the other has the values that their keys held at the start. Each write follows a new comparison with the cluster.

use super::batch::{BatchAction, Transition};
use super::{BulkRun, REQUEST_TIMEOUT};
use crate::error::{CallError, OperationError};
use crate::plan::effect::{KeyFileRef, ObjectSelection};
use quorate_domain::keys::Key;
use quorate_domain::keys::kubernetes::Scope;
use quorate_domain::plural::pluralize_grouped;
use quorate_etcd::{RangeEnd, WatchRange};
use quorate_keys::files::KeyRecord;
use quorate_keys::kubernetes::Metadata;
use quorate_keys::kubernetes::restore::read::{ReadError, State};
use quorate_keys::kubernetes::restore::{Comparison, Object, Objects, Outcome, Rules, batches};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// A pass of the namespace controller shows no end. If it was only slow, the next round writes its objects again.
const QUIET_TIME: Duration = Duration::from_secs(3);
const WATCH_TIME: Duration = Duration::from_secs(10);
const MAX_WAIT: Duration = Duration::from_mins(15);
const TICK: Duration = Duration::from_millis(500);
const MAX_ROUNDS: usize = 3;
const MAX_NAMED_OBJECTS: usize = 100;

type Outcomes<'a> = [(&'a Object, Outcome)];

impl BulkRun<'_> {
    pub(super) async fn save_objects(&mut self, selection: &ObjectSelection) -> Result<(), OperationError> {
        // The backup is finished last, so both files are written again if it is incomplete.
        let Some(mut backup) = self.create_file(&KeyFileRef::Backup, "before undo_changes").await? else {
            return Ok(());
        };
        let mut wanted = self.create_or_replace_file(&KeyFileRef::Copied, "taken by undo_changes").await?;

        let (executor, own_key) = (self.executor, selection.scope.key());
        let id = executor.task.cluster.as_ref().ok_or_else(|| CallError::from("the operation has no cluster ID"))?;
        let found = executor.planner.find_objects(id, self.cluster, selection).await?;
        executor.print(self.location, format!("source: {}, revision {}", found.source, found.earlier.revision));

        let outcomes = found.outcomes(&selection.scope);
        for (object, outcome) in &outcomes {
            let live = found.live.objects.get(object.key());
            let is_watched = found.is_terminating || object.is_volume();
            let object = match (outcome, live) {
                _ if outcome.is_write() => object,
                (Outcome::Intact, _) if is_watched => object,
                (_, Some(live)) if *object.key() == own_key => live,
                _ => continue,
            };
            wanted.append(object.record.clone()).await?;
            if let Some(live) = live {
                backup.append(live.record.clone()).await?;
            }
        }
        self.name_objects(&outcomes, |_, outcome| match outcome {
            Outcome::Lost(reason) | Outcome::Conflict(reason) => Some(format!("not restored: {reason}")),
            _ => None,
        });
        self.finish_file(wanted).await?;
        Ok(self.finish_file(backup).await?)
    }

    pub(super) async fn restore_objects(&mut self, selection: &ObjectSelection) -> Result<(), OperationError> {
        let (scope, own_key) = (&selection.scope, selection.scope.key());
        let saved = self.load_objects(scope, &KeyFileRef::Backup).await?;
        let wanted = self.load_objects(scope, &KeyFileRef::Copied).await?;
        let after_save =
            saved.values().filter_map(|object| object.record.mod_revision).max().map_or(0, |last| last.0 + 1);
        let was_terminating = Comparison::new(scope, &saved, rules(after_save, 0, u64::MAX)).is_terminating(&wanted);

        let mut live = self.read_objects(scope, Some(&wanted)).await?;
        let mut rules = rules(after_save, if selection.replace_recreated { after_save } else { 0 }, live.revision + 1);
        let is_terminating = live.objects.get(&own_key).is_some_and(|own| {
            own.is_marked() || (was_terminating && own.is_encrypted() && !own.has_spec_of(&wanted[&own_key]))
        });

        if was_terminating || is_terminating {
            if is_terminating {
                rules.deleting = 0..u64::MAX;
            }
            live = self.end_deletion(scope, &wanted, live, &rules).await?;
            rules.deleting.end = rules.deleting.end.min(live.revision + 1);
        }

        for round in 1..=MAX_ROUNDS {
            self.write_objects(scope, &wanted, live, &rules, |_, _| true).await?;
            let seconds = WATCH_TIME.as_secs();
            self.print_summary("written", "already written", "changed in the meantime");
            self.executor.print(self.location, format!("watching the objects for {seconds} s"));
            live = self.wait_for_quiet(scope, &wanted, WATCH_TIME).await?;

            let outcomes = Comparison::new(scope, &live.objects, rules.clone()).outcomes(&wanted);
            // No pass of a controller marks the Namespace or CRD itself, so this is a new request.
            let is_deleted_again = live.objects.get(&own_key).is_none_or(Object::is_marked);
            let is_missing = outcomes.iter().any(|(object, outcome)| outcome.is_write() && !object.is_expendable());
            if !is_missing || is_deleted_again || round == MAX_ROUNDS {
                return Ok(self.report(scope, &outcomes, is_deleted_again)?);
            }
            self.executor.print(self.location, "Kubernetes has deleted some objects again".to_owned());
        }
        Ok(())
    }

    /// Removes the mark of the Namespace or CRD, which prevents further passes, and waits for the current pass.
    async fn end_deletion(
        &mut self,
        scope: &Scope,
        wanted: &Objects,
        live: State,
        rules: &Rules,
    ) -> Result<State, OperationError> {
        let own_key = scope.key();
        // A terminating claim takes its volume with it as soon as its Pods have ended.
        let is_urgent = |object: &Object, outcome: &Outcome| {
            *object.key() == own_key || (*outcome == Outcome::Revive && (object.is_claim() || object.is_volume()))
        };
        self.write_objects(scope, wanted, live, rules, is_urgent).await?;

        let kind = scope.kind.label();
        self.executor.print(self.location, format!("the {kind} is active again; waiting until its deletions stop"));
        self.wait_for_quiet(scope, wanted, QUIET_TIME).await
    }

    /// Writes the selected objects that are not intact, and compares again if a controller changes one meanwhile.
    async fn write_objects(
        &mut self,
        scope: &Scope,
        wanted: &Objects,
        mut live: State,
        rules: &Rules,
        is_selected: impl Fn(&Object, &Outcome) -> bool,
    ) -> Result<(), OperationError> {
        for _ in 0..MAX_ROUNDS {
            let mut writes = Comparison::new(scope, &live.objects, rules.clone()).outcomes(wanted);
            writes.retain(|(object, outcome)| outcome.is_write() && is_selected(object, outcome));
            (self.tally.total, self.tally.skipped) = (self.tally.applied + writes.len() as u64, 0);

            let mut replaced = Vec::new();
            for (object, _) in writes.iter().filter(|(object, _)| *object.key() != scope.key()) {
                if live.objects.get(object.key()).is_some_and(|live| object.displaces(live)) {
                    replaced.extend(live.objects.remove(object.key()));
                }
            }
            let written = self.tally.applied;
            self.delete_objects(replaced.into_iter().map(|object| object.record).collect()).await?;
            self.tally.applied = written;

            let objects = Vec::from_iter(writes.iter().map(|(object, _)| *object));
            self.put_objects(scope, &objects, &live.objects).await?;
            if self.tally.skipped == 0 {
                break;
            }
            live = self.read_objects(scope, Some(wanted)).await?;
        }
        Ok(())
    }

    /// Returns the live objects once none of `wanted` has been deleted or marked for `quiet`.
    async fn wait_for_quiet(
        &mut self,
        scope: &Scope,
        wanted: &Objects,
        quiet: Duration,
    ) -> Result<State, OperationError> {
        let (started, mut rescued) = (Instant::now(), BTreeSet::new());
        let (mut last_deletion, mut watch) = (started, None);
        while last_deletion.elapsed() < quiet {
            self.check_cancelled().await?;
            if started.elapsed() > MAX_WAIT {
                let message =
                    "the deletions did not stop, or could not be watched, for 15 minutes. Retry to wait again";
                return Err(CallError::from(message).into());
            }

            let Some(stream) = &mut watch else {
                let (from, end) = (scope.prefix.0.clone(), RangeEnd::of_prefix(scope.prefix.as_bytes()));
                let range = WatchRange { from, end, ..WatchRange::default() };
                watch = self.connect().await?.watch(&range, REQUEST_TIMEOUT).await.ok();
                last_deletion = Instant::now();
                if watch.is_none() {
                    self.client = None;
                    sleep(TICK).await;
                }
                continue;
            };
            let events = match timeout(TICK, stream.next()).await {
                Ok(Ok(batch)) => batch.events,
                Ok(Err(_)) => {
                    (watch, self.client, last_deletion) = (None, None, Instant::now());
                    continue;
                }
                Err(_) => continue,
            };

            for event in events {
                let Some(object) = wanted.get(&Key(event.pair.key.clone())) else { continue };
                if !event.deleted && !Metadata::is_marked(&event.pair.value) {
                    continue;
                }
                last_deletion = Instant::now();
                // Only once, because the garbage collector would answer each write of a claim that has lost its owner.
                if object.is_claim() && rescued.insert(object.key()) {
                    let current = self.read_existing(std::slice::from_ref(&object.record)).await?;
                    let current = current.into_values().map(|pair| Object::new(scope, pair.into()));
                    let current: Objects = current.map(|live| (live.key().clone(), live)).collect();
                    if current.values().all(Object::is_marked) {
                        self.put_objects(scope, &[object], &current).await?;
                    }
                }
            }
        }
        Ok(self.read_objects(scope, Some(wanted)).await?)
    }

    fn report(&self, scope: &Scope, outcomes: &Outcomes<'_>, is_deleted_again: bool) -> Result<(), CallError> {
        self.name_objects(outcomes, |_, outcome| match outcome {
            Outcome::Intact => None,
            Outcome::Kept | Outcome::Replace => Some("recreated by another client, and kept".into()),
            Outcome::Lost(reason) | Outcome::Conflict(reason) => Some(format!("not restored: {reason}")),
            Outcome::Orphaned => Some("not restored: its owner did not return".into()),
            _ => Some("deleted again by Kubernetes".into()),
        });

        // The error has no names, because it also goes to the audit log and to notifications.
        let has_failed = |(object, outcome): &&(&Object, Outcome)| match outcome {
            Outcome::Recreate | Outcome::Revive => !object.is_expendable(),
            outcome => matches!(outcome, Outcome::Lost(_) | Outcome::Conflict(_)),
        };
        let intact = outcomes.iter().filter(|(_, outcome)| *outcome == Outcome::Intact).count() as u64;
        self.executor.print(self.location, format!("{} stayed", pluralize_grouped(intact, "object")));
        match outcomes.iter().filter(has_failed).count() as u64 {
            _ if is_deleted_again => Err(format!(
                "a client deleted the {} again. Stop that client, for example a GitOps tool that prunes it, and retry",
                scope.kind.label()
            )
            .into()),
            0 => Ok(()),
            count => Err(format!(
                "{} did not stay; the step's output names each. Remove the cause and retry, or finish manually to keep \
                 the other objects",
                pluralize_grouped(count, "object")
            )
            .into()),
        }
    }

    pub(super) async fn undo_restore_objects(&mut self, scope: &Scope) -> Result<(), OperationError> {
        let saved = self.load_objects(scope, &KeyFileRef::Backup).await?;
        let mut wanted = self.load_objects(scope, &KeyFileRef::Copied).await?;
        let live = self.read_objects(scope, Some(&wanted)).await?.objects;
        wanted.retain(|key, object| {
            let is_ours = live.get(key).is_some_and(|live| live.has_spec_of(object));
            is_ours && saved.get(key).is_none_or(|saved| saved.record.value != object.record.value)
        });

        // Controllers would recreate the default objects as long as the Namespace exists.
        let own_key = scope.key();
        let is_permanent = |object: &Object| object.is_default() || *object.key() == own_key;
        let created = wanted.values().filter(|object| !saved.contains_key(object.key()) && !is_permanent(object));
        self.delete_objects(created.map(|object| live[object.key()].record.clone()).collect()).await?;
        self.put_objects(scope, &Vec::from_iter(wanted.keys().filter_map(|key| saved.get(key))), &live).await?;

        if !saved.contains_key(&own_key) && (wanted.contains_key(&own_key) || !live.contains_key(&own_key)) {
            let mut rest = self.read_objects(scope, None).await?.objects;
            // The garbage collector ends the Pods.
            if rest.values().all(|object| is_permanent(object) || object.is_transient()) {
                self.delete_objects(Vec::from_iter(rest.remove(&own_key).map(|own| own.record))).await?;
                // The controllers have to see that deletion first.
                sleep(QUIET_TIME).await;
                let rest = self.read_objects(scope, None).await?.objects;
                let defaults = rest.values().filter(|object| object.is_default() && !rest.contains_key(&own_key));
                self.delete_objects(defaults.map(|object| object.record.clone()).collect()).await?;
            } else {
                let kind = scope.kind.label();
                self.executor.print(self.location, format!("the {kind} stays, because it has new or changed objects"));
            }
        }
        self.print_summary("rolled back", "already rolled back", "skipped (changed in the meantime)");
        Ok(())
    }

    /// Writes each object unless its key has changed since `live` was read.
    async fn put_objects(&mut self, scope: &Scope, objects: &[&Object], live: &Objects) -> Result<(), OperationError> {
        for batch in batches(scope, objects) {
            self.check_cancelled().await?;
            let records = Vec::from_iter(batch.iter().map(|object| object.record.clone()));
            let expected = Vec::from_iter(batch.iter().map(|object| Some(live.get(object.key())?.record.clone())));
            let action = BatchAction::Transition { kind: Transition::Put(&expected), match_revision: true };
            self.apply_batch(&records, &action).await?;
            self.report_progress("written");
        }
        Ok(())
    }

    async fn delete_objects(&mut self, records: Vec<KeyRecord>) -> Result<(), OperationError> {
        for batch in quorate_keys::bulk::batches(records) {
            self.check_cancelled().await?;
            self.apply_batch(&batch, &BatchAction::Transition { kind: Transition::Delete, match_revision: true })
                .await?;
        }
        Ok(())
    }

    fn name_objects(&self, outcomes: &Outcomes<'_>, text: impl Fn(&Object, &Outcome) -> Option<String>) {
        let mut lines = outcomes.iter().filter_map(|(object, outcome)| Some((object, text(object, outcome)?)));
        for (object, text) in lines.by_ref().take(MAX_NAMED_OBJECTS) {
            self.executor.print(self.location, format!("{}: {text}", object.label()));
        }
        if let more @ 1.. = lines.count() {
            self.executor.print(self.location, format!("and {more} more"));
        }
    }

    async fn load_objects(&mut self, scope: &Scope, file: &KeyFileRef) -> Result<Objects, CallError> {
        let (mut records, mut state) = (self.open_file(file).await?, State::default());
        while let Some(batch) = records.next_batch().await? {
            batch.into_iter().try_for_each(|record| state.add(scope, record))?;
        }
        Ok(state.objects)
    }

    /// Reads all live objects of the scope, or what a comparison with `wanted` needs.
    async fn read_objects(&mut self, scope: &Scope, wanted: Option<&Objects>) -> Result<State, CallError> {
        let mut attempt = 0;
        loop {
            attempt += 1;
            let client = self.connect().await?;
            let read = async {
                let mut state = State::read(&client, scope, 0, wanted).await?;
                if let Some(wanted) = wanted {
                    state.add_surroundings(&client, scope, wanted).await?;
                }
                Ok::<State, ReadError>(state)
            };
            match read.await {
                Err(ReadError::Etcd(error)) if error.is_compacted() && attempt == 1 => {}
                Err(ReadError::Etcd(error)) => self.back_off(&error, attempt).await?,
                state => return Ok(state?),
            }
        }
    }
}

fn rules(deleting_before: u64, replace_before: u64, restoring_since: u64) -> Rules {
    Rules { deleting: 0..deleting_before, replace_before, restoring_since }
}
