//! Reads and writes key exports with at most one part in memory. A new file is invisible until it is finished.

use crate::error::CallError;
use crate::planner::KeyFileStore;
use quorate_domain::KeyFileId;
use quorate_domain::keys::Key;
use quorate_keys::bulk::{self, NdjsonPartWriter};
use quorate_keys::files::KeyRecord;
use secrecy::{ExposeSecret, SecretString};
use std::collections::VecDeque;
use std::sync::Arc;

pub(super) struct KeyFileReader {
    store: Arc<dyn KeyFileStore>,
    id: KeyFileId,
    parts: u32,
    next_part: u32,
    key_count: u64,
    records: VecDeque<KeyRecord>,
    batches: VecDeque<Vec<KeyRecord>>,
}

impl KeyFileReader {
    pub(super) async fn open(store: &Arc<dyn KeyFileStore>, id: &KeyFileId) -> Result<Option<Self>, CallError> {
        let Some(stored) = store.key_file(id).await? else { return Ok(None) };
        Ok(Some(Self {
            store: store.clone(),
            id: id.clone(),
            parts: stored.parts,
            next_part: 0,
            key_count: stored.file.keys.0,
            records: VecDeque::new(),
            batches: VecDeque::new(),
        }))
    }

    pub(super) fn key_count(&self) -> u64 {
        self.key_count
    }

    /// The next records, as many as fit into one transaction.
    pub(super) async fn next_batch(&mut self) -> Result<Option<Vec<KeyRecord>>, CallError> {
        while self.batches.is_empty() {
            match self.read_part().await? {
                Some(records) => self.batches = bulk::batches(records).into(),
                None => return Ok(None),
            }
        }
        Ok(self.batches.pop_front())
    }

    pub(super) async fn next_if_key(&mut self, key: &Key) -> Result<Option<KeyRecord>, CallError> {
        while self.records.is_empty() {
            match self.read_part().await? {
                Some(records) => self.records = records.into(),
                None => return Ok(None),
            }
        }
        Ok(self.records.pop_front_if(|record| record.key == *key))
    }

    /// Returns the record of `key` in a sorted file, and discards the records before it.
    pub(super) async fn seek(&mut self, key: &Key) -> Result<Option<KeyRecord>, CallError> {
        loop {
            let found = self.next_if_key(key).await?;
            if found.is_some() || self.records.pop_front_if(|record| record.key < *key).is_none() {
                return Ok(found);
            }
        }
    }

    async fn read_part(&mut self) -> Result<Option<Vec<KeyRecord>>, CallError> {
        if self.next_part >= self.parts {
            return Ok(None);
        }
        let part = self.store.key_file_part(&self.id, self.next_part).await?;
        self.next_part += 1;
        bulk::parse_part(part.expose_secret())
            .map(Some)
            .map_err(|error| CallError::context(format!("cannot read {}", self.id), error))
    }
}

pub(super) struct KeyFileWriter {
    store: Arc<dyn KeyFileStore>,
    id: KeyFileId,
    writer: NdjsonPartWriter,
    parts: u32,
}

impl KeyFileWriter {
    pub(super) fn new(store: &Arc<dyn KeyFileStore>, id: KeyFileId) -> Result<Self, CallError> {
        let writer = NdjsonPartWriter::new().map_err(|error| error.to_string())?;
        Ok(Self { store: store.clone(), id, writer, parts: 0 })
    }

    pub(super) async fn append(&mut self, record: KeyRecord) -> Result<(), CallError> {
        match self.writer.write_record(&record).map_err(|error| error.to_string())? {
            Some(part) => self.store_part(part).await,
            None => Ok(()),
        }
    }

    /// Completes the file and returns its ID and key count.
    pub(super) async fn finish(mut self) -> Result<(KeyFileId, u64), CallError> {
        if let Some(part) = self.writer.take_last_part() {
            self.store_part(part).await?;
        }
        let (bytes, keys) = (self.writer.bytes(), self.writer.keys());
        self.store.finish_key_file(&self.id, self.parts, (bytes, keys), &self.writer.prefix()).await?;
        Ok((self.id, keys))
    }

    async fn store_part(&mut self, part: String) -> Result<(), CallError> {
        self.store.add_key_file_part(&self.id, self.parts, SecretString::from(part)).await?;
        self.parts += 1;
        Ok(())
    }
}
