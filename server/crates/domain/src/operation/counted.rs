//! The progress of a long step.

use crate::wide::Wide;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The progress of a step, shown as `deleted: 12 000 of 100 000`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Counted {
    /// Label of the action, such as `deleted`.
    pub doing: String,
    /// Number of items processed.
    pub done: Wide,
    /// Total number of items; never less than `done`.
    pub of: Wide,
}

impl fmt::Display for Counted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} of {}", self.doing, thousands(self.done.0), thousands(self.of.0))
    }
}

/// `12 000`, held together by spaces that do not break.
pub fn thousands(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(GAP);
        }
        text.push(digit);
    }
    text
}

const GAP: char = '\u{a0}';

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_set_in_groups() {
        let plain = |number| thousands(number).replace(GAP, " ");
        assert_eq!((plain(7), plain(12_000), plain(1_234_567)), ("7".into(), "12 000".into(), "1 234 567".into()));
    }
}
