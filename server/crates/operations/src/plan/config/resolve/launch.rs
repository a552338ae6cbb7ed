//! Reproduces the start of a member's etcd with some settings replaced. All others keep their form and spelling, so
//! that etcd finds the same errors in them.

use super::super::{FileRole, MemberConfig, SettingChange, yaml};
use super::{flag_to_variable, is_setting};
use crate::plan::shell::{command_line, quote};
use std::collections::BTreeMap;

/// Whether etcd or the Go runtime reads this variable.
pub(super) fn affects_etcd(variable: &str) -> bool {
    // The discovery token and login are private, but etcd refuses the endpoints without them.
    is_setting(variable)
        || variable.starts_with("ETCD_DISCOVERY_")
        || ["GODEBUG", "GOGC", "GOMEMLIMIT"].contains(&variable)
}

impl MemberConfig {
    /// The file that sets each setting.
    pub(crate) fn setting_files(&self) -> BTreeMap<String, String> {
        let main = &self.main_file().path;
        let file = |name: &String| self.resolved.sources.get(name).map_or(main, |source| &source.file).clone();
        self.settings().keys().map(|name| (name.clone(), file(name))).collect()
    }

    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        self.resolved.variables.get(name).map(String::as_str)
    }

    /// Whether a shell calculates this value at each start.
    pub(crate) fn is_calculated(&self, value: &str) -> bool {
        let has_substitution = |text: &str| text.contains("$(") || text.contains('`');
        has_substitution(value) && (self.is_containerized() || self.resolved.command.contains("sh "))
    }

    /// Returns a shell script that runs `program` with these `overrides`, and the text that it expects in `yaml_path`.
    /// Both can contain secrets.
    pub(crate) fn launch(
        &self,
        program: &str,
        yaml_path: &str,
        overrides: &[SettingChange],
    ) -> Result<(String, String), String> {
        let config_file = [("config-file", Some(yaml_path.to_owned()))];
        let (overrides, yaml) = match self.files.iter().find(|file| file.role == FileRole::Yaml) {
            Some(file) => {
                let yaml = override_yaml(&file.text, overrides);
                (config_file.as_slice(), yaml.ok_or_else(|| format!("cannot replace settings in {}", file.path))?)
            }
            None => (overrides, String::new()),
        };

        let mut script = format!("cd {} 2>/dev/null || cd /\n", quote(&self.working_directory));
        for (variable, value) in &self.resolved.variables {
            let is_overridden = overrides.iter().any(|(name, _)| flag_to_variable(name) == *variable);
            if !is_overridden && !self.is_calculated(value) && super::text::is_variable(variable) {
                script += &format!("export {variable}={}\n", quote(value));
            }
        }

        // The overrides go first, where no flag that lacks its value can consume them.
        let mut argv = vec![program.to_owned()];
        argv.extend(overrides.iter().filter_map(|(name, value)| Some(format!("--{name}={}", value.as_ref()?))));
        let mut arguments = self.arguments().into_iter().peekable();
        while let Some(argument) = arguments.next() {
            let flag = argument.strip_prefix('-').and_then(|flag| flag.trim_start_matches('-').split('=').next());
            if !overrides.iter().any(|(name, _)| flag == Some(name)) {
                argv.push(argument);
            } else if !argument.contains('=') {
                arguments.next_if(|value| !value.starts_with('-'));
            }
        }

        // A static pod's YAML file is not read, and etcd would prefer it to the overrides.
        if yaml.is_empty() && self.get("config-file").is_some() {
            return Err("the pod's config-file is not supported".into());
        }
        Ok((format!("{script}exec {}\n", command_line(&argv)), yaml))
    }

    fn arguments(&self) -> Vec<String> {
        match self.resolved.image {
            Some(_) => as_arguments(self.settings()),
            None => self.resolved.arguments.clone(),
        }
    }
}

pub(super) fn as_arguments(flags: &BTreeMap<String, String>) -> Vec<String> {
    flags.iter().map(|(name, value)| format!("--{name}={value}")).collect()
}

/// Returns `None` unless every override has taken effect.
fn override_yaml(text: &str, overrides: &[SettingChange]) -> Option<String> {
    let original: BTreeMap<String, yaml_serde::Value> = yaml_serde::from_str(text).ok()?;
    // etcd ignores the case of a key, so another spelling could name the real directory.
    if original.keys().any(|key| overrides.iter().any(|(name, _)| key != name && key.eq_ignore_ascii_case(name))) {
        return None;
    }
    // An edit would turn this value into a list, and hide that etcd rejects it.
    let is_mistyped = |name: &str| name == "log-outputs" && original.get(name).is_some_and(|value| value.is_string());
    let overrides: Vec<&SettingChange> = overrides.iter().filter(|(name, _)| !is_mistyped(name)).collect();

    let edit = |text: String| {
        let text = overrides.iter().fold(text, |text, (name, _)| yaml::edit(&text, name, None));
        let text = overrides.iter().fold(text, |text, (name, value)| yaml::edit(&text, name, value.as_deref()));
        let settings = yaml::parse(&text).ok()?;
        overrides.iter().all(|(name, value)| settings.get(*name) == value.as_ref()).then_some(text)
    };
    // JSON and anchors cannot be edited line by line.
    edit(text.to_owned()).or_else(|| edit(yaml_serde::to_string(&original).ok()?))
}
