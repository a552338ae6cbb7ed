//! Files on a host. Invariants: content travels as root's input, or as the login's input into a fresh 0700 directory that is removed
//! again; root puts it in place whole, with one rename after a sync, so a reader sees the old file or the new one. Only what is sent into a
//! directory that the caller made for it (`send_file`) is whoever made that directory's to take away. What the files hold is decided in
//! `domain::etcd_conf` and the operations.

use crate::{command::Command, error::RemoteError, host::Host};
use rand::RngCore;
use std::{path::Path, time::Duration};
use tokio::fs::File;

/// Where what is pushed lies until root puts it in its place. On disk, not in memory as /tmp often is.
pub const STAGING_DIR: &str = "/var/tmp";
const FILE_DEADLINE: Duration = Duration::from_secs(60);

/// A file to be put on a host. Its directory must exist. No `Debug`: the content may be a secret.
#[derive(Clone, Copy)]
pub struct PutFile<'a> {
    /// Absolute path.
    pub path: &'a str,
    /// Owner, by name.
    pub owner: &'a str,
    /// Group, by name.
    pub group: &'a str,
    /// Permission bits.
    pub mode: u32,
    /// What it holds.
    pub content: &'a [u8],
}

/// Where a pushed file goes. Its directory must exist.
#[derive(Clone, Copy, Debug)]
pub struct FileDestination<'a> {
    /// Absolute path.
    pub path: &'a str,
    /// Owner, by name.
    pub owner: &'a str,
    /// Group, by name.
    pub group: &'a str,
    /// Permission bits.
    pub mode: u32,
}

/// Content of a file of a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileContent {
    /// Its bytes, up to the cap.
    pub bytes: Vec<u8>,
    /// It is longer than the cap.
    pub truncated: bool,
}

/// $1 source, $2 owner, $3 group, $4 mode, $5 path, $6 bytes: an input that was cut off is not the file.
const INSTALL_SCRIPT: &str = r#"set -eu
umask 077
trap 'rm -f -- "$5.quorate-new"' EXIT
trap 'exit 143' HUP INT TERM
install -o "$2" -g "$3" -m "$4" -T -- "$1" "$5.quorate-new"
[ "$(stat -c %s -- "$5.quorate-new")" = "$6" ] || { echo "the transfer was truncated" >&2; exit 1; }
sync -- "$5.quorate-new"
mv -T -- "$5.quorate-new" "$5"
if command -v restorecon >/dev/null 2>&1; then restorecon -- "$5"; fi
"#;

/// $1 a path that must not exist. SFTP is not used, because a login banner corrupts its stream.
const UPLOAD_SCRIPT: &str = r#"umask 077; set -C; exec cat >"$1""#;
/// $1 a file in a directory that must not exist
const STAGE_SCRIPT: &str = r#"umask 077; mkdir -- "${1%/*}" && exec cat >"$1""#;

/// $1 path, $2 bytes
const READ_SCRIPT: &str = r#"[ -e "$1" ] || [ -L "$1" ] || exit 44
exec head -c "$2" -- "$1"
"#;
const NOT_FOUND_STATUS: i32 = 44;

/// A directory of the login with one file `data` in it.
pub(crate) struct StagingDir {
    directory: String,
}

impl StagingDir {
    /// A name that nothing has yet.
    fn new() -> Self {
        let mut random = [0u8; 8];
        rand::rng().fill_bytes(&mut random);
        Self { directory: format!("{STAGING_DIR}/quorate-{}", hex::encode(random)) }
    }

    pub fn file(&self) -> String {
        format!("{}/data", self.directory)
    }
}

impl Host {
    /// Puts a file in place, replacing what is there in one step.
    ///
    /// # Errors
    /// As `run`; `DiskFull` or `CommandFailed` (no such directory, no such owner). After an error the old
    /// file is as it was. Cancelling leaves at most a directory in /var/tmp behind.
    pub async fn put_file(&self, file: &PutFile<'_>) -> Result<(), RemoteError> {
        let to = FileDestination { path: file.path, owner: file.owner, group: file.group, mode: file.mode };
        let install = install("/dev/stdin", &to, file.content.len() as u64).stdin(file.content).deadline(FILE_DEADLINE);
        let output = self.with_timeout(FILE_DEADLINE, file.path, self.run(install)).await?;
        self.expect_success(output, "install", to.path).map(|_| ())
    }

    /// Puts a file of the console's machine in place, as `put_file` does; `on_progress` hears the bytes sent so far.
    ///
    /// # Errors
    /// As `put_file`; `Local` if `local` cannot be read.
    pub async fn push_file(
        &self,
        local: &Path,
        to: &FileDestination<'_>,
        deadline: Duration,
        on_progress: &mut (dyn FnMut(u64) + Send),
    ) -> Result<(), RemoteError> {
        let (from, staged) = (open(local).await?, StagingDir::new().file());
        let work = async {
            let stage = Command::script(STAGE_SCRIPT, &[&staged]).deadline(deadline);
            let (output, bytes) = self.run_with_stream(&stage, from, on_progress).await?;
            self.expect_success(output, "cat", &staged)?;
            let installed = self.run(install(&staged, to, bytes).deadline(deadline)).await?;
            self.expect_success(installed, "install", to.path).map(|_| ())
        };
        let pushed = self.with_timeout(deadline, to.path, work).await;
        // Also when it was not in time or its connection broke: the next try takes another name, and a few databases fill the disk.
        self.unstage(&staged).await;
        pushed
    }

    /// Bytes that are free in [`STAGING`], which may be another disk than the one that a file is pushed to.
    ///
    /// # Errors
    /// As `run_ok`; `Garbled`.
    pub async fn staging_free(&self) -> Result<u64, RemoteError> {
        let output = self.run_ok(Command::new(["df", "--output=avail", "--block-size=1", "--", STAGING_DIR])).await?;
        let text = output.text();
        let free = text.lines().last().and_then(|line| line.trim().parse().ok());
        free.ok_or_else(|| self.unexpected_output("df", &text))
    }

    /// Sends a file of the console's machine to `path`, where none is, as the login; how many bytes that were. What
    /// came of it when it fails stays where it is.
    ///
    /// # Errors
    /// As `run`; `DiskFull`, `CommandFailed`; `Local` if `local` cannot be read.
    pub async fn send_file(&self, local: &Path, path: &str, deadline: Duration) -> Result<u64, RemoteError> {
        let (from, upload) = (open(local).await?, Command::script(UPLOAD_SCRIPT, &[path]).deadline(deadline));
        let (output, bytes) =
            self.with_timeout(deadline, path, self.run_with_stream(&upload, from, &mut |_| {})).await?;
        self.expect_success(output, "cat", path).map(|_| bytes)
    }

    /// Reads at most `cap` bytes of a file; none if it does not exist.
    ///
    /// # Errors
    /// As `run`; `CommandFailed` if it cannot be read.
    pub async fn read_file(
        &self,
        path: &str,
        max_bytes: usize,
        root: bool,
    ) -> Result<Option<FileContent>, RemoteError> {
        let read_limit = max_bytes.saturating_add(1).to_string();
        let command = Command::script(READ_SCRIPT, &[path, &read_limit])
            .root_if(root)
            .deadline(FILE_DEADLINE)
            .output_limit(max_bytes);
        let output = self.run(command).await?;
        if output.status == NOT_FOUND_STATUS {
            return Ok(None);
        }
        let truncated = output.truncated;
        let output = self.expect_success(output, "head", path)?;
        Ok(Some(FileContent { bytes: output.stdout, truncated }))
    }

    /// Content in a fresh 0700 directory of the login.
    pub(crate) async fn stage(&self, content: &[u8], deadline: Duration) -> Result<StagingDir, RemoteError> {
        let staged = StagingDir::new();
        let file = staged.file();
        let stage = Command::script(STAGE_SCRIPT, &[&file]).deadline(deadline);
        let sent = self.run_with_stream(&stage, content, &mut |_| {}).await;
        let sent = sent.and_then(|(output, _)| self.expect_success(output, "cat", &file));
        if sent.is_err() {
            self.unstage(&file).await;
        }
        sent.map(|_| staged)
    }

    /// Removes a staging directory, given its file; a failure only costs space until the host's own clean-up.
    pub(crate) async fn unstage(&self, file: &str) {
        if let Some(directory) = file.strip_suffix("/data").filter(|d| d.starts_with(STAGING_DIR))
            && let Err(error) = self.run_plain(&["rm", "-rf", "--", directory], Duration::from_secs(5)).await
        {
            tracing::debug!(host = self.name(), %error, "cannot remove a staging directory");
        }
    }
}

/// Root's command that puts `from` in place.
fn install(from: &str, to: &FileDestination<'_>, bytes: u64) -> Command {
    let (mode, bytes) = (format!("{:04o}", to.mode), bytes.to_string());
    Command::script(INSTALL_SCRIPT, &[from, to.owner, to.group, &mode, to.path, &bytes]).root()
}

async fn open(local: &Path) -> Result<File, RemoteError> {
    File::open(local).await.map_err(RemoteError::local(format!("cannot read {}", local.display())))
}
