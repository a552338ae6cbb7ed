//! Derives etcd's arguments from `ExecStart=`: applies systemd's variable expansion, then unwraps wrappers such as
//! `bash -c` and `env`.

use super::text::{assignment, file_name, is_variable};
use super::unit;
use std::collections::BTreeMap;

type Variables = BTreeMap<String, String>;

const SHELLS: [&str; 3] = ["sh", "bash", "dash"];
/// Programs that pass the rest of their arguments to etcd unchanged.
const WRAPPERS: [&str; 7] = ["exec", "env", "nice", "ionice", "chrt", "taskset", "numactl"];

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Invocation {
    pub program: String,
    /// The variables that a wrapper sets.
    pub assignments: Variables,
    pub flags: BTreeMap<String, String>,
}

/// Interprets the words of `ExecStart=`. The error completes a sentence that starts with "ExecStart".
pub(super) fn parse(words: Vec<String>, variables: &Variables) -> Result<Invocation, String> {
    let (program, assignments, arguments) = find_program(words, variables, is_etcd)?;
    Ok(Invocation { program, assignments, flags: flags(arguments.into_iter())? })
}

/// Returns the program whose name satisfies `is_wanted`, the variables that its wrappers set, and its arguments.
pub(super) fn find_program(
    mut words: Vec<String>,
    variables: &Variables,
    is_wanted: fn(&str) -> bool,
) -> Result<(String, Variables, Vec<String>), String> {
    let first = words.first_mut().ok_or("is empty")?;
    let prefixes: String =
        first.drain(..first.len() - first.trim_start_matches(['@', '-', ':', '+', '!']).len()).collect();
    if prefixes.contains('@') && words.len() > 1 {
        words.remove(1);
    }
    if !prefixes.contains(':') {
        words = words.iter().flat_map(|word| expand_variables(word, variables)).collect();
    }
    let mut assignments = Variables::new();
    let (mut words, mut wrapper) = (words.into_iter(), String::new());
    while let Some(word) = words.next() {
        let name = file_name(&word);
        if let Some((variable, value)) = assignment(&word) {
            assignments.insert(variable.into(), value.into());
        } else if is_wanted(name) {
            return Ok((word, assignments, words.collect()));
        } else if SHELLS.contains(&name) {
            let is_command_option = |word: &str| word.starts_with('-') && !word.starts_with("--") && word.contains('c');
            let script = words.find(|word| is_command_option(word)).and_then(|_| words.next());
            let script = script.ok_or("runs a shell script instead of etcd")?;
            let mut shell_variables = variables.clone();
            shell_variables.extend(assignments.clone());
            words = shell_words(&script, &shell_variables)?.into_iter();
            wrapper.clear();
        } else if WRAPPERS.contains(&name) {
            name.clone_into(&mut wrapper);
        } else if ["", "exec", "env"].contains(&wrapper.as_str()) || word.starts_with('/') {
            // Options of `nice` and similar wrappers are skipped, but this word is a program or an option of `env` or
            // `exec`. Options of `env` would change the environment.
            return Err(format!("runs {word} instead of etcd"));
        }
    }
    Err("does not run etcd".into())
}

/// Whether `name` is `etcd`, or `etcd` with a version such as `etcd-v3.5.16`.
fn is_etcd(name: &str) -> bool {
    name.strip_prefix("etcd").is_some_and(|version| version.chars().all(|c| c.is_ascii_digit() || "-_.v".contains(c)))
}

/// systemd splits a word that is `$NAME`, and substitutes `${NAME}` within a word. Other forms are left for a shell.
pub(super) fn expand_variables(word: &str, variables: &Variables) -> Vec<String> {
    let value = |name: &str| variables.get(name).map_or("", String::as_str);
    if let Some(name) = word.strip_prefix('$').filter(|name| !name.starts_with(['{', '$'])) {
        return unit::words(value(name), 0).into_iter().map(|word| word.text).collect();
    }
    let (mut expanded, mut rest) = (String::new(), word);
    while let Some((before, after)) = rest.split_once('$') {
        expanded.push_str(before);
        let braced = after.strip_prefix('{').and_then(|after| after.split_once('}'));
        let (replacement, after) = match braced.filter(|(name, _)| !name.contains(':')) {
            Some((name, after)) => (value(name), after),
            None => ("$", after.strip_prefix('$').unwrap_or(after)),
        };
        expanded.push_str(replacement);
        rest = after;
    }
    vec![expanded + rest]
}

/// The words of a simple shell command, up to its first redirection. A command substitution stays as written.
fn shell_words(script: &str, variables: &Variables) -> Result<Vec<String>, String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut rest = script.trim();
    while let Some(c) = rest.chars().next() {
        rest = &rest[c.len_utf8()..];
        match (quote, c) {
            (Some(open), _) if c == open => quote = None,
            (None, '"' | '\'') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (None, ' ' | '\t') => words.extend(word.take()),
            (None, '&') if rest.starts_with('>') => break,
            (None, '<' | '>' | '|') => {
                word.take_if(|descriptor| matches!(descriptor.as_str(), "1" | "2"));
                break;
            }
            (None, ';' | '&' | '\n' | '(' | ')') => return Err("runs several shell commands".into()),
            (None | Some('"'), '\\') if quote.is_none() || rest.starts_with(['"', '\\', '$', '`']) => {
                let mut chars = rest.chars();
                word.get_or_insert_default().extend(chars.next());
                rest = chars.as_str();
            }
            (None | Some('"'), '$' | '`') if c == '`' || rest.starts_with('(') => {
                let end = rest.find(if c == '`' { '`' } else { ')' }).map_or(rest.len(), |end| end + 1);
                word.get_or_insert_default().extend([c].into_iter().chain(rest[..end].chars()));
                rest = &rest[end..];
            }
            (None | Some('"'), '$') => {
                let (value, after) = shell_variable(rest, variables);
                rest = after;
                for c in value.chars() {
                    match quote.is_none() && c.is_whitespace() {
                        true => words.extend(word.take()),
                        false => word.get_or_insert_default().push(c),
                    }
                }
            }
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    Ok(words)
}

/// The value of `NAME`, `{NAME}` or `{NAME:-default}` at the start of `text`, and the text after it.
fn shell_variable<'t>(text: &'t str, variables: &'t Variables) -> (&'t str, &'t str) {
    let split_unbraced =
        || text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len()));
    let (name, rest) = text.strip_prefix('{').and_then(|text| text.split_once('}')).unwrap_or_else(split_unbraced);
    let (name, default) = name.split_once(":-").unwrap_or((name, ""));
    match is_variable(name) {
        true => (variables.get(name).filter(|value| !value.is_empty()).map_or(default, String::as_str), rest),
        false => ("$", text),
    }
}

/// Parses arguments with Go's flag syntax: one or two dashes, and the last occurrence wins. A flag without a value is a
/// boolean.
pub(super) fn flags(arguments: impl Iterator<Item = String>) -> Result<BTreeMap<String, String>, String> {
    let (mut arguments, mut flags) = (arguments.peekable(), BTreeMap::new());
    while let Some(argument) = arguments.next() {
        let flag = argument.strip_prefix("--").or_else(|| argument.strip_prefix('-'));
        let flag = flag.ok_or_else(|| format!("passes {argument:?} to etcd, which is not a valid flag"))?;
        let (name, value) = match flag.split_once('=') {
            Some((name, value)) => (name, value.to_owned()),
            None => {
                let value = arguments.next_if(|next| !next.starts_with('-') || next.parse::<i64>().is_ok());
                (flag, value.unwrap_or_else(|| "true".into()))
            }
        };
        flags.insert(name.to_owned(), value);
    }
    Ok(flags)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_and_format(command: &str) -> Result<String, String> {
        let variables = [("N", "a b"), ("ARGS", "--x 1 --y='2 3'"), ("SHORT", "-x 1")];
        let words = unit::words(command, 0).into_iter().map(|word| word.text).collect();
        let invocation = parse(words, &variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into())?;
        let settings =
            invocation.assignments.iter().chain(&invocation.flags).map(|(name, value)| format!("|{name}={value}"));
        Ok(invocation.program.clone() + &settings.collect::<String>())
    }

    #[test]
    fn finds_flags_through_variable_expansion_and_wrappers() {
        for (command, expected) in [
            ("/bin/etcd $ARGS $UNSET -z", "/bin/etcd|x=1|y=2 3|z=true"),
            ("-/bin/etcd --n=${N} --m=$N --d=$$ --e ${UNSET}", "/bin/etcd|d=$|e=|m=$N|n=a b"),
            (":/bin/etcd --n=${N}", "/bin/etcd|n=${N}"),
            ("@/bin/etcd other --n 1 --n -1", "/bin/etcd|n=-1"),
            (r#"/bin/bash -c "G=$(nproc --all) /bin/etcd --n=\"${N}\"""#, "/bin/etcd|G=$(nproc --all)|n=a b"),
            ("/bin/sh -ec 'exec etcd $SHORT --n \"$N\" --d=${U:-5} 2>>/log'", "etcd|d=5|n=a b|x=1"),
            ("/usr/bin/env A=/b ionice -c2 -n 0 /opt/etcd-v3.5.16", "/opt/etcd-v3.5.16|A=/b"),
        ] {
            assert_eq!(parse_and_format(command).as_deref(), Ok(expected), "{command}");
        }
    }

    #[test]
    fn command_whose_settings_cannot_be_determined_is_refused() {
        for command in [
            "/usr/bin/docker run --name etcd image",
            "/opt/etcd-start.sh",
            "/bin/bash /opt/start",
            "/bin/sh -c '. /etc/vars; exec etcd'",
            "/usr/bin/env -i /bin/etcd",
            "/bin/etcd --n=1 stray",
        ] {
            assert!(parse_and_format(command).is_err(), "{command}");
        }
    }
}
