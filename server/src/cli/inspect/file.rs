//! Finds the database in a file, a data directory, an archive or a pipe.

use super::database::{self, CHUNK_BYTES, Inspected, TemporaryCopy, invalid, modified_at};
use crate::cli::failure::Failure;
use futures::{StreamExt, TryStreamExt};
use quorate_backup_storage::{Unpacked, UnpackedDatabase, unpack};
use quorate_bolt::{HEAD_BYTES, min_file_size};
use quorate_domain::Problem;
use std::fs::{File, TryLockError};
use std::io::{self, Cursor, ErrorKind, IsTerminal, Read};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use tokio_util::io::ReaderStream;

/// The database below a data directory or one of its subdirectories, and below k3s's or RKE2's `server/db`. `state.db`
/// is k3s's SQLite file, which gets its own error.
const DATABASE_PATHS: [&str; 5] = ["member/snap/db", "snap/db", "db", "etcd/member/snap/db", "state.db"];

const RUNNING_ADVICE: &str =
    "Inspect the running member with --endpoints instead of a file, or take a snapshot with `etcdctl snapshot save`";

pub(super) async fn inspect(path: &Path, verify: bool) -> Result<Inspected, Failure> {
    let (name, file) = if path == Path::new("-") {
        ("standard input".to_owned(), io::stdin().as_fd().try_clone_to_owned().map(File::from))
    } else {
        match find_database(path) {
            Ok(found) => (found.display().to_string(), File::open(&found)),
            Err(error) => (path.display().to_string(), Err(error)),
        }
    };
    let inspected = match file {
        Ok(file) => read(&file, name.clone(), verify).await,
        Err(error) => Err(error),
    };
    inspected.map_err(|error| Failure::error(format!("Cannot inspect {name}: {error}")))
}

fn find_database(path: &Path) -> io::Result<PathBuf> {
    if !path.is_dir() {
        return Ok(path.to_owned());
    }
    for candidate in DATABASE_PATHS.map(|below| path.join(below)) {
        match candidate.metadata() {
            Ok(metadata) if metadata.is_file() => return Ok(candidate),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => return Err(error),
            _ => {}
        }
    }
    Err(invalid("the directory has no member/snap/db. Name a snapshot file or an etcd data directory"))
}

async fn read(file: &File, name: String, verify: bool) -> io::Result<Inspected> {
    if file.is_terminal() {
        return Err(invalid("the input is a terminal. Name a file, or use a pipe"));
    }
    let before = file.metadata()?;
    let at = before.is_file().then(|| modified_at(&before));
    let mut head = Vec::new();
    file.take(HEAD_BYTES as u64).read_to_end(&mut head)?;
    if !before.is_file() || min_file_size(&head).is_none() {
        return database::inspect(&copy(head, file.try_clone()?).await?, name, at, true);
    }

    // A running etcd reuses pages, so a pass over its file can give a wrong result without an error.
    match file.try_lock_shared() {
        // Holding the lock would block the start of etcd.
        Ok(()) => file.unlock()?,
        Err(TryLockError::WouldBlock) => {
            return Err(io::Error::other(format!("a running etcd has locked the database. {RUNNING_ADVICE}")));
        }
        // Some file systems have no locks. The modification time still shows a writer.
        Err(TryLockError::Error(_)) => {}
    }
    let inspected = database::inspect(file, name, at, verify);
    let after = file.metadata()?;
    if (after.len(), after.modified()?) != (before.len(), before.modified()?) {
        return Err(io::Error::other(format!("the file changed while it was read. {RUNNING_ADVICE}")));
    }
    inspected
}

/// Copies the database out of an archive or a pipe. `head` has already been read from `rest`.
async fn copy(head: Vec<u8>, rest: File) -> io::Result<File> {
    let (plain_size, reason) = (min_file_size(&head), why_no_database(&head));
    let content = tokio::io::AsyncReadExt::chain(Cursor::new(head), tokio::fs::File::from_std(rest));
    let content = ReaderStream::with_capacity(content, CHUNK_BYTES).boxed();
    let UnpackedDatabase { mut chunks, size } = unpack(content, None).await.map_err(archive_error)?;

    let mut copy = TemporaryCopy::new("Reading", size.or(plain_size).ok_or_else(|| invalid(reason))?)?;
    while let Some(chunk) = chunks.try_next().await.map_err(archive_error)? {
        match chunk {
            Unpacked::Begin { size } => {
                drop(copy);
                copy = TemporaryCopy::new("Reading", size)?;
            }
            Unpacked::Data(bytes) => copy.append(&bytes)?,
        }
    }
    Ok(copy.finish())
}

/// Explains a file that is neither a database nor an archive.
fn why_no_database(head: &[u8]) -> &'static str {
    if head.is_empty() {
        "the file is empty"
    } else if head.starts_with(b"age-encryption.org/") || head.starts_with(b"-----BEGIN AGE ENCRYPTED FILE-----") {
        "the file is encrypted with age. Run `age --decrypt -i IDENTITY FILE | quorate inspect -`"
    } else if head.starts_with(b"SQLite format 3\0") {
        "the file is a SQLite database, not an etcd database. k3s uses SQLite unless it was started with --cluster-init"
    } else {
        "the file is not an etcd database, or its first pages are damaged. Use the file from `etcdctl snapshot save`, or \
         member/snap/db of a stopped member"
    }
}

/// Rewrites an error of `unpack`, whose advice is about uploads.
fn archive_error(error: io::Error) -> io::Error {
    if let Some(problem) = error.get_ref().and_then(|inner| inner.downcast_ref::<Problem>()) {
        let databases = Vec::from_iter(problem.readings.iter().map(|reading| reading.label.as_str())).join("\n");
        return invalid(format!("the archive has several databases. Extract the one to inspect:\n{databases}"));
    }
    invalid(match error.kind() {
        ErrorKind::UnexpectedEof | ErrorKind::InvalidInput => format!("the archive is truncated or damaged: {error}"),
        _ => error.to_string().replace("; upload it again", "; copy it again").replace("; upload ", "; use "),
    })
}
