//! Validates the syntax of a value before it is saved. Error messages give a position and never quote the value.

use super::{json, yaml};
use quorate_domain::keys::Syntax;
use quorate_domain::problem::FieldError;

/// Checks that `value` has the given syntax. An error is attached to the field `value` and gives the line and column.
pub fn check(value: &[u8], syntax: Syntax) -> Result<(), FieldError> {
    let name = match syntax {
        Syntax::Any => return Ok(()),
        Syntax::Json => "JSON",
        Syntax::Yaml => "YAML",
    };
    let invalid = |reason: String| FieldError { field: "value".into(), message: format!("Invalid {name}: {reason}") };
    let text = std::str::from_utf8(value)
        .map_err(|error| invalid(format!("invalid UTF-8 at byte offset {}", error.valid_up_to())))?;
    match syntax {
        Syntax::Any => Ok(()),
        Syntax::Json => json::parse(text).map_err(|error| invalid(json_error_message(&error))),
        Syntax::Yaml => yaml::parse(text).map(|_| ()).map_err(|error| invalid(yaml_error_message(&error))),
    }
}

fn json_error_message(error: &serde_json::Error) -> String {
    format!("line {}, column {}: {}", error.line(), error.column(), json_reason(error))
}

/// Returns the reason without the position. serde_json's syntax errors are fixed strings that contain no input.
fn json_reason(error: &serde_json::Error) -> String {
    let message = error.to_string();
    let message = message.split(" at line ").next().unwrap_or_default();
    match message {
        "EOF while parsing a list" => "unterminated array".into(),
        "EOF while parsing an object" => "unterminated object".into(),
        "EOF while parsing a string" => "unterminated string".into(),
        "EOF while parsing a value" => "unexpected end of input, expected a value".into(),
        "expected `:`" => "expected a colon after the field name".into(),
        "expected `,` or `]`" => "expected a comma or a closing bracket".into(),
        "expected `,` or `}`" => "expected a comma or a closing brace".into(),
        "expected value" => "expected a value".into(),
        "expected ident" => "expected true, false or null".into(),
        "invalid escape" => "invalid escape sequence in a string".into(),
        "invalid number" => "invalid number".into(),
        "control character (\\u0000-\\u001F) found while parsing a string" => {
            "unescaped control character, such as a line break, in a string".into()
        }
        "key must be a string" => "field names must be quoted strings".into(),
        "trailing comma" => "trailing comma".into(),
        "trailing characters" => "unexpected characters after the end of the document".into(),
        other if error.is_syntax() || error.is_eof() => other.to_owned(),
        _ => "unexpected structure".into(),
    }
}

fn yaml_error_message(error: &granit_parser::ScanError) -> String {
    format!("line {}, column {}: {}", error.marker().line(), error.marker().col() + 1, yaml::reason(error))
}
