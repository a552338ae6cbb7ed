//! Files of keys that are brought, or made of keys that are about to go. Invariant: what is kept was read to its end and is sealed; a
//! broken line refuses the whole file, by its number, and each record of a file that was brought knows its line. What files look like is
//! `quorate_keys::files`', what becomes of those that are kept `kept`'s, what an import of one would do `preview`'s.

use crate::{
    actor::Actor,
    audit::AuditDraft,
    error::CoreError,
    keys::Keys,
    permit::{Permit, act},
};
use futures::{Stream, StreamExt};
use quorate_domain::{
    ClusterId, KeyFileId, Problem, ProblemKind,
    keys::{FILE_KEYS_MAX, FILE_MAX, ImportOptions, Key, KeyFile, ParseReport},
    operation::thousands,
    wide::Wide,
    words::counted,
};
use quorate_keys::{
    bulk::{self, PartWriter},
    files::{ExportError, Record, read},
};
use quorate_store::UPLOADED;
use secrecy::SecretString;
use sha2::{Digest, Sha256};
use std::{
    collections::HashMap,
    io::{self, Read},
    time::Duration,
};
use tokio::{sync::mpsc, time::timeout};

/// How long the next bytes of a file may be on their way.
const CHUNK: Duration = Duration::from_secs(30);
/// How long etcd may take to say what is under a batch of keys.
const ANSWER: Duration = Duration::from_secs(10);
/// How long a file is kept, uploaded or of an operation.
pub(crate) const KEPT_MILLIS: i64 = 7 * 24 * 60 * 60 * 1000;
/// After this a file that was begun and never ended is dropped.
const BEGUN_MILLIS: i64 = 60 * 60 * 1000;
const AHEAD: usize = 4;
const NAME_MAX: usize = 120;

impl Keys {
    /// Parses an upload and stores its records for the permit's cluster.
    ///
    /// # Errors
    /// `Invalid` at `file` with the line that is broken; `Conflict` when all that is kept for the cluster would be too much;
    /// `NotFound`; the storage failed.
    pub async fn keep_key_file<B: AsRef<[u8]>, E: std::fmt::Display>(
        &self,
        permit: &Permit<act::WriteKeys>,
        name: &str,
        options: ImportOptions,
        body: impl Stream<Item = Result<B, E>> + Unpin,
    ) -> Result<KeyFile, CoreError> {
        let cluster = permit.cluster()?;
        let object = self.clusters.record_of(cluster).await?.name;
        let full_name = name.to_owned();
        let name = name.chars().filter(|c| !c.is_control()).take(NAME_MAX).collect();
        let file = self.new_key_file(permit.actor(), cluster, name, UPLOADED.into());
        self.begin_key_file(&file).await?;
        let (to_reader, from_body) = mpsc::channel(AHEAD);
        let (to_store, parts) = mpsc::channel(AHEAD);
        let reading = tokio::task::spawn_blocking(move || {
            parse_upload(Incoming::new(from_body), &full_name, options, FILE_KEYS_MAX, &to_store)
        });
        let (fed, kept, taken) = tokio::join!(feed(body, to_reader), self.keep_parts(&file.id, parts), reading);
        let taken = taken.map_err(|error| CoreError::caused("cannot read a key file", error));
        let whole = kept.and_then(|parts| fed.and(taken?.map_err(Into::into)).map(|taken| (parts, taken)));
        let (parts, taken) = match whole {
            Ok(whole) => whole,
            Err(error) => return self.forget_key_file(&file.id, error).await,
        };
        let row = AuditDraft::by(permit.actor(), "key.upload", &object);
        let row = row.detail(&format!("{}: {}", file.id, counted(taken.keys, "key")));
        self.end_key_file(file, parts, taken, row).await
    }

    /// A file that is about to be written.
    pub(super) fn new_key_file(&self, actor: &Actor, cluster: &ClusterId, name: String, why: String) -> KeyFile {
        let at = self.clock.now();
        KeyFile {
            id: KeyFileId::from_random(self.random()),
            cluster: cluster.clone(),
            name,
            bytes: Wide(0),
            keys: Wide(0),
            at,
            actor: actor.label(),
            why,
            until: at.plus_millis(BEGUN_MILLIS),
            parsed: None,
        }
    }

    /// Keeps in `file` what is under some keys that are about to go: the way back, for whoever may write all of them. `row` says in the audit
    /// trail what takes them away, and stands once all of it is kept. What is written to them from then on is not in it.
    ///
    /// # Errors
    /// `Conflict` when there is no room for it; the cluster does not answer; the storage failed. Then nothing is kept.
    pub(super) async fn keep_values(
        &self,
        file: KeyFile,
        keys: &[Vec<u8>],
        row: AuditDraft,
    ) -> Result<KeyFile, CoreError> {
        self.begin_key_file(&file).await?;
        let (to_store, parts) = mpsc::channel(AHEAD);
        let reading = self.read_values(&file.cluster, keys, to_store);
        let (taken, kept) = tokio::join!(reading, self.keep_parts(&file.id, parts));
        match kept.and_then(|parts| taken.map(|taken| (parts, taken))) {
            Ok((parts, taken)) => self.end_key_file(file, parts, taken, row).await,
            Err(error) => self.forget_key_file(&file.id, error).await,
        }
    }

    /// Sends on as parts of a file what is under some keys now.
    async fn read_values(
        &self,
        cluster: &ClusterId,
        keys: &[Vec<u8>],
        parts: mpsc::Sender<String>,
    ) -> Result<Taken, CoreError> {
        let broken = |error: ExportError| CoreError::caused("cannot write keys to a file", error);
        let mut writer = PartWriter::new().map_err(broken)?;
        for some in keys.chunks(bulk::BATCH_KEYS) {
            let wanted: Vec<Record> =
                some.iter().map(|key| Record { key: Key(key.clone()), ..Record::default() }).collect();
            let ask = async |client| bulk::found(&client, &wanted, ANSWER).await;
            let there = self.ask_for_keys(cluster, ask).await?;
            for pair in there.into_values() {
                let part = writer.record(&Record::from(pair)).map_err(broken)?;
                if let Some(part) = part
                    && parts.send(part).await.is_err()
                {
                    // Whoever keeps them failed, and says why.
                    return Ok(Taken::default());
                }
            }
            // There is no room for so much, which is said at the end.
            if writer.bytes() > self.config.key_files_bytes {
                break;
            }
        }
        if let Some(part) = writer.rest() {
            let _ = parts.send(part).await;
        }
        Ok(Taken { bytes: writer.bytes(), keys: writer.keys(), prefix: writer.prefix(), parsed: None })
    }

    /// Begins a file. Without an end it goes after an hour.
    async fn begin_key_file(&self, file: &KeyFile) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        // What cannot be kept need not be sent.
        self.make_room(&mut tx, &file.cluster, "", 0).await?;
        tx.begin_key_file(file).await?;
        Ok(tx.commit().await?)
    }

    /// From now on a file is there, and its row in the audit trail.
    async fn end_key_file(
        &self,
        mut file: KeyFile,
        parts: u32,
        taken: Taken,
        row: AuditDraft,
    ) -> Result<KeyFile, CoreError> {
        let Taken { bytes, keys, prefix, parsed } = taken;
        (file.bytes, file.keys, file.until) = (Wide(bytes), Wide(keys), file.at.plus_millis(KEPT_MILLIS));
        let mut tx = self.store.begin().await?;
        if let Err(full) = self.make_room(&mut tx, &file.cluster, "", bytes).await {
            tx.rollback().await?;
            return self.forget_key_file(&file.id, full).await;
        }
        tx.end_key_file(&file.id, parts, (bytes, keys), &prefix, file.until).await?;
        if let Some(report) = &parsed {
            tx.set_key_file_report(&file.id, report).await?;
        }
        row.write(&mut tx, self.clock.now()).await?;
        tx.commit().await?;
        Ok(KeyFile { parsed, ..file })
    }

    /// Nothing stays of a file that cannot be kept.
    pub(super) async fn forget_key_file(&self, id: &KeyFileId, why: CoreError) -> Result<KeyFile, CoreError> {
        let mut tx = self.store.begin().await?;
        tx.delete_key_file(id).await?;
        tx.commit().await?;
        Err(why)
    }

    async fn keep_parts(&self, id: &KeyFileId, mut parts: mpsc::Receiver<String>) -> Result<u32, CoreError> {
        let mut number = 0;
        while let Some(part) = parts.recv().await {
            let mut tx = self.store.begin().await?;
            tx.insert_key_file_part(id, number, &SecretString::from(part)).await?;
            tx.commit().await?;
            number += 1;
        }
        Ok(number)
    }
}

/// Hands a body on as it comes, and its end only when it is one.
async fn feed<B: AsRef<[u8]>, E: std::fmt::Display>(
    mut body: impl Stream<Item = Result<B, E>> + Unpin,
    to: mpsc::Sender<io::Result<Vec<u8>>>,
) -> Result<(), CoreError> {
    let mut bytes = 0u64;
    let problem = loop {
        match timeout(CHUNK, body.next()).await {
            Ok(None) => return Ok(()),
            Ok(Some(Ok(chunk))) => {
                bytes = bytes.saturating_add(chunk.as_ref().len() as u64);
                if bytes > FILE_MAX {
                    break Problem::field("file", format!("The file is larger than {} MiB", FILE_MAX >> 20));
                }
                // The reader is gone once it found what is wrong with the file.
                if to.send(Ok(chunk.as_ref().to_vec())).await.is_err() {
                    return Ok(());
                }
            }
            Ok(Some(Err(_))) | Err(_) => {
                break Problem::new(ProblemKind::Invalid, "The upload was interrupted; upload the file again");
            }
        }
    };
    let _ = to.send(Err(io::ErrorKind::UnexpectedEof.into())).await;
    Err(problem.into())
}

/// What was taken of a file.
#[derive(Default)]
struct Taken {
    bytes: u64,
    keys: u64,
    /// What all keys start with.
    prefix: Key,
    parsed: Option<ParseReport>,
}

/// Parses an upload with at most `key_limit` keys and sends its records on in parts. Errors never quote a key, because in
/// a misread file a key can be a secret.
fn parse_upload(
    input: impl Read,
    name: &str,
    options: ImportOptions,
    key_limit: usize,
    parts: &mpsc::Sender<String>,
) -> Result<Taken, Problem> {
    let at_file = |why: String| Problem::field("file", why);
    let mut writer = PartWriter::new().map_err(|error| at_file(error.to_string()))?;
    let mut first_lines: HashMap<[u8; 12], u32> = HashMap::new();
    let report = read(input, name, options, |record| {
        if first_lines.len() == key_limit {
            return Err(format!("a file can have at most {} keys. Split it.", thousands(key_limit as u64)));
        }
        let line = u32::try_from(record.line.unwrap_or_default().0).unwrap_or(u32::MAX);
        if let Some(first) = first_lines.insert(fingerprint(&record.key), line) {
            return Err(format!("duplicate of the key on line {first}. Remove one of them."));
        }
        match writer.record(&record).map_err(|error| error.to_string())? {
            // The receiver closes only after a storage error, which the caller reports instead.
            Some(part) => parts.blocking_send(part).map_err(|error| error.to_string()),
            None => Ok(()),
        }
    });
    let parsed = Some(report.map_err(|error| at_file(error.to_string()))?);
    if let Some(part) = writer.rest() {
        let _ = parts.blocking_send(part);
    }
    if writer.keys() == 0 {
        return Err(at_file("The file contains no keys".into()));
    }
    Ok(Taken { bytes: writer.bytes(), keys: writer.keys(), prefix: writer.prefix(), parsed })
}

/// Identifies a key in little memory. At 96 bits, a collision within one file is negligible.
fn fingerprint(key: &Key) -> [u8; 12] {
    let mut short = [0; 12];
    short.copy_from_slice(&Sha256::digest(key.as_bytes())[..12]);
    short
}

/// A body as a blocking reader sees it.
struct Incoming {
    chunks: mpsc::Receiver<io::Result<Vec<u8>>>,
    rest: io::Cursor<Vec<u8>>,
}

impl Incoming {
    fn new(chunks: mpsc::Receiver<io::Result<Vec<u8>>>) -> Self {
        Self { chunks, rest: io::Cursor::default() }
    }
}

impl Read for Incoming {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.rest.read(into)?;
            if read > 0 || into.is_empty() {
                return Ok(read);
            }
            match self.chunks.blocking_recv() {
                Some(chunk) => self.rest = io::Cursor::new(chunk?),
                None => return Ok(0),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many keys are taken of a file where there is room for two.
    fn taken(file: &str) -> Result<u64, Problem> {
        let (to_store, _parts) = mpsc::channel(1);
        parse_upload(file.as_bytes(), "", ImportOptions::default(), 2, &to_store).map(|taken| taken.keys)
    }

    #[test]
    fn a_file_with_too_many_keys_is_refused_where_the_first_of_them_begins() {
        let record = |key: &str| format!("{{\"key\":\"{key}\",\"value\":\"x\"}}");
        assert_eq!(taken(&["a", "b"].map(record).join("\n")), Ok(2));
        let refused = |file: String| taken(&file).expect_err("too many").message_for("file").map(str::to_owned);
        let why = "a file can have at most 2 keys. Split it.";
        assert_eq!(refused(["a", "b", "c"].map(record).join("\n")), Some(format!("Line 3: {why}")));
        let document = format!("[{}]", ["a", "b", "c"].map(record).join(","));
        assert_eq!(refused(document), Some(format!("Line 1: record 3: {why}")));
    }
}
