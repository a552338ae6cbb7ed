//! Runs effects and observes conditions: the only code that lets a plan touch a host or a cluster. Invariant: every
//! action is observed before it is run, every wait has a deadline, and a dropped future leaves at most one command
//! running on the host, which ends at its own deadline. The order of steps and the log live in `engine`.

use crate::{
    context::Planner,
    effect::{Action, Condition, Effect, Place, Run},
    error::OperationError,
    plan::Lane,
    render, shell,
};
use futures::future::BoxFuture;
use quorate_domain::{ClusterId, OperationId, operation::Counted};
use quorate_remote::{Command, Host, PushTo, PutFile, releases};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

mod alarm_calls;
mod auth_calls;
mod etcd_calls;
mod failure;
mod jobs;
mod key_calls;
mod member_calls;
mod outage;
mod pki_calls;
mod printed;
mod served;
mod snapshot_calls;
mod space_calls;
mod version_calls;

/// Takes lines of output as they come: host name, text, and the progress that the line reports.
pub type OutputSink = Arc<dyn Fn(&str, String, Option<Counted>) + Send + Sync>;
/// Answers whether somebody asked to cancel. What takes long and can stop halfway asks between its parts.
pub type CancelAsk = Arc<dyn Fn() -> BoxFuture<'static, bool> + Send + Sync>;

/// One step of one operation, as the executor needs to know it.
#[derive(Clone)]
pub struct Task {
    /// The operation.
    pub operation: OperationId,
    /// The cluster it is about or will make.
    pub cluster: Option<ClusterId>,
    /// The step's number, for names of jobs.
    pub step: usize,
    /// Where output goes: host name, line.
    pub output: OutputSink,
    /// Whether it is to stop.
    pub cancelled: CancelAsk,
}

/// What a lane does in one of its two directions.
#[derive(Clone, Copy)]
pub struct Work<'a> {
    /// When this holds, there is nothing to do.
    pub unless: Option<&'a Condition>,
    /// What is done, in order.
    pub actions: &'a [Action],
    /// What they take back: jobs of it that still run have to end before. Empty on the way forward.
    pub undoes: &'a [Action],
}

impl<'a> Work<'a> {
    /// What `lane` is for.
    pub fn forward(lane: &'a Lane) -> Self {
        Self { unless: lane.unless.as_ref(), actions: &lane.actions, undoes: &[] }
    }

    /// What takes it back.
    pub fn back(lane: &'a Lane) -> Self {
        Self { unless: lane.undo_unless.as_ref(), actions: &lane.undo, undoes: &lane.actions }
    }
}

/// Runs lanes for the engine. The engine's tests substitute one that only records its calls.
#[async_trait::async_trait]
pub trait Executor: Send + Sync {
    /// Does `work` at `place`, leaving out what holds already.
    ///
    /// # Errors
    /// The first action that did not do; `Cancelled` only where `task` said so.
    async fn run(&self, task: &Task, place: &Place, work: Work<'_>) -> Result<(), OperationError>;

    /// Prints what helps to understand a failure; failures of its own do not matter.
    async fn diagnose(&self, task: &Task, place: &Place, commands: &[Run]);
}

/// Runs lanes over SSH and etcd.
#[async_trait::async_trait]
impl Executor for Planner {
    async fn run(&self, task: &Task, place: &Place, work: Work<'_>) -> Result<(), OperationError> {
        StepExecutor { planner: self.clone(), task: task.clone() }.run(place, work).await
    }

    async fn diagnose(&self, task: &Task, place: &Place, commands: &[Run]) {
        StepExecutor { planner: self.clone(), task: task.clone() }.diagnose(place, commands).await;
    }
}

/// Runs the actions of one step of one operation.
#[derive(Clone)]
pub struct StepExecutor {
    /// Hosts, clusters, SSH.
    pub planner: Planner,
    /// The step.
    pub task: Task,
}

/// The minimum number of attempts when the connection to a host breaks.
pub const TRIES: u32 = 3;
/// The pause between two polls of a wait: a twentieth of the time waited so far, within these limits.
const SHORTEST_POLL: Duration = Duration::from_millis(25);
const LONGEST_POLL: Duration = Duration::from_millis(500);
/// What may take longer than this many seconds is left when somebody cancels; any other wait ends soon by itself.
const SHORT_WAIT: u32 = 300;
/// How often at most a wait says what it waits for.
const SAID_EVERY: Duration = Duration::from_secs(1);
/// How long pushing an archive of some 25 MB may take over a slow line.
const PUSH_DEADLINE: Duration = Duration::from_secs(900);

/// How long what was `tried` so many times waits until it is tried again.
pub fn pause_after(tried: u32) -> Duration {
    Duration::from_millis(500 << tried)
}

impl StepExecutor {
    /// Does `work` at `place`, leaving out what holds already. Broken connections are tried again, each time from the first
    /// action: all of them observe or are harmless to repeat.
    ///
    /// # Errors
    /// The first action that did not do.
    pub async fn run(&self, place: &Place, work: Work<'_>) -> Result<(), OperationError> {
        let mut outage = outage::Outage::default();
        loop {
            match self.run_once(place, work).await {
                Err(error) if error.transient() => self.before_retry(place, &mut outage, error).await?,
                result => return result,
            }
        }
    }

    /// Prints what helps to understand a failure; failures of its own do not matter.
    pub async fn diagnose(&self, place: &Place, commands: &[Run]) {
        for run in commands {
            if let Err(error) = self.command(place, run).await {
                self.say(place, format!("cannot collect diagnostics: {error}"));
            }
        }
    }

    async fn run_once(&self, place: &Place, work: Work<'_>) -> Result<(), OperationError> {
        let Work { unless, actions, undoes } = work;
        if let Some(condition) = unless
            && self.holds(place, condition).await?.is_ok()
        {
            self.say(place, format!("skipped, because {}", render::condition_words(condition)));
            for (number, action) in actions.iter().enumerate() {
                self.drop_ended_job(place, &action.effect, number).await?;
            }
            return Ok(());
        }
        // Where nothing is taken back, what runs harms nothing.
        if !actions.is_empty() {
            self.let_jobs_end(place, undoes).await?;
        }
        for (number, action) in actions.iter().enumerate() {
            if let Some(condition) = &action.unless
                && self.holds(place, condition).await?.is_ok()
            {
                self.say(place, format!("skipped, because {}", render::condition_words(condition)));
                self.drop_ended_job(place, &action.effect, number).await?;
                continue;
            }
            self.effect_with_retries(place, &action.effect, number).await?;
        }
        Ok(())
    }

    fn say(&self, place: &Place, line: String) {
        (self.task.output)(&render::output_host(place), line, None);
    }

    fn report_progress(&self, place: &Place, progress: Counted) {
        (self.task.output)(&render::output_host(place), progress.to_string(), Some(progress));
    }

    async fn effect(&self, place: &Place, effect: &Effect, number: usize) -> Result<(), OperationError> {
        match effect {
            Effect::Run(run) if run.job => self.job(place, run, number).await,
            Effect::Run(run) => self.command(place, run).await,
            Effect::PutFile { path, owner, group, mode, content, .. } => {
                let (name, host) = self.host(place).await?;
                let file = PutFile { path, owner, group, mode: *mode, content: content.as_bytes() };
                host.put_file(&file).await.map_err(|source| OperationError::Host { host: name, source })?;
                self.say(place, format!("wrote {path} ({owner}:{group} {mode:04o}, {} bytes)", content.len()));
                Ok(())
            }
            Effect::PushArchive { version, arch, sha256, base_url, path } => {
                let (name, host) = self.host(place).await?;
                let wrap = |source| OperationError::Host { host: name.clone(), source };
                let cache = self.planner.inventory.release_cache();
                let release =
                    releases::fetch_release(base_url, *version, *arch, &cache, &mut |_| {}).await.map_err(wrap)?;
                if release.sha256 != *sha256 {
                    let why = format!(
                        "archive checksum mismatch: SHA-256 is {}, expected {sha256}. Review the plan again",
                        release.sha256
                    );
                    return Err(OperationError::Verify(why));
                }
                let to = PushTo { path, owner: "root", group: "root", mode: 0o600 };
                host.push_file(&release.path, &to, PUSH_DEADLINE, &mut |_| {}).await.map_err(wrap)?;
                self.say(place, format!("uploaded {}.tar.gz to {path}", version.archive_stem(*arch)));
                Ok(())
            }
            Effect::Guard { condition, otherwise } => self.guard(place, condition, otherwise).await,
            Effect::Wait { condition, deadline_seconds } => self.wait(place, condition, *deadline_seconds).await,
            Effect::Canary { cluster, key } => self.canary(place, cluster, key).await,
            Effect::ClearAlarms { cluster, quota, corrupt } => {
                self.clear_alarms(place, cluster, quota.0, *corrupt).await
            }
            Effect::Keys { cluster, call } => self.keys_call(place, cluster, call).await,
            Effect::Auth { cluster, call } => self.auth_call(place, cluster, call).await,
            Effect::Space { cluster, call } => self.space_call(place, cluster, call).await,
            Effect::SaveMembers { cluster } => self.save_members(place, cluster).await,
            Effect::Downgrade { cluster, to } => self.set_downgrade(place, cluster, *to).await,
            Effect::Snapshot(work) => self.snapshot_work(place, work).await,
            Effect::Pki(work) => self.pki_work(place, work).await,
            Effect::SshKey(work) => {
                let host = if let Place::Host { id, .. } = place { Some(id) } else { None };
                let done = self.planner.inventory.ssh_key_work(&self.task.operation, host, *work).await;
                done.map_err(OperationError::Verify)?.into_iter().for_each(|line| self.say(place, line));
                Ok(())
            }
            Effect::Member { cluster, call, deadline_seconds } => {
                self.member_call(place, cluster, call, seconds(*deadline_seconds)).await
            }
            Effect::RegisterCluster(_)
            | Effect::ForgetCluster { .. }
            | Effect::UpdateCluster(_)
            | Effect::LeaveHostTask(_)
            | Effect::CloseHostTask(_) => self.note(place, effect).await.map_err(OperationError::Verify),
        }
    }

    /// What the console notes for itself.
    async fn note(&self, place: &Place, effect: &Effect) -> Result<(), String> {
        let inventory = &self.planner.inventory;
        if let Effect::CloseHostTask(part) = effect {
            // Of a host, whatever became of the cluster.
            return inventory.close_host_task(part).await;
        }
        let id = self.task.cluster.as_ref().ok_or("the operation has no cluster ID")?;
        match effect {
            Effect::RegisterCluster(new) => {
                inventory.register_cluster(id, new).await?;
                self.say(place, format!("added {} to the console", new.name));
            }
            Effect::ForgetCluster { name } => {
                inventory.forget_cluster(id).await?;
                self.say(place, format!("removed {name} from the console"));
            }
            Effect::UpdateCluster(update) => inventory.update_cluster(id, update).await?,
            Effect::LeaveHostTask(part) => {
                inventory.leave_host_task(&self.task.operation, id, part).await?;
                self.say(
                    place,
                    format!(
                        "if {} is unreachable, the console finishes the cleanup when the host is back online",
                        part.host_name
                    ),
                );
            }
            _ => {}
        }
        Ok(())
    }

    async fn host(&self, place: &Place) -> Result<(String, Arc<Host>), OperationError> {
        match place {
            Place::Host { id, name } => Ok((name.clone(), self.planner.connect(id, name).await?)),
            Place::Cluster { .. } | Place::Console => {
                Err(OperationError::Inventory { host: place.name().to_owned(), why: "not a host".into() })
            }
        }
    }

    async fn command(&self, place: &Place, run: &Run) -> Result<(), OperationError> {
        let (name, host) = self.host(place).await?;
        let shown = shell::line(&run.argv);
        self.say(place, format!("$ {shown}"));
        let mut command = Command::new(run.argv.iter().cloned()).root().deadline(seconds(run.deadline_seconds));
        if let Some(text) = &run.stdin {
            command = command.stdin(text.clone().into_bytes());
        }
        let output = host.run(command).await.map_err(|source| OperationError::Host { host: name, source })?;
        let text = |bytes: &[u8]| host.redact(String::from_utf8_lossy(bytes).into_owned());
        let (stdout, stderr) = (text(&output.stdout), text(&output.stderr));
        for line in stdout.lines().chain(stderr.lines()) {
            self.say(place, line.to_owned());
        }
        accept(run, shown, output.status, &stderr)
    }

    /// Whether `condition` holds; the inner error says in words why not.
    ///
    /// # Errors
    /// It could not be observed.
    async fn holds(&self, place: &Place, condition: &Condition) -> Result<Result<(), String>, OperationError> {
        let (argv, wanted) = match condition {
            Condition::Succeeds { argv } => (argv, ""),
            Condition::Prints { argv, text } => (argv, text.as_str()),
            Condition::MembersAgree { cluster, down } => return Ok(self.members_agree(cluster, down).await),
            Condition::CaughtUp { cluster, member, entries } => {
                return Ok(self.caught_up(cluster, member, *entries).await);
            }
            Condition::NoQuorum { cluster, off } => {
                return Ok(self.planner.probe_quorum(cluster, off).await.majority.map_or(Ok(()), Err));
            }
            Condition::Serves { cluster, member, peer, path } => {
                return self.serves(place, (cluster, member, *peer), path).await;
            }
            Condition::Leads { cluster, member } => return Ok(self.leads(cluster, member).await),
            Condition::Version { cluster, state } => return self.version_is(cluster, state).await,
            Condition::CanStop { cluster, member } => return Ok(self.can_stop(cluster, member).await),
            Condition::ContentIs { cluster, member, content, revision } => {
                return Ok(self.content_is(cluster, member, content, *revision).await);
            }
        };
        let (name, host) = self.host(place).await?;
        let command = Command::new(argv.iter().cloned()).root().deadline(Duration::from_secs(15));
        let output = host.run(command).await.map_err(|source| OperationError::Host { host: name, source })?;
        let printed = String::from_utf8_lossy(&output.stdout);
        Ok(if output.status == 0 && printed.contains(wanted) {
            Ok(())
        } else {
            Err(format!("{} exited with status {}", shell::line(argv), output.status))
        })
    }

    async fn wait(&self, place: &Place, condition: &Condition, limit: u32) -> Result<(), OperationError> {
        let begun = Instant::now();
        let (mut said, mut said_at) = (String::new(), None::<Instant>);
        loop {
            let last = match self.holds(place, condition).await {
                Ok(Ok(())) => {
                    self.say(
                        place,
                        format!("after {:.1} s: {}", begun.elapsed().as_secs_f32(), render::condition_words(condition)),
                    );
                    return Ok(());
                }
                Ok(Err(why)) => why,
                Err(error) if error.transient() => error.to_string(),
                Err(error) => return Err(error),
            };
            if begun.elapsed() >= seconds(limit) {
                return Err(OperationError::Waited { seconds: limit, last });
            }
            // A learner has an hour to get the log: whoever gives up on its host must not wait for that with the cluster claimed.
            if limit > SHORT_WAIT && (self.task.cancelled)().await {
                return Err(OperationError::Cancelled);
            }
            // A number that moves is told now and then, not each time it is looked at.
            if last != said && said_at.is_none_or(|at| at.elapsed() >= SAID_EVERY) {
                self.say(place, format!("waiting: {last}"));
                (said, said_at) = (last, Some(Instant::now()));
            }
            tokio::time::sleep((begun.elapsed() / 20).clamp(SHORTEST_POLL, LONGEST_POLL)).await;
        }
    }
}

fn seconds(n: u32) -> Duration {
    Duration::from_secs(n.into())
}

fn accept(run: &Run, command: String, status: i32, printed: &str) -> Result<(), OperationError> {
    if status == 0 || run.also_ok.contains(&status) {
        return Ok(());
    }
    let lines: Vec<&str> = printed.lines().collect();
    let tail = lines[lines.len().saturating_sub(5)..].join(" / ");
    let printed = if tail.is_empty() { "no output".to_owned() } else { tail };
    let stderr = match failure::why(&run.argv, status, &printed) {
        Some(why) => format!("{why}. {printed}"),
        None => printed,
    };
    Err(OperationError::Command { command, status, stderr })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unexpected_status_carries_the_last_lines() {
        let run = Run::new(["x"]).also_ok(5);
        assert!(accept(&run, "x".into(), 5, "").is_ok());
        let error = accept(&run, "x".into(), 1, "a\nb").expect_err("fails").to_string();
        assert!(error.contains("status 1") && error.contains("a / b"), "{error}");
    }
}
