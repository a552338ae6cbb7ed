//! Keeps a password that was changed on a host while an operation was paused.

use quorate_domain::redaction::RedactedChange;
use quorate_remote::{Host, RemoteError};

const MAX_FILE_BYTES: usize = 1 << 20;

/// Returns the planned `content` of `path`, with the hidden values that the file has now.
pub(super) async fn refresh(
    host: &Host,
    path: &str,
    before: Option<&str>,
    content: &str,
) -> Result<String, RemoteError> {
    let Some(change) = change(before, content) else { return Ok(content.to_owned()) };

    let file = host.read_file(path, MAX_FILE_BYTES, true).await?.filter(|file| !file.truncated);
    let current = file.and_then(|file| String::from_utf8(file.bytes).ok());
    Ok(current.and_then(|current| change.with_hidden_values_of(&current)).unwrap_or_else(|| content.to_owned()))
}

/// `None` if the file has no hidden values.
pub(super) fn change(before: Option<&str>, content: &str) -> Option<RedactedChange> {
    before.map(|before| RedactedChange::new(before, content)).filter(|change| change.after != content)
}
