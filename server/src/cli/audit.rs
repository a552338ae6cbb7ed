//! `quorate audit …`: verifies the audit log.

use crate::serve::StartError;
use crate::settings::Settings;
use clap::Subcommand;
use quorate_core::actor::Actor;
use quorate_core::permit::act;
use quorate_domain::Scope;
use std::process::ExitCode;

/// Audit log commands.
#[derive(Subcommand)]
pub(super) enum AuditCommand {
    /// Verify the hash chain of the entire audit log
    ///
    /// If an entry was modified or deleted, prints the first error and exits with status 1. Store the printed head of
    /// the hash chain on another machine. Pass it to --from-anchor later to detect a truncated or rewritten log.
    Verify {
        /// A previously saved head (v1:<row>:<hash>) or entry hash
        #[arg(long, value_name = "HASH", default_value = "")]
        from_anchor: String,
    },
}

impl AuditCommand {
    pub(super) async fn run(self, settings: &Settings) -> Result<ExitCode, StartError> {
        let Self::Verify { from_anchor } = self;
        let console = super::accounts::open_console(settings).await?;
        let permit = console.auth.permit::<act::ViewAudit>(&Actor::cli(), Scope::Global).await?;
        let verdict = console.audit.verify_audit(&permit, &from_anchor).await?;
        print_line!("{}.", verdict.text);
        if !verdict.head.is_empty() {
            let label = if verdict.is_intact() { "head" } else { "last valid entry" };
            print_line!("{label}: {}", verdict.head);
        }
        Ok(if verdict.is_intact() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}
