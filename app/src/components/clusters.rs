//! Cluster list rows, backup status, findings and the event timeline.

pub(crate) mod backup_status;
pub(crate) mod context;
pub(crate) mod findings;
pub(crate) mod fleet_rows;
pub(crate) mod pending_operation;
pub(crate) mod revert_previews;
pub(crate) mod timeline;
