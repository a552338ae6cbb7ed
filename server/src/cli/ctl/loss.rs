//! The command that accepts a loss.

use super::change::ConfirmArgs;
use super::client::Client;
use super::failure::Failure;
use super::print::Format;
use super::{matching_findings, names, print};
use clap::Args;
use serde_json::json;

#[derive(Args)]
pub(super) struct AcceptArgs {
    cluster: String,
    /// Code of the finding, such as `tolerance_lost`
    code: String,
    /// Accept only the finding with this subject
    #[arg(long)]
    subject: Option<String>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl AcceptArgs {
    pub(super) async fn run(self, client: &Client, format: Format) -> Result<(), Failure> {
        let Self { cluster, code, subject, yes } = self;
        let findings = matching_findings(client, &cluster, &code, subject.as_deref()).await?;
        for finding in &findings {
            print::stderr(&format!("{}. {}", finding.title(), finding.evidence));
        }
        print::stderr("Accepting a loss ends its finding, and retention no longer keeps a backup for it.");
        ConfirmArgs { dry_run: false, yes }.prompt_for_confirmation(None)?;

        let id = names::cluster(client, &cluster).await?.id;
        client.post_json(&format!("/clusters/{id}/accept-loss"), &json!({"code": code, "subject": subject})).await?;
        format.show(&findings, "The loss is accepted.")
    }
}
