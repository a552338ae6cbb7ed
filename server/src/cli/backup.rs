//! `quorate backup` and `quorate restore`: disaster recovery for the console itself.
//!
//! A backup never contains the master key and never overwrites a file. A restore changes nothing until the backup is
//! verified, and replaces an existing database only with `--replace`. `backup` writes its messages to standard error,
//! because standard output can carry the backup.

use super::backup_source::{Candidate, SourceArgs};
use crate::serve::{self, StartError};
use crate::settings::Settings;
use clap::Args;
use quorate_core::RestoreReport;
use quorate_core::clock::{Clock, SystemClock};
use quorate_domain::backups::console_backup::ConsoleBackup;
use quorate_domain::backups::snapshots::SnapshotState;
use quorate_domain::plural::pluralize;
use quorate_store::{DATABASE_FILE, DatabaseBackup, KEY_FILE, MasterKey, StagedBackup, Store, StoreError};
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, IsTerminal, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The path that means standard input or output.
const STDIO_PATH: &str = "-";

/// The destination of a backup.
#[derive(Args)]
#[group(required = true, multiple = true)]
pub(super) struct BackupArgs {
    /// Write the backup to this new file, or - for standard output
    #[arg(long, value_name = "FILE|-")]
    to: Option<PathBuf>,
    /// Write the backup to this backup storage, encrypted if the storage uses encryption
    #[arg(long, value_name = "NAME")]
    vault: Option<String>,
}

/// The source of a restore.
#[derive(Args)]
pub(super) struct RestoreArgs {
    #[command(flatten)]
    source: SourceArgs,
    /// Your copy of master.key, to be installed in the data directory [default: the existing key or --master-key]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// Move the existing database to a subdirectory of the data directory
    #[arg(long)]
    replace: bool,
    /// Accept a database without a backup checksum, such as the quorate.db of a stopped console
    #[arg(long)]
    unproven: bool,
    /// Rehearse the restore in a temporary directory, and change nothing. The console can keep running
    #[arg(long)]
    pub(super) check: bool,
}

impl BackupArgs {
    pub(super) async fn run(self, settings: &Settings) -> Result<(), StartError> {
        let database = settings.data_dir.join(DATABASE_FILE);
        // Opening a missing database would create an empty database, whose backup would look valid.
        if !database.exists() {
            return Err(refused_error(format!(
                "database {} not found; specify the console's --data-dir",
                database.display()
            )));
        }
        if self.to.as_deref() == Some(Path::new(STDIO_PATH)) && io::stdout().is_terminal() {
            return Err(refused_error(
                "cannot write a binary backup to a terminal; redirect standard output or use --to FILE",
            ));
        }
        let store = serve::open_store_unmigrated(settings).await?;
        let console = serve::console(store, settings, Arc::new(SystemClock));
        if let Some(target) = &self.to {
            let copy = console.backups.create_database_backup().await?;
            write_backup(&copy, target)?;
            print_file_backup_result(&copy, target);
            // Recording the backup writes to the database. A failure is only a warning, so that a read-only database
            // can still be backed up.
            if let Err(error) = console.backups.record_cli_backup(&copy, &display_name(target)).await {
                print_notice!(
                    "quorate: the backup was written but could not be recorded in the console: {}",
                    serve::error_message(&error.into())
                );
            }
        }
        if let Some(vault) = &self.vault {
            let backup = console.backups.back_up_console_by_cli(vault).await?;
            report_storage_backup(&backup, vault)?;
        }
        Ok(())
    }
}

fn print_file_backup_result(copy: &DatabaseBackup, target: &Path) {
    let (bytes, sha256, schema) = (copy.bytes, &copy.sha256, copy.schema);
    print_notice!("Backup written to {}: {bytes} bytes, SHA-256 {sha256}, schema {schema}.", display_name(target));
    print_notice!(
        "The backup does not include master.key, which is needed to decrypt its secrets. Keep both, in separate \
     places."
    );
}

fn report_storage_backup(backup: &ConsoleBackup, vault: &str) -> Result<(), StartError> {
    if backup.state != SnapshotState::Good {
        return Err(refused_error(format!("backup to storage {vault} failed: {}", backup.problem)));
    }
    let ConsoleBackup { name, bytes, sha256, .. } = backup;
    print_notice!("Backup written to {name} in backup storage {vault}: {bytes} bytes, SHA-256 {sha256}.");
    if backup.encrypted {
        print_notice!(
            "The backup is encrypted. Restoring it requires the storage's age identity, so keep a copy of the \
         identity elsewhere."
        );
    }
    Ok(())
}

fn display_name(target: &Path) -> String {
    if target == Path::new(STDIO_PATH) { "standard output".to_owned() } else { target.display().to_string() }
}

/// Writes the backup to `target`. A file gets its final name only after it is complete and synced to disk.
fn write_backup(copy: &DatabaseBackup, target: &Path) -> Result<(), StartError> {
    let write_error = |source| StartError::File { action: "writing", path: target.to_owned(), source };
    let mut from = File::open(copy.path()).map_err(write_error)?;
    if target == Path::new(STDIO_PATH) {
        let mut out = io::stdout().lock();
        return io::copy(&mut from, &mut out).and_then(|_| out.flush()).map_err(write_error);
    }
    let mut temp_path = target.as_os_str().to_owned();
    temp_path.push(".part");
    let temp_path = PathBuf::from(temp_path);
    let written = write_temp_file(&mut from, &temp_path).and_then(|()| {
        // Unlike a rename, a hard link fails if the target exists.
        fs::hard_link(&temp_path, target)
    });
    let _ = fs::remove_file(&temp_path);
    match written {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            Err(refused_error(format!("{} already exists; choose another file name", target.display())))
        }
        written => written.and_then(|()| sync_parent_dir(target)).map_err(write_error),
    }
}

fn write_temp_file(from: &mut File, temp_path: &Path) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(temp_path)?;
    io::copy(from, &mut file)?;
    file.sync_all()
}

fn sync_parent_dir(target: &Path) -> io::Result<()> {
    let parent_dir = target.parent().filter(|parent_dir| !parent_dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(parent_dir)?.sync_all()
}

impl RestoreArgs {
    /// Restores the backup. Unless this is a check, the caller must hold the data directory's lock.
    pub(super) async fn run(self, settings: &Settings) -> Result<(), StartError> {
        let data_dir = settings.data_dir.clone();
        let now = SystemClock.now();
        let external_key = serve::key_file(settings);
        let load_key = || match &self.key {
            Some(path) => MasterKey::read(path),
            None => MasterKey::load(&data_dir, external_key.as_deref()),
        };
        if self.key.is_none() && external_key.is_none() && !data_dir.join(KEY_FILE).exists() {
            return Err(refused_error(
                "the backup's secrets are encrypted; pass your copy of master.key with --key FILE",
            ));
        }
        // Load the key first, so that a bad key fails before the backup is read.
        load_key()?;
        if self.check {
            return self.rehearse(settings, load_key).await;
        }

        let (staged, store, _) = self.open_newest(&data_dir, load_key).await?;
        let (outcome, disabled) = prepare_and_close(store, &staged, settings).await?;
        let (bytes, sha256) = (staged.bytes, staged.sha256.clone());
        let key_to_install = load_key()?;
        let replaced = staged.install(self.key.is_some().then_some(&key_to_install), self.replace, now)?;
        print_line!("Restored {}: {bytes} bytes, SHA-256 {sha256}.", data_dir.join(DATABASE_FILE).display());
        if let Some(previous) = replaced {
            print_line!("The previous database was moved to {}.", previous.display());
        }
        print_next_steps(&outcome, &disabled, &data_dir);
        Ok(())
    }

    /// Runs every step of a restore, with a temporary data directory.
    async fn rehearse(
        &self,
        settings: &Settings,
        load_key: impl Fn() -> Result<MasterKey, StoreError>,
    ) -> Result<(), StartError> {
        let directory =
            tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir().map_err(|source| {
                StartError::System {
                    context: "cannot create a temporary directory; set TMPDIR to a writable one",
                    source,
                }
            })?;
        let settings = Settings { data_dir: directory.path().to_owned(), ..settings.clone() };

        let (staged, store, skipped) = self.open_newest(&settings.data_dir, load_key).await?;
        let clusters = pluralize(store.clusters().await?.len() as u64, "cluster");
        let hosts = pluralize(store.hosts().await?.len() as u64, "host");
        let users = pluralize(store.users().await?.len() as u64, "user");
        let (outcome, _) = prepare_and_close(store, &staged, &settings).await?;
        staged.install(None, false, SystemClock.now())?;

        // Keys that were saved before a rotation still open the backups of that time.
        let taken_at = outcome.backup_time.to_utc_text();
        if skipped > 0 {
            return Err(refused_error(format!(
                "check failed: a restore would skip {} and return to {taken_at}. Save the current keys, or take a new \
                 backup if the newest is damaged. If another console shares the storage, name one backup with --from",
                pluralize(skipped, "newer backup")
            )));
        }

        print_line!("The backup was taken at {taken_at}, and has {clusters}, {hosts} and {users}.");
        for (id, title) in &outcome.operations {
            print_line!("Operation {id} ({title}) is unfinished in the backup, and would be paused.");
        }
        if self.key.is_none() {
            print_notice!("quorate: used this machine's master key; pass --key FILE to check your saved copy");
        }
        print_line!("Check passed: the backup can be restored with these keys. Nothing was changed.");
        Ok(())
    }

    /// Skips backups that are damaged or belong to another console. Any other error ends the search, because an older
    /// backup would lose changes needlessly. Also returns the number of skipped backups.
    async fn open_newest(
        &self,
        data_dir: &Path,
        load_key: impl Fn() -> Result<MasterKey, StoreError>,
    ) -> Result<(StagedBackup, Store, u64), StartError> {
        let action = if self.check { "Checking" } else { "Restoring" };
        let mut candidates = (0..).zip(self.source.candidates().await?).peekable();
        while let Some((skipped, candidate)) = candidates.next() {
            let result = match self.stage(&candidate, data_dir).await {
                Ok(staged) => match staged.open(load_key()?, SystemClock.now()).await {
                    Ok(store) => Ok((staged, store, skipped)),
                    Err(error @ StoreError::KeyWrong { .. }) => Err(error),
                    Err(error) => return Err(error.into()),
                },
                Err(StartError::Store(error @ StoreError::InvalidBackup { .. })) => Err(error),
                Err(error) => return Err(error),
            };
            match result {
                Err(error) if candidates.peek().is_some() => {
                    print_notice!("quorate: skipped the newer backup {}: {error}", candidate.name)
                }
                result => return Ok(result.inspect(|_| print_notice!("{action} {}.", candidate.name))?),
            }
        }
        Err(refused_error(
            "no console backup (console-*.db.gz or console-*.db, with or without .age) found; check the location and its prefix",
        ))
    }

    async fn stage(&self, candidate: &Candidate, data_dir: &Path) -> Result<StagedBackup, StartError> {
        let file = self.source.fetch(candidate, data_dir).await?;
        Ok(tokio::task::block_in_place(|| StagedBackup::read(data_dir, file, self.unproven, self.replace))?)
    }
}

/// Also returns the users that were disabled.
async fn prepare_and_close(
    store: Store,
    staged: &StagedBackup,
    settings: &Settings,
) -> Result<(RestoreReport, Vec<String>), StartError> {
    let console = serve::console(store.clone(), settings, Arc::new(SystemClock));
    let outcome = console.prepare_restored_database().await;
    let disabled = console.disable_outdated_users(&staged.replaced_auth_epochs().await).await;
    store.close().await;
    let outcome =
        outcome?.ok_or_else(|| refused_error("the file is not marked as a console backup; use another backup"))?;
    Ok((outcome, disabled?))
}

fn print_next_steps(outcome: &RestoreReport, disabled: &[String], data_dir: &Path) {
    let taken_at = outcome.backup_time.to_utc_text();
    let release = if outcome.release.is_empty() { String::new() } else { format!(" by release {}", outcome.release) };
    print_line!("The backup was taken at {taken_at}{release}. Later changes are not included:");
    for (id, title) in &outcome.operations {
        print_line!(
            "- Operation {id} ({title}) was running and is now paused. Check its actual state, then retry it, roll \
         it back or finish it manually."
        );
    }
    if outcome.host_tasks > 0 {
        print_line!("- Run or discard {} pending on hosts.", pluralize(outcome.host_tasks as u64, "task"));
    }
    print_line!("- Passwords and roles are as of the backup. Revoke again any access that you revoked after it.");
    if !disabled.is_empty() {
        print_line!(
            "- These users were changed or deleted after the backup, and are disabled: {}. Set their passwords and roles \
 again, then run `quorate user enable NAME`.",
            disabled.join(", ")
        );
    }
    print_line!("- All API tokens are suspended. Review `quorate token list`, then run `quorate token confirm ID...`.");
    print_line!("- All sessions, invitations and one-time links are invalidated. Schedules resume at their next run.");
    print_line!(
        "- The findings list each cluster that has changed since. Snapshots are found again in backup storage."
    );
    print_line!("- No host is locked or rebooted until an admin runs `quorate ctl confirm-restore`.");
    print_line!("Make sure that the old console is stopped, then run: quorate serve --data-dir {}", data_dir.display());
}

fn refused_error(reason: impl Into<String>) -> StartError {
    StartError::Refused(reason.into())
}
