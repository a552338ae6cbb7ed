//! Diagnosis, findings, alerts and metric history.

pub mod activity;
pub mod banner;
pub mod diagnosis;
pub mod figures;
pub mod findings;
pub mod history;
pub mod readiness;
pub mod trend;
