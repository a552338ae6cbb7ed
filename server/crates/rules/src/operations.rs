//! Rules for plans and their outcomes.

pub mod cleanup;
pub mod clients;
pub mod followup;
pub mod outcome;
pub mod planned_events;
pub mod relocation;
pub mod revert;
