//! Shared UI components, one per file.
//!
//! Components are styled only by classes from `style/<component>.scss`, because the CSP forbids inline styles. Text
//! from hosts and clusters is always rendered as a text node.

pub(crate) mod badge;
pub(crate) mod button;
pub(crate) mod checks;
pub(crate) mod confirm;
pub(crate) mod copy;
pub(crate) mod dialog;
pub(crate) mod diff;
pub(crate) mod effects;
pub(crate) mod empty;
pub(crate) mod enrolment;
pub(crate) mod facts;
pub(crate) mod field;
pub(crate) mod findings;
pub(crate) mod form;
pub(crate) mod host_choice;
pub(crate) mod host_tasks;
pub(crate) mod icon;
pub(crate) mod key_difference;
pub(crate) mod keyed;
pub(crate) mod known_hosts;
pub(crate) mod labels;
pub(crate) mod load;
pub(crate) mod menu;
pub(crate) mod palette;
pub(crate) mod plan_review;
pub(crate) mod previous_ssh_keys;
pub(crate) mod print;
pub(crate) mod problem;
pub(crate) mod radio;
pub(crate) mod reauth;
pub(crate) mod search;
pub(crate) mod shell;
pub(crate) mod shortcuts;
pub(crate) mod snapshot_opener;
pub(crate) mod steps;
pub(crate) mod table;
pub(crate) mod task;
pub(crate) mod time;
pub(crate) mod timeline;
pub(crate) mod toast;
pub(crate) mod trust;
pub(crate) mod upload;
