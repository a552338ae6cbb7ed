//! Parses the keys, prefixes, revisions and lease IDs that a user enters.

use crate::components::forms::Button;
use crate::data::{BoxedView, memo};
use leptos::prelude::*;
use quorate_domain::keys::{Key, MAX_KEY_BYTES};
use quorate_domain::{LeaseId, Problem};

/// Explains the escape syntax for entering keys.
pub(crate) const KEY_HINT: &str =
    "Plain text. Escape a backslash as \\\\, a newline as \\n and any other byte as \\xHH.";

/// Parses a non-empty key. Errors are reported at `field`.
pub(super) fn parse_key(field: &'static str, text: &str) -> Result<Key, Problem> {
    let key = parse_prefix(field, text)?;
    if has_outer_space(text) {
        return Err(Problem::field(field, "The key starts or ends with a space. Is the space part of the key?"));
    }
    if key.is_empty() { Err(Problem::field(field, "Enter a key")) } else { Ok(key) }
}

fn has_outer_space(text: &str) -> bool {
    text.trim() != text
}

/// The answers to the question of [`parse_key`]. Each rewrites `name`, and then submits the form.
pub(super) fn outer_space_buttons(
    name: RwSignal<String>,
    error: Signal<Option<String>>,
    submit: Callback<()>,
) -> AnyView {
    let is_asked = memo(move || error.with(Option::is_some) && name.with(|name| has_outer_space(name)));
    let button = move |label: &'static str, rewrite: fn(&str) -> String| {
        let on_press = Callback::new(move |()| {
            name.update(|name| *name = rewrite(name));
            submit.try_run(());
        });
        view! { <Button label=label on_press=on_press/> }.into_any()
    };

    let buttons = move || {
        let remove = button("Remove the spaces", |name| name.trim().to_owned());
        view! { <div class="form-actions">{remove}{button("Keep the spaces", escape_spaces)}</div> }.boxed()
    };
    view! { {move || is_asked.get().then(buttons)} }.into_any()
}

fn escape_spaces(text: &str) -> String {
    let escape = |c: char| match c.is_whitespace() {
        true => c.to_string().bytes().map(|byte| format!("\\x{byte:02x}")).collect::<Vec<_>>().concat(),
        false => c.to_string(),
    };
    text.chars().map(escape).collect()
}

/// Parses a key prefix, which may be empty. Errors are reported at `field`.
pub(crate) fn parse_prefix(field: &'static str, text: &str) -> Result<Key, Problem> {
    let key: Key = text.parse().map_err(|error| Problem::field(field, format!("Invalid key: {error}")))?;
    match key.as_bytes().len() {
        length if length > MAX_KEY_BYTES => {
            Err(Problem::field(field, format!("The key is too long: {length} bytes (maximum {MAX_KEY_BYTES})")))
        }
        _ => Ok(key),
    }
}

/// Parses a revision. Empty input is `None`, which means the latest revision.
pub(crate) fn parse_revision(text: &str) -> Result<Option<u64>, String> {
    if text.trim().is_empty() {
        return Ok(None);
    }
    let number = crate::format::parse_number::<u64>(text).filter(|revision| *revision > 0);
    number.map(Some).ok_or_else(|| "Enter a revision number, or leave empty for the latest revision".to_owned())
}

/// Parses a lease ID. Errors are reported at the `lease` field.
pub(super) fn parse_lease_id(text: &str) -> Result<LeaseId, Problem> {
    text.trim()
        .parse::<LeaseId>()
        .map_err(|_| Problem::field("lease", "Enter a lease ID in hexadecimal or decimal, such as 694d77aa9e38260f"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_escaped_keys_and_explains_errors() {
        assert_eq!(parse_key("key", "a\\x00\\n"), Ok(Key(b"a\0\n".to_vec())));
        let error_for = |text: &str| parse_key("to", text).expect_err("invalid key").fields[0].clone();
        assert_eq!(error_for("").field, "to");
        assert!(error_for("a\\q").message.contains("invalid escape sequence at byte offset 1"));
        assert!(error_for(&"x".repeat(MAX_KEY_BYTES + 1)).message.contains("too long"));
        assert!(parse_key("key", &"x".repeat(MAX_KEY_BYTES)).is_ok());
    }

    #[test]
    fn parses_a_revision_or_blank_for_latest() {
        assert_eq!(parse_revision("  "), Ok(None));
        assert_eq!(parse_revision("19\u{202f}204"), Ok(Some(19_204)));
        for invalid in ["0", "-1", "yesterday", "99999999999999999999"] {
            assert!(parse_revision(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn outer_spaces_must_be_confirmed() {
        let pasted = " /config/a b\u{a0}";
        assert!(parse_key("key", pasted).is_err());
        assert_eq!(parse_key("key", &escape_spaces(pasted)), Ok(Key::raw(pasted)));
        assert_eq!(parse_key("key", pasted.trim()), Ok(Key::raw("/config/a b")));
    }
}
