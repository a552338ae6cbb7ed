//! `quorate ctl backup-log`.

use super::change::ConfirmArgs;
use super::client::Client;
use super::failure::{Failure, Status};
use super::print::{self, Format, table};
use clap::Subcommand;
use quorate_domain::backups::continuous::UnattachedLog;
use quorate_domain::backups::snapshots::Vault;
use quorate_domain::plural::format_bytes;

#[derive(Subcommand)]
pub(super) enum BackupLogCommand {
    /// List the logs of removed clusters, and discovered logs
    List,
    /// Delete a log
    Delete {
        /// ID of the log, or the name of its cluster
        log: String,
        /// Name of the backup storage, if several have this log
        #[arg(long)]
        vault: Option<String>,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
}

impl BackupLogCommand {
    pub(super) async fn run(self, client: &Client, format: Format) -> Result<(), Failure> {
        let mut logs: Vec<UnattachedLog> = client.get("/unattached-logs").await?;
        let vaults: Vec<Vault> = client.get("/vaults").await?;
        let Self::Delete { log: name, vault, confirm } = self else {
            return format.show(&logs, &log_table(&logs, &vaults));
        };

        logs.retain(|log| log.id.as_str() == name || log.cluster_name == name);
        logs.retain(|log| vault.as_deref().is_none_or(|vault| vault == vault_name(log, &vaults)));
        let log = match logs.as_slice() {
            [log] => log,
            [] => return Err(Failure::error(format!("Log {name} not found. Run `quorate ctl backup-log list`."))),
            _ => {
                let message = format!("Several logs match. Use an ID or --vault:\n{}", log_table(&logs, &vaults));
                return Err(Failure::new(Status::Usage, message));
            }
        };

        print::stderr(&format!("{}\n{}", log_table(&logs, &vaults), log.deletion_warning()));
        if confirm.dry_run {
            return format.show(log, "Nothing was deleted.");
        }
        confirm.prompt_for_confirmation(Some(log.name()))?;
        client.delete(&format!("/vaults/{}/unattached-logs/{}", log.vault, log.id)).await?;
        format.show(log, &format!("Deleted the log of {}.", log.name()))
    }
}

fn vault_name<'a>(log: &'a UnattachedLog, vaults: &'a [Vault]) -> &'a str {
    vaults.iter().find(|vault| vault.id == log.vault).map_or(log.vault.as_str(), |vault| vault.name.as_str())
}

fn log_table(logs: &[UnattachedLog], vaults: &[Vault]) -> String {
    let rows = logs.iter().map(|log| {
        [
            log.id.to_string(),
            log.cluster_name.clone(),
            if log.discovered { "discovered" } else { "removed" }.to_owned(),
            vault_name(log, vaults).to_owned(),
            log.to_time.to_rfc3339(),
            format_bytes(log.bytes.0),
            log.expires_at.map_or_else(|| "never".to_owned(), |at| at.to_rfc3339()),
        ]
    });
    table(["ID", "CLUSTER", "STATE", "STORAGE", "LAST CHANGE", "SIZE", "EXPIRES"], rows)
}
