//! The progress of a long step.

use crate::json_u64::JsonU64;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The progress of a step, shown as `deleted: 12 000 of 100 000`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Counted))]
pub struct StepProgress {
    /// Label of the action, such as `deleted`.
    #[serde(rename = "doing")]
    pub label: String,
    /// Number of items processed.
    pub done: JsonU64,
    /// Total number of items; never less than `done`.
    #[serde(rename = "of")]
    pub total: JsonU64,
}

impl fmt::Display for StepProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} of {}", self.label, format_thousands(self.done.0), format_thousands(self.total.0))
    }
}

/// Formats a number with non-breaking spaces between groups of three digits: `12 000`.
pub fn format_thousands(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(NO_BREAK_SPACE);
        }
        text.push(digit);
    }
    text
}

const NO_BREAK_SPACE: char = '\u{a0}';

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_digits_in_thousands() {
        let format = |number| format_thousands(number).replace(NO_BREAK_SPACE, " ");
        assert_eq!((format(7), format(12_000), format(1_234_567)), ("7".into(), "12 000".into(), "1 234 567".into()));
    }
}
