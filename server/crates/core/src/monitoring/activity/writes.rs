//! Counts the writes to keys and prefixes in bounded memory.

use super::sampler::keep_top;
use quorate_domain::keys::Key;
use quorate_domain::monitoring::activity::KeyActivity;
use std::collections::HashMap;

const CAPACITY: usize = 8192;
const MAX_KEY_BYTES: usize = 256;
const PREFIX_LEVELS: usize = 4;
const ROWS: usize = 8;

#[derive(Default)]
pub(super) struct Writes {
    keys: Tally,
    prefixes: Tally,
}

/// The number of writes and their bytes.
#[derive(Default)]
struct Tally(HashMap<Vec<u8>, (f64, f64)>);

impl Writes {
    pub fn add(&mut self, key: &[u8], value_bytes: usize) {
        let bytes = (key.len() + value_bytes) as f64;
        let key = &key[..key.len().min(MAX_KEY_BYTES)];
        self.keys.add(key, bytes);

        let separators: &[u8] = if key.iter().skip(1).any(|byte| *byte == b'/') { b"/" } else { b":._-" };
        for end in (1..key.len()).filter(|at| separators.contains(&key[*at])).take(PREFIX_LEVELS) {
            self.prefixes.add(&key[..=end], bytes);
        }
    }

    /// The busiest prefixes, and the busiest keys.
    pub fn finish(self, seconds: f64) -> (Vec<KeyActivity>, Vec<KeyActivity>) {
        let candidates = self.prefixes.rows(ROWS * PREFIX_LEVELS, seconds);
        let is_repeated_below = |parent: &KeyActivity| {
            let mut children =
                candidates.iter().filter(|row| row.key != parent.key && parent.key.is_prefix_of(&row.key.0));
            children.any(|child| child.writes_per_second >= parent.writes_per_second)
        };
        let mut prefixes = candidates.iter().filter(|row| !is_repeated_below(row)).cloned().collect();
        keep_top(&mut prefixes, ROWS, &[|row: &KeyActivity| row.bytes_per_second, |row| row.writes_per_second]);
        (prefixes, self.keys.rows(ROWS, seconds))
    }
}

impl Tally {
    fn add(&mut self, key: &[u8], bytes: f64) {
        if let Some(entry) = self.0.get_mut(key) {
            *entry = (entry.0 + 1.0, entry.1 + bytes);
            return;
        }
        if self.0.len() >= CAPACITY {
            let mut entries: Vec<_> = self.0.drain().collect();
            keep_top(&mut entries, CAPACITY / 8, &[|(_, (_, bytes))| *bytes, |(_, (writes, _))| *writes]);
            self.0.extend(entries);
        }
        self.0.insert(key.to_vec(), (1.0, bytes));
    }

    fn rows(self, count: usize, seconds: f64) -> Vec<KeyActivity> {
        let row = |(key, (writes, bytes))| KeyActivity {
            key: Key(key),
            writes_per_second: writes / seconds,
            bytes_per_second: bytes / seconds,
        };
        let mut rows: Vec<KeyActivity> = self.0.into_iter().map(row).collect();
        rows.sort_by(|a, b| a.key.cmp(&b.key));
        keep_top(&mut rows, count, &[|row| row.bytes_per_second, |row| row.writes_per_second]);
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hot_key_and_large_key_survive_a_flood_of_distinct_keys() {
        let mut writes = Writes::default();
        writes.add(b"large", 1 << 20);
        for number in 0..50_000 {
            writes.add(format!("/app/flood/{number}/x").as_bytes(), 100);
            if number % 100 == 0 {
                writes.add(b"hot", 0);
            }
            assert!(writes.keys.0.len().max(writes.prefixes.0.len()) <= CAPACITY);
        }

        let (prefixes, keys) = writes.finish(10.0);
        let rate = |row: &KeyActivity| format!("{} {}", row.key, row.writes_per_second);
        assert_eq!([&prefixes[0], &keys[0], &keys[1]].map(rate), ["/app/flood/ 5000", "large 0.1", "hot 50"]);
    }
}
