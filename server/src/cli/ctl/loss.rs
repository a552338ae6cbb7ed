//! The commands that accept a loss, and that mark a folder as a queue.

use super::change::ConfirmArgs;
use super::client::Client;
use super::failure::{Failure, Status};
use super::host::encode;
use super::print::Format;
use super::{matching_findings, names, print};
use clap::{Args, Subcommand};
use quorate_domain::monitoring::findings::Queue;
use serde_json::json;

#[derive(Args)]
pub(super) struct AcceptArgs {
    cluster: String,
    /// Code of the finding, such as `tolerance_lost`
    code: String,
    /// Accept only the finding with this subject
    #[arg(long)]
    subject: Option<String>,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

impl AcceptArgs {
    pub(super) async fn run(self, client: &Client, format: Format) -> Result<(), Failure> {
        let Self { cluster, code, subject, confirm } = self;
        let findings = matching_findings(client, &cluster, &code, subject.as_deref()).await?;
        if !findings.iter().all(|finding| finding.code.policy().is_loss) {
            return Err(Failure::error(format!("{code} is not a loss, so it cannot be accepted.")));
        }

        if findings.len() > 1 && findings[0].code.is_data_loss() {
            let lines = findings.iter().map(|finding| format!("\n{}: {}", finding.subject, finding.problem));
            let message =
                format!("Several losses have the code {code}. Choose a --subject:{}", String::from_iter(lines));
            return Err(Failure::new(Status::Usage, message));
        }

        for finding in &findings {
            print::stderr(&format!("{}. {}", finding.title(), finding.evidence));
        }
        if findings.iter().any(|finding| finding.code.policy().is_hazard) {
            print::stderr("Retention can then delete the backups from before the loss.");
        }
        if confirm.dry_run {
            return format.show(&findings, "Nothing was accepted.");
        }
        confirm.prompt_for_confirmation(None)?;

        let id = names::cluster(client, &cluster).await?.id;
        for finding in &findings {
            let request = json!({"code": code, "subject": finding.subject});
            client.post_json(&format!("/clusters/{id}/accept-loss"), &request).await?;
        }
        format.show(&findings, "The loss is accepted.")
    }
}

#[derive(Subcommand)]
pub(super) enum QueueCommand {
    /// List the folders that are marked as queues
    List { cluster: String },
    /// Stop reporting deleted keys under a prefix, and accept an open loss of that folder
    Mark { cluster: String, prefix: String },
    /// Report deleted keys under a prefix again
    Unmark { cluster: String, prefix: String },
}

impl QueueCommand {
    pub(super) async fn run(self, client: &Client, format: Format) -> Result<(), Failure> {
        let (Self::List { cluster } | Self::Mark { cluster, .. } | Self::Unmark { cluster, .. }) = &self;
        let path = format!("/clusters/{}/queues", names::cluster(client, cluster).await?.id);
        match &self {
            Self::List { .. } => {}
            Self::Mark { prefix, .. } => _ = client.post_json(&path, &json!({"prefix": prefix})).await?,
            Self::Unmark { prefix, .. } => client.delete(&format!("{path}?prefix={}", encode(prefix))).await?,
        }

        let queues: Vec<Queue> = client.get(&path).await?;
        format.show(&queues, &print::table(["QUEUE"], queues.iter().map(|queue| [queue.prefix.to_string()])))
    }
}
