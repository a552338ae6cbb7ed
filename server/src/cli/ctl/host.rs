//! `quorate ctl host`: the lock for the user's own patching.

use super::change::ConfirmArgs;
use super::client::Client;
use super::failure::Failure;
use super::print::{self, Format};
use clap::{Args, Subcommand};
use quorate_domain::operations::host_maintenance::{HostLock, RebootRisk};
use serde_json::{Value, json};
use std::time::Duration;

const REBOOT_TIMEOUT_SECONDS: u64 = 3600;

#[derive(Subcommand)]
pub(super) enum HostCommand {
    /// Take the lock, and return when the host may go down; repeat it to check again
    Begin {
        /// Wait for other operations, for quorum and for a Patroni switchover, instead of refusing
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        risks: Risks,
        #[command(flatten)]
        target: Target,
    },
    /// Wait for a pending reboot and until the host's members have caught up, and release the lock
    End {
        /// First wait until the host has booted since the last `begin`, even if no update requires that
        #[arg(long)]
        rebooted: bool,
        /// Do not wait for the reboot that the host's updates require; otherwise --timeout defaults to 3600
        #[arg(long, conflicts_with = "rebooted")]
        no_reboot: bool,
        #[command(flatten)]
        target: Target,
    },
}

#[derive(Args)]
pub(super) struct Risks {
    /// Accept these risks: outage, failover, replica, console_host, mount, firewall, paused, synchronous
    #[arg(long, value_name = "RISK", value_delimiter = ',', value_parser = RebootRisk::parse)]
    pub(super) accept: Vec<RebootRisk>,
}

#[derive(Args)]
pub(super) struct Target {
    /// Name, ID or address of the host
    host: String,
    /// A name for this run of the job, so that jobs with the same token exclude each other
    #[arg(long, value_name = "NAME")]
    job: Option<String>,
    /// Stop waiting after about this time, and exit with status 3; a lock that the job holds stays
    #[arg(long, value_name = "SECONDS")]
    timeout: Option<u64>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl HostCommand {
    pub(super) async fn run(self, client: &Client, format: Format) -> Result<(), Failure> {
        let (Target { host, job, timeout, yes }, call, with_lock, without_lock) = match self {
            Self::Begin { wait, risks, target } => {
                let accept = Vec::from_iter(risks.accept.into_iter().map(RebootRisk::name)).join(",");
                (
                    target,
                    format!("begin?wait={wait}&accept={accept}"),
                    "is locked and may go down",
                    "has no members and may go down",
                )
            }
            Self::End { rebooted, no_reboot, target } => (
                Target { timeout: target.timeout.or((!no_reboot).then_some(REBOOT_TIMEOUT_SECONDS)), ..target },
                if rebooted || no_reboot { format!("end?rebooted={rebooted}") } else { "end?".to_owned() },
                "is back, and its lock is released",
                "is not locked",
            ),
        };
        ConfirmArgs { dry_run: false, yes }.prompt_for_confirmation(None)?;

        let job = job.map(|job| format!("&job={}", encode(&job))).unwrap_or_default();
        let path = format!("/hosts/{}/maintenance/{call}{job}", encode(&host));
        let lock: HostLock = client.post_until_done(&path, timeout.map(Duration::from_secs)).await?;

        lock.warnings.iter().for_each(|warning| print::stderr(&format!("Warning: {warning}")));
        format.show(&lock, &format!("{host} {}.", if lock.operation.is_some() { with_lock } else { without_lock }))
    }
}

pub(super) async fn confirm_restore(client: &Client, format: Format, yes: bool) -> Result<(), Failure> {
    print::stderr("The old console must be stopped for good, and its patch jobs must have ended.");
    ConfirmArgs { dry_run: false, yes }.prompt_for_confirmation(None)?;

    let restored: Value = client.post("/console/confirm-restore", &json!({})).await?;
    format.show(&restored, "This console can now lock and reboot hosts.")
}

pub(super) fn encode(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}
