//! Adds the old v2 store to a restored member that has not started yet. The console holds it only in memory.

use super::StepExecutor;
use super::raft_snapshot::RaftSnapshot;
use crate::error::OperationError;
use crate::plan::effect::{LaneLocation, V2Copy};
use quorate_remote::{Command, PutFile};

const MAX_FILE_BYTES: usize = 256 << 20;
const FIND_FILE_SCRIPT: &str = r#"for file in "$1"/*.snap; do :; done; printf %s "$file""#;

impl StepExecutor {
    pub(super) async fn add_v2_store(
        &self,
        location: &LaneLocation,
        copies: &[V2Copy],
        (directory, owner): (&str, &str),
        bump: u64,
    ) -> Result<(), OperationError> {
        // Every lane must choose the same copy, so an unreadable one is an error.
        let mut newest: Option<(&str, RaftSnapshot)> = None;
        for V2Copy { host, host_name, path } in copies {
            let from = LaneLocation::Host { id: host.clone(), name: host_name.clone() };
            if let Some(copy) = self.read_raft_snapshot(&from, path).await?
                && newest.as_ref().is_none_or(|(_, newest)| copy.v2_index() > newest.v2_index())
            {
                newest = Some((host_name, copy));
            }
        }
        let Some((from, old)) = newest else {
            self.print(location, "the v2 keys were not read, so the restored data has none".into());
            return Ok(());
        };

        let (name, host) = self.connect_host(location).await?;
        let host_error = |source| OperationError::Host { host: name.clone(), source };
        let found = host.run_ok(Command::script(FIND_FILE_SCRIPT, &[directory]).root()).await.map_err(host_error)?;
        let (path, index) = (found.text().into_owned(), old.v2_index());
        let restored = self.read_raft_snapshot(location, &path).await?;
        let content = restored.and_then(|restored| restored.with_v2_store_of(old, bump).encode());
        let content =
            content.ok_or_else(|| OperationError::Verify(format!("{name}: {directory} has no Raft snapshot")))?;

        let (owner, group) = owner.split_once(':').unwrap_or((owner, owner));
        host.put_file(&PutFile { path: &path, owner, group, mode: 0o600, content: &content })
            .await
            .map_err(host_error)?;
        self.print(location, format!("added the v2 store of {from}, at index {index}, to {path}"));
        Ok(())
    }

    /// `None` if the file does not exist.
    async fn read_raft_snapshot(&self, at: &LaneLocation, path: &str) -> Result<Option<RaftSnapshot>, OperationError> {
        let (name, host) = self.connect_host(at).await?;
        let file = host.read_file(path, MAX_FILE_BYTES, true).await;
        let Some(file) = file.map_err(|source| OperationError::Host { host: name.clone(), source })? else {
            return Ok(None);
        };
        RaftSnapshot::decode(&file.bytes).map(Some).ok_or_else(|| {
            OperationError::Verify(format!(
                "{name}: the Raft snapshot {path} is damaged or larger than {} MiB. Roll back, save the v2 keys, and \
                 plan again with discard_v2_keys",
                MAX_FILE_BYTES >> 20
            ))
        })
    }
}
