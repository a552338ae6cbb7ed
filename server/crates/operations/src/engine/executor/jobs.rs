//! Runs long commands as jobs that outlive the SSH connection.
//!
//! A job is identified by its unit name and result file, so a retry after a crash finds the earlier attempt. Both are
//! removed once the job has ended, even if its action is skipped.

use super::{StepExecutor, check_exit_status, line_buffer, seconds};
use crate::error::OperationError;
use crate::plan::effect::{Action, Effect, LaneLocation, Run};
use crate::plan::shell;
use quorate_remote::{Host, JobSpec, JobStartOutcome, JobState, RemoteError, proxy};
use std::time::Duration;

/// The time after a job's deadline by which the job has certainly ended. A job is killed ten seconds after it is asked
/// to terminate.
const KILL_GRACE_PERIOD: Duration = Duration::from_secs(15);

/// Whether the job downloads files. Other jobs run without proxy settings, because etcd's tools would send their
/// requests through the proxy.
fn is_download_job(run: &Run) -> bool {
    run.argv.iter().any(|arg| ["curl", "apt-get", "dnf"].contains(&arg.as_str()))
}

/// The job's output without the sudo password and proxy passwords.
fn redact(host: &Host, run: &Run, output: String) -> String {
    host.redact(if is_download_job(run) { proxy::redact(&output) } else { output })
}

impl StepExecutor {
    /// Starts a job, or attaches to the job of an earlier attempt, and waits for it to finish.
    pub(super) async fn run_job(
        &self,
        location: &LaneLocation,
        run: &Run,
        action_index: usize,
    ) -> Result<(), OperationError> {
        let (name, host) = self.connect_host(location).await?;
        let host_error = |source| OperationError::Host { host: name.clone(), source };
        let unit = self.job_unit_name(action_index);
        let command_line = shell::summary(&run.argv);
        let deadline = seconds(run.deadline_seconds);
        let spec = JobSpec { unit: unit.clone(), argv: run.argv.clone(), deadline, use_proxy: is_download_job(run) };
        let mut state = match host.start_job(&spec).await.map_err(host_error)? {
            JobStartOutcome::Started => JobState::Running,
            JobStartOutcome::AlreadyStarted => host.job_state(&unit).await.map_err(host_error)?,
        };
        if matches!(state, JobState::Lost) {
            // A host restart interrupted the job. Its skip condition was checked again and it is safe to repeat, so
            // clear the old state.
            self.print(location, "the job from a previous attempt was interrupted; restarting it".into());
            host.clear_job(&unit).await.map_err(host_error)?;
            state = JobState::Absent;
        }
        if matches!(state, JobState::Absent) {
            host.start_job(&spec).await.map_err(host_error)?;
        }
        let mut output = line_buffer::LineBuffer::default();
        let emit = |line: String| self.print(location, redact(&host, run, line));
        if !matches!(state, JobState::Exited(_)) {
            let mut on_output = |bytes: &[u8]| output.push(bytes, emit);
            state =
                host.wait_job(&unit, deadline + Duration::from_secs(5), &mut on_output).await.map_err(host_error)?;
        }
        let JobState::Exited(end) = state else { return Err(OperationError::JobLost { host: name }) };
        output.push(&end.output, emit);
        let output = redact(&host, run, output.finish(emit));
        host.clear_job(&unit).await.map_err(host_error)?;
        check_exit_status(run, command_line, end.status, &output)
    }

    /// Cleans up for a skipped action: its job may have finished while the console was down.
    pub(super) async fn clear_finished_job(
        &self,
        location: &LaneLocation,
        effect: &Effect,
        action_index: usize,
    ) -> Result<(), OperationError> {
        let Effect::Run(Run { job: true, .. }) = effect else { return Ok(()) };
        let (name, host) = self.connect_host(location).await?;
        match host.clear_job(&self.job_unit_name(action_index)).await {
            // A running job keeps its state, and nothing needs to wait for it.
            Ok(()) | Err(RemoteError::JobStillRunning { .. }) => Ok(()),
            Err(source) => Err(OperationError::Host { host: name, source }),
        }
    }

    /// Waits for the jobs of the actions to be rolled back. A job outlives a failed connection and could make changes
    /// after the rollback; for example, a late package installation would start an unmanaged etcd. Jobs are not killed,
    /// because a half-installed package can be neither used nor removed.
    pub(super) async fn wait_for_jobs(
        &self,
        location: &LaneLocation,
        actions: &[Action],
    ) -> Result<(), OperationError> {
        for (action_index, action) in actions.iter().enumerate() {
            let Effect::Run(run @ Run { job: true, .. }) = &action.effect else { continue };
            let (name, host) = self.connect_host(location).await?;
            let host_error = |source| OperationError::Host { host: name.clone(), source };
            let unit = self.job_unit_name(action_index);
            let mut state = host.job_state(&unit).await.map_err(host_error)?;
            if matches!(state, JobState::Running) {
                let command_line = shell::summary(&run.argv);
                self.print(
                    location,
                    format!("waiting: `{command_line}` is still running; the rollback starts when it finishes"),
                );
                let mut output = line_buffer::LineBuffer::default();
                let emit = |line: String| self.print(location, redact(&host, run, line));
                let mut on_output = |bytes: &[u8]| output.push(bytes, emit);
                let deadline = seconds(run.deadline_seconds) + KILL_GRACE_PERIOD;
                state = host.wait_job(&unit, deadline, &mut on_output).await.map_err(host_error)?;
                if matches!(state, JobState::Running) {
                    let last_reason = format!(
                        "`{command_line}` is still running on {name}, so nothing was rolled back. Stop {unit} on that \
                         host, then retry"
                    );
                    return Err(OperationError::Timeout { seconds: run.deadline_seconds, last_reason });
                }
            }
            if !matches!(state, JobState::Absent) {
                host.clear_job(&unit).await.map_err(host_error)?;
            }
        }
        Ok(())
    }

    fn job_unit_name(&self, action_index: usize) -> String {
        format!("quorate-{}-{}-{action_index}", self.task.operation, self.task.step)
    }
}
