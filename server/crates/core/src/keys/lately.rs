//! What went before an index: how far a cluster had come when, and how many keys there are to go through. Invariant: what the console noted is
//! told oldest first; a cluster that it does not watch (an opened snapshot) has nothing noted. What follows for a search is
//! `quorate_keys`'.

use crate::{
    error::{CoreError, chain},
    keys::Keys,
};
use quorate_domain::{
    ClusterId, Timestamp,
    keys::{Key, KeySearch},
    wide::Wide,
};
use quorate_keys::{Changed, Keeper, Visible, changed};

impl Keys {
    /// How far the revision of a cluster had come: once a minute for some days, then once an hour, and closer together in the last hour.
    pub(super) async fn noted_revisions(&self, cluster: &ClusterId) -> Vec<(Timestamp, Wide)> {
        let kept = self.store.revision_marks(cluster).await.unwrap_or_else(|error| {
            tracing::warn!(error = chain(&error), "cannot read the recorded revision history");
            Vec::new()
        });
        let lately = self.live().map(|live| live.revisions(cluster)).unwrap_or_default();
        joined(kept, lately)
    }

    /// Which keys a search for what changed lately is about; none where it is about others, too.
    pub(super) async fn changed(&self, cluster: &ClusterId, keeper: &Keeper, search: &KeySearch) -> Option<Changed> {
        let moment = search.changed_since?;
        match keeper.read(|index| index.changed(moment)) {
            Some(known) => Some(known),
            None => Some(changed(&self.noted_revisions(cluster).await, moment, self.now())),
        }
    }

    /// How many of the visible keys lie below `prefix`. Without an index etcd counts them, which only the first question of many asks for.
    pub(super) async fn keys_below(
        &self,
        cluster: &ClusterId,
        keeper: &Keeper,
        (visible, prefix): (&Visible, &Key),
        first: bool,
    ) -> Result<Option<Wide>, CoreError> {
        let ranges = visible.below(prefix.as_bytes());
        match keeper.read(|index| index.count_in(&ranges)) {
            Some(keys) => Ok(Some(Wide(keys))),
            None if first => Ok(Some(Wide(self.count(cluster, &ranges, 0).await?))),
            None => Ok(None),
        }
    }
}

/// Both in one row: where both tell, those that are closer together.
fn joined(mut kept: Vec<(Timestamp, Wide)>, lately: Vec<(Timestamp, Wide)>) -> Vec<(Timestamp, Wide)> {
    if let Some((first, _)) = lately.first() {
        kept.retain(|(at, _)| at <= first);
    }
    kept.extend(lately);
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_in_memory_goes_on_where_what_is_kept_ends() {
        let mark = |at, revision| (Timestamp(at), Wide(revision));
        let kept = vec![mark(1, 10), mark(60, 20), mark(120, 30)];
        assert_eq!(joined(kept.clone(), vec![]), kept);
        let lately = vec![mark(70, 21), mark(80, 25), mark(130, 31)];
        assert_eq!(joined(kept, lately), [mark(1, 10), mark(60, 20), mark(70, 21), mark(80, 25), mark(130, 31)]);
    }
}
