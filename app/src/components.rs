//! Shared UI components, one per file.
//!
//! Components are styled only by classes from `style/<component>.scss`, because the CSP forbids inline styles. Text
//! from hosts and clusters is always rendered as a text node.

pub(crate) mod auth;
pub(crate) mod clusters;
mod denied;
pub(crate) mod display;
mod download;
mod form_problem;
pub(crate) mod forms;
pub(crate) mod hosts;
mod keyed;
pub(crate) mod keys;
pub(crate) mod layout;
mod load;
pub(crate) mod manual;
pub(crate) mod message;
pub(crate) mod operations;
mod task;

pub(crate) use denied::{denied, denied_page, page_link};
pub(crate) use download::{check_download_links, start_download, start_download_with_notice};
pub(crate) use keyed::keyed;
pub(crate) use load::load;
pub(crate) use task::RequestTask;
