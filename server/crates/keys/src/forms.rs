//! Detects the format of a value and renders it for display.
//!
//! No input causes a panic or unbounded recursion, and output is bounded. JSON numbers are shown as written. Rendered
//! forms are for display only and are never written back, except base64, which encodes the stored bytes.

mod check;
mod excerpt;
mod gzip;
mod hex;
pub(crate) mod json;
mod tree;
pub(crate) mod yaml;

pub use check::check;
pub use excerpt::{excerpt, preview};

pub(crate) use gzip::decompress;
pub(crate) use hex::{hex, rows_that_fit as hex_prefix};

use crate::kubernetes;
use base64::Engine as _;
use quorate_domain::keys::{LineEnding, ValueFormat, ValueView};

/// The maximum number of bytes of text in the initial view.
pub const PREVIEW_BYTES: usize = 256 * 1024;
/// The maximum number of bytes of text in the full view. Larger values must be downloaded.
pub const FULL_VIEW_BYTES: usize = 16 * 1024 * 1024;
pub const MAX_TREE_LINES: usize = 5000;

/// Adds `value` to `masked`, a view that has no value yet. Uses the `requested` form if it applies, and otherwise the
/// detected form. Shows up to 256 KiB of text, or 16 MiB with `full_view`. A tree has at most 5000 lines.
pub fn render(masked: ValueView, value: &[u8], requested: Option<ValueFormat>, full_view: bool) -> ValueView {
    let decompressed = decompress(value);
    let decompressed_bytes = decompressed.bytes.as_ref();
    let text = utf8_or_empty(decompressed_bytes, decompressed.truncated);
    let (mut detected, mut forms) = detect(decompressed_bytes, text);
    let kubernetes_yaml = kubernetes::yaml(value);
    if kubernetes_yaml.is_some() {
        detected = ValueFormat::Yaml;
        forms.insert(0, detected);
    }
    let form = requested.filter(|form| forms.contains(form)).unwrap_or(detected);
    let max_bytes = if full_view { FULL_VIEW_BYTES } else { PREVIEW_BYTES };
    let mut tree = Vec::new();
    let (rendered, truncated) = match form {
        ValueFormat::Json => json::indented(text, max_bytes),
        ValueFormat::Tree => {
            let truncated;
            (tree, truncated) = tree::lines(text, MAX_TREE_LINES, max_bytes);
            (String::new(), truncated)
        }
        ValueFormat::Text | ValueFormat::Yaml => {
            let text = kubernetes_yaml.as_deref().filter(|_| form == ValueFormat::Yaml).unwrap_or(text);
            let visible = truncate_text(text, max_bytes);
            (visible.to_owned(), visible.len() < text.len())
        }
        ValueFormat::Hex => {
            let visible = hex_prefix(decompressed_bytes, max_bytes);
            (hex(visible), visible.len() < decompressed_bytes.len())
        }
        ValueFormat::Base64 => {
            let visible = &value[..value.len().min(max_bytes / 4 * 3)];
            (base64::engine::general_purpose::STANDARD.encode(visible), visible.len() < value.len())
        }
    };
    // Base64 encodes the stored bytes, so truncated decompression does not affect it.
    let truncated = truncated || (decompressed.truncated && form != ValueFormat::Base64);
    ValueView {
        detected,
        forms,
        form,
        text: rendered,
        tree,
        truncated,
        gzip: decompressed.gzip,
        is_text: is_editable(value),
        masked: false,
        kubernetes: kubernetes::object(decompressed_bytes),
        ..masked
    }
}

/// Returns the detected form and all applicable forms. `text` is empty if the bytes are not UTF-8.
fn detect(bytes: &[u8], text: &str) -> (ValueFormat, Vec<ValueFormat>) {
    if !bytes.is_empty() && text.is_empty() {
        return (ValueFormat::Hex, vec![ValueFormat::Hex, ValueFormat::Base64]);
    }
    let (detected, structured): (_, &[ValueFormat]) = if json::is_document(text) {
        (ValueFormat::Json, &[ValueFormat::Json, ValueFormat::Tree])
    } else if yaml::is_document(text) {
        (ValueFormat::Yaml, &[ValueFormat::Yaml])
    } else {
        (if is_plain(text) { ValueFormat::Text } else { ValueFormat::Hex }, &[])
    };
    (detected, [&[ValueFormat::Text], structured, &[ValueFormat::Hex, ValueFormat::Base64]].concat())
}

/// Returns the bytes as text, or an empty string if they are not UTF-8. Truncated input may end in a partial character,
/// which is dropped.
fn utf8_or_empty(bytes: &[u8], truncated: bool) -> &str {
    match std::str::from_utf8(bytes) {
        Ok(text) => text,
        Err(error) if truncated && error.error_len().is_none() => {
            std::str::from_utf8(&bytes[..error.valid_up_to()]).unwrap_or_default()
        }
        Err(_) => "",
    }
}

pub(crate) fn is_plain(text: &str) -> bool {
    !text.chars().any(|c| c.is_control() && !matches!(c, '\t' | '\n' | '\r'))
}

pub(crate) fn plain_text(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok().filter(|text| is_plain(text))
}

/// Whether the editor can return the value byte for byte.
fn is_editable(bytes: &[u8]) -> bool {
    plain_text(bytes).and_then(LineEnding::detect).is_some()
}

/// Truncates `text` to at most `max_bytes`, at a character boundary.
pub(crate) fn truncate_text(text: &str, max_bytes: usize) -> &str {
    &text[..text.floor_char_boundary(max_bytes)]
}

#[cfg(test)]
mod tests;
