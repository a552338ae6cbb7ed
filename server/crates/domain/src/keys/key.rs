//! An etcd key and its text form. Keys are bytes. The text form is lossless and contains no characters that a browser,
//! log or terminal would interpret.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt::{self, Write as _};
use std::str::FromStr;

/// The longest key that the console writes. etcd limits only the request size.
pub const MAX_KEY_BYTES: usize = 4096;

/// A key or key prefix. In its text form, UTF-8 is unchanged, a backslash is `\\`, and invalid UTF-8, control
/// characters and invisible characters are `\xNN`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Key(pub Vec<u8>);

impl Key {
    /// Creates a key from text without interpreting escape sequences.
    pub fn raw(text: &str) -> Self {
        Self(text.as_bytes().to_vec())
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The key for a reader. Unlike its `Display`, this cannot be parsed again.
    pub fn label(&self) -> String {
        show_outer_spaces(&self.to_string())
    }

    /// As a prefix, an empty key matches all keys.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn is_prefix_of(&self, key: &[u8]) -> bool {
        key.starts_with(&self.0)
    }

    /// Returns the exclusive range end for this prefix, or `None` if it is unbounded (a zero byte in etcd's API).
    pub fn prefix_end(&self) -> Option<Self> {
        let last = self.0.iter().rposition(|byte| *byte < u8::MAX)?;
        let mut end = self.0[..=last].to_vec();
        end[last] += 1;
        Some(Self(end))
    }

    /// Returns the smallest key that sorts after this key.
    #[must_use]
    pub fn successor(&self) -> Self {
        let mut next = self.0.clone();
        next.push(0);
        Self(next)
    }
}

/// Makes the spaces at both ends of each part of a key's path visible.
pub fn show_outer_spaces(name: &str) -> String {
    let show = |part: &str| {
        let (rest, text) = (part.trim_start(), part.trim());
        let marks = |spaces: &str| "␣".repeat(spaces.chars().count());
        [
            marks(part.strip_suffix(rest).unwrap_or_default()),
            text.to_owned(),
            marks(rest.strip_prefix(text).unwrap_or_default()),
        ]
        .concat()
    };
    name.split('/').map(show).collect::<Vec<_>>().join("/")
}

/// Whether `c` is a control character, a line or paragraph separator, a zero-width character or a bidirectional
/// control. Such characters could make one key look like another.
pub fn is_invisible(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{ad}' | '\u{61c}' | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e007f}')
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for chunk in self.0.utf8_chunks() {
            for c in chunk.valid().chars() {
                match c {
                    '\\' => f.write_str("\\\\")?,
                    c if is_invisible(c) => {
                        let mut bytes = [0; 4];
                        c.encode_utf8(&mut bytes).bytes().try_for_each(|byte| write!(f, "\\x{byte:02x}"))?;
                    }
                    c => f.write_char(c)?,
                }
            }
            chunk.invalid().iter().try_for_each(|byte| write!(f, "\\x{byte:02x}"))?;
        }
        Ok(())
    }
}

/// An unknown or incomplete escape sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BadEscape {
    /// Byte offset of the backslash.
    pub at: usize,
}

impl fmt::Display for BadEscape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invalid escape sequence at byte offset {}; use \\\\ or \\xNN", self.at)
    }
}

impl std::error::Error for BadEscape {}

impl FromStr for Key {
    type Err = BadEscape;

    fn from_str(text: &str) -> Result<Self, BadEscape> {
        let bytes = text.as_bytes();
        let mut key = Vec::with_capacity(bytes.len());
        let mut at = 0;
        while let Some(&byte) = bytes.get(at) {
            if byte != b'\\' {
                key.push(byte);
                at += 1;
                continue;
            }
            let hex = || Some(hex_digit(*bytes.get(at + 2)?)? << 4 | hex_digit(*bytes.get(at + 3)?)?);
            let (byte, length) = match bytes.get(at + 1) {
                Some(b'\\') => (b'\\', 2),
                Some(b'n') => (b'\n', 2),
                Some(b't') => (b'\t', 2),
                Some(b'x') => (hex().ok_or(BadEscape { at })?, 4),
                _ => return Err(BadEscape { at }),
            };
            key.push(byte);
            at += length;
        }
        Ok(Self(key))
    }
}

fn hex_digit(byte: u8) -> Option<u8> {
    char::from(byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok())
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

#[cfg(feature = "openapi")]
impl utoipa::PartialSchema for Key {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
        crate::json_u64::string_schema(
            "Bytes encoded as text: UTF-8 unchanged, `\\\\` for a backslash, `\\xNN` for any other byte.",
        )
    }
}
#[cfg(feature = "openapi")]
impl utoipa::ToSchema for Key {}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn key_text_escapes_control_and_invisible_characters() {
        let display = |bytes: &[u8]| Key(bytes.to_vec()).to_string();
        assert_eq!(display(b"/service/pg-main/leader"), "/service/pg-main/leader");
        assert_eq!(display("/ключ/🔑/שלום".as_bytes()), "/ключ/🔑/שלום");
        assert_eq!(display(b"a\0b\nc\xff\\"), "a\\x00b\\x0ac\\xff\\\\");
        assert_eq!(display("gnp\u{202e}exe".as_bytes()), "gnp\\xe2\\x80\\xaeexe");
        assert_eq!(display(b"<script>\"'"), "<script>\"'");
    }

    #[test]
    fn invalid_escape_reports_its_offset() {
        assert_eq!("ab\\x4".parse::<Key>(), Err(BadEscape { at: 2 }));
        assert_eq!("\\q".parse::<Key>(), Err(BadEscape { at: 0 }));
        assert_eq!("a\\n\\x00".parse::<Key>(), Ok(Key(b"a\n\0".to_vec())));
    }

    #[test]
    fn prefix_end_increments_the_last_byte_below_0xff() {
        assert_eq!(Key::raw("/a/").prefix_end(), Some(Key::raw("/a0")));
        assert_eq!(Key(vec![b'a', 0xff, 0xff]).prefix_end(), Some(Key::raw("b")));
        assert_eq!(Key(vec![0xff]).prefix_end(), None);
        assert_eq!(Key::default().prefix_end(), None);
    }

    proptest! {
        #[test]
        fn key_text_round_trips(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let key = Key(bytes);
            prop_assert_eq!(key.to_string().parse::<Key>(), Ok(key.clone()));
            prop_assert!(!key.to_string().contains(is_invisible));
        }

        #[test]
        fn keys_with_a_prefix_sort_before_its_end(prefix in proptest::collection::vec(any::<u8>(), 0..5), rest in proptest::collection::vec(any::<u8>(), 0..5)) {
            let prefix = Key(prefix);
            let key = Key([prefix.0.clone(), rest].concat());
            prop_assert!(key >= prefix && prefix.prefix_end().is_none_or(|end| key < end));
        }
    }

    #[test]
    fn label_shows_the_spaces_around_each_part_of_a_path() {
        assert_eq!(Key::raw(" /config /a b\u{a0}").label(), "␣/config␣/a b␣");
    }
}
