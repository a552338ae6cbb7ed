//! Diagnosis, findings, alerts and readiness lists.

pub mod analysis;
pub mod baseline;
pub mod changes;
pub mod diagnosis;
pub mod discovery;
pub mod endpoints;
pub mod findings;
pub mod listeners;
pub mod readiness;
