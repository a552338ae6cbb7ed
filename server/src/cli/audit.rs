//! `quorate audit …`.

use crate::{serve::StartError, settings::Settings};
use clap::Subcommand;
use quorate_core::{actor::Actor, permit::act};
use quorate_domain::Scope;
use std::process::ExitCode;

/// The audit trail.
#[derive(Subcommand)]
pub(super) enum Audit {
    /// Go through the whole trail and say whether each row fits the one before it
    ///
    /// Prints what is wrong first, and exits with 1, when a row was changed or taken out. The head that it prints is to be kept
    /// elsewhere: given back later, it tells whether rows were cut off at the end, or all were written anew.
    Verify {
        /// A head (v1:<row>:<hash>) or the hash of a row that was kept elsewhere
        #[arg(long, value_name = "HASH", default_value = "")]
        from_anchor: String,
    },
}

impl Audit {
    pub(super) async fn run(self, settings: &Settings) -> Result<ExitCode, StartError> {
        let Self::Verify { from_anchor } = self;
        let console = super::accounts::console(settings).await?;
        let permit = console.auth.permit::<act::ViewAudit>(&Actor::cli(), Scope::Global).await?;
        let verdict = console.audit.verify_audit(&permit, &from_anchor).await?;
        println!("{}.", verdict.text);
        if !verdict.head.is_empty() {
            let what = if verdict.is_whole() { "head" } else { "last row that fits" };
            println!("{what}: {}", verdict.head);
        }
        Ok(if verdict.is_whole() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}
