//! `quorate cluster …`: emergency overrides on the console's host, for when no approver is available.

use super::accounts::open_console;
use crate::serve::StartError;
use crate::settings::Settings;
use clap::Subcommand;

/// Cluster commands.
#[derive(Subcommand)]
pub(super) enum ClusterCommand {
    /// Disable a cluster's two-person rule without approval
    ///
    /// Use this in an emergency. A single user can then start operations that normally need approval. The change is
    /// recorded in the audit log and in the cluster's events. Pending approval requests become invalid. Enable the rule
    /// again afterwards.
    TwoPersonRuleOff {
        /// Cluster name or ID
        cluster: String,
        /// Reason, recorded in the audit log
        #[arg(long)]
        reason: String,
    },
}

impl ClusterCommand {
    pub(super) async fn run(self, settings: &Settings) -> Result<(), StartError> {
        let console = open_console(settings).await?;
        match self {
            Self::TwoPersonRuleOff { cluster, reason } => {
                let id = console.auth.cluster_id_by_name(&cluster).await?;
                Ok(console.operations.override_two_person_rule(&id, &reason).await?)
            }
        }
    }
}
