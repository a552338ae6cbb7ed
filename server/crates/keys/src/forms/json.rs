//! Tokenizes and indents JSON without rewriting tokens, so numbers, field order and duplicate fields are preserved.
//! Nothing here recurses. serde_json validates the text; the tokenizer is also safe on invalid input.

use serde::de::IgnoredAny;

/// The maximum nesting depth for the JSON view. Deeper documents are shown as text.
const MAX_DEPTH: usize = 512;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Token<'a> {
    Open(char),
    Close(char),
    Colon,
    Comma,
    /// A string with its quotes, a number, `true`, `false`, `null`.
    Scalar(&'a str),
}

pub(crate) fn tokens(text: &str) -> impl Iterator<Item = Token<'_>> {
    let text = without_bom(text);
    let mut position = 0;
    std::iter::from_fn(move || {
        let bytes = text.as_bytes();
        while matches!(bytes.get(position), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            position += 1;
        }
        let start = position;
        let first = *bytes.get(start)?;
        position = match first {
            b'"' => string_end(bytes, start),
            b'{' | b'[' | b'}' | b']' | b':' | b',' => start + 1,
            _ => {
                let is_delimiter = |byte: &u8| b" \t\n\r{}[]:,\"".contains(byte);
                bytes[start..].iter().position(is_delimiter).map_or(bytes.len(), |length| start + length)
            }
        };
        Some(match first {
            b'{' | b'[' => Token::Open(char::from(first)),
            b'}' | b']' => Token::Close(char::from(first)),
            b':' => Token::Colon,
            b',' => Token::Comma,
            _ => Token::Scalar(text.get(start..position)?),
        })
    })
}

/// Returns the offset after the closing quote of the string that starts at `start`.
fn string_end(bytes: &[u8], start: usize) -> usize {
    let mut position = start + 1;
    while let Some(byte) = bytes.get(position) {
        match byte {
            b'"' => return position + 1,
            b'\\' => position += 2,
            _ => position += 1,
        }
    }
    bytes.len()
}

/// Whether `text` is a JSON object or array that is shallow enough to display as JSON.
pub(crate) fn is_document(text: &str) -> bool {
    without_bom(text).trim_start().starts_with(['{', '[']) && parse(text).is_ok() && depth(text) <= MAX_DEPTH
}

/// Checks that `text` is valid JSON. Numbers of any size are accepted.
pub(crate) fn parse(text: &str) -> Result<(), serde_json::Error> {
    // serde_json skips ignored values without recursion, so there is no depth limit.
    serde_json::from_str::<IgnoredAny>(without_bom(text)).map(|_| ())
}

fn without_bom(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text)
}

fn depth(text: &str) -> usize {
    let (mut depth, mut max_depth) = (0usize, 0);
    for token in tokens(text) {
        match token {
            Token::Open(_) => depth += 1,
            Token::Close(_) => depth = depth.saturating_sub(1),
            _ => {}
        }
        max_depth = max_depth.max(depth);
    }
    max_depth
}

/// Formats JSON with one field or item per line. Also returns whether the output was truncated to `max_bytes`.
pub(crate) fn indented(text: &str, max_bytes: usize) -> (String, bool) {
    let mut out = String::with_capacity(text.len().min(max_bytes));
    let mut depth = 0usize;
    let mut just_opened = false;
    let new_line = |out: &mut String, depth: usize| {
        out.push('\n');
        out.extend(std::iter::repeat_n("  ", depth));
    };
    for token in tokens(text) {
        if out.len() > max_bytes {
            break;
        }
        if let Token::Close(close) = token {
            depth = depth.saturating_sub(1);
            if !just_opened {
                new_line(&mut out, depth);
            }
            out.push(close);
        } else {
            if just_opened {
                new_line(&mut out, depth);
            }
            match token {
                Token::Open(open) => {
                    depth += 1;
                    out.push(open);
                }
                Token::Comma => {
                    out.push(',');
                    new_line(&mut out, depth);
                }
                Token::Colon => out.push_str(": "),
                Token::Scalar(scalar) => out.push_str(scalar),
                Token::Close(_) => {}
            }
        }
        just_opened = matches!(token, Token::Open(_));
    }
    let truncated = out.len() > max_bytes;
    out.truncate(out.floor_char_boundary(max_bytes));
    (out, truncated)
}
