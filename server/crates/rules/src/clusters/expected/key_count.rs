//! Reduces a listing of keys to a count and a few sampled keys for each folder.

use super::data::SampledKey;
use super::kubernetes::EssentialResource;
use quorate_domain::clusters::applications::outline::{KeyOutline, kubernetes_prefix};
use quorate_domain::keys::{Key, folders_of};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

pub(super) const MAX_FOLDERS: usize = 200;
pub(super) const RECENT_KEYS: usize = 16;
/// If four fifths of a folder are deleted, most of this many sampled keys remain in one case of a hundred.
const SAMPLED_KEYS_PER_FOLDER: usize = 8;
const MAX_SAMPLED_KEY_BYTES: usize = 1024;
const SYSTEM_NAMESPACE: &[u8] = b"/kube-system";

/// The keys without a lease under some prefixes. They need not be listed at one revision.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KeyCount {
    pub(super) prefixes: Vec<Key>,
    /// The number of keys that were listed, with or without a lease.
    pub listed: u64,
    /// Covers the keys with a lease too.
    pub outline: KeyOutline,
    pub(super) folders: BTreeMap<Vec<u8>, ListedFolder>,
    /// The most recently changed keys, newest first.
    pub(super) recent: Vec<SampledKey>,
    pub(super) queues: Vec<Key>,
    /// Keys that were created up to this revision have lasted.
    pub(super) lasted: u64,
    pub(super) kubernetes_prefixes: Vec<Key>,
    /// The folders that are counted at any depth.
    pub(super) essential_folders: Vec<Key>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ListedFolder {
    pub keys: u64,
    /// The number of keys that were created after `previous_listing`.
    pub added: u64,
    /// The revision at which the record has counted the folder, if it has.
    pub previous_listing: Option<u64>,
    pub sample: BTreeMap<(bool, bool, u64), SampledKey>,
}

pub(super) fn is_in_system_namespace(key: &[u8]) -> bool {
    key.windows(SYSTEM_NAMESPACE.len()).any(|part| part == SYSTEM_NAMESPACE)
}

impl KeyCount {
    /// The prefixes to list, sorted and without overlaps.
    pub fn prefixes(&self) -> &[Key] {
        &self.prefixes
    }

    pub fn is_complete(&self) -> bool {
        self.covers(&[])
    }

    pub(super) fn covers(&self, folder: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| prefix.is_prefix_of(folder))
    }

    /// Counts a key without a lease. Keys must be added in ascending order.
    pub fn add(&mut self, sampled_key: &SampledKey) {
        let key = sampled_key.key.as_bytes();
        self.kubernetes_prefixes.extend(kubernetes_prefix(key));
        if self.queues.iter().any(|queue| queue.is_prefix_of(key)) {
            return;
        }

        let can_be_sampled = key.len() <= MAX_SAMPLED_KEY_BYTES;
        let position = self.recent.partition_point(|recent| recent.mod_revision >= sampled_key.mod_revision);
        if can_be_sampled && position < RECENT_KEYS {
            self.recent.insert(position, sampled_key.clone());
            self.recent.truncate(RECENT_KEYS);
        }

        // The lowest hashes are a uniform sample, which stays the same from one key count to the next.
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(key);
        let (is_ordinary, is_fresh) = (!is_in_system_namespace(key), sampled_key.create_revision > self.lasted);
        let essential = self.essential_folders.iter().find(|name| name.is_prefix_of(key));
        let essential = essential.map(|name| &key[..name.0.len()]);
        let deeper = essential.filter(|name| folders_of(key).all(|folder| folder != *name));
        for name in folders_of(key).chain(deeper) {
            if name.len() > MAX_SAMPLED_KEY_BYTES || !self.covers(name) {
                continue;
            }
            let folder = self.folders.entry(name.to_vec()).or_default();
            // A script deletes in ascending order, so the first key shows when it began.
            let rank = (is_ordinary, is_fresh, if folder.keys == 0 { 0 } else { hash });
            folder.keys += 1;
            folder.added += u64::from(folder.previous_listing.is_some_and(|then| sampled_key.create_revision > then));

            let is_full = folder.sample.len() >= SAMPLED_KEYS_PER_FOLDER;
            if can_be_sampled && (!is_full || folder.sample.last_key_value().is_some_and(|(last, _)| rank < *last)) {
                folder.sample.insert(rank, sampled_key.clone());
                if is_full {
                    folder.sample.pop_last();
                }
            }
        }

        if self.folders.len() > 4 * MAX_FOLDERS {
            self.drop_small_folders(key);
        }
    }

    /// The folders of the record stay, and those of `current`, which are not counted to their end yet.
    fn drop_small_folders(&mut self, current: &[u8]) {
        let finished = self
            .folders
            .iter()
            .filter(|(name, folder)| folder.previous_listing.is_none() && !current.starts_with(name));
        let mut finished: Vec<_> = finished.map(|(name, folder)| (folder.keys, name.clone())).collect();
        finished.sort_by_key(|(keys, _)| std::cmp::Reverse(*keys));
        for (_, name) in finished.into_iter().skip(MAX_FOLDERS) {
            self.folders.remove(&name);
        }
    }

    /// Users of Kubernetes delete whole namespaces, but never `kube-system`. So only its keys show a loss, and those of
    /// an essential `resource`.
    pub(super) fn sampled_keys_of(
        &self,
        folder: &ListedFolder,
        kubernetes_prefixes: &[Key],
        resource: Option<EssentialResource>,
    ) -> Vec<SampledKey> {
        let prefixes = self.kubernetes_prefixes.iter().chain(kubernetes_prefixes);
        let is_kubernetes = |key: &[u8]| prefixes.clone().any(|prefix| prefix.is_prefix_of(key));
        let is_essential = |key: &[u8]| resource.is_some_and(|resource| !resource.is_built_in(key));
        let shows_loss = |key: &[u8]| is_in_system_namespace(key) || is_essential(key) || !is_kubernetes(key);
        folder.sample.values().filter(|sampled_key| shows_loss(sampled_key.key.as_bytes())).cloned().collect()
    }
}
