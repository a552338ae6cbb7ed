//! POSIX shell quoting for commands that are shown to the user.

/// Quotes `text` as one shell word, if necessary.
pub fn quote(text: &str) -> String {
    let is_safe = !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "@%_-+=:,./".contains(c));
    if is_safe { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}
