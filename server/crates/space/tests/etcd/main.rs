//! Compares the analysis of a snapshot with the real etcd member that wrote it.

mod largest;
mod member;
mod totals;
