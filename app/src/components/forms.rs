//! Buttons, fields and other form controls.

mod button;
mod certificate;
mod confirm;
mod field;
mod form;
mod radio;
mod readings;
pub(crate) mod saved_input;
mod search;
mod upload;

pub(crate) use button::{Button, ButtonVariant, close_dialog_button, link_button, open_dialog_button};
pub(crate) use certificate::{CertificateField, passphrase_field};
pub(crate) use confirm::ConfirmDialog;
pub(crate) use field::{CheckBox, Field, Select, TextArea, bind_checked, bind_select, bind_text_input, select_options};
pub(crate) use form::{dialog_buttons, dialog_footer, form, prevent_default, submit_button};
pub(crate) use radio::{RadioOption, radio_group};
pub(crate) use readings::Readings;
pub(crate) use search::{filter_field, query_param_signal, search_field};
pub(crate) use upload::Upload;
