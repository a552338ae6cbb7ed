//! Reads CSV and TSV as spreadsheets save them.

use super::ImportError;
use super::detect::looks_like_key_name;
use super::input::count_line_breaks;
use super::padding::UnpaddingReader;
use super::read::RecordSink;
use csv::{ByteRecord, ReaderBuilder, Terminator};
use quorate_domain::keys::{ImportFormat, ParseWarningKind};
use std::io::Read;

pub(super) const DELIMITERS: [u8; 4] = [b',', b';', b'\t', b'|'];
/// The number of leading rows that are searched for the header.
const SAMPLE_ROWS: usize = 20;
/// The maximum size of a row in bytes. The parser needs 8 bytes per cell, so a row of only delimiters takes 8 times
/// this much memory.
const MAX_ROW_BYTES: u64 = 16 << 20;
/// The content of a sentinel row that is appended to the file to detect an unclosed quote. The parser accepts an
/// unclosed quote, and then reads the sentinel as part of the quoted cell.
const END_MARKER: u8 = 0;

pub(super) struct TableLayout {
    delimiter: u8,
    /// The index of the header among the rows that are not blank or comments.
    header: Option<usize>,
    key: usize,
    value: usize,
    column_count: usize,
    /// The header, or every row, has spaces next to its delimiters, so the spaces around values are padding.
    padded: bool,
}

impl TableLayout {
    /// Finds a header that names the key and value columns, or else a table with two columns.
    pub fn find(head: &str, delimiters: &[u8]) -> Option<Self> {
        let samples: Vec<(u8, Vec<ByteRecord>)> = delimiters
            .iter()
            .map(|&delimiter| {
                let rows = csv_reader(head.as_bytes(), delimiter, terminator(head)).into_byte_records().flatten();
                (delimiter, rows.filter(|row| !is_blank(row) && !is_comment(row)).take(SAMPLE_ROWS).collect())
            })
            .collect();
        let layout_with_header = samples.iter().find_map(|(delimiter, rows)| Self::with_header(*delimiter, rows));
        layout_with_header
            .or_else(|| samples.iter().find_map(|(delimiter, rows)| Self::with_two_columns(*delimiter, rows)))
    }

    fn with_header(delimiter: u8, rows: &[ByteRecord]) -> Option<Self> {
        // A header-like row below a path, an assignment or a YAML block indicator is part of a value in another format.
        let rows_above_data = rows.iter().take_while(|row| {
            let first = String::from_utf8_lossy(&row[0]);
            !first.starts_with('/')
                && !first.contains(": |")
                && !first.split_once('=').is_some_and(|(name, _)| looks_like_key_name(name))
        });
        rows_above_data.enumerate().filter(|(_, row)| !row[0].contains(&b':')).find_map(|(index, row)| {
            let column =
                |name: &str| row.iter().position(|cell| header_name(cell).eq_ignore_ascii_case(name.as_bytes()));
            let key = ["key", "keys", "path", "name"].into_iter().find_map(column)?;
            let value = ["value", "values", "val"].into_iter().find_map(column)?;
            let cell = row[value].strip_suffix(b"\r").unwrap_or(&row[value]);
            let padded = cell.trim_ascii().len() < cell.len();
            Some(Self { delimiter, header: Some(index), key, value, column_count: row.len(), padded })
        })
    }

    fn with_two_columns(delimiter: u8, rows: &[ByteRecord]) -> Option<Self> {
        let is_path = |index: usize| rows.get(index).is_some_and(|row| row[0].starts_with(b"/"));
        let header = (!is_path(0) && is_path(1)).then_some(0);
        let first_key = String::from_utf8_lossy(&rows.get(usize::from(header.is_some()))?[0]);
        // Prose has spaces and commas too, so a key with a space needs more evidence.
        let allows_spaces = rows.len() > 1 && (delimiter != b',' || first_key.starts_with('/'));
        let is_key = looks_like_key_name(&first_key)
            || (allows_spaces && !first_key.contains(": ") && looks_like_key_name(&first_key.replace(' ', "")));
        let is_table = is_key && !first_key.ends_with(':') && rows.iter().take(2).all(|row| row.len() == 2);
        let padded = rows.iter().all(|row| row.get(1).is_some_and(|value| value.starts_with(b" ")));
        is_table.then(|| Self { header, padded, ..Self::headerless(delimiter) })
    }

    fn headerless(delimiter: u8) -> Self {
        Self { delimiter, header: None, key: 0, value: 1, column_count: 2, padded: false }
    }

    /// Whether a cell can be quoted after its padding. In Markdown, quotes are text.
    fn has_padded_quotes(&self) -> bool {
        self.padded && self.delimiter != b'|'
    }

    fn is_same_header(&self, row: &ByteRecord, header: &ByteRecord) -> bool {
        [self.key, self.value]
            .into_iter()
            .all(|column| row.get(column).map(header_name) == header.get(column).map(header_name))
    }

    pub fn has_header(&self) -> bool {
        self.header.is_some()
    }

    pub fn format(&self) -> ImportFormat {
        if self.delimiter == b'\t' { ImportFormat::Tsv } else { ImportFormat::Csv }
    }
}

pub(super) fn read(input: impl Read, head: &str, sink: &mut RecordSink<'_>) -> Result<(), ImportError> {
    let delimiters: &[u8] = if sink.report.format == ImportFormat::Tsv { b"\t" } else { &DELIMITERS };
    let layout = TableLayout::find(head, delimiters).unwrap_or_else(|| TableLayout::headerless(delimiters[0]));
    let (terminator, crlf) = (terminator(head), head.contains("\r\n"));
    let end = [terminator, END_MARKER];
    let input = UnpaddingReader::new(input, layout.has_padded_quotes().then_some(layout.delimiter));
    let mut rows = csv_reader(input.chain(&end[..]).take(MAX_ROW_BYTES), layout.delimiter, terminator);
    let (mut row, mut index) = (ByteRecord::new(), 0);
    let mut header_row = ByteRecord::new();
    while rows.read_byte_record(&mut row).map_err(std::io::Error::from)? && row.as_slice() != [END_MARKER] {
        // The parser's own start position is before any blank lines, so count back from the end of the row.
        let unclosed = row.as_slice().ends_with(&end);
        let line = match terminator {
            b'\n' => {
                rows.position().line().saturating_sub(count_line_breaks(row.as_slice()) + u64::from(!unclosed)).max(1)
            }
            _ => rows.position().record(),
        };
        if unclosed {
            return Err(ImportError::at(line, "a quoted cell has no closing quote."));
        }
        if rows.get_ref().limit() == 0 {
            return Err(ImportError::at(line, format!("the row is larger than {} MiB.", MAX_ROW_BYTES >> 20)));
        }
        rows.get_mut().set_limit(MAX_ROW_BYTES);
        if is_blank(&row) {
            continue;
        }
        if is_comment(&row) {
            let message = "rows that begin with # were ignored as comments. To import such a key, use JSON or YAML.";
            sink.warn(ParseWarningKind::Ignored, Some(line), message);
            continue;
        }
        index += 1;
        if index == 1 && layout.padded && !layout.has_header() {
            let message = "spaces after the delimiter were removed. To keep them, put the values in double quotes.";
            sink.warn(ParseWarningKind::Ambiguous, Some(line), message);
        }
        match layout.header {
            Some(header) if index <= header => {
                sink.warn(ParseWarningKind::Ignored, Some(line), "rows above the header were ignored.");
            }
            Some(header) if index == header + 1 => {
                let mut columns = row.iter().enumerate().filter(|(_, name)| !name.trim_ascii().is_empty());
                if columns.any(|(column, _)| column != layout.key && column != layout.value) {
                    sink.warn(ParseWarningKind::Ignored, Some(line), "columns other than key and value were ignored.");
                }
                header_row.clone_from(&row);
            }
            Some(header) if index == header + 2 && layout.delimiter == b'|' && is_separator_row(&row) => {}
            Some(_) if layout.is_same_header(&row, &header_row) => {
                sink.warn(ParseWarningKind::Ignored, Some(line), "a repeated header was ignored.");
            }
            None if index == 1 && !row[0].starts_with(b"/") => {
                let message = "the first row was read as data. If it is a header, name its columns key and value.";
                sink.warn(ParseWarningKind::Ambiguous, Some(line), message);
                emit_row(&row, line, &layout, crlf, sink)?;
            }
            _ => emit_row(&row, line, &layout, crlf, sink)?,
        }
    }
    Ok(())
}

fn emit_row(
    row: &ByteRecord,
    line: u64,
    layout: &TableLayout,
    crlf: bool,
    sink: &mut RecordSink<'_>,
) -> Result<(), ImportError> {
    let has_extra_cells = row.iter().skip(layout.column_count).any(|cell| !cell.trim_ascii().is_empty());
    let (Some(key), Some(mut value), false) = (row.get(layout.key), row.get(layout.value), has_extra_cells) else {
        let counts = format!("expected {} cells but found {}", layout.column_count, row.len());
        return Err(ImportError::at(line, format!("{counts}. Quote cells that contain the delimiter.")));
    };
    if key.starts_with(b"#") {
        let message = "a key that begins with # was imported. If the row is a comment, remove it.";
        sink.warn(ParseWarningKind::Ambiguous, Some(line), message);
    }
    if !layout.padded && value.starts_with(b" ") {
        let message = "a value begins with a space, which was kept. If the space is padding, remove it.";
        sink.warn(ParseWarningKind::Ambiguous, Some(line), message);
    }
    if layout.has_padded_quotes() {
        value = value.trim_ascii_end();
    } else if layout.padded {
        value = value.trim_ascii();
    } else if crlf && layout.value + 1 == row.len() {
        value = value.strip_suffix(b"\r").unwrap_or(value);
    }
    let (key, value) = (sink.text(key.trim_ascii()), sink.text(value));
    sink.pair(line, key.as_bytes(), value.as_bytes())
}

fn csv_reader<R: Read>(input: R, delimiter: u8, terminator: u8) -> csv::Reader<R> {
    let mut builder = ReaderBuilder::new();
    builder.has_headers(false).flexible(true).delimiter(delimiter).terminator(Terminator::Any(terminator));
    builder.from_reader(input)
}

/// Detects the row terminator. Excel's "CSV (Macintosh)" ends rows with a carriage return only.
fn terminator(head: &str) -> u8 {
    let first = head.find(['\r', '\n']).map_or("", |at| &head[at..]);
    if first.starts_with('\r') && !first.trim_start_matches('\r').starts_with('\n') { b'\r' } else { b'\n' }
}

/// A header cell without padding and quotes. In concatenated files, a later header can have a byte order mark.
fn header_name(cell: &[u8]) -> &[u8] {
    let cell = cell.strip_prefix(b"\xef\xbb\xbf").unwrap_or(cell).trim_ascii();
    cell.strip_prefix(b"\"").and_then(|cell| cell.strip_suffix(b"\"")).unwrap_or(cell)
}

/// Whether a row is a comment or a commented-out key, such as `#/app/a,1`. A row such as `#general,1` is data.
fn is_comment(row: &ByteRecord) -> bool {
    matches!(row.get(0), Some([b'#', b' ' | b'/' | b'#', ..])) || (row.len() == 1 && row[0].starts_with(b"#"))
}

/// Whether a row is the rule below the header of a Markdown or `psql` table.
fn is_separator_row(row: &ByteRecord) -> bool {
    row.as_slice().iter().all(|byte| b"-:+ \r".contains(byte))
}

/// Whether a row is empty or is Excel's `sep=;` hint.
fn is_blank(row: &ByteRecord) -> bool {
    matches!(row.as_slice().trim_ascii(), [] | [b's', b'e', b'p', b'='] | [b's', b'e', b'p', b'=', _])
}
