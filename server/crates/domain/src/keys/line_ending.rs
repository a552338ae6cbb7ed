//! Line endings of text values. A browser's text area converts every line ending to LF, so the editor has to restore
//! the original line endings.

/// The line ending of a text value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineEnding {
    /// `\n`, or no line ending at all.
    Lf,
    /// `\r\n`.
    Crlf,
}

impl LineEnding {
    /// The line ending of `text`. `None` if it has mixed endings or a lone CR, which an edit could not preserve.
    pub fn detect(text: &str) -> Option<Self> {
        match text.matches('\r').count() {
            0 => Some(Self::Lf),
            n => (text.matches("\r\n").count() == n && text.matches('\n').count() == n).then_some(Self::Crlf),
        }
    }

    /// Converts all line endings of `text` to `self`.
    pub fn apply(self, text: &str) -> String {
        let text = text.replace("\r\n", "\n");
        if self == Self::Crlf { text.replace('\n', "\r\n") } else { text }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn line_ending_is_detected_only_if_the_text_uses_lf_or_crlf_consistently(text in "(a|\r\n|\n|\r){0,6}") {
            let in_text_area = text.replace("\r\n", "\n").replace('\r', "\n");
            let restoring_ending = [LineEnding::Lf, LineEnding::Crlf].into_iter().find(|end| end.apply(&in_text_area) == text);
            prop_assert_eq!(LineEnding::detect(&text), restoring_ending);
        }
    }
}
