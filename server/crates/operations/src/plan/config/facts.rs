//! The directives and variables in a member's files, by name. Values are complete, and can contain secrets.

use super::{ConfigFile, FileRole, MemberConfig, env_file, resolve, unit};
use std::collections::BTreeMap;

/// A value and its file, by name.
pub(crate) type Assignments = BTreeMap<String, (String, String)>;

/// The directives and the variables of systemd's files, which are in load order.
#[derive(Default)]
pub(crate) struct Directives {
    pub directives: Assignments,
    pub variables: Assignments,
}

/// Whether another assignment adds to the directive, instead of replacing it.
fn is_list(name: &str) -> bool {
    let parts =
        "Exec Path File Condition Assert Allow Deny Filter Groups After Before Requi Wants Conflicts Volume Port";
    parts.split(' ').any(|part| name.contains(part))
}

impl Directives {
    pub fn add_unit_file(&mut self, path: &str, text: &str) {
        let sections = ["[Unit]", "[Service]", "[Container]", "[Manager]"].into_iter();
        for directive in sections.flat_map(|section| unit::section_directives(text, section)) {
            if matches!(directive.key.as_str(), "Environment" | "DefaultEnvironment") {
                let words = directive.words();
                let assignments = words.iter().filter_map(|word| word.text.split_once('='));
                assignments.for_each(|(name, value)| self.add_variable(name, value, path));
                continue;
            }

            let (values, file) = self.directives.entry(directive.key.clone()).or_default();
            let value = directive.value();
            *values = if value.is_empty() || !is_list(&directive.key) {
                value
            } else {
                format!("{values} {value}").trim().to_owned()
            };
            path.clone_into(file);
        }
    }

    pub fn add_variable(&mut self, name: &str, value: &str, path: &str) {
        // A malformed line can have a part of a password before its `=`.
        if name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') && !resolve::is_setting(name) {
            self.variables.insert(name.to_owned(), (value.to_owned(), path.to_owned()));
        }
    }
}

impl MemberConfig {
    #[cfg(test)]
    pub(crate) fn from_unit(text: &str) -> Self {
        super::tests::member(&[("/etc/systemd/system/etcd.service", text)])
    }

    pub(crate) fn directives(&self) -> Directives {
        let mut all = Directives::default();
        for ConfigFile { path, text, role, .. } in &self.files {
            match role {
                FileRole::Unit | FileRole::DropIn => all.add_unit_file(path, text),
                FileRole::Environment => {
                    env_file::parse(text).iter().for_each(|line| all.add_variable(line.name, &line.value, path));
                }
                FileRole::Yaml | FileRole::Manifest | FileRole::Compose => {}
            }
        }
        all
    }
}
