//! Tables with a header row: CSV, cells copied from a spreadsheet, Markdown and the aligned output of commands.

use super::address_column::{Certainty, certainty, normalize};
use super::{HostList, new_host};
use crate::hosts::NewHost;
use crate::names::{SshTarget, normalize_labels};
use crate::reading::Reading;
use std::cmp::Reverse;
use std::net::IpAddr;

/// The number of leading rows that are searched for the header.
const HEADER_SEARCH_ROWS: usize = 10;

// Column titles in order of preference, in lower case and without punctuation.
/// These columns hold the host name if the table has an address column, and otherwise the address.
const HOST_TITLES: &[&str] = &["fqdn", "dnsname", "hostname", "host", "server", "node", "machine"];
const NAME_TITLES: &[&str] = &["name", "alias", "servername", "nodename", "instancename"];
const USER_TITLES: &[&str] =
    &["sshuser", "sshusername", "sshlogin", "ansibleuser", "login", "loginname", "loginuser", "user", "username"];
const PORT_TITLES: &[&str] = &["sshport", "ansibleport", "port"];
const LABEL_TITLES: &[&str] = &["labels"];

struct Row {
    line: usize,
    cells: Vec<String>,
}

#[derive(Clone, Copy)]
struct Columns {
    address: usize,
    name: Option<usize>,
    user: Option<usize>,
    port: Option<usize>,
    labels: Option<usize>,
}

impl Columns {
    /// Finds the columns if `cells` are a header. `address` overrides the address column.
    fn find(cells: &[String], address: Option<usize>) -> Option<Self> {
        let is_data = |cell: &String| cell.contains(['@', '=']) || cell.parse::<IpAddr>().is_ok();
        if is_comment(cells) || cells.iter().any(is_data) {
            return None;
        }
        let titles: Vec<String> = cells.iter().map(|cell| normalize(cell)).collect();
        let column = |names: &[&str]| names.iter().find_map(|name| titles.iter().position(|title| title == name));
        let best =
            address_candidates(cells).min().filter(|(certainty, _)| *certainty < Certainty::Unknown || cells.len() > 1);
        let address = address.or(best.map(|(_, index)| index)).or(column(HOST_TITLES)).or(column(NAME_TITLES))?;
        let name =
            NAME_TITLES.iter().chain(HOST_TITLES).filter_map(|name| column(&[*name])).find(|index| *index != address);
        let columns =
            Self { address, name, user: column(USER_TITLES), port: column(PORT_TITLES), labels: column(LABEL_TITLES) };
        // A row such as `server, db2` is not a header: `server` is a host name there, not a column title.
        let looks_like_data_row = cells.iter().any(|cell| cell.contains(|c: char| c.is_ascii_digit() || c == '.'));
        (columns.used_indexes().len() > 1 || !looks_like_data_row).then_some(columns)
    }

    fn used_indexes(&self) -> Vec<usize> {
        [Some(self.address), self.name, self.user, self.port, self.labels].into_iter().flatten().collect()
    }

    fn host(&self, cells: &[String]) -> Result<NewHost, String> {
        let cell = |column: Option<usize>| column.and_then(|index| cells.get(index)).map_or("", String::as_str);
        let address = without_prefix_length(cell(Some(self.address)));
        // Spreadsheets may format a port as a decimal number.
        let port = cell(self.port).trim_end_matches(".00").trim_end_matches(".0");
        let labels: Vec<String> = cell(self.labels).split([' ', ',', ';', '\n']).map(str::to_owned).collect();
        let host = new_host(address, cell(self.user), port, cell(self.name))?;
        Ok(NewHost { labels: normalize_labels(&labels)?, ..host })
    }
}

fn address_candidates(titles: &[String]) -> impl Iterator<Item = (Certainty, usize)> {
    titles.iter().enumerate().filter_map(|(index, title)| Some((certainty(title)?, index)))
}

/// Address management tools add the prefix length.
fn without_prefix_length(address: &str) -> &str {
    address.split_once('/').map(|(ip, _)| ip).filter(|ip| ip.parse::<IpAddr>().is_ok()).unwrap_or(address)
}

pub(super) struct Table {
    delimiter: char,
    rows: Vec<Row>,
    /// The index of the header in `rows`.
    header: usize,
    columns: Columns,
    /// The line of a row with an unclosed quote.
    unclosed_quote_line: Option<usize>,
}

impl Table {
    /// Finds the delimiter and the header row that give the most known columns.
    pub(super) fn find(text: &str) -> Option<Self> {
        let tables = [',', ';', '\t', '|'].into_iter().filter_map(|delimiter| Self::with_delimiter(text, delimiter));
        tables
            .min_by_key(|table| Reverse((table.columns.used_indexes().len(), table.rows[table.header].cells.len())))
            .or_else(|| Self::with_delimiter(text, ' ').filter(|table| table.columns.used_indexes().len() > 1))
    }

    fn with_delimiter(text: &str, delimiter: char) -> Option<Self> {
        let (rows, unclosed_quote_line) = split_rows(text, delimiter);
        // A row with one cell can be the header only if it is the first row. A later one is a caption or a host.
        let has_titles = |index: usize, row: &Row| {
            row.cells.iter().filter(|cell| !cell.is_empty()).count() > 1 || (index == 0 && row.cells.len() == 1)
        };
        let (header, columns) = rows
            .iter()
            .take(HEADER_SEARCH_ROWS)
            .enumerate()
            .filter(|(index, row)| has_titles(*index, row))
            .filter_map(|(index, row)| Some((index, Columns::find(&row.cells, None)?)))
            .min_by_key(|(_, columns)| Reverse(columns.used_indexes().len()))?;
        Some(Self { delimiter, rows, header, columns, unclosed_quote_line })
    }

    /// The cells of a column below the header.
    fn column(&self, index: usize) -> impl Iterator<Item = &str> {
        self.rows[self.header + 1..].iter().filter_map(move |row| row.cells.get(index)).map(String::as_str)
    }

    /// Settles the columns whose titles are ambiguous.
    fn choose_columns(&self, list: &mut HostList) -> Result<Columns, String> {
        let Row { line, cells: titles } = &self.rows[self.header];
        let has_addresses =
            |index| self.column(index).any(|cell| SshTarget::parse(without_prefix_length(cell)).is_ok());
        let mut candidates: Vec<_> = address_candidates(titles).filter(|(_, index)| has_addresses(*index)).collect();
        let best = candidates.iter().map(|(certainty, _)| *certainty).min();
        candidates.retain(|(certainty, _)| Some(*certainty) == best || best >= Some(Certainty::Network));
        let mut indexes: Vec<usize> = candidates.into_iter().map(|(_, index)| index).collect();
        if best == Some(Certainty::Unknown) {
            indexes.extend(self.columns.name);
        }
        let address = if indexes.len() > 1 {
            let reading = |index: &usize| {
                let label = format!("Connect to {} (column {})", titles[*index], index + 1);
                Reading::new("address_column", index, label)
            };
            let cause = "Several columns may hold the address of the host";
            list.ask(*line, cause, indexes.iter().map(reading).collect())?.parse().ok()
        } else {
            indexes.first().copied()
        };
        let mut columns = Columns::find(titles, address).unwrap_or(self.columns);
        // Unusual SSH ports mostly resemble the default.
        let is_doubtful = |index: usize| {
            normalize(&titles[index]) == "port"
                && self.column(index).any(|port| port.parse::<u16>().is_ok() && !port.contains("22"))
        };
        if columns.port.is_some_and(is_doubtful) && !list.is_ssh_port(*line)? {
            columns.port = None;
        }
        Ok(columns)
    }

    pub(super) fn read(mut self, list: &mut HostList) {
        match self.choose_columns(list) {
            Ok(columns) => self.columns = columns,
            Err(cause) => return list.errors.push((self.rows[self.header].line, cause)),
        }
        let titles = &self.rows[self.header].cells;
        let titled_columns = titles.iter().rposition(|title| !title.is_empty()).map_or(0, |last| last + 1);
        for (index, Row { line, cells }) in self.rows.iter().enumerate() {
            // In a space-separated table, a missing cell shifts the cells after it into the wrong columns.
            let is_misaligned = (cells.len() > titles.len()
                && cells.iter().skip(titled_columns).any(|cell| !cell.is_empty()))
                || (self.delimiter == ' ' && cells.len() < titles.len());
            if index < self.header {
                list.skip(*line, "The row is above the header");
            } else if cells == titles {
                list.skip(*line, &self.describe_header());
            } else if is_comment(cells) {
                list.skip(*line, "Comment");
            } else if is_misaligned {
                let counts = format!("The header has {} cells, but this row has {}", titles.len(), cells.len());
                list.errors.push((
                    *line,
                    format!("{counts}. Check for a missing cell, or quote cells that contain the delimiter"),
                ));
            } else if cells.get(self.columns.address).is_none_or(String::is_empty) {
                list.skip(*line, "The row has no address");
            } else {
                list.add(*line, self.columns.host(cells));
            }
        }
        list.errors.extend(self.unclosed_quote_line.map(|line| (line, "A quote is not closed".to_owned())));
    }

    fn describe_header(&self) -> String {
        let used_indexes = self.columns.used_indexes();
        let titles = self.rows[self.header].cells.iter().enumerate();
        let ignored: Vec<&str> = titles
            .filter(|(index, title)| !used_indexes.contains(index) && !title.is_empty())
            .map(|(_, title)| title.as_str())
            .collect();
        if ignored.is_empty() {
            "Header".to_owned()
        } else {
            format!("Header. Ignored columns: {}", ignored.join(", "))
        }
    }
}

/// Whether the row is a comment. A lone `#` is the title of a column of row numbers.
fn is_comment(cells: &[String]) -> bool {
    cells.first().is_some_and(|cell| cell.starts_with(['#', ';']) && cell != "#")
}

/// Returns the rows, without empty rows and rules such as `|---|`, and the line of a row with an unclosed quote. Unlike
/// a strict CSV parser, it accepts spaces before an opening quote.
fn split_rows(text: &str, delimiter: char) -> (Vec<Row>, Option<usize>) {
    let (mut rows, mut cells, mut cell) = (Vec::new(), Vec::<String>::new(), String::new());
    let (mut line, mut start, mut quoted) = (1, 1, false);
    let mut chars = text.chars().chain(['\n']).peekable();
    while let Some(c) = chars.next() {
        match c {
            '"' if quoted => {
                quoted = chars.next_if_eq(&'"').is_some();
                cell.extend(quoted.then_some('"'));
            }
            '\\' if delimiter == '|' && chars.next_if_eq(&'|').is_some() => cell.push('|'),
            '"' if cell.trim().is_empty() => quoted = true,
            _ if quoted || (c != delimiter && c != '\n') => cell.push(c),
            // `# name address` is a comment, not a header with a column of row numbers.
            ' ' if cell == "#" => cell.push(c),
            _ if delimiter == ' ' && cell.is_empty() => {}
            _ => cells.push(std::mem::take(&mut cell).trim().to_owned()),
        }
        line += usize::from(c == '\n');
        if c == '\n' && !quoted {
            let row = Row { line: start, cells: std::mem::take(&mut cells) };
            if row.cells.iter().any(|cell| cell.contains(|c: char| !"-+=:".contains(c))) {
                rows.push(row);
            }
            start = line;
        }
    }
    (rows, quoted.then_some(start))
}
