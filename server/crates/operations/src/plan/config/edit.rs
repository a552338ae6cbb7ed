//! Changes settings. Each change yields candidate edits, least invasive first. The first candidate that resolves to
//! exactly the requested settings is used, so precedence and quoting are decided by the same code that reads a
//! configuration.

use super::resolve::flag_to_variable;
use super::{
    ConfigFile, FileRole, MemberConfig, SettingChange, container, env_file, inline, manifest, text, unit, yaml,
};
use quorate_domain::etcd::conf::OVERRIDE_DROP_IN;

const OVERRIDE_HEADER: &str = "# Written by Quorate to override settings without editing the unit.\n";

pub(super) type CandidateFiles = Vec<ConfigFile>;

impl MemberConfig {
    /// Returns this configuration with `changes` applied. A setting that already has the requested value is left as
    /// written.
    ///
    /// # Errors
    /// A setting cannot be changed without affecting others, or its value cannot be stored in this layout.
    pub fn with(&self, changes: &[SettingChange]) -> Result<Self, String> {
        changes.iter().try_fold(self.clone(), |config, (name, value)| {
            let value = value.as_deref().filter(|value| !value.is_empty());
            if config.get(name) == value { Ok(config) } else { config.with_setting(name, value) }
        })
    }

    /// This configuration with another path in one of etcdctl's variables. `None` removes the variable.
    pub fn with_etcdctl_path(&self, variable: &str, path: Option<&str>) -> Result<Self, String> {
        if self.etcdctl_path(variable).as_deref() == path {
            return Ok(self.clone());
        }
        let edit = |file: &ConfigFile| {
            let text = match path.filter(|_| self.resolved.assigned_in.get(variable) == Some(&file.path)) {
                Some(path) if file.is_unit() => unit::set_variable(&file.text, variable, path),
                Some(path) => env_file::set(&file.text, variable, path),
                None => without_variable(file, variable),
            };
            ConfigFile { text, ..file.clone() }
        };
        self.with_files(self.files.iter().map(edit).collect())
    }

    fn with_setting(&self, name: &str, value: Option<&str>) -> Result<Self, String> {
        let main = self.main_file();
        let is_yaml = main.role == FileRole::Yaml;
        // A shell in ExecStart would run a command substitution.
        let is_forbidden = |c: &char| c.is_control() || (!is_yaml && matches!(c, '$' | '`'));
        if let Some(c) = value.unwrap_or_default().chars().find(is_forbidden) {
            return Err(format!("cannot set {name} in {}: the value must not contain {c:?}", main.path));
        }
        let candidates: Vec<CandidateFiles> = match value {
            _ if main.role == FileRole::Manifest => manifest::edits(&main.text, name, value)
                .into_iter()
                .map(|text| self.with_file_text(main, text))
                .collect(),
            _ if is_yaml => vec![self.with_file_text(main, yaml::edit(&main.text, name, value))],
            Some(value) => self.candidates_to_set(name, value),
            None => self.candidates_to_unset(name),
        };
        let exec_start_override = self.override_with_exec_start();
        let container_files = self.files.iter().chain(&exec_start_override);
        let container_files = container_files
            .filter(|file| self.container().is_some() && !is_yaml && !file.packaged && !file.is_quadlet());
        let container_candidates = container_files.flat_map(|file| {
            container::edits(file, name, value).into_iter().map(move |text| self.with_file_text(file, text))
        });
        let candidates: Vec<CandidateFiles> = container_candidates.chain(candidates).collect();
        let mut expected = self.settings().clone();
        expected.remove(name);
        let value = value.or(self.context.image_settings.get(name).map(String::as_str));
        expected.extend(value.map(|value| (name.to_owned(), value.to_owned())));
        let mut edited = candidates.into_iter().filter_map(|files| self.with_files(files).ok());
        let verified = edited.find(|after| {
            *after.settings() == expected
                && after.conflicts().iter().all(|conflict| self.conflicts().contains(conflict))
                && after.resolved.container == self.resolved.container
        });
        let after = verified.ok_or_else(|| {
            format!("cannot change {name} in {} without affecting other settings. Change it manually", main.path)
        })?;
        // Writing such a file back would replace the bytes that could not be decoded.
        let has_undecodable_bytes =
            |file: &&ConfigFile| file.text.contains('\u{fffd}') && self.file(&file.path) != Some(*file);
        match after.files.iter().find(has_undecodable_bytes) {
            Some(file) => Err(format!("cannot edit {}: it is not valid UTF-8. Convert it with iconv", file.path)),
            None => Ok(after),
        }
    }

    fn candidates_to_set(&self, name: &str, value: &str) -> Vec<CandidateFiles> {
        let variable = flag_to_variable(name);
        let mut candidates = Vec::new();
        if let Some(written_name) = self.command_line_name(name) {
            for (file, occurrence) in self.occurrences(&[written_name]) {
                if let Some(referenced) = occurrence.variable(&file.text) {
                    candidates.extend(self.candidates_to_assign(referenced, value));
                }
                let texts = quoting_variants(&file, value).map(|value| occurrence.set(&file.text, &value));
                candidates.extend(texts.map(|text| self.with_file_text(&file, text)));
            }
        } else if self.prefers_flags() && !self.resolved.assigned_in.contains_key(&variable) {
            let flags: Vec<&str> = self.resolved.inline.iter().map(String::as_str).collect();
            for (file, occurrence) in self.occurrences(&flags) {
                let texts = quoting_variants(&file, value).map(|value| occurrence.add_after(&file.text, name, &value));
                candidates.extend(texts.map(|text| self.with_file_text(&file, text)));
            }
        }
        candidates.extend(self.candidates_to_assign(&variable, value));
        candidates
    }

    fn candidates_to_unset(&self, name: &str) -> Vec<CandidateFiles> {
        let variable = flag_to_variable(name);
        let without_flag = self.command_line_name(name).and_then(|written_name| {
            self.occurrences(&[written_name]).into_iter().find_map(|(file, occurrence)| {
                let after =
                    self.with_files(self.with_file_text(&file, text::remove_word(&file.text, occurrence.span))).ok()?;
                after.command_line_name(name).is_none().then_some(after)
            })
        });
        let base = without_flag.as_ref().unwrap_or(self);
        let removed = base.files.iter().map(|file| match file.packaged {
            true => file.clone(),
            false => ConfigFile { text: without_variable(file, &variable), ..file.clone() },
        });
        // etcd treats an empty variable as unset, which also overrides a packaged unit.
        [removed.collect::<CandidateFiles>()].into_iter().chain(base.candidates_to_assign(&variable, "")).collect()
    }

    /// The name of the flag or variable that sets `name` on the command line, if any.
    fn command_line_name(&self, name: &str) -> Option<&str> {
        let variable = flag_to_variable(name);
        self.resolved
            .inline
            .iter()
            .find(|written_name| *written_name == name || **written_name == variable)
            .map(String::as_str)
    }

    /// Whether most of the settings in the main file are flags.
    fn prefers_flags(&self) -> bool {
        let main = self.main_file();
        let sources = self.resolved.sources.values().filter(|source| source.file == main.path);
        sources.map(|source| if source.is_flag { 1 } else { -1 }).sum::<i32>() > 0
    }

    /// Returns the override drop-in with an editable copy of a packaged unit's `ExecStart=`.
    pub(super) fn override_with_exec_start(&self) -> Option<ConfigFile> {
        self.file(&self.resolved.command_file).filter(|file| file.packaged)?;
        let file = self.override_file();
        let text = unit::append(&file.text, &format!("ExecStart=\n{}", self.resolved.command));
        Some(ConfigFile { text, ..file })
    }

    /// The editable occurrences of `names`, last first.
    fn occurrences(&self, names: &[&str]) -> Vec<(ConfigFile, inline::Occurrence)> {
        let mut files: Vec<ConfigFile> = self.files.iter().rev().filter(|file| !file.packaged).cloned().collect();
        files.extend(self.override_with_exec_start());
        let in_file = |file: &ConfigFile| {
            let mut occurrences: Vec<_> = names.iter().flat_map(|name| inline::find(&file.text, name)).collect();
            occurrences.sort_by_key(|occurrences| occurrences.span.start);
            occurrences.into_iter().rev().map(|occurrences| (file.clone(), occurrences)).collect::<Vec<_>>()
        };
        files.iter().flat_map(in_file).collect()
    }

    /// Returns the candidate edits that assign `variable`, in order of preference: in the file that assigns it now, in
    /// the main file, in an environment file, or in the override drop-in.
    fn candidates_to_assign(&self, variable: &str, value: &str) -> Vec<CandidateFiles> {
        let current = self.resolved.assigned_in.get(variable).and_then(|path| self.file(path));
        let main = Some(self.main_file()).filter(|main| self.resolved.sources.values().any(|s| s.file == main.path));
        let existing = self.files.iter().rev().filter(|file| file.role == FileRole::Environment);
        let editable = current.into_iter().chain(main).chain(existing).filter(|file| !file.packaged).cloned();
        let absent_env_files =
            self.resolved.absent_env_files.iter().rev().map(|path| ConfigFile::new(FileRole::Environment, path, ""));
        let assign = |file: ConfigFile| {
            let set = if file.is_unit() { unit::set_variable } else { env_file::set };
            self.with_file_text(&file, set(&file.text, variable, value))
        };
        editable.chain(absent_env_files).chain([self.override_file()]).map(assign).collect()
    }

    pub(super) fn override_file(&self) -> ConfigFile {
        let path = format!("/etc/systemd/system/{}.d/{OVERRIDE_DROP_IN}", self.unit);
        let existing = self.files.iter().find(|file| file.loaded_as == path).cloned();
        existing.unwrap_or_else(|| ConfigFile::new(FileRole::DropIn, &path, OVERRIDE_HEADER))
    }

    pub(super) fn with_file_text(&self, file: &ConfigFile, text: String) -> CandidateFiles {
        let (mut files, edited) = (self.files.clone(), ConfigFile { text, ..file.clone() });
        match files.iter().position(|old| old.path == file.path) {
            Some(index) => files[index] = edited,
            None => files.push(edited),
        }
        files
    }
}

pub(super) fn without_variable(file: &ConfigFile, variable: &str) -> String {
    match file.role {
        FileRole::Unit | FileRole::DropIn => unit::unset_variable(&file.text, variable),
        FileRole::Environment => env_file::unset(&file.text, variable),
        FileRole::Yaml | FileRole::Manifest | FileRole::Compose => file.text.clone(),
    }
}

/// Returns the possible ways to quote a flag's value. The correct one depends on the quotes around the flag.
fn quoting_variants(file: &ConfigFile, value: &str) -> impl Iterator<Item = String> {
    let value = if file.is_unit() { value.replace('%', "%%") } else { value.to_owned() };
    let quoted = (!text::is_plain(&value)).then(|| [text::double_quoted(&value), format!("'{value}'")]);
    [value].into_iter().chain(quoted.into_iter().flatten())
}
