//! Lets etcd judge a running member's next start, in a trial start without the member's network and data.

mod overrides;

use super::{InspectedMember, quotable};
use crate::inspection::Inspection;
use crate::inspection::listen_check;
use crate::inspection::process::{RunningMember, settings_with_files};
use crate::plan::config::{MemberConfig, SettingChange};
use crate::plan::effect::StartChange;
use crate::planner::{TrialResults, Trials};
use quorate_domain::HostId;
use quorate_domain::monitoring::diagnosis::CauseKind;
use quorate_remote::{Command, Host};
use quorate_rules::monitoring::diagnosis::{Cause, LogLine, MemberDiagnosis, Trial, exit_reason};
use sha2::{Digest, Sha256};
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

const SCRIPT: &str = concat!(include_str!("../inspection/process/member.sh"), include_str!("trial.sh"));
const TIMEOUT: Duration = Duration::from_secs(45);
const REJECTED_STATUS: i32 = 3;
const RESULTS_PER_HOST: usize = 16;

/// Which earlier results replace an identical trial.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reuse {
    All,
    /// An operation is refused only on a new result, in case something else on the host was fixed.
    Passed,
}

impl Trials {
    /// Tries the member's next start with `change`, if it differs from the running process, and adds the result to the
    /// member's diagnosis.
    pub(super) async fn judge(&self, member: &mut InspectedMember, change: &StartChange, reuse: Reuse) {
        let Inspection {
            host: Some(host), connection: Some(connection), config: Ok(config), process: Ok(process), ..
        } = &member.inspection
        else {
            return;
        };
        let Some(running) = &process.running else { return };
        if (!running.differs && change.is_empty()) || member.diagnosis.explains_failed_trial() {
            return;
        }

        let changes: Vec<SettingChange> =
            change.settings.iter().map(|(name, value)| (name.as_str(), value.clone())).collect();
        let changed = config.with(&changes);
        if let Ok(config) = &changed
            && changes.iter().any(|(name, _)| listen_check::SETTINGS.contains(name))
        {
            Box::pin(judge_listeners(&mut member.diagnosis, connection, config, running.pid)).await;
        }

        let attempt = async {
            let config = changed.as_ref()?;
            let (command, digest) = command(config, running, change.binary.as_deref())?;
            let earlier = self.find(&host.id, digest);
            if let Some(trial) = earlier.filter(|trial| reuse == Reuse::All || *trial == Trial::Passed) {
                return Ok(trial);
            }

            let trial = run(connection, config, command).await?;
            self.insert(&host.id, digest, trial.clone());
            Ok::<_, String>(trial)
        };
        let trial = Box::pin(attempt).await.unwrap_or_else(|reason| Trial::Undecided(quotable(&reason)));

        let config = changed.as_ref().unwrap_or(config);
        member.diagnosis.add_trial(&trial, &settings_with_files(config), &running.settings);
        if change.is_empty() {
            member.diagnosis.withhold_partial_fixes();
        }
    }

    fn results(&self) -> MutexGuard<'_, TrialResults> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn find(&self, host: &HostId, digest: [u8; 32]) -> Option<Trial> {
        self.results().get(host)?.iter().find(|(other, _)| *other == digest).map(|(_, trial)| trial.clone())
    }

    fn insert(&self, host: &HostId, digest: [u8; 32], trial: Trial) {
        let mut results = self.results();
        let results = results.entry(host.clone()).or_default();
        results.push_front((digest, trial));
        results.truncate(RESULTS_PER_HOST);
    }
}

/// Replaces the causes about the additional listeners in the member's files with those of the `planned` listeners.
async fn judge_listeners(diagnosis: &mut MemberDiagnosis, host: &Host, planned: &MemberConfig, pid: u32) {
    if let Some(mut input) = diagnosis.input.clone() {
        if let Ok(next) = &mut input.inspection.next {
            next.settings.retain(|name, _| !listen_check::SETTINGS.contains(&name.as_str()));
        }
        let remaining = input.causes();
        diagnosis.causes.retain(|cause| {
            !matches!(cause.kind, CauseKind::PortInUse | CauseKind::Address) || remaining.contains(cause)
        });
    }

    let cause = match listen_check::conflict(host, planned, Some(pid)).await {
        Ok(conflict) => conflict.map(|evidence| Cause::manual(CauseKind::PortInUse, evidence, listen_check::ADVICE)),
        Err(error) => Some(Cause::unverified(&quotable(&error.to_string()))),
    };
    diagnosis.causes.extend(cause);
}

/// The command of a trial, and the digest of everything that its result depends on.
fn command(
    config: &MemberConfig,
    running: &RunningMember,
    binary: Option<&str>,
) -> Result<(Command, [u8; 32]), String> {
    if let Some(path) = &running.new_mount {
        return Err(format!("the unit mounts {path} only at its next start"));
    }
    let uses_capnslog = running.is_3_4 && binary.is_none() && config.get("logger") != Some("zap");
    let (input, addresses) = overrides::input(config, &running.settings, running.pid, uses_capnslog)?;

    // Without a sandbox, the trial of a staged release depends on neither the process nor the installed binary. Its
    // result therefore stays valid across the restarts on intermediate releases.
    let is_independent = binary.is_some() && running.is_unconfined;
    let (pid, binary_change) = if is_independent { (0, None) } else { (running.pid, running.binary_change) };

    let mut arguments = Vec::from(config.identity_arguments(pid));
    arguments.push(binary.map_or_else(|| config.outside_sandbox().binary, str::to_owned));
    arguments.extend(addresses.iter().map(ToString::to_string));
    let digest = Sha256::digest(format!("{arguments:?}{input}{binary_change:?}{}", running.file_changes)).into();

    // The settings are input, because sudo logs the arguments.
    let command = Command::new(["unshare", "--net", "/bin/sh", "-c", SCRIPT, "trial"]).args(arguments).stdin(input);
    Ok((command.root().deadline(TIMEOUT), digest))
}

/// Runs a trial. The error says why it decided nothing.
async fn run(host: &Host, config: &MemberConfig, command: Command) -> Result<Trial, String> {
    config.cache_tools(host).await.map_err(|error| format!("cannot read etcd's image: {error}"))?;
    let output = host.run(command).await.map_err(|error| error.to_string())?;

    match output.status {
        0 => Ok(Trial::Passed),
        REJECTED_STATUS => {
            let log: Vec<LogLine> = output.text().lines().map(|line| quotable(line).into()).collect();
            exit_reason(&log).map(Trial::Rejected).ok_or_else(|| "etcd exited without an error message".into())
        }
        status => {
            Err(output.error_text().lines().last().map_or_else(|| format!("exit status {status}"), str::to_owned))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trial_outlasts_a_restart_only_for_a_staged_release_without_a_sandbox() {
        let config = MemberConfig::from_yaml("data-dir: /data\n");
        let staged = Some("/staged/etcd");
        for (binary, is_unconfined, file_changes, is_reused) in [
            (staged, true, "", true),
            (staged, true, "new key", false),
            (staged, false, "", false),
            (None, true, "", false),
        ] {
            let digest = |pid: u32, file_changes: &str| {
                let (binary_change, file_changes) = (Some(f64::from(pid)), file_changes.to_owned());
                let running =
                    RunningMember { pid, binary_change, file_changes, is_unconfined, ..RunningMember::default() };
                command(&config, &running, binary).unwrap().1
            };
            assert_eq!(
                digest(1, "") == digest(2, file_changes),
                is_reused,
                "{binary:?} {is_unconfined} {file_changes}"
            );
        }
    }
}
