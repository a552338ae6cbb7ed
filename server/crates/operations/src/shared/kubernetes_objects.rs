//! Reads a deleted Kubernetes namespace or CRD from a source, and the live objects that it is compared with.

use super::bulk::PROBE_TIMEOUT;
use crate::error::CallError;
use crate::plan::effect::{ClusterTarget, ObjectSelection};
use crate::planner::Planner;
use quorate_domain::ClusterId;
use quorate_domain::backups::continuous::{ChangeRange, KeySelection};
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::kubernetes::Scope;
use quorate_etcd::MemberClient;
use quorate_keys::kubernetes::restore::read::{ReadError, State, deleted_in};
use quorate_keys::kubernetes::restore::{Comparison, Object, Objects, Outcome, Rules};
use std::time::Duration;
use tokio::time::timeout;

/// The revisions before a deletion in which its first objects are searched. A shorter range is read if the backup lacks
/// the longer one, or has no value for an object because that range also created it.
const LOOKBACK_REVISIONS: [u64; 5] = [2000, 500, 125, 30, 8];
const LOOKBACK_TIME: Duration = Duration::from_secs(10);
pub(crate) const ETCD_HISTORY: &str = "etcd's own history";

impl From<ReadError> for CallError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Etcd(error) => error.into(),
            error => error.to_string().into(),
        }
    }
}

pub(crate) struct FoundObjects {
    pub earlier: State,
    pub live: State,
    pub source: String,
    pub is_terminating: bool,
    rules: Rules,
}

impl FoundObjects {
    pub fn outcomes(&self, scope: &Scope) -> Vec<(&Object, Outcome)> {
        Comparison::new(scope, &self.live.objects, self.rules.clone()).outcomes(&self.earlier.objects)
    }
}

fn require_intact(scope: &Scope, state: State, source: String) -> Result<(State, String), CallError> {
    match state.objects.get(&scope.key()) {
        Some(own) if !own.is_marked() => Ok((state, source)),
        Some(_) => Err(format!("in {source}, the {scope} is already being deleted").into()),
        None => Err(format!("in {source}, the {scope} does not exist").into()),
    }
}

#[quorate_macros::boxed_futures]
impl Planner {
    pub(crate) async fn find_objects(
        &self,
        id: &ClusterId,
        cluster: &ClusterTarget,
        selection: &ObjectSelection,
    ) -> Result<FoundObjects, CallError> {
        let (client, scope) = (self.any_voter_client(cluster, PROBE_TIMEOUT).await?, &selection.scope);
        let from = selection.from_revision.map(|from| from.0);

        let history = match from.filter(|_| selection.earlier.is_none()) {
            Some(from) => match State::read(&client, scope, from - 1, None).await {
                Err(ReadError::Etcd(error)) if error.is_compacted() => None,
                state => Some((state?, ETCD_HISTORY.to_owned())),
            },
            None => None,
        };
        let (state, source) = match history {
            Some(found) => found,
            None => self.read_backup(id, selection).await?,
        };
        let (mut earlier, source) = require_intact(scope, state, source)?;

        if selection.include_deleted_before {
            for object in self.deleted_before(id, &client, selection, &source).await? {
                earlier.add(scope, object.record)?;
            }
        }

        let mut live = State::read(&client, scope, 0, None).await?;
        live.add_surroundings(&client, scope, &earlier.objects).await?;

        let mut rules = Rules {
            deleting: from.unwrap_or_default().max(earlier.revision + 1)..u64::MAX,
            replace_before: if selection.replace_recreated { u64::MAX } else { 0 },
            restoring_since: u64::MAX,
        };
        let is_terminating = Comparison::new(scope, &live.objects, rules.clone()).is_terminating(&earlier.objects);
        if !is_terminating && live.objects.contains_key(&scope.key()) {
            rules.deleting = 0..0;
        }
        Comparison::new(scope, &live.objects, rules.clone()).complete(&mut earlier.objects);
        Ok(FoundObjects { earlier, live, source, is_terminating, rules })
    }

    /// The objects that were deleted just before their namespace or CRD, as by an uninstall. `source` has the deletion.
    pub(crate) async fn deleted_before(
        &self,
        id: &ClusterId,
        client: &MemberClient,
        selection: &ObjectSelection,
        source: &str,
    ) -> Result<Vec<Object>, CallError> {
        let scope = &selection.scope;
        let Some(JsonU64(end)) = selection.from_revision.filter(|_| selection.earlier.is_none()) else {
            return Ok(Vec::new());
        };
        let starts = LOOKBACK_REVISIONS.map(|revisions| end.saturating_sub(revisions).max(2));
        let is_wanted = |object: &Object| !(object.is_marked() || object.is_transient() || object.is_expendable());

        if source == ETCD_HISTORY {
            let read = timeout(LOOKBACK_TIME, deleted_in(client, scope, starts[0]..end)).await;
            let records = read.map_err(|_| "etcd did not send the changes before the deletion in time")??;
            return Ok(records.into_iter().map(|record| Object::new(scope, record)).filter(is_wanted).collect());
        }

        let mut objects = Objects::new();
        for start in starts {
            let (from_revision, to_revision, prefix) = (JsonU64(start), JsonU64(end - 1), Some(scope.prefix.clone()));
            let range = ChangeRange { from_revision, to_revision, prefix, timeline: None, snapshot: None };
            let roots = std::slice::from_ref(&scope.prefix);
            let Ok(mut keys) = self.snapshots.changed_keys(id, &range, KeySelection::LastValues, roots).await else {
                continue;
            };

            let mut is_complete = true;
            while let Some(batch) = keys.next_batch().await? {
                for key in batch.into_iter().filter(|key| key.after.is_none() && scope.contains(key.key.as_bytes())) {
                    let object = Object::new(scope, key.before.clone().unwrap_or_else(|| key.key_record()));
                    if is_wanted(&object) && key.before.is_some() {
                        objects.insert(key.key, object);
                    } else if is_wanted(&object) {
                        is_complete = false;
                    }
                }
            }
            if is_complete {
                break;
            }
        }
        Ok(objects.into_values().collect())
    }

    async fn read_backup(&self, id: &ClusterId, selection: &ObjectSelection) -> Result<(State, String), CallError> {
        let (scope, from) = (&selection.scope, selection.from_revision.map(|from| from.0));
        let mut keys = self.snapshots.kubernetes_objects(id, scope, from, selection.earlier.as_ref()).await?;

        let mut state = State::default();
        state.revision = keys.last_checked_revision;
        while let Some(batch) = keys.next_batch().await? {
            batch.into_iter().filter_map(|change| change.before).try_for_each(|record| state.add(scope, record))?;
        }
        Ok((state, keys.source))
    }
}
