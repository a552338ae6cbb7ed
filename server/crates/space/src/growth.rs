//! Compares an analysis with an older one, which may not have kept the same parts.

use crate::analysis::{Analysis, MAX_NAMESPACES, Part};
use crate::tally::parent_of;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::keys::space::SpaceGrowth;

/// The history rises and falls between two compactions, which Kubernetes makes every five minutes.
pub const MIN_FORECAST_MILLIS: u64 = 10 * 60_000;

fn change(new: u64, old: u64) -> i64 {
    new.cast_signed() - old.cast_signed()
}

/// The growth of a part that had at most `bound` bytes, if that determines it to within 5%.
fn growth_from_bound(bytes: u64, bound: u64) -> Option<i64> {
    (bound <= bytes / 20).then(|| change(bytes, bound))
}

impl Analysis {
    /// The change since `older`, which describes the database `elapsed_millis` earlier.
    pub fn growth(&self, older: &Self, elapsed_millis: Option<u64>, quota: Option<u64>) -> SpaceGrowth {
        let (new, old) = (&self.database, &older.database);
        // etcd fills its free pages before it extends the file.
        let [used, used_before] = [new, old].map(|database| database.file_bytes.0 - database.free_bytes.0);
        let period = elapsed_millis.filter(|millis| *millis >= MIN_FORECAST_MILLIS);
        let seconds_until_full = period.zip(quota).and_then(|(millis, quota)| {
            let left = if new.file_bytes.0 >= quota { 0 } else { quota - used };
            let millis = (u128::from(left) * u128::from(millis)).checked_div(used.checked_sub(used_before)?.into())?;
            u64::try_from(millis / 1000).ok().map(JsonU64)
        });
        SpaceGrowth {
            current_bytes: change(new.usage.current_bytes.0, old.usage.current_bytes.0),
            history_bytes: change(new.usage.history_bytes.0, old.usage.history_bytes.0),
            file_bytes: change(new.file_bytes.0, old.file_bytes.0),
            seconds_until_full,
        }
    }

    /// By how much `part` of a newer analysis has grown since this one.
    pub(crate) fn growth_of(&self, part: &Part) -> Option<i64> {
        let (bytes, mut listed) = (part.usage.bytes(), self.largest_keys.iter().chain(&self.most_history));
        let listed = listed.find(|key| part.is_key && key.path == part.path).map(|key| key.usage);
        match listed.or_else(|| self.find(part.path.as_bytes(), part.is_key)) {
            Some(usage) => Some(change(bytes, usage.bytes())),
            None => growth_from_bound(bytes, self.bound_of_unlisted(part.path.as_bytes(), part.is_key)),
        }
    }

    pub(crate) fn growth_of_namespace(&self, name: &str, bytes: u64) -> Option<i64> {
        if let Some((_, usage)) = self.namespaces.iter().find(|(known, _)| known == name) {
            return Some(change(bytes, usage.bytes()));
        }
        let smallest = self.namespaces.get(MAX_NAMESPACES - 1).map_or(0, |(_, usage)| usage.bytes());
        growth_from_bound(bytes, smallest + self.database.error_bytes.0)
    }

    /// A part that was not kept is in its parent's remainder, and is no larger than a sibling of its type that was.
    fn bound_of_unlisted(&self, path: &[u8], is_key: bool) -> u64 {
        let parent = parent_of(path, is_key);
        let Some(total) = self.find(parent, false) else { return self.bound_of_unlisted(parent, false) };
        let remainder = self.children(parent).fold(total, |rest, part| rest - part.usage).bytes();
        let siblings = self.children(parent).filter(|part| part.is_key == is_key).map(|part| part.usage.bytes());
        siblings.fold(remainder, u64::min) + self.database.error_bytes.0
    }
}
