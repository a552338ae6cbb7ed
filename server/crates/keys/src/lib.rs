//! What the key browser knows: an index of a cluster's keys, how values look, files of keys.
//!
//! Invariant: keys and values are bytes and no byte is lost; memory is bounded by a budget; etcd is asked through one
//! member at a time, in pages sized by bytes. Who may see or change a key, and what is kept of a change, is `core::keys`'.

mod budget;
pub mod bulk;
mod diff;
pub mod files;
pub mod forms;
mod index;
mod kubernetes;
mod maintainer;
mod matcher;
mod merge;
pub mod pager;
mod reader;
mod usage;
mod visible;

pub use budget::IndexMemoryBudget;
pub use diff::diff;
pub use index::{ChangedSince, KeyIndex, changed_since};
pub use kubernetes::object as kubernetes_object;
pub use maintainer::{IndexMaintainer, IndexSource};
pub use matcher::Matcher;
pub use merge::merge;
pub use reader::RangeReader;
pub use usage::prefix_usage;
pub use visible::{KeyRange, VisibleKeys};
