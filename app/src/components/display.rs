//! Components that only display data.

mod badge;
mod bar;
mod copy;
pub(crate) mod diff;
mod empty;
mod facts;
mod icon;
pub(crate) mod labels;
mod note;
mod panel;
mod problem;
mod table;
pub(crate) mod time;

pub(crate) use badge::{Tone, badge};
pub(crate) use bar::stacked_bar;
pub(crate) use copy::{CopyBox, copy_text, copyable_id};
pub(crate) use empty::{empty_state, empty_state_with_action};
pub(crate) use facts::fact_list;
pub(crate) use icon::Icon;
pub(crate) use note::{Note, text_note};
pub(crate) use panel::{narrow_panel, panel_head, titled_panel};
pub(crate) use problem::{ProblemBox, problem_page, problem_view};
pub(crate) use table::{Cell, Column, DataTable, Row, RowAction, RowGroups, Sort, table_or_empty};
