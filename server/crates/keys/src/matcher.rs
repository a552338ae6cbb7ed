//! Compiles search patterns and matches them against keys and values. Patterns are text, but matching works on bytes,
//! so binary keys are found too. Matching takes linear time.

use globset::GlobBuilder;
use memchr::memmem::Finder;
use quorate_domain::keys::{KeySearch, MatchMode};
use quorate_domain::problem::FieldError;
use regex::bytes::{Regex, RegexBuilder};
use std::ops::Range;

const MAX_PATTERN_BYTES: usize = 1000;

/// Memory limits for a compiled pattern and for matching. A larger pattern could occupy a CPU for minutes.
const MAX_COMPILED_BYTES: usize = 256 << 10;
const MAX_DFA_BYTES: usize = 1 << 20;

pub struct Matcher {
    strategy: MatchStrategy,
    literal_prefix: Vec<u8>,
}

enum MatchStrategy {
    All,
    Prefix(Vec<u8>),
    Substring(Box<Finder<'static>>),
    Pattern(Regex),
}

impl Matcher {
    /// Compiles the pattern of `search`. An invalid or overlong pattern is an error at the field `pattern`.
    pub fn new(search: &KeySearch) -> Result<Self, FieldError> {
        let KeySearch { pattern, mode, ignore_case, .. } = search;
        if pattern.len() > MAX_PATTERN_BYTES {
            return Err(pattern_error(format!(
                "The pattern must be at most {MAX_PATTERN_BYTES} bytes long, but is {} bytes.",
                pattern.len()
            )));
        }
        let bytes = pattern.as_bytes().to_vec();
        let mut literal = Vec::new();
        let strategy = match mode {
            _ if pattern.is_empty() => MatchStrategy::All,
            MatchMode::Prefix if !ignore_case => {
                literal.clone_from(&bytes);
                MatchStrategy::Prefix(bytes)
            }
            MatchMode::Substring if !ignore_case => {
                MatchStrategy::Substring(Box::new(Finder::new(&bytes).into_owned()))
            }
            MatchMode::Prefix => MatchStrategy::Pattern(regex(&format!("^{}", regex::escape(pattern)), true)?),
            MatchMode::Substring => MatchStrategy::Pattern(regex(&regex::escape(pattern), true)?),
            MatchMode::Regex => MatchStrategy::Pattern(regex(pattern, *ignore_case)?),
            MatchMode::Glob => {
                let mut glob = GlobBuilder::new(pattern);
                glob.literal_separator(false).case_insensitive(*ignore_case);
                let glob =
                    glob.build().map_err(|error| pattern_error(format!("Invalid glob pattern: {}.", error.kind())))?;
                if !ignore_case {
                    let is_glob_metacharacter = |c: &u8| matches!(c, b'*' | b'?' | b'[' | b'{' | b'\\');
                    literal.extend(bytes.iter().copied().take_while(|c| !is_glob_metacharacter(c)));
                }
                // The generated regex already includes the case-insensitivity flag.
                MatchStrategy::Pattern(
                    size_limited_builder(glob.regex()).dot_matches_new_line(true).build().map_err(pattern_too_large)?,
                )
            }
        };
        Ok(Self { strategy, literal_prefix: literal })
    }

    pub fn matches_key(&self, key: &[u8]) -> bool {
        match &self.strategy {
            MatchStrategy::All => true,
            MatchStrategy::Prefix(prefix) => key.starts_with(prefix),
            MatchStrategy::Substring(finder) => finder.find(key).is_some(),
            MatchStrategy::Pattern(regex) => regex.is_match(key),
        }
    }

    /// Returns the position of the first match in a value.
    pub fn find_in_value(&self, value: &[u8]) -> Option<Range<usize>> {
        match &self.strategy {
            MatchStrategy::All => Some(0..0),
            MatchStrategy::Prefix(prefix) => value.starts_with(prefix).then_some(0..prefix.len()),
            MatchStrategy::Substring(finder) => finder.find(value).map(|start| start..start + finder.needle().len()),
            MatchStrategy::Pattern(regex) => regex.find(value).map(|found| found.range()),
        }
    }

    /// The prefix of every matching key, or empty if unknown. Does not apply to values.
    pub fn literal_prefix(&self) -> &[u8] {
        &self.literal_prefix
    }
}

fn regex(pattern: &str, ignore_case: bool) -> Result<Regex, FieldError> {
    size_limited_builder(pattern).case_insensitive(ignore_case).build().map_err(|error| match error {
        // The last line is the reason. The earlier lines mark the position, which needs a monospace font.
        regex::Error::Syntax(text) => {
            let reason = text.lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned();
            pattern_error(format!("Invalid regular expression: {reason}."))
        }
        other => pattern_too_large(other),
    })
}

fn size_limited_builder(pattern: &str) -> RegexBuilder {
    let mut builder = RegexBuilder::new(pattern);
    builder.size_limit(MAX_COMPILED_BYTES).dfa_size_limit(MAX_DFA_BYTES);
    builder
}

fn pattern_too_large(_: regex::Error) -> FieldError {
    pattern_error("The compiled pattern is too large. Use smaller repetition counts.")
}

fn pattern_error(message: impl Into<String>) -> FieldError {
    FieldError { field: "pattern".to_owned(), message: message.into() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn matcher(mode: MatchMode, pattern: &str, ignore_case: bool) -> Matcher {
        let search = KeySearch { pattern: pattern.to_owned(), mode, ignore_case, ..KeySearch::default() };
        Matcher::new(&search).expect("a pattern")
    }

    #[test]
    fn matches_prefix_substring_glob_and_regex() {
        let finds = |mode, pattern, key: &str| matcher(mode, pattern, false).matches_key(key.as_bytes());
        assert!(finds(MatchMode::Prefix, "/a", "/a/b") && !finds(MatchMode::Prefix, "a", "/a/b"));
        assert!(finds(MatchMode::Substring, "a/", "/a/b") && !finds(MatchMode::Substring, "A", "/a/b"));
        assert!(finds(MatchMode::Glob, "/a/*/z", "/a/b/c/z") && !finds(MatchMode::Glob, "a/*", "/a/b"));
        assert!(finds(MatchMode::Glob, "/?/[bc]", "/a/b") && !finds(MatchMode::Glob, "/?/[bc]", "/a/d"));
        assert!(finds(MatchMode::Regex, "a.b$", "/a/b") && !finds(MatchMode::Regex, "^a", "/a/b"));
        assert!(MatchMode::ALL.into_iter().all(|mode| finds(mode, "", "anything")));
    }

    #[test]
    fn ignores_case_only_on_request() {
        for (mode, pattern) in [
            (MatchMode::Prefix, "/ÄB"),
            (MatchMode::Substring, "äB"),
            (MatchMode::Glob, "*B"),
            (MatchMode::Regex, "Äb$"),
        ] {
            assert!(matcher(mode, pattern, true).matches_key("/äb".as_bytes()), "{mode:?}");
            assert!(!matcher(mode, pattern, false).matches_key("/äb".as_bytes()), "{mode:?}");
        }
        assert!(matcher(MatchMode::Prefix, "/a", true).literal_prefix().is_empty());
    }

    #[test]
    fn matches_keys_that_are_not_utf8() {
        assert!(matcher(MatchMode::Substring, "b", false).matches_key(b"\xffb\0"));
        assert!(matcher(MatchMode::Glob, "a*z", false).matches_key(b"a\xff\n\0z"));
        assert!(matcher(MatchMode::Regex, "b", false).matches_key(b"\xffb"));
    }

    #[test]
    fn value_match_returns_its_position() {
        assert_eq!(matcher(MatchMode::Substring, "lo", false).find_in_value(b"hello"), Some(3..5));
        assert_eq!(matcher(MatchMode::Regex, "l+", false).find_in_value(b"hello"), Some(2..4));
        assert_eq!(matcher(MatchMode::Prefix, "h", false).find_in_value(b"hello"), Some(0..1));
        assert_eq!(matcher(MatchMode::Substring, "x", false).find_in_value(b"hello"), None);
    }

    #[test]
    fn invalid_pattern_is_a_field_error() {
        let long = "a".repeat(MAX_PATTERN_BYTES + 1);
        for (mode, pattern) in [
            (MatchMode::Regex, "("),
            (MatchMode::Glob, "[a"),
            (MatchMode::Regex, "(a{900}){900}"),
            (MatchMode::Regex, "\\w{500}"),
            (MatchMode::Prefix, &*long),
        ] {
            let search = KeySearch { pattern: pattern.to_owned(), mode, ..KeySearch::default() };
            let error = Matcher::new(&search).err().expect("refused");
            assert_eq!(error.field, "pattern");
            assert!(!error.message.contains('\n'), "{}", error.message);
        }
    }

    #[test]
    fn longest_allowed_pattern_compiles_case_insensitively() {
        for mode in [MatchMode::Substring, MatchMode::Prefix, MatchMode::Glob] {
            let long = "k".repeat(MAX_PATTERN_BYTES);
            assert!(matcher(mode, &long, true).matches_key("K".repeat(MAX_PATTERN_BYTES).as_bytes()), "{mode:?}");
        }
    }

    proptest! {
        #[test]
        fn keys_that_match_a_glob_start_with_the_literal_prefix_of_the_glob(pattern in "[ab*?]{0,5}", key in "[ab]{0,6}") {
            let glob = matcher(MatchMode::Glob, &pattern, false);
            prop_assert!(!glob.matches_key(key.as_bytes()) || key.as_bytes().starts_with(glob.literal_prefix()));
        }
    }
}
