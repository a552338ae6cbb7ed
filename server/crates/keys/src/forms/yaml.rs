//! Checks YAML syntax. The parser streams events, never expands aliases, and limits nesting and `%TAG` directives, so
//! its time and memory are proportional to the input.

use super::PREVIEW_BYTES;
use granit_parser::{ErrorKind, Event, ParseResult, Parser, ScanError};

/// The parser's events. The options match libyaml, which writes the console's exports.
pub(crate) fn events(text: &str) -> impl Iterator<Item = ParseResult<'_>> {
    let options = granit_parser::options! {
        block_scalar_eof_without_line_feed: true,
        bom_inside_document_as_content: true,
    };
    Parser::new_from_str_with_options(text, options)
}

/// The parser's error message, without any quoted input.
pub(crate) fn reason(error: &ScanError) -> String {
    match error.kind() {
        ErrorKind::UnexpectedCharacter { .. } => "unexpected character".to_owned(),
        _ => error.info(),
    }
}

/// Whether to show a value as YAML: a map or a list of several lines. A sentence is valid YAML too, but is shown as
/// text.
pub(crate) fn is_document(text: &str) -> bool {
    if text.len() > PREVIEW_BYTES {
        return false;
    }
    let is_multiline = text.lines().filter(|line| !line.trim().is_empty()).nth(1).is_some();
    is_multiline && text.contains([':', '-']) && parse(text).is_ok_and(|has_collection| has_collection)
}

/// Checks all documents, and returns whether any of them is a map or a list.
pub(crate) fn parse(text: &str) -> Result<bool, ScanError> {
    events(text).try_fold(false, |has_collection, event| {
        Ok(matches!(event?.0, Event::MappingStart { .. } | Event::SequenceStart { .. }) || has_collection)
    })
}
