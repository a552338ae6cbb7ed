//! The visible form of text from a host. A file shows only what is known to be harmless. Free text cannot be described
//! by an allow-list, so it loses the forms in which programs print credentials. Both use the names in `names`.

mod command;
mod file;
pub mod key_data;
mod layout;
mod message;
mod misplaced;
mod names;
#[cfg(test)]
mod tests;

pub use file::{RedactedChange, redact_file};
pub use message::redact_message;
pub use misplaced::hide_misplaced_values;
pub use names::{is_public_name, suggests_secret};

/// The placeholder for text that is not shown.
pub const HIDDEN: &str = "<hidden>";

/// Returns the visible form of the value of a setting or variable.
pub fn redact_setting(name: &str, value: &str) -> String {
    if is_private_value(name, value) { HIDDEN.to_owned() } else { redact_message(value) }
}

fn is_private_value(name: &str, value: &str) -> bool {
    !value.is_empty() && (!is_public_name(name) || misplaced::is_misplaced(name, value))
}

/// Whether `word` is in the space-separated `list`.
fn is_listed(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}
