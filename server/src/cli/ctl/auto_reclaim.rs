//! The command that shows or switches automatic space reclamation.

use super::client::Client;
use super::failure::Failure;
use super::names;
use super::print::Format;
use clap::{Args, ValueEnum};
use quorate_domain::unattended::AutoReclaim;
use serde_json::json;

#[derive(Args)]
pub(super) struct AutoReclaimArgs {
    cluster: String,
    /// New setting [default: show the current one]
    #[arg(value_enum)]
    setting: Option<Switch>,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Switch {
    On,
    Off,
}

impl AutoReclaimArgs {
    pub(super) async fn run(self, client: &Client, format: Format) -> Result<(), Failure> {
        let path = format!("/clusters/{}/auto-reclaim", names::cluster(client, &self.cluster).await?.id);
        let state: AutoReclaim = match self.setting {
            Some(setting) => client.put(&path, &json!({"enabled": setting == Switch::On})).await?,
            None => client.get(&path).await?,
        };

        let mut lines = vec![format!("Automatic space reclamation is {}.", if state.enabled { "on" } else { "off" })];
        lines.extend(state.attempt.as_ref().map(|attempt| {
            format!("Last attempt: {} at {} ({})", attempt.id, attempt.started_at.to_utc_text(), attempt.state.label())
        }));
        lines.extend((!state.blocked.is_empty()).then(|| format!("Blocked: {}", state.blocked)));
        format.show(&state, &lines.join("\n"))
    }
}
