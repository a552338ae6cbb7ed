//! Redacts configuration files line by line. One reader serves YAML, environment files and units, because a path does
//! not reveal the format, and a file with a syntax error must be redacted too.

use super::command::{self, Next};
use super::layout::{self, Visibility};
use super::names::{is_name_char, is_public_name, is_variable, suggests_secret};
use super::{HIDDEN, is_listed, redact_message};
use crate::diff::{DiffChange, DiffLine};
use std::ops::Range;

/// Returns the visible form of a file. The number of lines is unchanged.
pub fn redact_file(text: &str) -> String {
    split(text, &[]).0
}

/// The visible form of a file before and after the console changes it.
pub struct RedactedChange {
    pub before: String,
    pub after: String,
    /// Whether both texts hide the same values in the same order.
    pub keeps_hidden_values: bool,
    edited_variables: Vec<String>,
}

impl RedactedChange {
    pub fn new(before: &str, after: &str) -> Self {
        let edited_variables = edited_variables(before, after);
        let (before, old_values) = split(before, &edited_variables);
        let (after, new_values) = split(after, &edited_variables);
        Self { before, after, keeps_hidden_values: old_values == new_values, edited_variables }
    }

    /// `before` without the user's own variables that `after` assigns differently. A change from this text shows none of
    /// their values, which matters if the console did not choose the variables.
    pub fn without_edited_variables(before: &str, after: &str) -> String {
        let edited = edited_variables(before, after);
        let is_edited =
            |line: &str| entry(line.trim()).is_some_and(|entry| edited.iter().any(|name| name == entry.name));
        before.split_inclusive('\n').filter(|line| !is_edited(line)).collect()
    }

    /// The new text with the hidden values of `current`, if `current` differs from the old or new text only in them.
    pub fn with_hidden_values_of(&self, current: &str) -> Option<String> {
        let (visible, values) = split(current, &self.edited_variables);
        let parts = self.after.split(HIDDEN).zip(values.into_iter().chain([""]));

        (self.keeps_hidden_values && (visible == self.before || visible == self.after))
            .then(|| parts.flat_map(|(text, value)| [text, value]).collect())
    }

    /// Redacts a diff that has all lines of both texts. A run of unchanged lines that show nothing becomes one line.
    pub fn redact_diff(diff: &mut Vec<DiffLine>) {
        let text_without = |change| -> String {
            diff.iter().filter(|line| line.change != change).flat_map(|line| [line.text.as_str(), "\n"]).collect()
        };
        let change = Self::new(&text_without(DiffChange::Added), &text_without(DiffChange::Removed));

        let mut before = change.before.split('\n');
        let mut after = change.after.split('\n');
        for line in diff.iter_mut() {
            let old = if line.change == DiffChange::Added { None } else { before.next() };
            let new = if line.change == DiffChange::Removed { None } else { after.next() };
            line.text = new.or(old).unwrap_or_default().to_owned();
        }

        let shows = |line: &DiffLine, text: &str| {
            line.change == DiffChange::Same && line.text.trim_matches([' ', '\t', '\r', '#']) == text
        };
        diff.dedup_by(|line, previous| shows(previous, HIDDEN) && (shows(line, HIDDEN) || shows(line, "")));
    }
}

/// The user's own variables that a change assigns. The console edits such a variable only if it supplies a setting, as
/// in `--quota-backend-bytes=${QUOTA}`, so the reviewer must see its value.
fn edited_variables(before: &str, after: &str) -> Vec<String> {
    let changed_names = |text: &str, other: &str| -> Vec<String> {
        let entries = text.lines().filter_map(|line| Some((line, entry(line.trim_start())?.name)));
        let own = entries.filter(|(_, name)| is_variable(name) && !name.starts_with("ETCD"));
        own.filter(|(line, _)| !other.lines().any(|kept| kept == *line)).map(|(_, name)| name.to_owned()).collect()
    };
    let old = changed_names(before, after);
    changed_names(after, before).into_iter().filter(|name| old.contains(name)).collect()
}

/// Returns the visible text, and the text behind each of its placeholders.
fn split<'t>(text: &'t str, public_variables: &[String]) -> (String, Vec<&'t str>) {
    // The console's own notices and revision markers.
    if text.trim_start_matches("# ").starts_with("Written by Quorate: ") || text.trim().parse::<u64>().is_ok() {
        return (text.to_owned(), Vec::new());
    }

    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    let mut reader = Reader { public_variables, ..Reader::default() };
    let mut visible = String::new();
    let mut values = Vec::new();
    for (index, line) in lines.iter().enumerate() {
        let mut ranges = reader.private_ranges(line.trim_end(), &lines[index..]);
        // A placeholder that is already in the text must count as a value too.
        for (at, _) in line.match_indices(HIDDEN) {
            if !ranges.iter().any(|range| range.contains(&at)) {
                ranges = rest_of(line.trim_end(), 0);
            }
        }

        let mut end = 0;
        for range in ranges {
            visible.extend([&line[end..range.start], HIDDEN]);
            end = range.end;
            values.push(&line[range]);
        }
        visible.push_str(&line[end..]);
    }
    (visible, values)
}

/// `name=value` or `name: value`.
struct Entry<'t> {
    name: &'t str,
    value: &'t str,
    is_assignment: bool,
}

fn entry(text: &str) -> Option<Entry<'_>> {
    let text = text.trim_start_matches("export ").trim_start_matches(['"', '\'']);
    let rest = text.trim_start_matches(|c| is_name_char(c) || c == '/');
    let name = Some(&text[..text.len() - rest.len()]).filter(|name| name.starts_with(char::is_alphabetic))?;

    let (separator, value) = rest.trim_start_matches(['"', '\'', ' ']).split_at_checked(1)?;
    let is_entry = match separator {
        // Base64 text can end in `=`.
        "=" => {
            !value.trim_matches('=').is_empty()
                || layout::visibility(name) != Visibility::Private
                || name.starts_with("ETCD_")
        }
        ":" => value.is_empty() || value.starts_with([' ', '\t']),
        _ => false,
    };
    is_entry.then_some(Entry { name, value: value.trim_start(), is_assignment: separator == "=" })
}

/// A YAML key or list item, which owns the lines that are indented further.
struct Parent<'t> {
    name: &'t str,
    indent: usize,
    visibility: Visibility,
}

#[derive(Default)]
struct Reader<'t> {
    public_variables: &'t [String],
    parents: Vec<Parent<'t>>,
    /// The visibility of an assignment that continues on the next line.
    continued: Option<Visibility>,
    open_quote: Option<char>,
    in_certificate: bool,
    next: Next,
}

impl<'t> Reader<'t> {
    /// `lines` is the rest of the file, starting with `line`.
    fn private_ranges(&mut self, line: &'t str, lines: &[&str]) -> Vec<Range<usize>> {
        let body = line.trim_start();
        if body.is_empty() || self.is_certificate(line) || is_listed("[Unit] [Service] [Install] ...", line) {
            return Vec::new();
        }
        if body.starts_with(['#', ';']) && self.open_quote.is_none() {
            return comment_ranges(line);
        }
        if let Some(visibility) = self.continued {
            self.track_continuation(visibility, body);
            return self.value_ranges(visibility, line, body);
        }

        let item = body.strip_prefix("- ").map(str::trim_start);
        // A list can have the same indentation as its key.
        let indent = layout::indent(line) + usize::from(item.is_some());
        self.parents.retain(|parent| parent.indent < indent);
        let inherited = self.parents.last().map_or(Visibility::Section, |parent| parent.visibility);
        if inherited == Visibility::Private {
            return rest_of(line, 0);
        }

        let body = item.unwrap_or(body);
        let Some(entry) = entry(body).filter(|_| inherited != Visibility::Command) else {
            if inherited == Visibility::Value && item.is_some() {
                self.next = Next::PublicList;
            } else if inherited == Visibility::Section {
                self.next = Next::Unknown;
            }
            return self.value_ranges(Visibility::Command, line, body);
        };

        let visibility = self.visibility(&entry, lines);
        self.next = if visibility == Visibility::Value { Next::PublicList } else { Next::Unknown };
        if !entry.is_assignment {
            self.parents.push(Parent { name: entry.name, indent: line.len() - body.len(), visibility });
        } else if item.is_some() {
            self.parents.push(Parent { name: entry.name, indent, visibility });
        } else {
            self.open_quote = entry.value.chars().next().filter(|c| "\"'".contains(*c));
            self.track_continuation(visibility, &entry.value[usize::from(self.open_quote.is_some())..]);
        }

        if !suggests_secret(entry.name) && command::is_harmless(entry.value.trim_matches(['"', '\''])) {
            self.next = Next::Unknown;
            return Vec::new();
        }
        self.value_ranges(visibility, line, entry.value)
    }

    fn visibility(&self, entry: &Entry, lines: &[&str]) -> Visibility {
        let parent = self.parents.last().map_or("", |parent| parent.name);
        let is_flags = entry.value.trim_start_matches(['"', '\'', ' ']).starts_with("--");

        match layout::visibility(entry.name) {
            _ if parent == "services" && layout::is_etcd_service(lines) => Visibility::Section,
            _ if parent == "services" => Visibility::Private,
            Visibility::Private if is_flags && !suggests_secret(entry.name) => Visibility::Command,
            _ if self.public_variables.iter().any(|name| name == entry.name) => Visibility::Value,
            _ if suggests_secret(entry.name) => Visibility::Private,
            visibility => visibility,
        }
    }

    /// `value` is the end of `line`.
    fn value_ranges(&mut self, visibility: Visibility, line: &str, value: &str) -> Vec<Range<usize>> {
        let from = line.len() - value.len();
        match visibility {
            Visibility::Line if redact_message(value) == value && !value.contains(" #") => Vec::new(),
            Visibility::Line | Visibility::Private => rest_of(line, from),
            _ => command::private_ranges(line, from, &mut self.next),
        }
    }

    fn track_continuation(&mut self, visibility: Visibility, text: &str) {
        let unescaped = text.replace("\\\\", "").replace("\\\"", "");
        self.open_quote = self.open_quote.filter(|quote| !unescaped.contains(*quote));

        // After a forgotten quote, the next lines are other entries, so each of their words must be checked.
        let visibility = if visibility == Visibility::Private { visibility } else { Visibility::Command };
        self.continued = (self.open_quote.is_some() || unescaped.ends_with('\\')).then_some(visibility);
    }

    fn is_certificate(&mut self, line: &str) -> bool {
        let is_base64 = line.chars().all(|c| c.is_ascii_alphanumeric() || "+/=".contains(c));
        self.in_certificate = line == "-----BEGIN CERTIFICATE-----" || (self.in_certificate && is_base64);
        self.in_certificate || line == "-----END CERTIFICATE-----"
    }
}

/// A comment can hold an old password or a pasted command, so only a commented-out setting is shown.
fn comment_ranges(line: &str) -> Vec<Range<usize>> {
    let body = line.trim_start().trim_start_matches(['#', ';', ' ', '\t']);
    match entry(body) {
        _ if body.starts_with("Written by Quorate") => Vec::new(),
        Some(entry) if is_public_name(entry.name) => {
            command::private_ranges(line, line.len() - entry.value.len(), &mut Next::PublicList)
        }
        _ => rest_of(line, line.len() - body.len()),
    }
}

/// Everything in `line` after `from` and the whitespace there.
fn rest_of(line: &str, from: usize) -> Vec<Range<usize>> {
    let rest = line[from..].trim_start();
    (!rest.is_empty()).then_some(line.len() - rest.len()..line.len()).into_iter().collect()
}
