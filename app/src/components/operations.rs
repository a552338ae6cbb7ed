//! Components that show plans and their progress.

pub(crate) mod checks;
pub(crate) mod effects;
pub(crate) mod plan_review;
pub(crate) mod steps;
