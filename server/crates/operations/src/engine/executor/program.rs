//! Flattens a lane into instructions, and says which of them a host can run without a reply from the console. Has no I/O.

use super::{LaneWork, hidden_values, seconds};
use crate::plan::durability;
use crate::plan::effect::{Action, Condition, Effect, Run};
use quorate_remote::{Branch, Command, PutFile};
use std::ops::Range;
use std::time::Duration;

const CONDITION_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) enum Instruction<'a> {
    /// If the condition holds, skips the lane's `actions` and continues at the instruction `to`.
    SkipIf {
        condition: &'a Condition,
        actions: Range<usize>,
        to: usize,
    },
    WaitForJobs,
    /// The effect of the action with this index.
    Apply(&'a Effect, usize),
    Sync(&'a [Action]),
    End,
}

pub(super) fn compile(work: LaneWork<'_>) -> Vec<Instruction<'_>> {
    let LaneWork { unless, actions, actions_to_undo } = work;
    let sync = |range: Range<usize>| {
        Some(&actions[range]).filter(|part| part.iter().any(durability::changes_host)).map(Instruction::Sync)
    };

    // The first instruction is replaced below, when its destination is known.
    let mut program = Vec::from_iter(unless.map(|_| Instruction::End));
    // A running job matters only if there are rollback actions that it could race with.
    program.extend((!actions.is_empty() && has_job(actions_to_undo)).then_some(Instruction::WaitForJobs));

    let mut synced = 0;
    for (index, action) in actions.iter().enumerate() {
        // A change to the cluster or the inventory relies on the earlier actions, and a wait outlasts a reboot.
        if !durability::changes_host(action) {
            program.extend(sync(synced..index));
            synced = index;
        }
        if let Some(condition) = &action.unless {
            program.push(Instruction::SkipIf { condition, actions: index..index + 1, to: program.len() + 2 });
        }
        program.push(Instruction::Apply(&action.effect, index));
    }
    program.extend(sync(synced..actions.len()));

    if let Some(condition) = unless {
        program.push(Instruction::End);
        program[0] = Instruction::SkipIf { condition, actions: 0..actions.len(), to: program.len() };
        // An interrupted attempt may have done the work without syncing it.
        program.extend(sync(0..actions.len()));
    }
    program
}

/// The host commands from the instruction `start` on. They continue only after a result that needs no interpretation.
pub(super) fn branches(program: &[Instruction], start: usize, lane: &[Action], elapsed: Duration) -> Vec<Branch> {
    let branch = |(position, instruction): (usize, &Instruction)| {
        let command = instruction.command(elapsed)?;
        let (on_success, on_failure) = match instruction {
            Instruction::SkipIf { condition: Condition::Succeeds { .. }, actions, to }
                if !has_job(&lane[actions.clone()]) =>
            {
                (to - start, position + 1)
            }
            Instruction::SkipIf { .. } => (Branch::END, position + 1),
            _ => (position + 1, Branch::END),
        };
        Some(Branch { command, on_success, on_failure })
    };
    program[start..].iter().enumerate().map_while(branch).collect()
}

impl Instruction<'_> {
    fn command(&self, elapsed: Duration) -> Option<Command> {
        match self {
            Self::SkipIf { condition: Condition::Succeeds { argv } | Condition::Prints { argv, .. }, .. }
            | Self::Apply(Effect::Guard { condition: Condition::Succeeds { argv }, .. }, _)
            | Self::Apply(Effect::Wait { condition: Condition::Succeeds { argv }, .. }, _) => {
                Some(condition_command(argv))
            }
            Self::Apply(Effect::Run(run), _) if !run.job => Some(command(run)),
            Self::Apply(Effect::PutFile { path, owner, group, mode, content, before }, _)
                if hidden_values::change(before.as_deref(), content).is_none() =>
            {
                Some(PutFile { path, owner, group, mode: *mode, content: content.as_bytes() }.command())
            }
            Self::Sync(actions) => durability::sync_command(actions, elapsed).as_ref().map(command),
            _ => None,
        }
    }
}

pub(super) fn has_job(actions: &[Action]) -> bool {
    actions.iter().any(|action| matches!(action.effect, Effect::Run(Run { job: true, .. })))
}

pub(super) fn command(run: &Run) -> Command {
    let command = Command::new(&run.argv).root().deadline(seconds(run.deadline_seconds));
    match &run.stdin {
        Some(input) => command.stdin(input.as_bytes()),
        None => command,
    }
}

pub(super) fn condition_command(argv: &[String]) -> Command {
    Command::new(argv).root().deadline(CONDITION_TIMEOUT)
}

#[cfg(test)]
mod tests {
    use super::*;

    const END: usize = Branch::END;

    fn successors(unless: Option<&Condition>, actions: &[Action]) -> Vec<(usize, usize)> {
        let program = compile(LaneWork { unless, actions, actions_to_undo: &[] });
        branches(&program, 0, actions, Duration::ZERO)
            .iter()
            .map(|branch| (branch.on_success, branch.on_failure))
            .collect()
    }

    #[test]
    fn skipped_action_is_still_synced_in_the_same_round_trip() {
        let action = Action::from(Run::new(["mkdir", "/a"])).unless(Condition::exists("/a"));
        assert_eq!(successors(None, &[action]), [(2, 1), (2, END), (3, END)]);
    }

    #[test]
    fn sequence_ends_with_a_sync_before_the_inventory_changes() {
        let actions = [
            Run::new(["mkdir", "/a"]).into(),
            Effect::ForgetCluster { name: "a".into() }.into(),
            Run::new(["true"]).into(),
        ];
        assert_eq!(successors(None, &actions), [(1, END), (2, END)]);
    }

    #[test]
    fn skipping_a_job_needs_the_console() {
        assert_eq!(successors(Some(&Condition::exists("/a")), &[Run::new(["true"]).as_job().into()]), [(END, 1)]);
    }
}
