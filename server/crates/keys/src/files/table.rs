//! Reads CSV and TSV as spreadsheets save them, and Markdown tables.

use super::ImportError;
use super::cells::{CellReader, Dialect};
use super::detect::looks_like_key_name;
use super::fields::{ask_to_ignore, may_change_record};
use super::input::count_line_breaks;
use super::read::RecordSink;
use super::text::utf8;
use csv::{ByteRecord, ReaderBuilder, Terminator};
use quorate_domain::keys::{ImportFormat, ImportSwitch, ParseWarningKind};
use std::io::{BufRead, Read};

pub(super) const DELIMITERS: [u8; 4] = *b",;\t|";
/// The number of leading rows that are searched for the header.
const SAMPLE_ROWS: usize = 20;
/// The maximum size of a row in bytes. The parser needs 8 bytes per cell, so a row of only delimiters takes 8 times
/// this much memory.
const MAX_ROW_BYTES: u64 = 16 << 20;
/// The content of a sentinel row that is appended to the file to detect an unclosed quote. The parser accepts an
/// unclosed quote, and then reads the sentinel as part of the quoted cell.
const END_MARKER: u8 = 0;
const HEADER_CAUSE: &str = "the first row may be a header, or a key with its value.";
const KEY_TITLES: [&str; 4] = ["key", "keys", "path", "name"];
const VALUE_TITLES: [&str; 3] = ["value", "values", "val"];

pub(super) struct TableLayout {
    delimiter: u8,
    /// The index of the header among the rows that are not blank or comments.
    header: Option<usize>,
    key: usize,
    value: usize,
    column_count: usize,
    /// The header, or every row, has spaces next to its delimiters, so the spaces around values are padding.
    padded: bool,
    markdown: bool,
}

impl TableLayout {
    /// Finds a header that names the key and value columns, or else a table with two columns.
    pub fn find(head: &str, delimiters: &[u8]) -> Option<Self> {
        let samples: Vec<(u8, Vec<ByteRecord>)> = delimiters
            .iter()
            .map(|&delimiter| {
                let dialect = Dialect { delimiter, terminator: terminator(head), quoting: true, trim: false };
                let rows = csv_reader(head.as_bytes(), dialect).into_byte_records().flatten();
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
            let column = |title: &str| row.iter().position(|cell| has_title(cell, &[title]));
            let key = KEY_TITLES.into_iter().find_map(column)?;
            let value = VALUE_TITLES.into_iter().find_map(column)?;
            let cell = row[value].strip_suffix(b"\r").unwrap_or(&row[value]);
            let has_rule = rows.get(index + 1).is_some_and(|next| next.len() > 1 && is_separator_row(next));
            let markdown = delimiter == b'|' && (has_rule || row[0].trim_ascii().is_empty());
            let padded = markdown || cell.trim_ascii().len() < cell.len();
            let column_count = if markdown { markdown_cells(row).len() } else { row.len() };
            Some(Self { delimiter, header: Some(index), key, value, column_count, padded, markdown })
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
        Self { delimiter, header: None, key: 0, value: 1, column_count: 2, padded: false, markdown: false }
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

pub(super) fn is_key_title(line: &str) -> bool {
    KEY_TITLES.iter().any(|title| line.eq_ignore_ascii_case(title))
}

pub(super) fn read(input: impl BufRead, head: &str, sink: &mut RecordSink<'_>) -> Result<(), ImportError> {
    let delimiters: &[u8] = if sink.report.format == ImportFormat::Tsv { b"\t" } else { &DELIMITERS };
    let mut layout = TableLayout::find(head, delimiters).unwrap_or_else(|| TableLayout::headerless(delimiters[0]));
    match sink.answer(ImportSwitch::Header) {
        Some(false) => layout = TableLayout { padded: layout.padded, ..TableLayout::headerless(layout.delimiter) },
        Some(true) => layout.header = layout.header.or(Some(0)),
        None => {}
    }
    let terminator = terminator(head);
    let trim = sink.answer(ImportSwitch::TrimSpaces).unwrap_or(layout.padded && layout.has_header());
    // In Markdown and in the aligned output of psql, quotes are text.
    let has_literal_quotes = layout.padded && layout.delimiter == b'|';
    let quoting = !sink.answer(ImportSwitch::LiteralQuotes).unwrap_or(has_literal_quotes);
    // Markdown is trimmed after its escaped pipes are resolved.
    let dialect = Dialect { delimiter: layout.delimiter, terminator, quoting, trim: trim && !layout.markdown };
    let end = [terminator, END_MARKER];
    let mut rows = csv_reader(CellReader::new(input, dialect).chain(&end[..]).take(MAX_ROW_BYTES), dialect);
    let (mut row, mut index) = (ByteRecord::new(), 0);
    let mut header_row = ByteRecord::new();
    while rows.read_byte_record(&mut row).map_err(read_error)? && row.as_slice() != [END_MARKER] {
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
        row.iter().try_fold(line, |line, cell| utf8(cell, line).map(|_| line + count_line_breaks(cell)))?;
        if layout.markdown {
            row = markdown_cells(&row);
        }
        if is_blank(&row) {
            continue;
        }
        let is_in_body = layout.header.is_none_or(|header| index > header);
        if is_skipped_comment(&row, line, &layout, is_in_body, sink)? {
            sink.warn(ParseWarningKind::Ignored, Some(line), "rows that begin with # were ignored as comments.");
            continue;
        }
        index += 1;
        match layout.header {
            Some(header) if index <= header => {
                if layout.column_count == 2 && looks_like_pair(&row) {
                    sink.ask(ImportSwitch::Header, Some(line), "the row may be a key, or belong to the header below.")?;
                }
                sink.warn(ParseWarningKind::Ignored, Some(line), "rows above the header were ignored.");
                continue;
            }
            Some(header) if index == header + 1 => {
                check_header(&row, line, &layout, sink)?;
                header_row.clone_from(&row);
                continue;
            }
            Some(header) if index == header + 2 && layout.delimiter == b'|' && is_separator_row(&row) => continue,
            Some(_) if layout.is_same_header(&row, &header_row) => {
                sink.warn(ParseWarningKind::Ignored, Some(line), "a repeated header was ignored.");
                continue;
            }
            None if index == 1 && row.len() == 1 => {
                return Err(ImportError::at(line, "the row has only one column. Add a column with the values."));
            }
            None if index == 1 && !row[0].starts_with(b"/") => {
                sink.ask(ImportSwitch::Header, Some(line), HEADER_CAUSE)?;
            }
            _ => {}
        }
        let (key, value) = key_and_value(&row, line, &layout)?;
        let title = |column: usize| header_row.get(column).map(header_name).unwrap_or_default();
        let mut others = (0..row.len()).filter(|column| ![layout.key, layout.value].contains(column));
        if let Some(column) = others.find(|&column| may_change_record(title(column), &row[column])) {
            // In Markdown, the text before the first pipe is no column.
            let number = column + usize::from(!layout.markdown || !title(0).is_empty());
            ask_to_ignore(&format!("column {number}"), line, sink)?;
        }
        if !trim && value.starts_with(b" ") && rows.get_ref().get_ref().get_ref().0.saw_leading_space() {
            sink.ask(ImportSwitch::TrimSpaces, Some(line), "the space before a value may be padding, or part of it.")?;
        }
        let (key, value) = (utf8(key.trim_ascii(), line)?, utf8(value, line)?);
        if layout.markdown {
            let (key, value) = (markdown_text(key, line, sink)?, markdown_text(value, line, sink)?);
            sink.pair(line, key, value)?;
        } else {
            sink.pair(line, key, value)?;
        }
    }
    Ok(())
}

fn read_error(error: csv::Error) -> ImportError {
    match error.into_kind() {
        csv::ErrorKind::Io(error) => error.into(),
        _ => ImportError::file("The file is not a valid table."),
    }
}

/// Whether to skip a row as a comment. `# text` and `#/old/key,1` are comments, but `#general,1` may be a key.
fn is_skipped_comment(
    row: &ByteRecord,
    line: u64,
    layout: &TableLayout,
    is_in_body: bool,
    sink: &RecordSink<'_>,
) -> Result<bool, ImportError> {
    let has_key_and_value = row.len() > layout.key.max(layout.value) && !row[layout.key].is_empty();
    if !is_in_body || !has_key_and_value || !row[0].starts_with(b"#") {
        return Ok(is_comment(row));
    }
    match (layout.key == 0, is_comment(row)) {
        (true, true) => Ok(sink.answer(ImportSwitch::Comments).unwrap_or(true)),
        // Such as a color in a leading value column.
        (false, false) => Ok(false),
        _ => sink.ask(ImportSwitch::Comments, Some(line), "a row that begins with # may be a comment or a key."),
    }
}

fn looks_like_pair(row: &ByteRecord) -> bool {
    let is_key = |key: &str| looks_like_key_name(key) && !key.ends_with(':');
    row.len() == 2 && !row[1].trim_ascii().is_empty() && std::str::from_utf8(&row[0]).is_ok_and(is_key)
}

fn check_header(
    row: &ByteRecord,
    line: u64,
    layout: &TableLayout,
    sink: &mut RecordSink<'_>,
) -> Result<(), ImportError> {
    let count = |titles: &[&str]| row.iter().filter(|cell| has_title(cell, titles)).count();
    if count(&VALUE_TITLES) > 1 || count(&["key", "keys"]) > 1 {
        return Err(ImportError::at(line, "the header has several key or value columns. Remove or rename the others."));
    }
    if count(&VALUE_TITLES) + count(&["key", "keys"]) == 0 {
        sink.ask(ImportSwitch::Header, Some(line), HEADER_CAUSE)?;
    }
    let mut columns = row.iter().enumerate().filter(|(_, name)| !name.trim_ascii().is_empty());
    if columns.any(|(column, _)| column != layout.key && column != layout.value) {
        sink.warn(ParseWarningKind::Ignored, Some(line), "columns other than key and value were ignored.");
    }
    Ok(())
}

fn key_and_value<'r>(
    row: &'r ByteRecord,
    line: u64,
    layout: &TableLayout,
) -> Result<(&'r [u8], &'r [u8]), ImportError> {
    // A delimiter within a cell shifts the rest of the row. Only empty cells after the key and the value are harmless.
    let has_more_text = row.iter().skip(layout.key.max(layout.value) + 1).any(|cell| !cell.trim_ascii().is_empty());
    let is_shifted = row.len() > layout.column_count && (has_more_text || layout.markdown);
    row.get(layout.key).zip(row.get(layout.value)).filter(|_| !is_shifted).ok_or_else(|| {
        let advice = if layout.markdown { "Write a pipe as \\|" } else { "Quote cells that contain the delimiter" };
        ImportError::at(line, format!("expected {} cells but found {}. {advice}.", layout.column_count, row.len()))
    })
}

/// Joins the cells that an escaped pipe divided, and trims them. The empty cell after a closing pipe is dropped.
fn markdown_cells(row: &ByteRecord) -> ByteRecord {
    let mut cells: Vec<Vec<u8>> = Vec::new();
    for cell in row {
        match cells.last_mut().filter(|last| last.ends_with(b"\\")) {
            Some(last) => {
                last.pop();
                last.push(b'|');
                last.extend(cell);
            }
            None => cells.push(cell.to_vec()),
        }
    }
    let has_outer_pipes = row.len() > 1 && row[0].trim_ascii().is_empty();
    cells.pop_if(|last| has_outer_pipes && last.trim_ascii().is_empty());
    cells.iter().map(|cell| cell.trim_ascii()).collect()
}

/// The text of a Markdown cell, which may be formatted as code or bold, or have escaped punctuation.
fn markdown_text(cell: &str, line: u64, sink: &RecordSink<'_>) -> Result<String, ImportError> {
    let inner = |mark| cell.strip_prefix(mark)?.strip_suffix(mark).filter(|text| !text.contains(mark));
    let code = inner("`").or(inner("**").filter(|text| !text.is_empty() && !text.contains('*')));
    let unescape = |text: String, c: char| text.replace(&format!("\\{c}"), &c.to_string());
    let text = code.map_or_else(|| "_*`[]<>#\\".chars().fold(cell.to_owned(), unescape), str::to_owned);
    let cause = "backticks, asterisks or backslashes in a cell may be Markdown formatting, or part of the text.";
    let is_literal = text == cell || sink.ask(ImportSwitch::LiteralMarkup, Some(line), cause)?;
    Ok(if is_literal { cell.to_owned() } else { text })
}

fn csv_reader<R: Read>(input: R, Dialect { delimiter, terminator, quoting, .. }: Dialect) -> csv::Reader<R> {
    let mut builder = ReaderBuilder::new();
    builder
        .has_headers(false)
        .flexible(true)
        .quoting(quoting)
        .delimiter(delimiter)
        .terminator(Terminator::Any(terminator));
    builder.from_reader(input)
}

/// Detects the row terminator. Excel's "CSV (Macintosh)" ends rows with a carriage return only.
fn terminator(head: &str) -> u8 {
    let first = head.find(['\r', '\n']).map_or("", |at| &head[at..]);
    if first.starts_with('\r') && !first.trim_start_matches('\r').starts_with('\n') { b'\r' } else { b'\n' }
}

fn has_title(cell: &[u8], titles: &[&str]) -> bool {
    titles.iter().any(|title| header_name(cell).eq_ignore_ascii_case(title.as_bytes()))
}

/// A header cell without padding and quotes. In concatenated files, a later header can have a byte order mark.
fn header_name(cell: &[u8]) -> &[u8] {
    let cell = cell.strip_prefix(b"\xef\xbb\xbf").unwrap_or(cell).trim_ascii();
    cell.strip_prefix(b"\"").and_then(|cell| cell.strip_suffix(b"\"")).unwrap_or(cell)
}

/// Whether a row is a comment or a commented-out key, such as `#/app/a,1`.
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
