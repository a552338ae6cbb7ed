//! `quorate cluster …`: what is left to do at the console's own machine when the people who would have to agree are not to be had.

use super::accounts::console;
use crate::{serve::StartError, settings::Settings};
use clap::Subcommand;

/// Clusters.
#[derive(Subcommand)]
pub(super) enum Cluster {
    /// Switch a cluster's two-person rule off without a second person
    ///
    /// The way back in at 3 a.m.: what the rule kept from starting can then be started in the browser by one person. It is a row of
    /// the audit trail and an event on the cluster's page; requests that wait are void. Switch the rule on again afterwards.
    TwoPersonRuleOff {
        /// The cluster, by name or id
        cluster: String,
        /// Why; it stays in the audit trail
        #[arg(long)]
        reason: String,
    },
}

impl Cluster {
    pub(super) async fn run(self, settings: &Settings) -> Result<(), StartError> {
        let console = console(settings).await?;
        match self {
            Self::TwoPersonRuleOff { cluster, reason } => {
                let id = console.auth.cluster_named(&cluster).await?;
                Ok(console.operations.switch_two_persons_off(&id, &reason).await?)
            }
        }
    }
}
