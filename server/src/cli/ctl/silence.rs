//! `quorate ctl silence`.

use super::client::Client;
use super::failure::{Failure, Status};
use super::matching_findings;
use super::names;
use super::print::{Format, table};
use clap::{Args, Subcommand, value_parser};
use quorate_core::clock::{Clock, SystemClock};
use quorate_domain::ids::SilenceId;
use quorate_domain::monitoring::findings::{Finding, FindingStatus, NewSilence, Silence};
use serde_json::json;

/// `ctl findings` prints this as the cluster of a finding about the console.
const CONSOLE: &str = "-";

#[derive(Subcommand)]
pub(super) enum SilenceCommand {
    /// Silence the alert of a finding at its present severity
    Add(AddArgs),
    /// List the active silences
    List,
    /// End a silence
    End { id: SilenceId },
}

#[derive(Args)]
pub(super) struct AddArgs {
    /// Name of the cluster, or `-` for a finding about the console
    cluster: String,
    /// Code of the finding, as listed by `findings`
    code: String,
    /// Subject of the finding, if several findings have this code
    #[arg(long)]
    subject: Option<String>,
    /// Duration, at most 30 days
    #[arg(long, default_value_t = 4, value_parser = value_parser!(i64).range(1..=720))]
    hours: i64,
    /// Shown to other users and in the audit log
    #[arg(long)]
    reason: String,
}

impl SilenceCommand {
    pub(super) async fn run(self, client: &Client, format: Format) -> Result<(), Failure> {
        match self {
            Self::Add(args) => {
                let silence: Silence = client.post("/silences", &json!(args.request(client).await?)).await?;
                format.show(&silence, &silence_table(std::slice::from_ref(&silence)))
            }
            Self::List => {
                let silences: Vec<Silence> = client.get("/silences").await?;
                format.show(&silences, &silence_table(&silences))
            }
            Self::End { id } => {
                client.delete(&format!("/silences/{id}")).await?;
                format.show(&json!({"id": id}), "The silence has ended.")
            }
        }
    }
}

impl AddArgs {
    async fn request(self, client: &Client) -> Result<NewSilence, Failure> {
        let (cluster, now, findings) = match self.cluster.as_str() {
            CONSOLE => (None, SystemClock.now(), self.console_findings(client).await?),
            name => {
                let findings = matching_findings(client, name, &self.code, self.subject.as_deref()).await?;
                // The console's clock ends the silence.
                let view = names::cluster(client, name).await?;
                (Some(view.id), view.taken_at, findings)
            }
        };
        let [Finding { code, subject, severity, .. }] = <[_; 1]>::try_from(findings).map_err(|findings| {
            let subjects: Vec<&str> = findings.iter().map(|finding| finding.subject.as_str()).collect();
            Failure::new(Status::Usage, format!("Several findings match. Choose a --subject: {}", subjects.join(", ")))
        })?;

        let until = now.plus_millis(self.hours * 3_600_000);
        Ok(NewSilence { cluster, code, subject, severity, until, reason: self.reason })
    }

    /// Returns at least one finding.
    async fn console_findings(&self, client: &Client) -> Result<Vec<Finding>, Failure> {
        let statuses: Vec<FindingStatus> = client.get("/findings").await?;
        let own = statuses.into_iter().filter(|status| status.cluster.is_none()).map(|status| status.finding);
        let findings = Vec::from_iter(own.filter(|finding| {
            finding.code.name() == self.code && self.subject.as_ref().is_none_or(|name| finding.subject == *name)
        }));

        if findings.is_empty() {
            let code = &self.code;
            return Err(Failure::error(format!(
                "The console has no matching finding {code}. Run `quorate ctl findings`."
            )));
        }
        Ok(findings)
    }
}

fn silence_table(silences: &[Silence]) -> String {
    let rows = silences.iter().map(|silence| {
        [
            silence.id.to_string(),
            silence.cluster_name.clone(),
            silence.code.name().to_owned(),
            silence.subject.clone(),
            silence.until.to_rfc3339(),
            silence.reason.clone(),
        ]
    });
    table(["ID", "CLUSTER", "CODE", "SUBJECT", "UNTIL", "REASON"], rows)
}
