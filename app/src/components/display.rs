//! Components that only display data.

pub(crate) mod badge;
pub(crate) mod copy;
pub(crate) mod diff;
pub(crate) mod empty;
pub(crate) mod facts;
pub(crate) mod icon;
pub(crate) mod labels;
pub(crate) mod note;
pub(crate) mod panel;
pub(crate) mod problem;
pub(crate) mod table;
pub(crate) mod time;
