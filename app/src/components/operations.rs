//! Components that show plans and their progress.

pub(crate) mod checks;
pub(crate) mod differences;
pub(crate) mod effects;
pub(crate) mod plan_review;
mod plan_summary;
pub(crate) mod steps;
