//! `quorate ctl check`, a monitoring plugin. Its exit statuses differ from those of the other commands, and even a
//! failure prints a result.

use super::client::Client;
use super::failure::Failure;
use super::print::{self, Format};
use clap::Args;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use quorate_rules::report::check::{CheckStatus, DailyCheck};
use std::process::ExitCode;
use std::time::Duration;

#[derive(Args)]
pub(super) struct CheckArgs {
    /// Names or IDs of the clusters [default: all]
    clusters: Vec<String>,
    /// Count open readiness steps as a warning
    #[arg(long)]
    strict: bool,
    /// How long to wait for the console
    #[arg(short, long, value_name = "SECONDS", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    timeout: u32,
}

impl CheckArgs {
    pub(super) async fn run(self, client: &Client, format: Format) -> Result<ExitCode, Failure> {
        let mut path = format!("/check?strict={}", self.strict);
        if !self.clusters.is_empty() {
            path = format!("{path}&clusters={}", utf8_percent_encode(&self.clusters.join(","), NON_ALPHANUMERIC));
        }

        let response = tokio::time::timeout(Duration::from_secs(self.timeout.into()), client.get(&path)).await;
        let timed_out = |_| Failure::error(format!("The console did not respond within {} s.", self.timeout));
        let check: DailyCheck = response.map_err(timed_out)??;
        format.show(&check, &check.to_text())?;
        Ok(check.status.exit_code().into())
    }
}

/// Prints the first line of `message` as the result, and any hints after it to standard error.
pub(super) fn fail(format: Format, message: &str) -> ExitCode {
    let (reason, hints) = message.split_once('\n').unwrap_or((message, ""));
    let check = DailyCheck::failed(reason);
    let _ = format.show(&check, &check.to_text());
    if !hints.trim().is_empty() {
        print::stderr(hints.trim());
    }
    CheckStatus::Unknown.exit_code().into()
}

/// Exits as clap does, except for `ctl check`, where clap's status 2 would mean a critical problem.
pub(in crate::cli) fn usage_error(error: &clap::Error) -> ExitCode {
    let words: Vec<String> = std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    let is_command = |word: &&String| <super::TopCommand as clap::Subcommand>::has_subcommand(word);
    let command = words.iter().skip_while(|word| *word != "ctl").find(is_command);
    if !error.use_stderr() || command.is_none_or(|name| name != "check") {
        error.exit();
    }

    let is_json = words.iter().any(|word| matches!(word.as_str(), "-ojson" | "-o=json" | "--output=json"))
        || words.windows(2).any(|pair| matches!(pair[0].as_str(), "-o" | "--output") && pair[1] == "json");
    fail(if is_json { Format::Json } else { Format::Text }, error.to_string().trim_start_matches("error: "))
}
