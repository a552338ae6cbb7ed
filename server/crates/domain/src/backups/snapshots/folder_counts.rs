//! The number of keys without a lease in each of a snapshot's largest folders.

use crate::keys::{Key, folders_of};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

const MAX_FOLDERS: usize = 500;
/// No snapshot counts a folder with a longer name.
const MAX_FOLDER_BYTES: usize = 256;

/// Folder names are as secret as key names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderCounts {
    listed: BTreeMap<Key, u64>,
    /// The size of the largest folder that is not listed.
    max_unlisted: u64,
}

impl FolderCounts {
    pub fn listed(&self) -> impl Iterator<Item = (&Key, u64)> {
        self.listed.iter().map(|(folder, keys)| (folder, *keys))
    }

    /// The count of a listed folder. Any other folder is known to be empty only if the list is complete.
    pub fn at_most(&self, folder: &Key) -> u64 {
        self.listed.get(folder).copied().unwrap_or(self.max_unlisted)
    }
}

/// Counts keys in bounded memory.
#[derive(Default)]
pub struct FolderCounter {
    /// The folders that later keys can still be in.
    open: Vec<(Vec<u8>, u64)>,
    /// The smallest folder is on top. A parent has at least the keys of its child, and a shorter name.
    largest: BinaryHeap<(Reverse<u64>, usize, Vec<u8>)>,
    max_unlisted: u64,
}

impl FolderCounter {
    /// Keys must be added in ascending order.
    pub fn add(&mut self, key: &[u8]) {
        while let Some(index) = self.open.iter().position(|(folder, _)| !key.starts_with(folder)) {
            let folder = self.open.swap_remove(index);
            self.close(folder);
        }

        for folder in folders_of(key).filter(|folder| folder.len() <= MAX_FOLDER_BYTES) {
            match self.open.iter_mut().find(|(open, _)| open.as_slice() == folder) {
                Some((_, keys)) => *keys += 1,
                None => self.open.push((folder.to_vec(), 1)),
            }
        }
    }

    fn close(&mut self, (folder, keys): (Vec<u8>, u64)) {
        self.largest.push((Reverse(keys), folder.len(), folder));
        if self.largest.len() > MAX_FOLDERS
            && let Some((Reverse(dropped), ..)) = self.largest.pop()
        {
            self.max_unlisted = self.max_unlisted.max(dropped);
        }
    }

    pub fn finish(mut self) -> FolderCounts {
        while let Some(folder) = self.open.pop() {
            self.close(folder);
        }
        let listed = self.largest.into_iter().map(|(Reverse(keys), _, folder)| (Key(folder), keys)).collect();
        FolderCounts { listed, max_unlisted: self.max_unlisted }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::fixtures::folder_counts;

    #[test]
    fn folder_counts_cover_interleaved_folders_but_no_overlong_name() {
        let [longest, too_long] = [254, 255].map(|bytes| format!("/{}/", "x".repeat(bytes)));
        let all = folder_counts(&[("a:b", 2), ("a:c/", 3), ("a:d", 4), (longest.as_str(), 5), (too_long.as_str(), 6)]);

        let found = ["", "a:", "a:c/", &longest, &too_long].map(|folder| all.at_most(&Key::raw(folder)));
        assert_eq!(found, [20, 6, 3, 5, 0]);
    }

    #[test]
    fn folder_counts_keep_large_folders_and_parents_and_do_not_call_the_others_empty() {
        let mut prefixes: Vec<_> = (0..2 * MAX_FOLDERS).map(|n| (format!("/{n}/only/"), 2)).collect();
        prefixes.push(("/zz/large/".into(), 50));
        let all = folder_counts(&prefixes);

        assert_eq!(all.listed().count(), MAX_FOLDERS);
        assert_eq!(["/zz/", "/zz/large/", "/absent/"].map(|folder| all.at_most(&Key::raw(folder))), [50, 50, 2]);
        for (folder, _) in all.listed() {
            assert!(folders_of(&folder.0).all(|parent| all.listed.contains_key(&Key(parent.to_vec()))), "{folder}");
        }
    }
}
