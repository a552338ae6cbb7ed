//! The operation engine: durable, reviewed changes to hosts and clusters.
//!
//! The plan that is reviewed is the plan that runs. A plan is data that `engine` runs, displays and prints as a shell
//! script. Every step is logged before its effects, has a deadline and is safe to repeat.
//! Authorization is done in `core`.

pub mod diagnosis;
pub mod engine;
pub mod error;
pub mod inspection;
pub mod kinds;
pub mod plan;
pub mod planner;
pub mod shared;
#[cfg(test)]
mod tests;

// Lets the engine suite include `tests/lab/inventory.rs`, which refers to this crate by name.
#[cfg(test)]
extern crate self as quorate_operations;

pub use diagnosis::{InspectedCluster, ReadingRequest};
pub use engine::Engine;
pub use error::{CallError, OperationError, PlanError};
pub use plan::Plan;
pub use planner::addresses::is_host_of;
pub use planner::{EngineEvents, Planner};
