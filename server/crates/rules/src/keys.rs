//! Rules for changes of keys.

mod provenance;
pub(crate) mod share;

pub use provenance::{OwnWrite, RevisionClock, WritePeriod, change_origin};
pub use share::needs_cluster_name;
