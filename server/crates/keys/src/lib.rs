//! The logic of the key browser: the key index, search, value rendering, and import and export files.
//!
//! Keys and values are bytes and are never altered. Memory is bounded by a budget. etcd is queried through one member
//! at a time, in pages that are sized by bytes. Authorization and undo are in `core::keys`.

mod budget;
pub mod bulk;
mod diff;
pub mod files;
pub mod forms;
mod index;
pub mod kubernetes;
mod leases;
mod maintainer;
mod matcher;
mod merge;
pub mod pager;
mod reader;
pub mod revert;
mod summary;
mod usage;
mod visible;

pub use budget::IndexMemoryBudget;
pub use diff::{diff, exact_diff};
pub use index::{KeyIndex, RevisionCutoff, changed_since};
pub use kubernetes::object as kubernetes_object;
pub use leases::LiveLeases;
pub use maintainer::{IndexMaintainer, IndexSource};
pub use matcher::Matcher;
pub use merge::merge;
pub use reader::RangeReader;
pub use summary::change_summary;
pub use usage::prefix_usage;
pub use visible::{KeyRange, VisibleKeys};
