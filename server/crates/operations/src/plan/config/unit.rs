//! Unit files and drop-ins, as systemd.syntax(7) and systemd.unit(5) define them.

use super::resolve::Context;
use super::text::{assignment, double_quoted, insert_line, is_comment, is_plain, lines, remove_word, splice};
use std::iter::repeat_n;
use std::ops::Range;

/// The placeholder for line breaks and comments within a continued line, so that offsets still match the file.
const CONTINUATION_PADDING: char = '\0';

/// A `Key=value` directive.
pub(super) struct Directive {
    pub key: String,
    /// The byte range of all lines of the directive.
    pub lines: Range<usize>,
    value: String,
    value_offset: usize,
}

/// A word without its quotes and escapes.
pub(super) struct Word {
    pub text: String,
    pub raw: Range<usize>,
}

impl Directive {
    pub fn value(&self) -> String {
        self.value.replace(CONTINUATION_PADDING, "").trim().to_owned()
    }

    pub fn words(&self) -> Vec<Word> {
        words(&self.value, self.value_offset)
    }
}

pub(super) fn service_directives(text: &str) -> Vec<Directive> {
    section_directives(text, "[Service]")
}

/// The section whose `Environment=` reaches etcd.
fn environment_section(text: &str) -> Vec<Directive> {
    let is_quadlet = text.lines().any(|line| line.trim() == "[Container]");
    section_directives(text, if is_quadlet { "[Container]" } else { "[Service]" })
}

pub(super) fn section_directives(text: &str, header: &str) -> Vec<Directive> {
    let (mut directives, mut in_section) = (Vec::new(), false);
    let mut continued: Option<(usize, String)> = None;
    for (at, line) in lines(text).chain([(text.len(), "")]) {
        if is_comment(line) {
            continued.iter_mut().for_each(|(_, joined)| joined.extend(repeat_n(CONTINUATION_PADDING, line.len())));
            continue;
        }
        let (start, mut joined) = continued.take().unwrap_or((at, String::new()));
        let body = line.trim_end_matches(['\r', '\n']);
        joined.push_str(body);
        if (body.len() - body.trim_end_matches('\\').len()) % 2 == 1 {
            joined.pop();
            joined.push(' ');
            joined.extend(repeat_n(CONTINUATION_PADDING, line.len() - body.len()));
            continued = Some((start, joined));
        } else if joined.trim_start().starts_with('[') {
            in_section = joined.trim() == header;
        } else if let Some((key, value)) = joined.split_once('=').filter(|_| in_section) {
            directives.push(Directive {
                key: key.trim().into(),
                lines: start..at + line.len(),
                value: value.into(),
                value_offset: start + key.len() + 1,
            });
        }
    }
    directives
}

pub(super) fn words(text: &str, offset: usize) -> Vec<Word> {
    let mut chars = text.char_indices().filter(|(_, c)| *c != CONTINUATION_PADDING).peekable();
    let mut words = Vec::new();
    loop {
        while chars.next_if(|(_, c)| c.is_whitespace()).is_some() {}
        let Some(&(start, _)) = chars.peek() else { return words };
        let (mut word, mut quote) = (String::new(), None);
        while let Some((_, c)) = chars.next_if(|(_, c)| quote.is_some() || !c.is_whitespace()) {
            match c {
                '\\' => match chars.next().map(|(_, c)| c) {
                    Some(c @ ('\\' | '"' | '\'')) => word.push(c),
                    Some('n') => word.push('\n'),
                    Some('t') => word.push('\t'),
                    Some('s') => word.push(' '),
                    unknown => word.extend(['\\'].into_iter().chain(unknown)),
                },
                '"' | '\'' if quote.is_none() => quote = Some(c),
                _ if quote == Some(c) => quote = None,
                _ => word.push(c),
            }
        }
        let end = chars.peek().map_or(text.len(), |(at, _)| *at);
        words.push(Word { text: word, raw: offset + start..offset + end });
    }
}

/// Replaces specifiers such as `%p`, with their values for a system unit.
pub(super) fn expand_specifiers(text: &str, unit: &str, context: &Context) -> String {
    let name = unit.strip_suffix(".service").unwrap_or(unit);
    let (prefix, instance) = name.split_once('@').unwrap_or((name, ""));
    let (mut expanded, mut chars) = (String::new(), text.chars());
    while let Some(c) = chars.next() {
        let Some(specifier) = (c == '%').then(|| chars.next()).flatten() else {
            expanded.push(c);
            continue;
        };
        let value: String = match specifier {
            '%' => "%".into(),
            'n' => unit.into(),
            'N' => name.into(),
            'p' => prefix.into(),
            'P' => prefix.replace('-', "/"),
            'i' => instance.into(),
            'I' => instance.replace('-', "/"),
            'j' => prefix.rsplit('-').next().unwrap_or(prefix).into(),
            'H' => context.hostname.clone(),
            'l' => context.hostname.split('.').next().unwrap_or_default().into(),
            'm' => context.machine_id.clone(),
            'd' => format!("/run/credentials/{unit}"),
            'u' | 'g' => "root".into(),
            'h' => "/root".into(),
            'C' => "/var/cache".into(),
            'E' => "/etc".into(),
            'L' => "/var/log".into(),
            'S' => "/var/lib".into(),
            't' => "/run".into(),
            other => format!("%{other}"),
        };
        expanded.push_str(&value);
    }
    expanded
}

pub(super) fn environment(text: &str) -> Vec<Directive> {
    environment_section(text).into_iter().filter(|directive| directive.key == "Environment").collect()
}

fn assigns(word: &Word, name: &str) -> bool {
    assignment(&word.text).is_some_and(|(assigned, _)| assigned == name)
}

/// Changes the last assignment of `name` in an `Environment=` line. If there is none, adds a line after the last
/// `Environment=` line.
pub(super) fn set_variable(text: &str, name: &str, value: &str) -> String {
    let directives = environment(text);
    let words: Vec<Word> = directives.iter().flat_map(Directive::words).collect();
    let format_word = |template: Option<&Word>| {
        let word = format!("{name}={}", value.replace('%', "%%"));
        let plain =
            is_plain(value) && template.is_some_and(|template| !text[template.raw.clone()].contains(['"', '\'']));
        if plain { word } else { double_quoted(&word) }
    };
    if let Some(old) = words.iter().rfind(|word| assigns(word, name)) {
        return splice(text, old.raw.clone(), &format_word(Some(old)));
    }
    let line = format!("Environment={}", format_word(words.last()));
    match directives.last() {
        Some(last) => insert_line(text, last.lines.end, &line),
        None => append(text, &line),
    }
}

/// Removes every assignment of `name`. An `Environment=` line that would become empty is removed too, because an empty
/// directive resets all earlier assignments.
pub(super) fn unset_variable(text: &str, name: &str) -> String {
    let mut text = text.to_owned();
    for directive in environment(&text).into_iter().rev() {
        let (removed, kept): (Vec<Word>, Vec<Word>) = directive.words().into_iter().partition(|w| assigns(w, name));
        text = match !removed.is_empty() && kept.is_empty() {
            true => splice(&text, directive.lines, ""),
            false => removed.into_iter().rev().fold(text, |text, word| remove_word(&text, word.raw)),
        };
    }
    text
}

/// Adds a line at the end of the `[Service]` section, or of Quadlet's `[Container]` section.
pub(super) fn append(text: &str, line: &str) -> String {
    match environment_section(text).last() {
        Some(last) => insert_line(text, last.lines.end, line),
        None => {
            let text = insert_line(text, text.len(), "[Service]");
            insert_line(&text, text.len(), line)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_parser_skips_comments_in_continuation_lines_and_keeps_word_offsets() {
        let text = "[Unit]\nExecStart=no\n[Service]\r\nExecStart=a \\\r\n# é \\\r\n  --b=\"c d\" 'e\\\"' \\\n";
        let directives = service_directives(text);
        assert_eq!(directives.len(), 1);
        let words = directives[0].words();
        let parsed: Vec<(&str, &str)> = words.iter().map(|w| (w.text.as_str(), &text[w.raw.clone()])).collect();
        assert_eq!(parsed, [("a", "a"), ("--b=c d", "--b=\"c d\""), ("e\"", "'e\\\"'")]);
    }

    #[test]
    fn specifiers_are_expanded() {
        let context = Context { hostname: "db1.example.net".into(), ..Context::default() };
        let expanded = expand_specifiers("%p %i %n %H %l %S/x 100%% %", "etcd@main.service", &context);
        assert_eq!(expanded, "etcd main etcd@main.service db1.example.net db1 /var/lib/x 100% %");
    }

    #[test]
    fn unsetting_a_variable_leaves_no_empty_environment_directive() {
        let text = "[Service]\nEnvironment=A=1 \"B=2\"\nEnvironment=B=3\nUser=etcd";
        assert_eq!(unset_variable(text, "B"), "[Service]\nEnvironment=A=1\nUser=etcd");
        assert_eq!(set_variable(text, "A", "5%"), text.replace("A=1", "A=5%%"));
        assert_eq!(set_variable(text, "C", "x y"), text.replace("User", "Environment=\"C=x y\"\nUser"));
    }
}
