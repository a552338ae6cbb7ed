//! Puts the current users and the console's login into its copy of a snapshot, so that they apply from the members' start.

use super::StepExecutor;
use crate::error::{CallError, OperationError};
use crate::inspection::survivor;
use crate::plan::effect::{LaneLocation, SnapshotRef, UserSource};
use crate::plan::steps::files;
use crate::plan::steps::restore::processing_timeout_seconds;
use quorate_bolt::Sha256;
use quorate_domain::ClusterId;
use quorate_domain::etcd::auth::CONSOLE_USER;
use quorate_etcd::stored_auth::{self, AuthBuckets};
use quorate_remote::Command;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

impl StepExecutor {
    pub(super) async fn fetch_with_users(&self, snapshot: &SnapshotRef, to: &Path) -> Result<(), OperationError> {
        if to.exists() {
            return Ok(());
        }

        // A crash can leave a half-changed file under this name.
        let (unfinished, to) = (to.with_extension("login"), to.to_owned());
        remove(&unfinished).await?;
        let current = match snapshot.auth.as_ref().and_then(|change| change.users.as_ref()) {
            Some(source) => Some(self.read_users(source, &unfinished).await?),
            None => None,
        };
        self.planner.snapshots.fetch_snapshot(&snapshot.id, &unfinished).await?;

        let access = match &snapshot.login {
            Some(access) => Some(self.planner.secrets.credentials(access).await?),
            None => None,
        };
        let change = snapshot.auth.clone();
        let changed = blocking("Cannot change the users in the console's copy of the snapshot", move || {
            if let Some(change) = change {
                stored_auth::replace(&unfinished, current, change.enabled)?;
                if change.clear_passwords {
                    stored_auth::clear_passwords(&unfinished, None)?;
                } else if change.clear_console_password {
                    stored_auth::clear_passwords(&unfinished, Some(CONSOLE_USER))?;
                }
            }
            if let Some((user, password)) = access.as_ref().and_then(|access| access.login()) {
                stored_auth::ensure_root_login(&unfinished, user, password)?;
            }
            fs::rename(unfinished, to)
        });
        Ok(changed.await?)
    }

    async fn read_users(&self, source: &UserSource, scratch: &Path) -> Result<AuthBuckets, OperationError> {
        let read = match source {
            UserSource::SafetySnapshot { member, cluster } => {
                self.read_saved_users(cluster.as_ref(), member, scratch).await
            }
            UserSource::DataDir { host, host_name, directory } => {
                let host = self.planner.connect(host, host_name).await?;
                survivor::stored_users(&host, directory).await
            }
        };
        read.map_err(|error| {
            OperationError::Verify(format!(
                "Cannot read the cluster's current users: {error}. Retry, or roll back and restore with the \
                 snapshot's users"
            ))
        })
    }

    async fn read_saved_users(
        &self,
        cluster: Option<&ClusterId>,
        member: &str,
        scratch: &Path,
    ) -> Result<AuthBuckets, CallError> {
        let cluster =
            cluster.or(self.task.cluster.as_ref()).ok_or_else(|| "the operation has no cluster ID".to_owned())?;
        let (saved, _) = self.planner.snapshots.save_snapshot(&self.task.operation, cluster, member).await?;
        self.planner.snapshots.fetch_snapshot(&saved.id, scratch).await?;
        let path = scratch.to_owned();
        let users = blocking(&saved.name, move || AuthBuckets::read(&path)).await;
        remove(scratch).await?;
        users
    }

    pub(super) async fn verify_upload(
        &self,
        location: &LaneLocation,
        local: PathBuf,
        path: &str,
        bytes: u64,
    ) -> Result<(), OperationError> {
        let sha256 = blocking("Cannot read the console's copy of the snapshot", move || {
            Ok(hex::encode(Sha256::of(File::open(local)?)?))
        })
        .await?;

        let (host, connection) = self.connect_host(location).await?;
        let deadline = super::seconds(processing_timeout_seconds(bytes));
        let verify = Command::new(files::verify(path, &sha256).argv).root().deadline(deadline);
        connection.run_ok(verify).await.map(drop).map_err(|source| OperationError::Host { host, source })
    }
}

async fn remove(path: &Path) -> Result<(), CallError> {
    if path.exists() {
        tokio::fs::remove_file(path).await?;
    }
    Ok(())
}

async fn blocking<T: Send + 'static>(
    failure: &str,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, CallError> {
    let result = tokio::task::spawn_blocking(work).await.unwrap_or_else(|error| Err(error.into()));
    result.map_err(|error| format!("{failure}: {error}").into())
}
