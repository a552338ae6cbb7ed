//! Runs one attempt of a lane. Consecutive host commands, with their conditions and their sync, share a round trip.

use super::program::{self, Instruction};
use super::start_watch::{Awaited, StartWatch, is_restart};
use super::{LaneWork, StepExecutor, check_exit_status};
use crate::engine::render;
use crate::error::OperationError;
use crate::plan::effect::{Condition, Effect, LaneLocation, Run};
use crate::plan::shell;
use crate::planner::open_clients;
use quorate_remote::{Host, Output};
use std::time::Instant;

pub(super) struct Attempt<'a> {
    executor: &'a StepExecutor,
    location: &'a LaneLocation,
    work: LaneWork<'a>,
    program: Vec<Instruction<'a>>,
    /// The next instruction.
    position: usize,
    started: Instant,
}

impl<'a> Attempt<'a> {
    pub fn new(executor: &'a StepExecutor, location: &'a LaneLocation, work: LaneWork<'a>) -> Self {
        Self { executor, location, work, program: program::compile(work), position: 0, started: Instant::now() }
    }

    pub async fn run(mut self) -> Result<(), OperationError> {
        self.go_to(0);
        while self.position < self.program.len() {
            let has_restart = self.program[self.position..]
                .iter()
                .any(|instruction| matches!(instruction, Instruction::Apply(effect, _) if is_restart(effect)));
            match has_restart {
                true => Box::pin(self.advance_through_restart()).await?,
                false => self.advance().await?,
            }
        }
        Ok(())
    }

    async fn advance(&mut self) -> Result<(), OperationError> {
        if !Box::pin(self.run_on_host()).await? {
            let next = Box::pin(self.run_instruction()).await?;
            self.go_to(next);
        }
        Ok(())
    }

    /// A restart shares its round trip with other commands, so the whole round trip is watched.
    async fn advance_through_restart(&mut self) -> Result<(), OperationError> {
        let watch = StartWatch::new(self.executor, self.location);
        let Err(error) = watch.during(Awaited::Restart, self.advance()).await else { return Ok(()) };
        let Some(Instruction::Apply(effect, _)) = self.program.get(self.position) else { return Err(error) };

        watch.finish_restart(effect, error).await?;
        self.go_to(self.position + 1);
        Ok(())
    }

    fn go_to(&mut self, position: usize) {
        self.position = position;
        let Some(Instruction::Apply(effect, _)) = self.program.get(position) else { return };

        if let Effect::Run(run) = effect {
            self.print(format!("$ {}", shell::summary(&run.argv)));
        }
        if let LaneLocation::Host { id, .. } = self.location
            && matches!(effect, Effect::Run(_))
        {
            open_clients::close(|member| member.host.as_ref() == Some(id));
        }
    }

    /// Runs as many instructions as one round trip allows. Returns false if the next one needs [`Self::run_instruction`].
    async fn run_on_host(&mut self) -> Result<bool, OperationError> {
        let branches = program::branches(&self.program, self.position, self.work.actions, self.started.elapsed());
        // A wait tolerates a host that is down for longer than a retry of the lane does.
        if branches.is_empty() || matches!(self.program[self.position], Instruction::Apply(Effect::Wait { .. }, _)) {
            return Ok(false);
        }

        let ((name, host), mut result) = (self.executor.connect_host(self.location).await?, Ok(false));
        let mut on_output = |_, output| {
            result = self.interpret(&host, &output).map(|next| next.map(|next| self.go_to(next)).is_some());
        };
        let sent = host.run_sequence(&branches, &mut on_output).await;

        let advanced = result?;
        sent.map(|()| advanced).map_err(|source| OperationError::Host { host: name, source })
    }

    /// Returns the instruction that follows the current one, whose command gave `output`. `None` repeats it by itself.
    fn interpret(&self, host: &Host, output: &Output) -> Result<Option<usize>, OperationError> {
        match &self.program[self.position] {
            Instruction::SkipIf { .. } if !output.success() => {}
            Instruction::SkipIf { condition: Condition::Prints { text, .. }, .. } if !output.text().contains(text) => {}
            Instruction::SkipIf { actions, .. } if program::has_job(&self.work.actions[actions.clone()]) => {
                return Ok(None);
            }
            Instruction::SkipIf { condition, to, .. } => {
                self.print_skip(condition);
                return Ok(Some(*to));
            }
            Instruction::Apply(Effect::Run(run), _) => {
                self.executor.finish_command(self.location, host, run, output)?
            }
            Instruction::Sync(_) => {
                check_exit_status(&Run::new(["sync"]), "sync".into(), output.status, &output.error_text())?
            }
            _ if !output.success() => return Ok(None),
            Instruction::Apply(effect @ Effect::PutFile { .. }, _) => {
                self.executor.print_written(self.location, effect)
            }
            Instruction::Apply(Effect::Wait { condition, .. }, _) => {
                self.print(format!("after 0.0 s: {}", render::describe_condition(condition)))
            }
            _ => {}
        }
        Ok(Some(self.position + 1))
    }

    /// Returns the instruction that follows.
    async fn run_instruction(&self) -> Result<usize, OperationError> {
        let Self { executor, location, work, .. } = *self;
        match &self.program[self.position] {
            Instruction::SkipIf { condition, actions, to } => {
                if executor.evaluate(location, condition).await?.is_ok() {
                    self.print_skip(condition);
                    for index in actions.clone() {
                        executor.clear_finished_job(location, &work.actions[index].effect, index).await?;
                    }
                    return Ok(*to);
                }
            }
            Instruction::WaitForJobs => executor.wait_for_jobs(location, work.actions_to_undo).await?,
            Instruction::Apply(effect, index) => {
                executor.run_effect_with_retries(location, effect, *index).await?;
                open_clients::close(|_| matches!(effect, Effect::Pki(_) | Effect::Auth { .. }));
            }
            Instruction::Sync(_) => return Err(OperationError::Verify("internal error: a sync has no command".into())),
            Instruction::End => return Ok(self.program.len()),
        }
        Ok(self.position + 1)
    }

    fn print_skip(&self, condition: &Condition) {
        self.print(format!("skipped, because {}", render::describe_condition(condition)));
    }

    fn print(&self, line: String) {
        self.executor.print(self.location, line);
    }
}
