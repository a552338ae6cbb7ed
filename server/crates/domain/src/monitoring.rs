//! Diagnosis, findings, alerts and metric history.

pub mod diagnosis;
pub mod findings;
pub mod history;
pub mod trend;
