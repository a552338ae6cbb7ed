//! Explains what fills an etcd database, from its file and without an etcd process.
//!
//! `pass` reads the file once and counts in a `tally` of bounded size. The `analysis` keeps the largest parts, from
//! which `table` and `growth` answer questions.

mod analysis;
mod growth;
mod pass;
mod table;
mod tally;
#[cfg(test)]
mod tests;

pub use analysis::Analysis;
pub use growth::MIN_FORECAST_MILLIS;
pub use pass::analyze;
pub use table::{Culprit, Measure};
