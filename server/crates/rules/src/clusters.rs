//! Judges clusters and their members.

pub mod application_list;
pub mod applications;
pub mod at_work;
pub mod config;
pub mod expected;
pub mod hash_cost;
pub mod patroni;
pub mod verdict;
pub mod zones;
