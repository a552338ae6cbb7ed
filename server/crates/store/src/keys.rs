//! Key exports, key rules, undo records, deletions in Kubernetes and the console's own writes.

pub(crate) mod deletions;
pub(crate) mod files;
pub(crate) mod rules;
pub(crate) mod undo;
pub(crate) mod writes;
