//! The operation engine: durable, reviewed changes to hosts and clusters.
//!
//! The plan that is reviewed is the plan that runs. A plan is data (`effect`, `plan`) that the executor runs, `render`
//! displays and `runbook` prints as a shell script. Every step is logged before its effects, has a deadline and is safe
//! to repeat. Authorization is done in `core`.

mod addresses;
mod bulk;
mod capabilities;
pub mod certificates;
pub mod config;
mod config_actions;
mod consistency;
pub mod context;
mod diagnosis;
mod discover;
mod drift;
mod durability;
pub mod effect;
pub mod engine;
pub mod error;
pub mod executor;
mod file_set;
mod firewall;
pub mod former_members;
mod host_maintenance;
mod host_watch;
pub mod inspection;
pub mod kinds;
pub mod leftovers;
mod listen_check;
mod managed_by;
mod membership;
mod needs;
pub mod observe;
mod open_clients;
mod patroni;
pub mod plan;
pub mod proven;
mod provision;
mod quorum_probe;
pub mod recovery;
pub mod render;
pub mod rescue;
mod restoring;
pub mod retire;
mod reversions;
mod revert;
pub mod route;
pub mod runbook;
pub mod service;
mod shared_files;
pub mod shell;
mod shutdowns;
mod space;
pub mod steps;
pub mod survivor;
#[cfg(test)]
mod tests;
pub mod turns;
mod upgrade_clients;
mod zones;

// Lets the engine suite include `tests/lab/inventory.rs`, which refers to this crate by name.
#[cfg(test)]
extern crate self as quorate_operations;

pub use addresses::is_host_of;
pub use context::{EngineEvents, Planner};
pub use diagnosis::{InspectedCluster, ReadingRequest};
pub use engine::Engine;
pub use error::{CallError, OperationError, PlanError};
pub use plan::Plan;
