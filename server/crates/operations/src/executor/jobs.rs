//! Long commands: jobs that outlive the connection. Invariant: a job is known by its unit's name and result file, so that a second call
//! after a crash finds the first one's work; whether it was read or passed over, nothing of one that ended stays on the host.

use super::{StepExecutor, check_exit_status, line_buffer, seconds};
use crate::{
    effect::{Action, Effect, LaneLocation, Run},
    error::OperationError,
    shell,
};
use quorate_remote::{Host, JobSpec, JobState, RemoteError, proxy};
use std::time::Duration;

/// How long after its deadline a job has ended for sure: it is asked to, and killed ten seconds later.
const KILL_GRACE_PERIOD: Duration = Duration::from_secs(15);

/// Whether the job downloads something. Other jobs get no proxy, because etcd's tools would send their requests through it.
fn downloads(run: &Run) -> bool {
    run.argv.iter().any(|arg| ["curl", "apt-get", "dnf"].contains(&arg.as_str()))
}

/// The job's output without the sudo password and proxy passwords.
fn redact(host: &Host, run: &Run, output: String) -> String {
    host.redact(if downloads(run) { proxy::redact(&output) } else { output })
}

impl StepExecutor {
    /// Begins a job, or finds the one that an earlier call began, and waits for its end.
    pub(super) async fn run_job(
        &self,
        location: &LaneLocation,
        run: &Run,
        action_index: usize,
    ) -> Result<(), OperationError> {
        let (name, host) = self.connect_host(location).await?;
        let host_error = |source| OperationError::Host { host: name.clone(), source };
        let unit = self.job_unit_name(action_index);
        let command_line = shell::command_line(&run.argv);
        self.print(location, format!("$ {command_line}"));
        let deadline = seconds(run.deadline_seconds);
        let mut state = host.job_state(&unit).await.map_err(host_error)?;
        if matches!(state, JobState::Lost) {
            // Cut off without a result by a restart of the host. What it does was observed before this action and is
            // safe to begin anew, so the old trace goes.
            self.print(location, "the job from a previous attempt was interrupted; restarting it".into());
            host.clear_job(&unit).await.map_err(host_error)?;
            state = JobState::Absent;
        }
        if matches!(state, JobState::Absent) {
            let spec = JobSpec { unit: unit.clone(), argv: run.argv.clone(), deadline, use_proxy: downloads(run) };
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

    /// What is passed over may have been done by a job whose end nobody read, because the console died: its trace goes.
    pub(super) async fn clear_finished_job(
        &self,
        location: &LaneLocation,
        effect: &Effect,
        action_index: usize,
    ) -> Result<(), OperationError> {
        let Effect::Run(Run { job: true, .. }) = effect else { return Ok(()) };
        let (name, host) = self.connect_host(location).await?;
        match host.clear_job(&self.job_unit_name(action_index)).await {
            // The one that is at it still has its trace; nothing waits for it.
            Ok(()) | Err(RemoteError::JobStillRunning { .. }) => Ok(()),
            Err(source) => Err(OperationError::Host { host: name, source }),
        }
    }

    /// Waits for the jobs of what is about to be taken back. They outlive the connection that their step failed with, and what such a one
    /// does after the undo nobody takes back: packages that arrive then start an etcd that nobody manages. None is killed, because
    /// half a package can be neither used nor removed.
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
                let command_line = shell::command_line(&run.argv);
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

    /// The name of an action's job.
    fn job_unit_name(&self, action_index: usize) -> String {
        format!("quorate-{}-{}-{action_index}", self.task.operation, self.task.step)
    }
}
