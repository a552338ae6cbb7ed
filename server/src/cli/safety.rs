//! `quorate backup` and `quorate restore`: what is left when the console's machine is gone. Invariant: a backup never holds the master key
//! and never overwrites a file; a restore touches nothing before the copy was proven, and nothing that is there but by `--replace`;
//! standard output carries the copy alone, so words go to standard error.

use crate::{
    serve::{self, StartError},
    settings::Settings,
};
use clap::Args;
use quorate_core::{
    AfterRestore,
    clock::{Clock, SystemClock},
};
use quorate_domain::{console_backup::ConsoleBackup, snapshots::SnapshotState, words::counted};
use quorate_store::{DATABASE_FILE, DatabaseCopy, KEY_FILE, MasterKey, Staged};
use std::{
    fs::{self, File, OpenOptions},
    io::{self, IsTerminal, Read, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Standard input or output.
const STANDARD: &str = "-";

/// Where a copy goes.
#[derive(Args)]
#[group(required = true, multiple = true)]
pub(super) struct Backup {
    /// Write the backup to this new file, or - for standard output
    #[arg(long, value_name = "FILE|-")]
    to: Option<PathBuf>,
    /// Write the backup to this backup storage, encrypted if the storage uses encryption
    #[arg(long, value_name = "NAME")]
    vault: Option<String>,
}

/// Where a copy comes from.
#[derive(Args)]
pub(super) struct Restore {
    /// File written by `quorate backup`, or - for standard input
    #[arg(long, value_name = "FILE|-")]
    from: PathBuf,
    /// Your copy of master.key, to be installed in the data directory [default: the existing key or --master-key]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// Move the existing database to a subdirectory of the data directory
    #[arg(long)]
    replace: bool,
    /// Accept a database without a backup checksum, such as the quorate.db of a stopped console
    #[arg(long)]
    unproven: bool,
}

impl Backup {
    pub(super) async fn run(self, settings: &Settings) -> Result<(), StartError> {
        let database = settings.data_dir.join(DATABASE_FILE);
        // Opening would make one, and a copy of that would look like a backup.
        if !database.exists() {
            return Err(refused(format!(
                "database {} not found; specify the console's --data-dir",
                database.display()
            )));
        }
        if self.to.as_deref() == Some(Path::new(STANDARD)) && io::stdout().is_terminal() {
            return Err(refused(
                "cannot write a binary backup to a terminal; redirect standard output or use --to FILE",
            ));
        }
        let store = serve::open_as_it_is(settings).await?;
        let console = serve::console(store, settings, Arc::new(SystemClock));
        if let Some(target) = &self.to {
            let copy = console.backups.copy_database().await?;
            write(&copy, target)?;
            say_written(&copy, target);
            // A database that cannot be written can be copied all the same.
            if let Err(error) = console.backups.note_copy_by_cli(&copy, &name_of(target)).await {
                eprintln!(
                    "quorate: the backup was written but could not be recorded in the console: {}",
                    serve::told(&error.into())
                );
            }
        }
        if let Some(vault) = &self.vault {
            let backup = console.backups.back_up_console_by_cli(vault).await?;
            say_kept(&backup, vault)?;
        }
        Ok(())
    }
}

fn say_written(copy: &DatabaseCopy, target: &Path) {
    let (bytes, sha256, schema) = (copy.bytes, &copy.sha256, copy.schema);
    eprintln!("Backup written to {}: {bytes} bytes, SHA-256 {sha256}, schema {schema}.", name_of(target));
    eprintln!(
        "The backup does not include master.key, which is needed to decrypt its secrets. Keep both, in separate \
     places."
    );
}

fn say_kept(backup: &ConsoleBackup, vault: &str) -> Result<(), StartError> {
    if backup.state != SnapshotState::Good {
        return Err(refused(format!("backup to storage {vault} failed: {}", backup.problem)));
    }
    let ConsoleBackup { name, bytes, sha256, .. } = backup;
    eprintln!("Backup written to {name} in backup storage {vault}: {bytes} bytes, SHA-256 {sha256}.");
    if backup.encrypted {
        eprintln!(
            "The backup is encrypted. Restoring it requires the storage's age identity, so keep a copy of the \
         identity elsewhere."
        );
    }
    Ok(())
}

fn name_of(target: &Path) -> String {
    if target == Path::new(STANDARD) { "standard output".to_owned() } else { target.display().to_string() }
}

/// Writes a copy where it is wanted; a file has its name only once it is whole and on the disk.
fn write(copy: &DatabaseCopy, target: &Path) -> Result<(), StartError> {
    let failed = |source| StartError::File { doing: "writing", path: target.to_owned(), source };
    let mut from = File::open(copy.path()).map_err(failed)?;
    if target == Path::new(STANDARD) {
        let mut out = io::stdout().lock();
        return io::copy(&mut from, &mut out).and_then(|_| out.flush()).map_err(failed);
    }
    let mut part = target.as_os_str().to_owned();
    part.push(".part");
    let part = PathBuf::from(part);
    let written = write_part(&mut from, &part).and_then(|()| {
        // A hard link never overwrites.
        fs::hard_link(&part, target)
    });
    let _ = fs::remove_file(&part);
    match written {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            Err(refused(format!("{} already exists; choose another file name", target.display())))
        }
        written => written.and_then(|()| sync_folder_of(target)).map_err(failed),
    }
}

fn write_part(from: &mut File, part: &Path) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(part)?;
    io::copy(from, &mut file)?;
    file.sync_all()
}

fn sync_folder_of(target: &Path) -> io::Result<()> {
    let folder = target.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(folder)?.sync_all()
}

impl Restore {
    /// The caller holds the data directory's lock.
    pub(super) async fn run(self, settings: &Settings) -> Result<(), StartError> {
        let data_dir = settings.data_dir.clone();
        let now = SystemClock.now();
        let elsewhere = serve::key_file(settings);
        let key = || match &self.key {
            Some(path) => MasterKey::read(path),
            None => MasterKey::load(&data_dir, elsewhere.as_deref()),
        };
        if self.key.is_none() && elsewhere.is_none() && !data_dir.join(KEY_FILE).exists() {
            return Err(refused("the backup's secrets are encrypted; pass your copy of master.key with --key FILE"));
        }
        // Before anything is read that may be long.
        let opens = key()?;
        let staged = self.stage(&data_dir).await?;
        let store = staged.open(opens, now).await?;
        let console = serve::console(store.clone(), settings, Arc::new(SystemClock));
        let after = console.settle_restored().await;
        store.close().await;
        let after = after?.ok_or_else(|| refused("the file is not marked as a console backup; use another backup"))?;
        let (bytes, sha256) = (staged.bytes, staged.sha256.clone());
        let placed = key()?;
        let replaced = staged.place(self.key.is_some().then_some(&placed), self.replace, now)?;
        println!("Restored {}: {bytes} bytes, SHA-256 {sha256}.", data_dir.join(DATABASE_FILE).display());
        if let Some(aside) = replaced {
            println!("The previous database was moved to {}.", aside.display());
        }
        say_what_next(&after, &data_dir);
        Ok(())
    }

    async fn stage(&self, data_dir: &Path) -> Result<Staged, StartError> {
        let (data_dir, from) = (data_dir.to_owned(), self.from.clone());
        let (unproven, replace) = (self.unproven, self.replace);
        let staged = tokio::task::spawn_blocking(move || {
            let source: Box<dyn Read> = if from == Path::new(STANDARD) {
                Box::new(io::stdin().lock())
            } else {
                let file = File::open(&from);
                Box::new(file.map_err(|source| StartError::File { doing: "reading", path: from.clone(), source })?)
            };
            Ok(Staged::read(&data_dir, source, unproven, replace)?)
        });
        staged
            .await
            .map_err(|error| StartError::System { what: "cannot read the backup", source: io::Error::other(error) })?
    }
}

fn say_what_next(after: &AfterRestore, data_dir: &Path) {
    let of = after.backup_of.to_utc_text();
    let by = if after.release.is_empty() { String::new() } else { format!(" by release {}", after.release) };
    println!("The backup was taken at {of}{by}. Later changes are not included:");
    for (id, title) in &after.operations {
        println!(
            "- Operation {id} ({title}) was running and is now paused. Check its actual state, then retry it, roll \
         it back or finish it manually."
        );
    }
    if after.host_tasks > 0 {
        println!("- Run or discard {} pending on hosts.", counted(after.host_tasks as u64, "task"));
    }
    println!(
        "- Passwords, roles and API tokens are as of the backup. Revoke again any access that you revoked after it."
    );
    println!("- All sessions, invitations and one-time links are invalidated. Schedules resume at their next run.");
    println!("Make sure that the old console is stopped, then run: quorate serve --data-dir {}", data_dir.display());
}

fn refused(why: impl Into<String>) -> StartError {
    StartError::Refused(why.into())
}
