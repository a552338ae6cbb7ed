//! Findings, alerts and metric history.

pub mod findings;
pub mod history;
pub mod trend;
