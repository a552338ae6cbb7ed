//! Detached jobs: long commands that continue if the console or the connection fails.
//!
//! A job is a transient systemd unit with a directory under `/var/lib/quorate-host/jobs`. The directory is created
//! before the unit starts, so that a job never starts twice. The exit status is written to a file in that directory.
//! The directory, that file and the unit's state determine the job's state. The caller decides how to handle a job that
//! left no exit status.

use crate::command::{Command, timeout_arg};
use crate::error::RemoteError;
use crate::host::{Host, OutputSink};
use crate::proxy;
use std::time::Duration;
use tokio::time::{Instant, sleep};

#[derive(Clone, Debug)]
pub struct JobSpec {
    /// The unit name, `quorate-<operation>-<step>`. Only letters, digits and `-` are allowed.
    pub unit: String,
    pub argv: Vec<String>,
    /// After this time, the job is killed with status 124.
    pub deadline: Duration,
    /// Whether the job gets the login user's proxy variables. Neither sudo nor systemd passes them on.
    pub use_proxy: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobStartOutcome {
    Started,
    /// The job was started earlier, and may have any state now.
    AlreadyStarted,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobExit {
    /// The exit status: 124 after a timeout, and 128 + n after signal n.
    pub status: i32,
    /// The last 64 KiB of the job's output.
    pub output: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobState {
    /// The job was never started, or was cleared.
    Absent,
    Running,
    Exited(JobExit),
    /// The job was started but was killed, or the host has rebooted since. Check its effects before starting it
    /// again.
    Lost,
}

const START_SCRIPT: &str = concat!(include_str!("job/locate.sh"), include_str!("job/start.sh"));

const STATE_SCRIPT: &str = concat!(include_str!("job/locate.sh"), include_str!("job/state.sh"));

const FOLLOW_SCRIPT: &str = concat!(include_str!("job/locate.sh"), include_str!("job/follow.sh"));

const CLEAR_SCRIPT: &str = concat!(include_str!("job/locate.sh"), include_str!("job/clear.sh"));
const STILL_RUNNING_STATUS: i32 = 45;

const MAX_UNREACHABLE_TIME: Duration = Duration::from_secs(60);
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(300);

#[quorate_macros::boxed_futures]
impl Host {
    /// Starts a job unless it was started before. After `Deadline` or `ConnectionLost`, use [`Self::job_state`] to
    /// learn whether it started.
    pub async fn start_job(&self, job: &JobSpec) -> Result<JobStartOutcome, RemoteError> {
        validate_unit_name(&job.unit)?;
        let limit = timeout_arg(job.deadline);
        let mut exports = String::new();
        if job.use_proxy {
            exports = proxy::exports(&self.run_ok(Command::new(["env", "-0"])).await?.text());
        }
        let mut args = vec![job.unit.as_str(), &limit, if exports.is_empty() { "false" } else { "true" }];
        args.extend(job.argv.iter().map(String::as_str));
        let start = Command::script(START_SCRIPT, &args).root();
        let output = self.run_ok(if exports.is_empty() { start } else { start.stdin(exports) }).await?;
        match output.text().trim() {
            "started" => Ok(JobStartOutcome::Started),
            "already" => Ok(JobStartOutcome::AlreadyStarted),
            other => Err(self.unexpected_output_error("the job start script", other)),
        }
    }

    pub async fn job_state(&self, unit: &str) -> Result<JobState, RemoteError> {
        validate_unit_name(unit)?;
        let output = self.run_ok(Command::script(STATE_SCRIPT, &[unit]).root()).await?;
        let (state, rest) = match output.stdout.iter().position(|&b| b == b'\n') {
            Some(newline) => (&output.stdout[..newline], &output.stdout[newline + 1..]),
            None => (output.stdout.as_slice(), &[][..]),
        };
        let state = String::from_utf8_lossy(state);
        parse_state(&state, rest.to_vec()).ok_or_else(|| self.unexpected_output_error("the job status script", &state))
    }

    /// Waits for a job to exit, and returns `Running` if `deadline` passes first. All output, from the start of the
    /// job, goes to `on_output`; the returned `Exited` contains no output. Lost connections are reopened.
    ///
    /// Fails with the last connection error if the host is unreachable for a minute or at the deadline. Cancelling does
    /// not stop the job.
    pub async fn wait_job(
        &self,
        unit: &str,
        deadline: Duration,
        on_output: OutputSink<'_>,
    ) -> Result<JobState, RemoteError> {
        validate_unit_name(unit)?;
        let wait_deadline = Instant::now() + deadline;
        let mut bytes_read = 0u64;
        let (mut failure, mut unreachable_at) = (None, None);
        loop {
            let remaining = wait_deadline.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                return failure.map_or(Ok(JobState::Running), Err);
            }
            let (sent_at, from) = (Instant::now(), bytes_read.to_string());
            let follow = Command::script(FOLLOW_SCRIPT, &[unit, &from]).root().deadline(remaining.min(FOLLOW_TIMEOUT));
            let mut count_and_forward = |bytes: &[u8]| {
                bytes_read += bytes.len() as u64;
                on_output(bytes);
            };
            match self.run_streaming(follow, &mut count_and_forward).await {
                Ok(output) => {
                    let text = output.error_text();
                    let state = text.lines().last().unwrap_or_default();
                    return parse_state(state, Vec::new())
                        .ok_or_else(|| self.unexpected_output_error("the job wait script", &text));
                }
                Err(RemoteError::Deadline { .. }) => (failure, unreachable_at) = (None, None),
                Err(error) if error.is_transient() => {
                    // The job continues on its own, but the caller must learn that its state is unknown.
                    let since = unreachable_since(unreachable_at, sent_at, Instant::now());
                    if since.elapsed() >= MAX_UNREACHABLE_TIME {
                        return Err(error);
                    }
                    (failure, unreachable_at) = (Some(error), Some(since));
                    sleep(remaining.min(Duration::from_millis(500))).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Removes the files of a job. Fails with `JobStillRunning` if it is running.
    pub async fn clear_job(&self, unit: &str) -> Result<(), RemoteError> {
        validate_unit_name(unit)?;
        let output = self.run(Command::script(CLEAR_SCRIPT, &[unit]).root()).await?;
        if output.status == STILL_RUNNING_STATUS {
            return Err(RemoteError::JobStillRunning { host: self.name().to_owned(), unit: unit.to_owned() });
        }
        self.expect_success(output, "rm", "/var/lib/quorate-host/jobs").map(|_| ())
    }

    pub(crate) fn unexpected_output_error(&self, command: &str, detail: &str) -> RemoteError {
        let detail = detail.chars().take(200).collect();
        RemoteError::UnexpectedOutput { host: self.name().to_owned(), command: command.to_owned(), detail }
    }
}

/// Returns the time at which a host became unreachable, given that a call sent at `sent_at` failed at `now`. `before`
/// is the previous result of this function.
fn unreachable_since(before: Option<Instant>, sent_at: Instant, now: Instant) -> Instant {
    // A connection attempt times out sooner than `MAX_UNREACHABLE_TIME`. A call that lasted longer must have reached
    // the host, so the outage began only now.
    before.filter(|_| now.duration_since(sent_at) < MAX_UNREACHABLE_TIME).unwrap_or(now)
}

fn validate_unit_name(unit: &str) -> Result<(), RemoteError> {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if (1..=120).contains(&unit.len()) && unit.chars().all(plain) && !unit.starts_with('-') {
        return Ok(());
    }
    Err(RemoteError::Invalid { message: format!("invalid job name “{unit}”: use a-z, 0-9 and -") })
}

fn parse_state(line: &str, output: Vec<u8>) -> Option<JobState> {
    match line.trim().split_once(' ') {
        None => match line.trim() {
            // An empty result file means that its writer was interrupted.
            "exited" => Some(JobState::Lost),
            "absent" => Some(JobState::Absent),
            "running" => Some(JobState::Running),
            "lost" => Some(JobState::Lost),
            _ => None,
        },
        Some(("exited", status)) => Some(JobState::Exited(JobExit { status: status.trim().parse().ok()?, output })),
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn parses_job_states_and_rejects_invalid_lines() {
        assert_eq!(parse_state("absent", vec![]), Some(JobState::Absent));
        assert_eq!(parse_state("running\n", vec![]), Some(JobState::Running));
        assert_eq!(parse_state("lost", vec![]), Some(JobState::Lost));
        let end = JobExit { status: 124, output: b"x".to_vec() };
        assert_eq!(parse_state("exited 124", b"x".to_vec()), Some(JobState::Exited(end)));
        assert_eq!(parse_state("exited ", vec![]), Some(JobState::Lost), "an empty result file means a lost job");
        assert_eq!(parse_state("exited 022", vec![]), Some(JobState::Exited(JobExit { status: 22, output: vec![] })));
        for bad in ["", "exited x", "running late"] {
            assert_eq!(parse_state(bad, vec![]), None, "{bad}");
        }
    }

    #[test]
    fn unreachable_since_is_the_start_of_the_latest_connection_outage() {
        let sent_at = Instant::now();
        let after = |seconds| sent_at + Duration::from_secs(seconds);
        assert_eq!(unreachable_since(None, sent_at, after(250)), after(250), "the job was followed until then");
        assert_eq!(unreachable_since(Some(after(250)), after(251), after(266)), after(250), "the login failed");
        assert_eq!(
            unreachable_since(Some(after(250)), after(270), after(400)),
            after(400),
            "the host was reachable in between"
        );
    }

    #[test]
    fn rejects_unit_names_with_path_traversal() {
        assert!(validate_unit_name("quorate-op-abc-3").is_ok());
        for bad in ["", "../x", "a/b", "A", "a b", "-x", "a.service", "a\n"] {
            assert!(validate_unit_name(bad).is_err(), "{bad:?}");
        }
    }

    proptest! {
        #[test]
        fn job_state_parser_does_not_panic_on_arbitrary_text(line in ".{0,80}") {
            let _ = parse_state(&line, Vec::new());
        }
    }
}
