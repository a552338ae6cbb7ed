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
    /// Write it to this file, which must not be there yet, or with - to standard output
    #[arg(long, value_name = "FILE|-")]
    to: Option<PathBuf>,
    /// Put it into the vault of this name, encrypted if the vault encrypts
    #[arg(long, value_name = "NAME")]
    vault: Option<String>,
}

/// Where a copy comes from.
#[derive(Args)]
pub(super) struct Restore {
    /// The file that `quorate backup` wrote, or with - standard input
    #[arg(long, value_name = "FILE|-")]
    from: PathBuf,
    /// The copy of master.key that was kept elsewhere; it becomes the data directory's [default: the key that is there, or that
    /// --master-key names]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// Set the database that is in the data directory aside, below it
    #[arg(long)]
    replace: bool,
    /// Also take a database whose last line does not prove it, such as quorate.db of a console that was stopped
    #[arg(long)]
    unproven: bool,
}

impl Backup {
    pub(super) async fn run(self, settings: &Settings) -> Result<(), StartError> {
        let database = settings.data_dir.join(DATABASE_FILE);
        // Opening would make one, and a copy of that would look like a backup.
        if !database.exists() {
            return Err(refused(format!("there is no database {}; name the console's --data-dir", database.display())));
        }
        if self.to.as_deref() == Some(Path::new(STANDARD)) && io::stdout().is_terminal() {
            return Err(refused("a copy is no text for a terminal; redirect standard output or give --to FILE"));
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
                    "quorate: the copy is there, but the console could not note it: {}",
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
    eprintln!("Copied to {}: {bytes} bytes, SHA-256 {sha256}, schema {schema}.", name_of(target));
    eprintln!("Its secrets are sealed, and master.key, which opens them, is not in it: keep both, in two places.");
}

fn say_kept(backup: &ConsoleBackup, vault: &str) -> Result<(), StartError> {
    if backup.state != SnapshotState::Good {
        return Err(refused(format!("no copy came into the vault {vault}: {}", backup.problem)));
    }
    let ConsoleBackup { name, bytes, sha256, .. } = backup;
    eprintln!("Copied to {name} in the vault {vault}: {bytes} bytes, SHA-256 {sha256}.");
    if backup.encrypted {
        eprintln!("It is encrypted: without the vault's age identity, kept elsewhere, nobody brings it back.");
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
            Err(refused(format!("{} is there already; name another file", target.display())))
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
            return Err(refused(
                "the copy's secrets are sealed; give --key FILE, the copy of master.key that you keep elsewhere",
            ));
        }
        // Before anything is read that may be long.
        let opens = key()?;
        let staged = self.stage(&data_dir).await?;
        let store = staged.open(opens, now).await?;
        let console = serve::console(store.clone(), settings, Arc::new(SystemClock));
        let after = console.settle_restored().await;
        store.close().await;
        let after = after?.ok_or_else(|| refused("the copy does not say that it is one; use another copy"))?;
        let (bytes, sha256) = (staged.bytes, staged.sha256.clone());
        let placed = key()?;
        let replaced = staged.place(self.key.is_some().then_some(&placed), self.replace, now)?;
        println!("{} is restored: {bytes} bytes, SHA-256 {sha256}.", data_dir.join(DATABASE_FILE).display());
        if let Some(aside) = replaced {
            println!("What was there before is in {}.", aside.display());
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
            .map_err(|error| StartError::System { what: "the copy was not read", source: io::Error::other(error) })?
    }
}

fn say_what_next(after: &AfterRestore, data_dir: &Path) {
    let of = after.backup_of.to_utc_text();
    let by = if after.release.is_empty() { String::new() } else { format!(" by release {}", after.release) };
    println!("It is a copy of {of}{by}. What was done since, this console does not know:");
    for (id, title) in &after.operations {
        println!("- {id}, {title}, was under way and rests now: look at what is so, then go on, undo or hand over.");
    }
    if after.host_tasks > 0 {
        println!("- To be tried or forgotten: {} on hosts.", counted(after.host_tasks as u64, "task"));
    }
    println!("- Passwords, roles and tokens are those of then: take back again what you took back since.");
    println!("- All sessions, invitations and links are ended. Schedules begin with their next run.");
    println!(
        "Be sure that the old console does not run any more. Then: quorate serve --data-dir {}",
        data_dir.display()
    );
}

fn refused(why: impl Into<String>) -> StartError {
    StartError::Refused(why.into())
}
