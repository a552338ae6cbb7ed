//! Findings and the event timeline.

pub(crate) mod findings;
pub(crate) mod timeline;
