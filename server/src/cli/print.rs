//! Terminal output. Results go to standard output; progress, questions and errors go to standard error.

use super::failure::Failure;
use clap::ValueEnum;
use serde::Serialize;
use std::io::{ErrorKind, Write};

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    Text,
    Json,
}

impl Format {
    /// Prints a result: either `value` as JSON, or `text`.
    pub(super) fn show(self, value: &impl Serialize, text: &str) -> Result<(), Failure> {
        let line = match self {
            Self::Text => replace_control_chars(text),
            Self::Json => serde_json::to_string_pretty(value).unwrap_or_default(),
        };

        match writeln!(std::io::stdout(), "{line}") {
            // A reader such as `head` can exit early.
            Err(error) if error.kind() != ErrorKind::BrokenPipe => {
                Err(Failure::with_cause("Cannot write the output", &error))
            }
            _ => Ok(()),
        }
    }
}

pub(super) fn stderr(text: &str) {
    let _ = writeln!(std::io::stderr(), "{}", replace_control_chars(text));
}

/// Replaces control characters, so that text from hosts and users cannot send commands to the terminal.
fn replace_control_chars(text: &str) -> String {
    text.replace(|c: char| c.is_control() && !matches!(c, '\n' | '\t'), "\u{fffd}")
}

/// Formats aligned columns, with one line per row. An empty cell shows `-`.
pub(super) fn table<const N: usize>(header: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    align(std::iter::once(header.map(str::to_owned)).chain(rows).map(Vec::from))
}

/// Like [`table`], for any number of columns. The first row is the header.
pub(super) fn align(rows: impl Iterator<Item = Vec<String>>) -> String {
    let cell = |text: String| if text.is_empty() { "-".to_owned() } else { text.replace(['\n', '\t'], " ") };
    let all: Vec<Vec<String>> = rows.map(|row| row.into_iter().map(cell).collect()).collect();
    let width = |column: usize| all.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..all.first().map_or(0, Vec::len)).map(width).collect();

    let line = |row: &Vec<String>| {
        let cells: Vec<String> = row.iter().zip(&widths).map(|(text, width)| format!("{text:width$}")).collect();
        cells.join("  ").trim_end().to_owned()
    };
    all.iter().map(line).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_aligns_columns_and_keeps_a_row_on_one_line() {
        let rows = [["größer".to_owned(), String::new()], ["a".to_owned(), "b\nc".to_owned()]];
        assert_eq!(table(["NAME", "NOTE"], rows.into_iter()), "NAME    NOTE\ngrößer  -\na       b c");
    }

    #[test]
    fn escape_sequences_are_not_printed() {
        assert_eq!(replace_control_chars("a\u{1b}[2J\nb"), "a\u{fffd}[2J\nb");
    }
}
