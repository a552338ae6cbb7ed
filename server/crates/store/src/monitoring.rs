//! Alerts and metric history.

pub(crate) mod alerts;
pub(crate) mod history;
