//! Keeps the restore of a single key from writing an object that would not stay in Kubernetes.

use super::edit::read::REQUEST_TIMEOUT;
use crate::error::CoreError;
use crate::keys::Keys;
use quorate_domain::ids::TimelineId;
use quorate_domain::keys::Key;
use quorate_domain::keys::kubernetes::Scope;
use quorate_domain::{ClusterId, Problem, ProblemKind};
use quorate_etcd::Pair;
use quorate_keys::kubernetes::Metadata;
use quorate_keys::kubernetes::guard::{Hazard, RestoreGuard};
use quorate_keys::kubernetes::marks::{can_hide_mark, is_object, root_of};
use std::time::Duration;
use tokio::time::timeout;

/// The time limit for finding a version without a mark. It stays below the request timeout of 90 s.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(40);
const HIDDEN_MARK_NOTE: &str =
    "The value is encrypted, so it may hide a deletion mark. Check the object's deletionTimestamp with kubectl.";

fn refusal(title: String, advice: &str) -> CoreError {
    Problem::new(ProblemKind::Conflict, title).with_detail(format!("{advice} Nothing was changed.")).into()
}

#[quorate_macros::boxed_futures]
impl Keys {
    /// Returns the version to write for `version`, and a note for the response.
    ///
    /// Fails with `Conflict` if the object's namespace or CRD is terminating or missing, or if the version has a
    /// deletion mark. With `may_take_earlier`, the last version from before the deletion replaces a marked one.
    pub(super) async fn restorable_version(
        &self,
        cluster: &ClusterId,
        version: Pair,
        timeline: Option<&TimelineId>,
        may_take_earlier: bool,
    ) -> Result<(Pair, String), CoreError> {
        let roots = if is_object(&version.value) { self.kubernetes_roots(cluster).await? } else { Vec::new() };
        let Some(root) = root_of(&roots, &version.key) else { return Ok((version, String::new())) };
        self.check_scopes(cluster, root, &version).await?;

        if !self.is_marked(cluster, root, &version, timeline).await? {
            let note = if may_take_earlier && can_hide_mark(&version) { HIDDEN_MARK_NOTE } else { "" };
            return Ok((version, note.to_owned()));
        }

        let marked = version.mod_revision;
        let title = format!("Kubernetes was already deleting the object at revision {marked}");
        let search = self.version_before_deletion(cluster, root, version, timeline);
        let Some(earlier) = timeout(SEARCH_TIMEOUT, search).await.unwrap_or(Ok(None))? else {
            let advice = "Kubernetes would delete it again, and no version from before the deletion was found. Restore \
                          the key from an earlier snapshot.";
            return Err(refusal(title, advice));
        };

        let last = format!("revision {}, the last version from before the deletion", earlier.mod_revision);
        if !may_take_earlier {
            let advice = format!("Kubernetes would delete it again. In the key's history, restore {last}.");
            return Err(refusal(title, &advice));
        }
        Ok((earlier, format!("{title}, so the value is from {last}.")))
    }

    async fn kubernetes_roots(&self, cluster: &ClusterId) -> Result<Vec<Key>, CoreError> {
        let known = self.clusters.known_keys(cluster).unwrap_or_default().kubernetes();
        if !known.is_empty() {
            return Ok(known);
        }
        let outline = self.read_with_failover(cluster, async |client| client.key_outline(&[], REQUEST_TIMEOUT).await);
        Ok(outline.await?.kubernetes())
    }

    async fn check_scopes(&self, cluster: &ClusterId, root: &Key, version: &Pair) -> Result<(), CoreError> {
        let mut guard = RestoreGuard::new(vec![root.clone()]);
        guard.add(&version.key, &version.value, false);
        let hazards = self
            .read_with_failover(cluster, async |client| guard.hazards(&client, true, REQUEST_TIMEOUT).await)
            .await?;

        for (hazard, state) in [(Hazard::Terminating, "is terminating"), (Hazard::Missing, "does not exist")] {
            if let Some(scope) = hazards.get(&hazard).and_then(|names| names.first()) {
                let advice = format!("Restore the {scope} with its objects on the Backups tab.");
                return Err(refusal(format!("Cannot restore the object, because the {scope} {state}"), &advice));
            }
        }
        Ok(())
    }

    /// An encrypted version counts as marked if its namespace or CRD was already terminating.
    async fn is_marked(
        &self,
        cluster: &ClusterId,
        root: &Key,
        version: &Pair,
        timeline: Option<&TimelineId>,
    ) -> Result<bool, CoreError> {
        if !can_hide_mark(version) {
            return Ok(Metadata::is_marked(&version.value));
        }
        for scope in Scope::around(root, &version.key) {
            let then = self.version_before(cluster, &scope.key(), version.mod_revision, timeline).await?;
            if then.is_some_and(|pair| Metadata::is_marked(&pair.value)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn version_before_deletion(
        &self,
        cluster: &ClusterId,
        root: &Key,
        marked: Pair,
        timeline: Option<&TimelineId>,
    ) -> Result<Option<Pair>, CoreError> {
        let (key, created, mut revision) = (Key(marked.key), marked.create_revision, marked.mod_revision);
        while revision > created {
            let earlier = self.version_before(cluster, &key, revision, timeline).await?;
            let Some(earlier) = earlier.filter(|pair| pair.create_revision == created) else { break };
            if !self.is_marked(cluster, root, &earlier, timeline).await? {
                return Ok(Some(earlier));
            }
            revision = earlier.mod_revision;
        }
        Ok(None)
    }
}
