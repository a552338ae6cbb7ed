//! Starts and stops a member's etcd, independently of the service manager. `inspection::service` reads its state.
//!
//! A manager returns actions and conditions instead of running them, so that plans remain serializable.

pub(crate) mod container;
pub mod static_pod;
pub mod systemd;

use crate::plan::effect::{Action, Condition, Effect, ReversibleActions, Run};
use quorate_domain::clusters::Layout;
use systemd::Systemd;

/// The seconds that a member may take to stop. etcd waits up to seven seconds for a leadership transfer or open
/// requests.
pub const STOP_TIMEOUT_SECONDS: u32 = 15;
/// How long a member may take to stop without quorum, when no open request can succeed.
pub const STOP_TIMEOUT_WITHOUT_QUORUM_SECONDS: u32 = 2;

pub type Service = Box<dyn ServiceManager>;

pub fn of(layout: &Layout) -> Service {
    match &layout.container {
        Some(container) => Box::new(container::ContainerService::new(container, &layout.unit)),
        None if layout.is_static_pod() => Box::new(static_pod::StaticPod),
        None => Systemd::service(&layout.unit),
    }
}

/// One member's etcd service. All actions are safe to repeat.
pub trait ServiceManager: Send + Sync {
    /// Starts etcd without waiting, because members wait for each other until they have quorum.
    fn start(&self) -> Vec<Action>;

    /// Clears the failure count, which could make the manager refuse the next start.
    fn reset_failure(&self) -> Action;

    /// Restarts etcd and waits until it is ready, which needs quorum.
    fn restart(&self) -> Action;

    /// Like [`Self::restart`], for a member that is closed to clients, so that none needs time to reconnect.
    fn restart_closed(&self) -> Action {
        self.restart()
    }

    fn restart_without_waiting(&self) -> Vec<Action>;

    fn stop(&self, seconds: u32) -> Action;

    /// Lets a masked service start again.
    fn unmask(&self) -> Action;

    /// Makes etcd start at boot. The rollback disables it.
    fn enable(&self) -> ReversibleActions;

    /// Enables and starts etcd without waiting. The rollback stops it, and disables it unless it `was_enabled`.
    fn enable_and_start(&self, was_enabled: bool) -> ReversibleActions;

    /// Stops etcd and keeps it from starting at boot. The rollback enables and starts it.
    fn retire(&self) -> ReversibleActions;

    /// The short form of [`Self::retire`], for an operator to type.
    fn retire_command(&self) -> Run;

    /// Blocks every start of etcd, including a manual start. Does not stop a running process.
    fn block(&self) -> Vec<Action>;

    /// Removes the block that [`Self::block`] placed, without starting etcd.
    fn unblock(&self) -> Vec<Action>;

    fn unblock_and_start(&self) -> Vec<Action> {
        [self.unblock(), self.start()].concat()
    }

    fn block_path(&self) -> String;

    /// Blocks every start of etcd until [`Self::release_fence`], even if another tool installs and enables the service
    /// again. Unlike a block, a fence outlasts its operation. Does not stop a running process.
    fn fence(&self) -> Vec<Action>;

    /// Removes the fence without starting etcd. The rollback places it again.
    fn release_fence(&self) -> ReversibleActions;

    /// The condition that the service manager has begun to start etcd, so that a new block cannot prevent this start.
    fn has_started(&self) -> Condition;

    fn is_ready(&self) -> Condition;

    fn is_not_ready(&self) -> Condition;

    /// The service is inactive, no process has the data open, and nothing listens on the client and peer port.
    fn is_stopped(&self, data_dir: &str, ports: [u16; 2]) -> Condition;

    fn is_absent(&self) -> Condition;

    fn is_enabled_command(&self) -> Run;

    fn log_tail_command(&self) -> Run;

    /// Stops the Kubernetes control plane on the host. Its API server could otherwise reach etcd even while etcd
    /// listens only on loopback.
    fn stop_control_plane(&self, _token: &str) -> ReversibleActions {
        ReversibleActions::default()
    }

    /// Starts the control plane again without waiting.
    fn release_control_plane(&self) -> Vec<Action> {
        Vec::new()
    }

    /// Starts the control plane again and waits until it is ready.
    fn start_control_plane(&self) -> Vec<Action> {
        [self.release_control_plane(), self.wait_for_api_server()].concat()
    }

    /// Waits until the host's API server is ready.
    fn wait_for_api_server(&self) -> Vec<Action> {
        Vec::new()
    }

    /// Stops etcd, killing it after `seconds`, and waits until [`Self::is_stopped`] holds.
    fn stop_and_verify(&self, data_dir: &str, ports: [u16; 2], seconds: u32) -> Vec<Action> {
        let verify = Effect::Wait { condition: self.is_stopped(data_dir, ports), deadline_seconds: 60 };
        vec![self.stop(seconds), self.reset_failure(), verify.into()]
    }

    /// Blocks etcd from starting. The rollback restores the prior state, including another operation's block.
    fn reversible_block(&self, prior: PriorState) -> ReversibleActions {
        let undo = match prior {
            PriorState::Running => [self.unblock(), self.start()].concat(),
            PriorState::Stopped => self.unblock(),
            PriorState::Blocked => Vec::new(),
            PriorState::BlockedAndRunning => {
                let started = Effect::Wait { condition: self.has_started(), deadline_seconds: 60 };
                [self.unblock(), self.start(), vec![started.into()], self.block()].concat()
            }
        };
        ReversibleActions { actions: self.block(), undo }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PriorState {
    /// Running or starting.
    Running,
    Stopped,
    Blocked,
    /// Already blocked from starting by an unfinished operation, but still running.
    BlockedAndRunning,
}

impl PriorState {
    pub fn new(blocked: bool, running: bool) -> Self {
        match (blocked, running) {
            (true, false) => Self::Blocked,
            (true, true) => Self::BlockedAndRunning,
            (false, true) => Self::Running,
            (false, false) => Self::Stopped,
        }
    }
}
