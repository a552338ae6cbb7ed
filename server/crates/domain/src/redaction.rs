//! The visible form of text from a host.

mod message;
mod names;

pub use message::redact_message;
pub use names::{is_public_name, suggests_secret};

/// The placeholder for text that is not shown.
pub const HIDDEN: &str = "<hidden>";

/// Whether `word` is in the space-separated `list`.
fn is_listed(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}
