//! `quorate ctl logs` and `quorate ctl support-bundle`.

use super::client::Client;
use super::download::{create_temp_file_for, download};
use super::failure::Failure;
use super::names;
use super::print::{self, Format};
use clap::Args;
use quorate_domain::clusters::journal::MemberJournal;
use serde_json::json;
use std::path::PathBuf;

#[derive(Args)]
pub(super) struct LogsArgs {
    cluster: String,
    /// Show only this member
    #[arg(long)]
    member: Option<String>,
    /// Number of lines of each member
    #[arg(short = 'n', long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=5000))]
    lines: u32,
}

impl LogsArgs {
    pub(super) async fn run(self, client: &Client, format: Format) -> Result<(), Failure> {
        let view = names::cluster(client, &self.cluster).await?;
        let member = self.member.map(|name| names::member(&view, &name)).transpose()?;
        let mut journals: Vec<MemberJournal> =
            client.get(&format!("/clusters/{}/journals?lines={}", view.id, self.lines)).await?;
        journals.retain(|journal| member.is_none_or(|member| member.name == journal.member));

        for MemberJournal { member, problem, .. } in &journals {
            problem.iter().for_each(|problem| print::stderr(&format!("{member}: {problem}")));
        }
        if journals.iter().all(|journal| journal.problem.is_some()) {
            return Err(Failure::error("No log could be read."));
        }

        let mut lines: Vec<_> =
            journals.iter().flat_map(|journal| journal.lines.iter().map(|line| (line, &journal.member))).collect();
        lines.sort_by_key(|(line, _)| line.at);
        let lines = lines.iter().map(|(line, member)| {
            format!("{} {member} {} {} {}", line.at.to_rfc3339(), line.level.as_str(), line.text, line.fields)
        });
        format.show(&journals, &lines.collect::<Vec<_>>().join("\n"))
    }
}

pub(super) async fn support_bundle(
    client: &Client,
    format: Format,
    cluster: &str,
    file: Option<PathBuf>,
) -> Result<(), Failure> {
    let view = names::cluster(client, cluster).await?;
    let path = file.unwrap_or_else(|| format!("{cluster}-support-{}.tar.gz", view.taken_at.to_file_name_text()).into());

    download(client, &format!("/clusters/{}/support-bundle", view.id), None, create_temp_file_for(&path)?, &path)
        .await?;
    format.show(
        &json!({"file": path.to_string_lossy()}),
        &format!("Saved {}. Review it before you share it.", path.display()),
    )
}
