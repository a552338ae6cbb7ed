//! Puts the console's login into its copy of a snapshot, so that the restored members accept it from their start.

use super::StepExecutor;
use crate::effect::LaneLocation;
use crate::error::{CallError, OperationError};
use crate::steps::files;
use crate::steps::restore::processing_timeout_seconds;
use quorate_bolt::Sha256;
use quorate_domain::{SecretId, SnapshotId};
use quorate_etcd::stored_auth;
use quorate_remote::Command;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

impl StepExecutor {
    pub(super) async fn fetch_with_login(
        &self,
        id: &SnapshotId,
        access: &SecretId,
        to: &Path,
    ) -> Result<(), CallError> {
        if to.exists() {
            return Ok(());
        }

        // A crash can leave a half-changed file under this name.
        let (unfinished, to) = (to.with_extension("login"), to.to_owned());
        if unfinished.exists() {
            tokio::fs::remove_file(&unfinished).await?;
        }
        self.planner.snapshots.fetch_snapshot(id, &unfinished).await?;

        let access = self.planner.secrets.credentials(access).await?;
        blocking("Cannot add the console's login to its copy of the snapshot", move || {
            if let Some((user, password)) = access.login() {
                stored_auth::ensure_root_login(&unfinished, user, password)?;
            }
            fs::rename(unfinished, to)
        })
        .await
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

async fn blocking<T: Send + 'static>(
    failure: &str,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, CallError> {
    let result = tokio::task::spawn_blocking(work).await.unwrap_or_else(|error| Err(error.into()));
    result.map_err(|error| format!("{failure}: {error}").into())
}
