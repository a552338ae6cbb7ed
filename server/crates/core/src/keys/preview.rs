//! What an import of a kept file would do. Invariant: it asks the same rules as the import itself and changes nothing; it tells nobody
//! of keys that they may not write, and no value that is masked; an answer takes some seconds, however large the file is. What is wrong
//! is told with its line in the file that was brought.

use super::{
    edit::about,
    rules::may,
    unhurried,
    values::{masked_problem, missing},
};
use crate::{
    error::CoreError,
    keys::Keys,
    permit::{Permit, act},
};
use quorate_domain::{
    Action, KeyFileId,
    keys::{FilePlace, ImportChange, ImportPreview, ImportWhat, Key, PreviewQuery, ValueDiff},
    wide::Wide,
};
use quorate_keys::{
    bulk, diff,
    files::{Record, at_record},
};
use std::{collections::VecDeque, time::Duration};
use tokio::time::Instant;

/// How long etcd may take to say what is there under a batch of keys.
const ANSWER: Duration = Duration::from_secs(10);
/// The most problems, and keys, that an answer names.
const NAMED: usize = 100;
/// How long one answer looks, …
const SLICE: Duration = Duration::from_secs(3);
/// … and at how many bytes of keys and values; both end with a part of the file.
const BYTES: usize = 4 << 20;

impl Keys {
    /// What an import of a kept file would do now, as far as that can be seen in some seconds; the answer says where to go on.
    ///
    /// # Errors
    /// `NotFound` for a file of another cluster or one that is not kept any more; `Unreachable`.
    pub async fn preview_import(
        &self,
        permit: &Permit<act::WriteKeys>,
        id: &KeyFileId,
        query: &PreviewQuery,
    ) -> Result<ImportPreview, CoreError> {
        let cluster = permit.cluster()?;
        let kept = self.key_file_of(cluster, id).await?;
        let until = Instant::now() + SLICE;
        let mut place = query.from.unwrap_or_default();
        let mut preview = Preview::new(query.names, kept.file.keys);
        preview.told.parsed = kept.file.parsed;
        while place.part < kept.parts {
            let records = self.records(id, place.part).await?;
            let next = FilePlace {
                part: place.part + 1,
                skip: 0,
                before: Wide(place.before.0.saturating_add(records.len() as u64)),
            };
            let (mut fit, mut places) = (Vec::new(), VecDeque::new());
            for (record, skip) in records.into_iter().zip(0..).skip(place.skip as usize) {
                let here = FilePlace { skip, ..place };
                let mine = may(permit.actor(), Action::WriteKeys, cluster, record.key.as_bytes());
                let rights = (!mine).then(|| "you do not have permission to write this key".to_owned());
                match rights.or_else(|| bulk::unfit(&record)) {
                    Some(why) => preview.problem(here, &record, &why),
                    None => {
                        fit.push(record);
                        places.push_back(here);
                    }
                }
            }
            for batch in bulk::batches(fit) {
                let ask = async |client| bulk::found(&client, &batch, ANSWER).await;
                let there = self.ask_for_keys(cluster, ask).await?;
                for record in batch {
                    let what = bulk::decide(query.mode, &record, there.get(record.key.as_bytes()), None);
                    preview.note(places.pop_front().unwrap_or(next), record, what);
                }
                if preview.ended() {
                    return Ok(preview.told);
                }
            }
            place = next;
            if preview.bytes >= BYTES || until <= Instant::now() {
                break;
            }
        }
        preview.told.next = (place.part < kept.parts).then_some(place);
        Ok(preview.told)
    }

    /// How the value of the permit's key in a kept file differs from what is there now; where it is not there, it counts as empty.
    ///
    /// # Errors
    /// `NotFound` for a file or a key that is not kept for this cluster; `Forbidden` for a masked one; `Unreachable`.
    pub async fn import_diff(
        &self,
        permit: &Permit<act::ReadValues>,
        id: &KeyFileId,
        key: &Key,
    ) -> Result<ValueDiff, CoreError> {
        let (cluster, key) = about(permit, key)?;
        let kept = self.key_file_of(cluster, id).await?;
        if self.masked(permit, cluster, key, false).await? {
            return Err(masked_problem());
        }
        for part in 0..kept.parts {
            let records = self.records(id, part).await?;
            if let Some(record) = records.into_iter().find(|record| record.key == *key) {
                let there = self.pair_at(cluster, key, None).await?.0;
                let value = there.map(|pair| pair.value).unwrap_or_default();
                return unhurried(move || diff(&value, &record.value)).await;
            }
        }
        Err(missing(key, None))
    }
}

/// A preview that is being made.
struct Preview {
    told: ImportPreview,
    /// It ends where the next keys are named.
    names: bool,
    /// Of the records that were looked at.
    bytes: usize,
}

/// The number of a record in its file, from 1.
fn number_of(place: FilePlace) -> u64 {
    place.before.0.saturating_add(u64::from(place.skip) + 1)
}

/// The line where a record stands: what operations keep has one record a line.
fn line_of(place: FilePlace, record: &Record) -> u64 {
    record.line.map_or_else(|| number_of(place), |line| line.0)
}

impl Preview {
    fn new(names: bool, of: Wide) -> Self {
        Self { told: ImportPreview { of, ..ImportPreview::default() }, names, bytes: 0 }
    }

    fn looked(&mut self, record: &Record) {
        self.told.looked.0 += 1;
        self.bytes += record.key.0.len() + record.value.len();
    }

    fn problem(&mut self, place: FilePlace, record: &Record, why: &str) {
        self.looked(record);
        if self.told.problems.len() < NAMED {
            let line = line_of(place, record);
            self.told.problems.push((Wide(line), at_record(number_of(place), line, why)));
        }
    }

    fn note(&mut self, place: FilePlace, record: Record, what: ImportWhat) {
        if self.ended() {
            return;
        }
        if what != ImportWhat::Same && self.told.sample.len() == NAMED {
            if self.names {
                self.told.next = Some(place);
                return;
            }
            self.told.unnamed.get_or_insert(place);
        }
        self.looked(&record);
        let counted = match what {
            ImportWhat::Add => &mut self.told.adds,
            ImportWhat::Change => &mut self.told.changes,
            ImportWhat::Same => &mut self.told.same,
            ImportWhat::Skip => &mut self.told.skipped,
        };
        counted.0 += 1;
        if what != ImportWhat::Same && self.told.sample.len() < NAMED {
            let line = Wide(line_of(place, &record));
            self.told.sample.push(ImportChange { key: record.key, what, line });
        }
    }

    /// Whether the keys were named that were asked for.
    fn ended(&self) -> bool {
        self.told.next.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(line: Option<u64>) -> Record {
        Record { key: Key::raw("/a"), line: line.map(Wide), ..Record::default() }
    }

    /// The record of this number, in the second part of a file.
    fn place(number: u32) -> FilePlace {
        FilePlace { part: 1, skip: number - 3, before: Wide(2) }
    }

    #[test]
    fn a_problem_is_told_with_the_line_of_the_file_that_was_brought() {
        let mut preview = Preview::new(false, Wide(20));
        preview.problem(place(17), &record(Some(17)), "no");
        preview.problem(place(3), &record(Some(1)), "no");
        preview.problem(place(9), &record(None), "no");
        let told = [(Wide(17), "no".to_owned()), (Wide(1), "record 3: no".to_owned()), (Wide(9), "no".to_owned())];
        assert_eq!(preview.told.problems, told);
        assert_eq!((preview.told.looked, preview.told.of), (Wide(3), Wide(20)));
    }

    #[test]
    fn names_end_where_the_next_ones_begin_and_counts_go_on() {
        for names in [false, true] {
            let mut preview = Preview::new(names, Wide(152));
            preview.note(place(3), record(None), ImportWhat::Same);
            (4..=152).for_each(|number| preview.note(place(number), record(None), ImportWhat::Add));
            assert_eq!(
                (preview.told.sample.len(), preview.told.sample[0].line),
                (NAMED, Wide(4)),
                "the same is no difference"
            );
            let rest = Some(place(104));
            let (next, unnamed, adds) = if names { (rest, None, 100) } else { (None, rest, 149) };
            assert_eq!((preview.told.next, preview.told.unnamed, preview.told.adds), (next, unnamed, Wide(adds)));
            assert_eq!(preview.told.looked, Wide(adds + 1));
        }
    }
}
