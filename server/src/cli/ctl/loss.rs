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
        client.post_json(&format!("/clusters/{id}/accept-loss"), &json!({"code": code, "subject": subject})).await?;
        format.show(&findings, "The loss is accepted.")
    }
}
