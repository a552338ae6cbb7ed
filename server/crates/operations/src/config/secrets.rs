//! Keeps the values of private variables out of plans and pages. An environment file can hold anything, such as
//! `ETCDCTL_USER=root:password`, so a variable is private unless it is known to be harmless.

use super::edit::without_variable;
use super::{ConfigFile, FileRole, MemberConfig, container, env_file, passwords, text, unit};
use std::collections::BTreeSet;
use std::ops::Range;

/// The placeholder for a private value and the rest of its line. `write` restores the original line on the host.
const HIDDEN_PLACEHOLDER: &str = "<hidden>";
const PUBLIC_VARIABLES: [&str; 13] = [
    "DAEMON_ARGS",
    "ETCDCTL_API",
    "ETCDCTL_CACERT",
    "ETCDCTL_CERT",
    "ETCDCTL_ENDPOINTS",
    "ETCDCTL_KEY",
    "GODEBUG",
    "GOGC",
    "GOMAXPROCS",
    "GOMEMLIMIT",
    "LANG",
    "PATH",
    "TZ",
];

/// Whether the value of the variable `name` must be hidden. A variable that `command` expands becomes part of etcd's
/// command line, so it is private only if its name suggests a secret.
pub(super) fn is_private(name: &str, command: &str) -> bool {
    let mut references = command.split('$').skip(1).map(|rest| rest.trim_start_matches('{'));
    let is_used_in_command =
        references.any(|rest| rest.split(|c: char| !c.is_alphanumeric() && c != '_').next() == Some(name));
    let harmless =
        name.starts_with("ETCD_") || name.ends_with("_FILE") || PUBLIC_VARIABLES.contains(&name) || is_used_in_command;
    !harmless || ["PASS", "SECRET"].iter().any(|word| name.contains(word))
}

/// Replaces `range`, which ends at the end of a line, with one placeholder per line.
fn hide_range(redacted_text: &str, range: Range<usize>) -> String {
    let hidden = format!("{HIDDEN_PLACEHOLDER}\n").repeat(redacted_text[range.clone()].lines().count().max(1));
    text::splice(redacted_text, range, &hidden)
}

impl MemberConfig {
    /// The text of `file` for display, without passwords and the values of private variables.
    pub fn public_text(&self, file: &ConfigFile) -> String {
        passwords::replace(&self.without_private_values(file), file.role == FileRole::Yaml, HIDDEN_PLACEHOLDER)
    }

    /// The text of `file` for a plan that replaces `old`. The host restores hidden lines from `old`, so a password on a
    /// changed line stays visible in the plan. This is accepted, because refusing the edit would block the recovery of
    /// the member.
    pub(super) fn staged_text(&self, file: &ConfigFile, old: &str) -> String {
        let (redacted_text, old) = (self.without_private_values(file), format!("\n{old}\n"));
        passwords::find(&redacted_text, file.role == FileRole::Yaml).into_iter().rev().fold(
            redacted_text,
            |redacted_text, value| {
                let lines =
                    text::line_at(&redacted_text, value.start).start..text::line_at(&redacted_text, value.end).end;
                let unchanged = old.contains(&format!("\n{}\n", redacted_text[lines.clone()].trim_end_matches('\n')));
                if unchanged { hide_range(&redacted_text, value.start..lines.end) } else { redacted_text }
            },
        )
    }

    fn without_private_values(&self, file: &ConfigFile) -> String {
        self.sensitive_value_ranges(file)
            .into_iter()
            .rev()
            .fold(file.text.clone(), |redacted_text, (_, value)| hide_range(&redacted_text, value))
    }

    /// The text of `file` for another host, without passwords and private variables.
    pub fn portable_text(&self, file: &ConfigFile) -> String {
        let mut file = file.clone();
        for variable in self.private_variables() {
            file.text = without_variable(&file, &variable);
        }
        // A joining member does not use discovery, so it does not need the discovery password. The replacement is a
        // plain word, which is valid in every file format.
        passwords::replace(&self.without_private_values(&file), file.role == FileRole::Yaml, "removed")
    }

    /// The names of the variables that [`Self::portable_text`] leaves out.
    pub fn private_variables(&self) -> Vec<String> {
        let names = self.resolved.assigned_in.keys().filter(|name| is_private(name, &self.resolved.command));
        names.cloned().collect()
    }

    /// The lines that are partly or entirely hidden. They are never sent to a host, so an edit must not change them.
    pub(super) fn hidden_lines(&self) -> BTreeSet<&str> {
        let mut lines = BTreeSet::new();
        for file in &self.files {
            lines.extend(
                self.sensitive_value_ranges(file).into_iter().map(|(start, value)| file.text[start..value.end].trim()),
            );
        }
        lines
    }

    /// For each private value, in order: the start of its line, and the range from the value to the end of its last
    /// line.
    fn sensitive_value_ranges(&self, file: &ConfigFile) -> Vec<(usize, Range<usize>)> {
        if matches!(file.role, FileRole::Yaml | FileRole::Manifest) {
            return Vec::new();
        }
        let (text, private) = (&file.text, |name: &str| is_private(name, &self.resolved.command));
        let mut values: Vec<Range<usize>> = Vec::new();
        if file.is_unit() {
            for directive in unit::environment(text) {
                let mut words = directive.words().into_iter();
                let first = words.find(|word| text::assignment(&word.text).is_some_and(|(name, _)| private(name)));
                let start = first.and_then(|word| Some(word.raw.start + text[word.raw].find('=')? + 1));
                values.extend(start.map(|start| start..directive.lines.end));
            }
        } else if file.role != FileRole::Compose {
            let assignments = env_file::parse(text).into_iter().filter(|assignment| private(assignment.name));
            values.extend(assignments.map(|assignment| assignment.raw.start..assignment.lines.end));
        }
        if self.container().is_some() && file.role != FileRole::Environment {
            let mut found = container::sensitive_value_ranges(file);
            found.retain(|new| values.iter().all(|known| known.end <= new.start || new.end <= known.start));
            values.extend(found);
        }
        // An old password is often only commented out.
        for (at, line) in text::lines(text).filter(|(_, line)| text::is_comment(line)) {
            let body = line.trim_start_matches(['#', ';', ' ', '\t']);
            let body = body.trim_start_matches("Environment=").trim_start_matches("export ").trim_start_matches('"');
            let commented = text::assignment(body).filter(|(name, _)| *name == name.to_uppercase() && private(name));
            if let Some((_, value)) =
                commented.filter(|_| !values.iter().any(|value| value.contains(&at) || value.end == at + line.len()))
            {
                values.push(at + line.len() - value.len()..at + line.len());
            }
        }
        values.sort_by_key(|value| value.start);
        values.into_iter().map(|value| (text::line_at(text, value.start).start, value)).collect()
    }
}
