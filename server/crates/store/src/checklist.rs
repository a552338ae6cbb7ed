//! The state of the setup checklist.

use crate::database::cells::RowExt;
use crate::database::tx::RowReader;
use crate::{Result, Store, Tx};
use quorate_domain::checklist::Checklist;

const DISMISSED_SETTING: &str = "checklist_dismissed";
/// The setting that holds the ID of the master key that a user confirmed having saved. A key rotation changes the key's
/// ID, which invalidates the confirmation.
const SAVED_KEY_SETTING: &str = "saved_master_key_id";

#[quorate_macros::boxed_futures]
impl Store {
    /// The setup checklist, or `None` if it was dismissed. The query only checks that rows exist, because the cluster
    /// list page waits for the result.
    pub async fn checklist(&self) -> Result<Option<Checklist>> {
        if self.setting::<bool>(DISMISSED_SETTING).await?.is_some() {
            return Ok(None);
        }
        let is_key_saved = self.is_master_key_saved().await?;
        let query = sqlx::query(
            "SELECT EXISTS (SELECT 1 FROM hosts) AS hosts, EXISTS (SELECT 1 FROM clusters) AS cluster,
                 EXISTS (SELECT 1 FROM snapshots WHERE state = 'good') AS snapshot,
                 EXISTS (SELECT 1 FROM notification_channels) AS channel,
                 EXISTS (SELECT 1 FROM vaults WHERE identity_unsaved) AS identity_unsaved,
                 EXISTS (SELECT 1 FROM snapshot_schedules
                     WHERE vault IN (SELECT id FROM vaults WHERE place ->> 'kind' = 's3') AND given ->> 'enabled'
                 ) AS remote_backups",
        );
        let Some(row) = self.reader().optional(query, "reading the setup checklist").await? else { return Ok(None) };
        Ok(Some(Checklist {
            hosts: row.cell("hosts")?,
            cluster: row.cell("cluster")?,
            snapshot: row.cell("snapshot")?,
            colleague: self.users().await?.iter().filter(|user| user.kind.can_log_in()).count() > 1,
            remote_backups: row.cell("remote_backups")?,
            console_backups: false,
            channel: row.cell("channel")?,
            master_key: is_key_saved && !row.cell::<bool>("identity_unsaved")?,
        }))
    }

    pub async fn is_master_key_saved(&self) -> Result<bool> {
        Ok(self.setting::<String>(SAVED_KEY_SETTING).await?.as_deref() == Some(self.key_id()))
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    pub async fn dismiss_checklist(&mut self) -> Result<()> {
        self.set_setting(DISMISSED_SETTING, &true).await
    }

    /// Records that a copy of the master key of `store` exists.
    pub async fn confirm_master_key_saved(&mut self, store: &Store) -> Result<()> {
        self.set_setting(SAVED_KEY_SETTING, &store.key_id().to_owned()).await
    }
}
