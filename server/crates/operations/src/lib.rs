//! The operation engine: durable, reviewed changes on hosts and clusters.
//!
//! Invariant: what is reviewed is what runs. A plan is data (`effect`, `plan`); one executor runs it, one renderer
//! shows it, one writer prints it as a shell runbook. Every step is logged before its effect, observed before it is
//! run, bounded by a deadline and harmless to repeat. Who may start what is decided in `core`.

mod bulk;
mod capabilities;
pub mod certificates;
pub mod config;
mod consistency;
pub mod context;
mod discover;
mod drift;
pub mod effect;
pub mod engine;
pub mod error;
pub mod executor;
pub mod kinds;
mod membership;
pub mod observe;
mod patroni;
pub mod plan;
mod provision;
mod quorum_probe;
pub mod recovery;
pub mod render;
mod restoring;
pub mod route;
pub mod runbook;
pub mod shell;
mod space;
pub mod steps;
pub mod survivor;
mod upgrade_clients;

// The engine suite shares a file with the integration tests.
#[cfg(test)]
extern crate self as quorate_operations;

pub use context::{EngineEvents, Inventory, Planner};
pub use engine::Engine;
pub use error::{OperationError, PlanError};
pub use plan::Plan;
