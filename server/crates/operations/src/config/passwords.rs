//! Finds passwords that are settings: `--discovery-password`, and the YAML keys that end in `password`.

use super::text;
use std::ops::Range;

const PASSWORD_FLAG: &str = "-discovery-password";

/// The ranges of the passwords, in order. A range starts directly after the flag's name or the key's colon.
pub(super) fn find(text: &str, is_yaml: bool) -> Vec<Range<usize>> {
    let mut found: Vec<Range<usize>> = Vec::new();
    for (at, name) in text.match_indices(if is_yaml { "password" } else { PASSWORD_FLAG }) {
        if found.last().is_none_or(|previous| previous.end <= at) {
            let after = at + name.len();
            found.extend(if is_yaml { yaml_value(text, after) } else { flag_value(text, after) });
        }
    }
    found
}

/// Replaces each password with `word`.
pub(super) fn replace(text: &str, is_yaml: bool, word: &str) -> String {
    let replacement = format!("{}{word}", if is_yaml { ' ' } else { '=' });
    find(text, is_yaml).into_iter().rev().fold(text.to_owned(), |text, value| text::splice(&text, value, &replacement))
}

/// Returns the byte range of a YAML value: the rest of the key's line, and the following lines that are indented
/// further.
fn yaml_value(text: &str, after_key: usize) -> Option<Range<usize>> {
    let start = text.len() - text[after_key..].trim_start_matches(['"', '\'', ' ']).strip_prefix(':')?.len();
    let line = text::line_at(text, start);
    let indent = |line: &str| line.len() - line.trim_start_matches(' ').len();
    let key_line = &text[line.clone()];
    let continues = |next: &&str| !text::is_comment(key_line) && indent(next) > indent(key_line);
    let continuation_bytes: usize = text[line.end..].split_inclusive('\n').take_while(continues).map(str::len).sum();
    let value = text[start..line.end + continuation_bytes].trim_end();
    (!["", "''", "\"\""].contains(&value.trim_start())).then_some(start..start + value.len())
}

fn flag_value(text: &str, start: usize) -> Option<Range<usize>> {
    let rest = &text[start..];
    let value = match rest.strip_prefix('=') {
        Some(value) => value,
        None => rest.strip_prefix([' ', '\t'])?.trim_start().trim_start_matches("\\\n").trim_start(),
    };
    // A quote that is open before the flag encloses several arguments, as in `DAEMON_ARGS="…"`.
    let before = &text[text::line_at(text, start).start..start];
    let enclosing_quote = ['"', '\''].into_iter().find(|quote| before.matches(*quote).count() % 2 == 1);
    let length = match ["\\\"", "\"", "'"].into_iter().find(|quote| value.starts_with(quote)) {
        Some(quote) if enclosing_quote.is_some_and(|enclosing_quote| quote.starts_with(enclosing_quote)) => 0,
        Some(quote) => value[quote.len()..].find(quote)? + 2 * quote.len(),
        None => value.find(|c: char| c.is_whitespace() || c == '"' || c == '\'').unwrap_or(value.len()),
    };
    // A reference to a variable is not the password.
    let is_literal = length > 0 && !value.trim_start_matches(['\\', '"']).starts_with('$');
    is_literal.then_some(start..text.len() - value.len() + length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_values_in_yaml_are_replaced_with_a_placeholder() {
        for (before, after) in [
            ("discovery-password: 'a password: b'\r\nname: a\n", "discovery-password: X\r\nname: a\n"),
            ("auth:\n  password: >\n    a\n  username: u\n", "auth:\n  password: X\n  username: u\n"),
            ("# password: old\n  name: a", "# password: X\n  name: a"),
            ("discovery-password: ''\nname: password\n", "discovery-password: ''\nname: password\n"),
        ] {
            assert_eq!(replace(before, true, "X"), after);
        }
    }

    #[test]
    fn literal_password_values_in_flags_are_replaced_with_a_placeholder() {
        for (before, after) in [
            ("etcd --discovery-password=a --name b", "etcd --discovery-password=X --name b"),
            ("etcd --discovery-password \\\n  'a b' \\\n", "etcd --discovery-password=X \\\n"),
            ("ARGS=\"--discovery-password a\"\n", "ARGS=\"--discovery-password=X\"\n"),
            ("ARGS=\"--discovery-password=\"\nB=\"c\"", "ARGS=\"--discovery-password=\"\nB=\"c\""),
            ("etcd --discovery-password=${PASS}", "etcd --discovery-password=${PASS}"),
        ] {
            assert_eq!(replace(before, false, "X"), after);
        }
    }
}
