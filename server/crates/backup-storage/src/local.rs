//! Backup storage in a local directory. The directory has mode 0700 and its files 0600, because a snapshot contains all
//! of its cluster's secrets. A file is synced and then renamed into place, and the directory is synced afterwards.
//!
//! `object_store`'s local store is not used, because it neither syncs nor sets modes.

use crate::error::{VaultError, wrapped_vault_error};
use crate::names::{PART_SUFFIX, PROBE_PREFIX};
use crate::sink::Sink;
use crate::vault::ByteStream;
use bytes::Bytes;
use futures::{StreamExt, TryFutureExt, stream};
use quorate_disk::ensure_free_space;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread;
use tokio::task::spawn_blocking;

/// The number of written bytes after which a background flush starts, so that the final sync is short.
const FLUSH_THRESHOLD_BYTES: u64 = 32 * 1024 * 1024;
/// The size of each read. Two chunks are read ahead.
const READ_CHUNK_BYTES: u64 = 512 * 1024;
/// How often a growing file checks the free space again. A smaller file, such as a manifest, may use the headroom.
const SPACE_CHECK_BYTES: u64 = 4 * 1024 * 1024;

/// The directory of local backup storage. All methods block.
#[derive(Clone, Debug)]
pub(crate) struct LocalDir(pub(crate) Arc<Path>);

impl LocalDir {
    fn path_of(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// Creates the directory if needed, and checks that other users cannot access it.
    pub(crate) fn prepare(&self) -> Result<(), VaultError> {
        let missing = self.0.ancestors().take_while(|dir| !dir.exists()).count();
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.0)
            .map_err(|error| VaultError::from_io(&self.0, "create the directory", &error))?;

        for parent in self.0.ancestors().skip(1).take(missing).filter(|parent| parent.exists()) {
            Self(parent.into()).sync()?;
        }
        self.check_private_permissions()
    }

    fn check_private_permissions(&self) -> Result<(), VaultError> {
        let meta =
            fs::metadata(&self.0).map_err(|error| VaultError::from_io(&self.0, "access the directory", &error))?;
        let path = self.0.display();
        if !meta.is_dir() {
            return Err(VaultError::Setting {
                field: "directory",
                message: format!("{path} is not a directory; enter another path"),
            });
        }
        if meta.mode() & 0o077 != 0 {
            let message = format!(
                "{path} is accessible to other users, and snapshots contain all of a cluster's secrets; run \
                 `chmod 700 {path}` or enter a directory that does not exist yet"
            );
            return Err(VaultError::Setting { field: "directory", message });
        }
        Ok(())
    }

    fn ensure_free_space(&self, bytes: u64) -> Result<(), VaultError> {
        ensure_free_space(&self.0, bytes).map_err(|error| VaultError::from_io(&self.0, "write", &error))
    }

    pub(crate) fn create(&self, name: &str, expected: Option<u64>) -> Result<Box<dyn Sink>, VaultError> {
        self.check_private_permissions()?;
        self.ensure_free_space(expected.unwrap_or(0))?;
        let sink = Box::new(PartialFile::new(self, name)?);
        // Check after creating the `.part` file: until then, an earlier writer could still commit a file with this
        // name.
        if sink.path.exists() { Err(VaultError::AlreadyExists { name: name.to_owned() }) } else { Ok(sink) }
    }

    pub(crate) fn create_sink_at(path: &Path) -> Result<Box<dyn Sink>, VaultError> {
        let (Some(dir), Some(name)) = (path.parent(), path.file_name()) else {
            return Err(VaultError::Local { path: path.display().to_string(), message: "not a file path".into() });
        };
        Ok(Box::new(PartialFile::new_replacing_stale(&Self(dir.into()), &name.to_string_lossy())?))
    }

    /// Atomically writes a small file, replacing any existing one. Each call has its own `.part` file, because a
    /// verification and a content check can rewrite the same manifest at the same time.
    pub(crate) fn replace(&self, name: &str, bytes: &[u8]) -> Result<(), VaultError> {
        let mut sink = PartialFile::new(self, &format!("{name}.{:016x}", rand::random::<u64>()))?;
        sink.path = self.path_of(name);
        sink.write_all(bytes).map_err(|error| wrapped_vault_error(&error).unwrap_or_else(|| sink.error(&error)))?;
        Box::new(sink).commit().map(drop)
    }

    pub(crate) fn size(&self, name: &str) -> Result<u64, VaultError> {
        fs::metadata(self.path_of(name)).map(|meta| meta.len()).map_err(|error| self.read_error(name, &error))
    }

    fn read_error(&self, name: &str, error: &io::Error) -> VaultError {
        match error.kind() {
            // If the directory itself is missing, its disk is probably not mounted.
            ErrorKind::NotFound if self.0.is_dir() => VaultError::NotFound { name: name.to_owned() },
            ErrorKind::NotFound => VaultError::from_io(&self.0, "read", error),
            _ => VaultError::from_io(&self.path_of(name), "read", error),
        }
    }

    pub(crate) fn open(&self, name: &str) -> Result<(Arc<File>, u64), VaultError> {
        let file = File::open(self.path_of(name)).map_err(|error| self.read_error(name, &error))?;
        let bytes = file.metadata().map_err(|error| self.read_error(name, &error))?.len();
        Ok((Arc::new(file), bytes))
    }

    pub(crate) fn read_all(&self, name: &str) -> Result<Vec<u8>, VaultError> {
        fs::read(self.path_of(name)).map_err(|error| self.read_error(name, &error))
    }

    /// Visits the names and sizes of all files, including incomplete ones.
    pub(crate) fn list(&self, mut visit: impl FnMut(String, u64)) -> Result<(), VaultError> {
        let to_error = |error: io::Error| VaultError::from_io(&self.0, "list the directory", &error);
        for entry in fs::read_dir(&self.0).map_err(to_error)? {
            let entry = entry.map_err(to_error)?;
            // Skip files that were deleted during the listing.
            let Ok(meta) = entry.metadata() else { continue };
            if let (true, Ok(name)) = (meta.is_file(), entry.file_name().into_string()) {
                visit(name, meta.len());
            }
        }
        Ok(())
    }

    /// An immutable file also refuses to be opened for writing, which changes nothing.
    pub(crate) fn undeletable_files(&self) -> Result<Vec<String>, VaultError> {
        const EPERM: i32 = 1;
        let is_locked = |error: io::Error| error.raw_os_error() == Some(EPERM);
        let is_undeletable = |path: &Path| {
            path.is_dir() || (path.is_file() && OpenOptions::new().write(true).open(path).is_err_and(is_locked))
        };

        let entries =
            fs::read_dir(&self.0).map_err(|error| VaultError::from_io(&self.0, "list the directory", &error))?;
        let found = entries.flatten().filter(|entry| is_undeletable(&entry.path()));
        Ok(found.filter_map(|entry| entry.file_name().into_string().ok()).collect())
    }

    pub(crate) fn delete(&self, name: &str) -> Result<(), VaultError> {
        remove_if_exists(&self.path_of(name))?;
        self.sync()
    }

    fn sync(&self) -> Result<(), VaultError> {
        let synced = File::open(&self.0).and_then(|dir| dir.sync_all());
        synced.map_err(|error| VaultError::from_io(&self.0, "sync the directory", &error))
    }

    /// Removes the incomplete files that a crashed console left, and returns their names.
    pub(crate) fn clean_up(&self) -> Result<Vec<String>, VaultError> {
        let mut leftovers: Vec<String> = Vec::new();
        self.list(|name, _| {
            if name.ends_with(PART_SUFFIX) || name.starts_with(PROBE_PREFIX) {
                leftovers.push(name);
            }
        })?;
        leftovers.iter().try_for_each(|name| remove_if_exists(&self.path_of(name)))?;
        Ok(leftovers)
    }
}

pub(crate) fn remove_if_exists(path: &Path) -> Result<(), VaultError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(VaultError::from_io(path, "delete", &error)),
        _ => Ok(()),
    }
}

/// A chunk buffer that returns to its pool on drop. Newly allocated memory causes a page fault for every 4 KiB, which
/// costs more than reading and sending the data.
struct PooledBuffer {
    bytes: Vec<u8>,
    pool: mpsc::Sender<Vec<u8>>,
}

impl AsRef<[u8]> for PooledBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for PooledBuffer {
    fn drop(&mut self) {
        // Fails only if the reader has finished.
        let _ = self.pool.send(std::mem::take(&mut self.bytes));
    }
}

/// Streams `range` of a file, reading two chunks ahead. No thread is held while the consumer is idle.
pub(crate) fn chunks(file: Arc<File>, name: &str, range: Range<u64>) -> ByteStream {
    let name = name.to_owned();
    let starts = stream::iter((range.start..range.end).step_by(READ_CHUNK_BYTES as usize));
    let (pool, recycled_buffers) = mpsc::channel();
    let chunks = starts.map(move |start| {
        let (file, name, end) = (Arc::clone(&file), name.clone(), range.end.min(start + READ_CHUNK_BYTES));
        let mut chunk = PooledBuffer { bytes: recycled_buffers.try_recv().unwrap_or_default(), pool: pool.clone() };
        spawn_blocking(move || {
            chunk.bytes.resize(usize::try_from(end - start).unwrap_or_default(), 0);
            file.read_exact_at(&mut chunk.bytes, start).map(|()| Bytes::from_owner(chunk)).map_err(|error| match error
                .kind()
            {
                ErrorKind::UnexpectedEof => {
                    VaultError::Corrupt { name, reason: "the file was truncated while it was being read".into() }
                }
                _ => VaultError::from_io(Path::new(&name), "read", &error),
            })
        })
        .unwrap_or_else(|_| Err(VaultError::Source { message: "the console is shutting down".into() }))
    });
    chunks.buffered(2).boxed()
}

/// A `.part` file, which is renamed on commit and otherwise removed on drop.
struct PartialFile {
    file: File,
    part_path: PathBuf,
    path: PathBuf,
    bytes: u64,
    /// The offset at which the last flush was started.
    flushed_bytes: u64,
    flush_thread: Option<thread::JoinHandle<io::Result<()>>>,
    committed: bool,
}

impl PartialFile {
    fn new(dir: &LocalDir, name: &str) -> Result<Self, VaultError> {
        let (path, part_path) = (dir.path_of(name), dir.path_of(&format!("{name}{PART_SUFFIX}")));
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&part_path);
        let file = file.map_err(|error| match error.kind() {
            ErrorKind::AlreadyExists => VaultError::AlreadyExists { name: name.to_owned() },
            _ => VaultError::from_io(&part_path, "write", &error),
        })?;
        Ok(Self { file, part_path, path, bytes: 0, flushed_bytes: 0, flush_thread: None, committed: false })
    }

    /// Like `new`, but first removes a `.part` file left by a crash. Use it only for files with a single writer.
    fn new_replacing_stale(dir: &LocalDir, name: &str) -> Result<Self, VaultError> {
        remove_if_exists(&dir.path_of(&format!("{name}{PART_SUFFIX}")))?;
        Self::new(dir, name)
    }

    fn error(&self, error: &io::Error) -> VaultError {
        VaultError::from_io(&self.part_path, "write", error)
    }

    /// Starts a background flush, unless one is running.
    fn flush_in_background(&mut self) -> io::Result<()> {
        if self.bytes - self.flushed_bytes < FLUSH_THRESHOLD_BYTES
            || self.flush_thread.as_ref().is_some_and(|flush_thread| !flush_thread.is_finished())
        {
            return Ok(());
        }
        self.wait_for_flush()?;
        let file = self.file.try_clone()?;
        self.flush_thread = Some(thread::Builder::new().name("vault-flush".into()).spawn(move || file.sync_data())?);
        self.flushed_bytes = self.bytes;
        Ok(())
    }

    /// Waits for the background flush. Its result must not be discarded, because the kernel reports a write-back error
    /// only once.
    fn wait_for_flush(&mut self) -> io::Result<()> {
        let Some(flush_thread) = self.flush_thread.take() else { return Ok(()) };
        flush_thread.join().unwrap_or_else(|_| Err(io::Error::other("the flush thread failed")))
    }

    fn sync_and_rename(&mut self) -> io::Result<()> {
        self.wait_for_flush()?;
        self.file.sync_all()?;
        fs::rename(&self.part_path, &self.path)?;
        self.committed = true;
        Ok(())
    }
}

impl Write for PartialFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = bytes.len() as u64;
        if self.bytes % SPACE_CHECK_BYTES + length >= SPACE_CHECK_BYTES {
            let dir = LocalDir(self.part_path.parent().unwrap_or(Path::new("/")).into());
            dir.ensure_free_space(length).map_err(io::Error::other)?;
        }

        let written = self.file.write(bytes).and_then(|written| {
            self.bytes += written as u64;
            self.flush_in_background().map(|()| written)
        });
        written.map_err(|error| match error.kind() {
            ErrorKind::Interrupted => error,
            _ if wrapped_vault_error(&error).is_some() => error,
            _ => io::Error::other(self.error(&error)),
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Sink for PartialFile {
    fn commit(mut self: Box<Self>) -> Result<u64, VaultError> {
        self.sync_and_rename().map_err(|error| self.error(&error))?;
        let dir = self.path.parent().unwrap_or(Path::new("/"));
        // A file that might not survive a power failure does not count as stored.
        LocalDir(dir.into()).sync().inspect_err(|_| drop(remove_if_exists(&self.path)))?;
        Ok(self.bytes)
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        let _ = self.wait_for_flush();
        if !self.committed
            && let Err(error) = remove_if_exists(&self.part_path)
        {
            tracing::warn!(%error, "cannot remove an incomplete file from backup storage");
        }
    }
}
