//! Writes files from a runbook, which has only their visible form. The host supplies the hidden values.

use super::{here_document, remote_command_from_args};
use crate::plan::effect::Effect;
use crate::plan::shell::quote;
use crate::plan::steps::files::Ownership;
use crate::plan::{Login, Step};
use quorate_domain::redaction::{HIDDEN, RedactedChange};
use std::collections::BTreeSet;

const MERGE_SCRIPT: &str = include_str!("merge.sh");

pub(super) fn put(login: &Login, path: &str, ownership: &Ownership, change: &RedactedChange) -> String {
    let Ownership { owner, group, mode } = ownership;
    let mode = format!("{mode:04o}");

    if change.keeps_hidden_values && change.after.contains(HIDDEN) {
        let owner = format!("{owner}:{group}");
        let old_lines = change.before.lines().count().to_string();
        let merge = ["sh", "-c", MERGE_SCRIPT, "sh", path, &owner, &mode, &old_lines];
        let texts = format!("{}\n{}", change.before.strip_suffix('\n').unwrap_or(&change.before), change.after);
        return format!("{} {}", remote_command_from_args(login, &merge), here_document(&texts));
    }

    let dir = path.rsplit_once('/').map_or("/", |(dir, _)| dir);
    let mkdir = remote_command_from_args(login, &["mkdir", "-p", dir]);
    let put = remote_command_from_args(login, &["install", "-o", owner, "-g", group, "-m", &mode, "/dev/stdin", path]);
    format!("{mkdir} </dev/null\n{put} {}", here_document(&change.after))
}

/// Stops the script before its first step if a file needs hidden values that its host does not have.
pub(super) fn preamble(steps: &[Step]) -> String {
    let is_incomplete = |line: &str| {
        let code = line.split(" #").next().unwrap_or_default().trim_start();
        code.contains(HIDDEN) && !code.starts_with(['#', ';'])
    };

    let mut files = BTreeSet::new();
    for lane in steps.iter().flat_map(|step| &step.lanes) {
        for action in &lane.actions {
            let Effect::PutFile { path, content, before, .. } = &action.effect else { continue };
            let change = RedactedChange::new(before.as_deref().unwrap_or_default(), content);
            if !change.keeps_hidden_values && change.after.lines().any(is_incomplete) {
                files.insert(format!("{path} on {}", lane.location.name()));
            }
        }
    }
    if files.is_empty() {
        return String::new();
    }

    let message = format!(
        "This script lacks values that can be passwords. Replace each {HIDDEN} in the text that it installs as {}. \
         Then delete this line",
        Vec::from_iter(files).join(", ")
    );
    format!("echo {} >&2; exit 1\n", quote(&message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt;
    use std::process::Command;

    #[test]
    fn runbook_edits_a_line_with_a_password_without_containing_it() {
        let short = "# s3cret\r\n\nA='s3cret\n&\\s3cret'\nOPTS=--x s3cret --name a --y=s3cret\n";
        let long = short.replace("y=s3cret", "y=s3cret --snapshot-count=5");
        let file = tempfile::NamedTempFile::new().unwrap();
        let metadata = file.as_file().metadata().unwrap();
        let ownership = Ownership::new(&metadata.uid().to_string(), &metadata.gid().to_string(), 0o600);
        let login = Login { destination: "host".into(), port: 22, sudo: false, container: None };

        for (before, after) in [(short, long.as_str()), (long.as_str(), short)] {
            let script = put(&login, file.path().to_str().unwrap(), &ownership, &RedactedChange::new(before, after));
            assert!(!script.contains("s3cret"), "{script}");

            let script = format!("on() {{ sh -c \"$3\"; }}\n{script}");
            for (current, expected) in [(before, after), (after, after), ("other\n", "other\n")] {
                std::fs::write(file.path(), current).unwrap();
                let output = Command::new("bash").args(["-c", &script]).output().unwrap();
                assert_eq!(output.status.success(), expected == after, "{output:?}");
                assert_eq!(std::fs::read_to_string(file.path()).unwrap(), expected);
            }
        }
    }

    #[test]
    fn runbook_stops_at_once_if_a_new_file_lacks_more_than_comments() {
        for (text, stops) in [("# note\nname: a # note\n", false), ("ExecStartPre=/bin/login s3cret\n", true)] {
            let mut plan = crate::plan::tests::sample();
            let root = Ownership::new("root", "root", 0o644);
            plan.steps[0].lanes[0].actions = crate::plan::steps::files::put("/etc/a", &root, text, None, "tok").actions;
            assert_eq!(preamble(&plan.steps).contains("/etc/a on lab1"), stops);
        }
    }
}
