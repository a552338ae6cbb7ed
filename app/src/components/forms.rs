//! Buttons, fields and other form controls.

pub(crate) mod button;
pub(crate) mod confirm;
pub(crate) mod field;
pub(crate) mod form;
pub(crate) mod radio;
pub(crate) mod search;
pub(crate) mod upload;
