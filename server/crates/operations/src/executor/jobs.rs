//! Long commands: jobs that outlive the connection. Invariant: a job is known by its unit's name and result file, so that a second call
//! after a crash finds the first one's work; whether it was read or passed over, nothing of one that ended stays on the host.

use super::{StepExecutor, accept, printed, seconds};
use crate::{
    effect::{Action, Effect, Place, Run},
    error::OperationError,
    shell,
};
use quorate_remote::{Host, JobSpec, JobState, RemoteError, proxy};
use std::time::Duration;

/// How long after its deadline a job has ended for sure: it is asked to, and killed ten seconds later.
const ENDS_WITHIN: Duration = Duration::from_secs(15);

/// Whether the job downloads something. Other jobs get no proxy, because etcd's tools would send their requests through it.
fn downloads(run: &Run) -> bool {
    run.argv.iter().any(|word| ["curl", "apt-get", "dnf"].contains(&word.as_str()))
}

/// The job's output without the sudo password and proxy passwords.
fn redact(host: &Host, run: &Run, output: String) -> String {
    host.redact(if downloads(run) { proxy::redact(&output) } else { output })
}

impl StepExecutor {
    /// Begins a job, or finds the one that an earlier call began, and waits for its end.
    pub(super) async fn job(&self, place: &Place, run: &Run, number: usize) -> Result<(), OperationError> {
        let (name, host) = self.host(place).await?;
        let wrap = |source| OperationError::Host { host: name.clone(), source };
        let unit = self.unit(number);
        let shown = shell::line(&run.argv);
        self.say(place, format!("$ {shown}"));
        let deadline = seconds(run.deadline_seconds);
        let mut state = host.job(&unit).await.map_err(wrap)?;
        if matches!(state, JobState::Lost) {
            // Cut off without a result by a restart of the host. What it does was observed before this action and is
            // safe to begin anew, so the old trace goes.
            self.say(place, "the job from a previous attempt was interrupted; restarting it".into());
            host.clear_job(&unit).await.map_err(wrap)?;
            state = JobState::Absent;
        }
        if matches!(state, JobState::Absent) {
            let spec = JobSpec { unit: unit.clone(), argv: run.argv.clone(), deadline, use_proxy: downloads(run) };
            host.start_job(&spec).await.map_err(wrap)?;
        }
        let mut printed = printed::Printed::default();
        let say = |line: String| self.say(place, redact(&host, run, line));
        if !matches!(state, JobState::Exited(_)) {
            let mut hear = |bytes: &[u8]| printed.hear(bytes, say);
            state = host.wait_job(&unit, deadline + Duration::from_secs(5), &mut hear).await.map_err(wrap)?;
        }
        let JobState::Exited(end) = state else { return Err(OperationError::JobLost { host: name }) };
        printed.hear(&end.output, say);
        let printed = redact(&host, run, printed.end(say));
        host.clear_job(&unit).await.map_err(wrap)?;
        accept(run, shown, end.rc, &printed)
    }

    /// What is passed over may have been done by a job whose end nobody read, because the console died: its trace goes.
    pub(super) async fn drop_ended_job(
        &self,
        place: &Place,
        effect: &Effect,
        number: usize,
    ) -> Result<(), OperationError> {
        let Effect::Run(Run { job: true, .. }) = effect else { return Ok(()) };
        let (name, host) = self.host(place).await?;
        match host.clear_job(&self.unit(number)).await {
            // The one that is at it still has its trace; nothing waits for it.
            Ok(()) | Err(RemoteError::JobRuns { .. }) => Ok(()),
            Err(source) => Err(OperationError::Host { host: name, source }),
        }
    }

    /// Waits for the jobs of what is about to be taken back. They outlive the connection that their step failed with, and what such a one
    /// does after the undo nobody takes back: packages that arrive then start an etcd that nobody manages. None is killed, because
    /// half a package can be neither used nor removed.
    pub(super) async fn let_jobs_end(&self, place: &Place, undone: &[Action]) -> Result<(), OperationError> {
        for (number, action) in undone.iter().enumerate() {
            let Effect::Run(run @ Run { job: true, .. }) = &action.effect else { continue };
            let (name, host) = self.host(place).await?;
            let wrap = |source| OperationError::Host { host: name.clone(), source };
            let unit = self.unit(number);
            let mut state = host.job(&unit).await.map_err(wrap)?;
            if matches!(state, JobState::Running) {
                let shown = shell::line(&run.argv);
                self.say(place, format!("waiting: `{shown}` is still running; the rollback starts when it finishes"));
                let mut printed = printed::Printed::default();
                let say = |line: String| self.say(place, redact(&host, run, line));
                let mut hear = |bytes: &[u8]| printed.hear(bytes, say);
                let deadline = seconds(run.deadline_seconds) + ENDS_WITHIN;
                state = host.wait_job(&unit, deadline, &mut hear).await.map_err(wrap)?;
                if matches!(state, JobState::Running) {
                    let last = format!(
                        "`{shown}` is still running on {name}, so nothing was rolled back. Stop {unit} on that \
                         host, then retry"
                    );
                    return Err(OperationError::Waited { seconds: run.deadline_seconds, last });
                }
            }
            if !matches!(state, JobState::Absent) {
                host.clear_job(&unit).await.map_err(wrap)?;
            }
        }
        Ok(())
    }

    /// The name of an action's job.
    fn unit(&self, number: usize) -> String {
        format!("quorate-{}-{}-{number}", self.task.operation, self.task.step)
    }
}
