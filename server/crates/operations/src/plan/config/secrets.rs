//! Keeps a member's credentials from being copied to a new member. `domain::redaction` decides what is shown.

use super::edit::without_variable;
use super::{ConfigFile, FileRole, MemberConfig, env_file};
use quorate_domain::redaction::{is_public_name, suggests_secret};

/// Whether etcd runs without the variable `name`, which may then hold anything. `command` is the start command.
pub(super) fn is_private(name: &str, command: &str) -> bool {
    let mut references = command.split('$').skip(1).map(|rest| rest.trim_start_matches('{'));
    let is_used_in_command =
        references.any(|rest| rest.split(|c: char| !c.is_alphanumeric() && c != '_').next() == Some(name));
    let may_be_setting = (name.starts_with("ETCD_") || name.ends_with("_FILE")) && !suggests_secret(name);

    !(is_public_name(name) || is_used_in_command || may_be_setting)
}

impl MemberConfig {
    /// The text of `file` for another host, without private variables. It is not safe to show.
    pub fn portable_text(&self, file: &ConfigFile) -> String {
        let mut names = self.private_variables();
        if file.role == FileRole::Environment && self.container().is_none() {
            // systemd ignores these lines, so they are for a shell that reads the same file.
            let exports = env_file::parse(&file.text).into_iter().filter(|line| line.name.starts_with("export "));
            names.extend(exports.filter(|line| is_private(&line.name[7..], "")).map(|line| line.name.to_owned()));
        }

        let mut file = file.clone();
        for name in names {
            file.text = without_variable(&file, &name);
        }
        file.text
    }

    /// The names of the variables that [`Self::portable_text`] leaves out.
    pub fn private_variables(&self) -> Vec<String> {
        let names = self.resolved.assigned_in.keys().filter(|name| is_private(name, &self.resolved.command));
        names.cloned().collect()
    }

    /// The settings with credentials, which a joining member does not need because it uses no discovery service.
    pub fn private_settings(&self) -> impl Iterator<Item = &str> {
        let names = self.settings().keys().map(String::as_str);
        names.filter(|name| suggests_secret(name) || ["discovery-proxy", "discovery-user"].contains(name))
    }
}
