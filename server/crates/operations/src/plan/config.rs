//! A member's configuration: its effective settings under etcd's flag names, wherever they are stored.
//!
//! The files are the only state. `resolve` derives everything else from them by the rules of systemd and etcd, and an
//! edit is accepted only if the edited files resolve to the requested settings. Only `read` performs I/O, and
//! `config_actions` has the actions that write the files.

mod command;
mod compose;
mod container;
mod edit;
mod env_file;
mod facts;
mod file_revert;
mod inline;
mod manifest;
mod mounts;
mod needs;
mod quadlet;
mod read;
mod resolve;
mod secrets;
pub(crate) mod settings;
#[cfg(test)]
mod tests;
mod text;
mod unit;
mod yaml;

use crate::plan::steps::accounts;
use crate::plan::steps::files::Ownership;
pub(crate) use facts::{Assignments, Directives};
pub(crate) use file_revert::FileRevert;
use quorate_domain::clusters::DEFAULT_UNIT;
use quorate_domain::etcd::conf::{CONF_PATH, DROP_IN_CONTENT, DROP_IN_PATH, UNIT, UNIT_PATH};
pub(crate) use read::ReadError;
use resolve::{Context, ResolvedConfig};
use std::collections::BTreeMap;

/// A setting by its flag name, such as `peer-cert-file`, and its new value. `None` unsets it.
pub type SettingChange<'a> = (&'a str, Option<String>);

/// The settings that name a discovery service. etcd rejects them together with `initial-cluster`.
const DISCOVERY_SETTINGS: [&str; 4] = ["discovery", "discovery-srv", "discovery-config", "discovery-endpoints"];

/// The role of a configuration file, which determines its format. The variants are in load order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileRole {
    Unit,
    DropIn,
    /// A file named by `EnvironmentFile=`.
    Environment,
    /// The file named by `--config-file`.
    Yaml,
    /// The manifest of a static pod, which is then the only file.
    Manifest,
    /// A file of a Compose project.
    Compose,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigFile {
    /// The path with symbolic links resolved. This file is written, so that links stay links.
    pub path: String,
    /// The path by which systemd or etcd opens the file.
    pub loaded_as: String,
    /// The file's text. It can contain secrets, so it is shown only through `domain::redaction`.
    pub text: String,
    pub ownership: Ownership,
    pub role: FileRole,
    /// Whether the file is a unit or drop-in that a package upgrade or a reboot would replace. Such a file is
    /// overridden, never edited.
    pub packaged: bool,
}

impl ConfigFile {
    fn new(role: FileRole, path: &str, text: &str) -> Self {
        let ownership = Ownership::new("root", "root", 0o644);
        Self { path: path.into(), loaded_as: path.into(), text: text.into(), ownership, role, packaged: false }
    }

    pub(crate) fn is_unit(&self) -> bool {
        matches!(self.role, FileRole::Unit | FileRole::DropIn)
    }

    /// Whether Podman generates the unit from this file. It has the role of a drop-in.
    fn is_quadlet(&self) -> bool {
        self.loaded_as.ends_with(".container") || self.loaded_as.contains(".container.d/")
    }

    fn name(&self) -> &str {
        text::file_name(&self.loaded_as)
    }

    pub(crate) fn directory(&self) -> &str {
        text::directory(&self.path)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberConfig {
    pub unit: String,
    pub user: String,
    pub group: String,
    pub binary: String,
    pub working_directory: String,
    /// The configuration files. The first entry is the unit file.
    files: Vec<ConfigFile>,
    context: Context,
    resolved: ResolvedConfig,
}

impl MemberConfig {
    /// The home directory of the user that runs etcd; empty if unknown.
    pub fn home(&self) -> &str {
        &self.context.home
    }

    /// The layout that the console installs, with this YAML file. Invalid YAML has no settings.
    pub fn from_yaml(text: &str) -> Self {
        let files = vec![
            ConfigFile { packaged: true, ..ConfigFile::new(FileRole::Unit, UNIT_PATH, UNIT) },
            ConfigFile::new(FileRole::DropIn, DROP_IN_PATH, DROP_IN_CONTENT),
            ConfigFile {
                ownership: accounts::etcd_ownership(0o644),
                ..ConfigFile::new(FileRole::Yaml, CONF_PATH, text)
            },
        ];
        resolve::resolve(DEFAULT_UNIT, files.clone(), Context::default()).unwrap_or_else(|_| Self {
            unit: DEFAULT_UNIT.into(),
            user: accounts::USER.into(),
            group: accounts::USER.into(),
            binary: "/usr/bin/etcd".into(),
            working_directory: "/".into(),
            files,
            context: Context::default(),
            resolved: ResolvedConfig::default(),
        })
    }

    /// Settings that were observed on a server whose files the console does not manage. Only for reading.
    pub(crate) fn observed(settings: BTreeMap<String, String>) -> Self {
        Self { resolved: ResolvedConfig { settings, ..ResolvedConfig::default() }, ..Self::from_yaml("") }
    }

    /// Debian's layout, with this text in `/etc/default/etcd`.
    #[cfg(test)]
    pub fn from_environment(text: &str) -> Self {
        let unit = "[Service]\nType=notify\nUser=etcd\nGroup=etcd\nEnvironmentFile=-/etc/default/%p\n\
                    ExecStart=/usr/bin/etcd $DAEMON_ARGS\n";
        tests::member(&[(UNIT_PATH, unit), ("/etc/default/etcd", text)])
    }

    /// The effective value of a setting. `None` if it is unset or empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.resolved.settings.get(name).map(String::as_str)
    }

    /// Whether the member's cipher suites rule out an ECDSA certificate.
    pub fn needs_rsa_key(&self) -> bool {
        quorate_domain::operations::tls::needs_rsa_key(self.get("cipher-suites"))
    }

    /// Whether etcd generates its own certificate for clients (`prefix` is empty) or for peers (`prefix` is `peer-`).
    pub fn uses_auto_tls(&self, prefix: &str) -> bool {
        let enabled = self.get(&format!("{prefix}auto-tls")).is_some_and(|value| value.starts_with(['t', 'T', '1']));
        enabled && self.get(&format!("{prefix}cert-file")).is_none()
    }

    /// The value of a setting that names a file or directory, as an absolute path on the host. `None` also for a
    /// path that exists only inside a container.
    pub fn path(&self, name: &str) -> Option<String> {
        let path = text::absolute(&self.working_directory, self.get(name)?);
        match &self.resolved.container {
            Some(spec) => spec.host_path(&path, &self.context),
            None => Some(path),
        }
    }

    /// The absolute path in `ETCDCTL_CACERT`, `ETCDCTL_CERT` or `ETCDCTL_KEY`, if the unit's environment sets it.
    pub fn etcdctl_path(&self, variable: &str) -> Option<String> {
        self.resolved.etcdctl_files.get(variable).map(|path| text::absolute(&self.working_directory, path))
    }

    pub fn settings(&self) -> &BTreeMap<String, String> {
        &self.resolved.settings
    }

    pub fn discovery(&self) -> Vec<&'static str> {
        DISCOVERY_SETTINGS.into_iter().filter(|name| self.get(name).is_some()).collect()
    }

    /// The flags and variables that etcd ignores because it has a configuration file.
    pub fn ignored(&self) -> &[String] {
        &self.resolved.ignored
    }

    /// The settings that are both a flag and a variable. etcd refuses to start with any of them.
    pub fn conflicts(&self) -> &[String] {
        &self.resolved.conflicts
    }

    /// The unit, its drop-ins, the environment files and the YAML file.
    pub fn files(&self) -> &[ConfigFile] {
        &self.files
    }

    pub fn main_file(&self) -> &ConfigFile {
        let rank = |file: &&ConfigFile| {
            let settings = self.resolved.sources.values().filter(|source| source.file == file.path).count();
            (file.role == FileRole::Yaml, !file.packaged, settings, file.role != FileRole::DropIn)
        };
        self.files.iter().max_by_key(rank).unwrap_or(&self.files[0])
    }

    #[must_use]
    pub fn with_main_ownership(mut self, ownership: &Ownership) -> Self {
        let main = self.main_file().path.clone();
        self.files.iter_mut().filter(|file| file.path == main).for_each(|file| file.ownership = ownership.clone());
        self
    }

    /// The path of `etcdctl` or `etcdutl`, in the directory of etcd.
    pub fn tool(&self, name: &str) -> String {
        format!("{}/{name}", text::directory(&self.binary))
    }

    /// Resolves this configuration for a host named `hostname`, which changes the specifiers `%H` and `%l`. Fails if
    /// the path of a configuration file depends on the host name.
    pub fn on_host(&self, hostname: &str) -> Result<Self, String> {
        let context = Context { hostname: hostname.into(), ..self.context.clone() };
        resolve::resolve(&self.unit, self.files.clone(), context).map_err(|error| error.to_string())
    }

    fn with_files(&self, files: Vec<ConfigFile>) -> Result<Self, String> {
        resolve::resolve(&self.unit, files, self.context.clone()).map_err(|error| error.to_string())
    }

    fn file(&self, path: &str) -> Option<&ConfigFile> {
        self.files.iter().find(|file| file.path == path)
    }
}

/// Returns the settings of a running etcd process. `arguments` excludes the program name, and `yaml` is the text of its
/// configuration file, if it has one.
pub(crate) fn process_settings(
    arguments: &[String],
    variables: &BTreeMap<String, String>,
    yaml: Option<&str>,
) -> BTreeMap<String, String> {
    let mut settings = match yaml {
        Some(text) => yaml::parse(text).unwrap_or_default(),
        None => {
            let variables = variables.iter().filter(|(variable, _)| resolve::is_setting(variable));
            let flags = command::flags(arguments.iter().cloned()).unwrap_or_default();
            variables
                .map(|(variable, value)| (resolve::variable_to_flag(variable), value.clone()))
                .chain(flags)
                .collect()
        }
    };
    settings.retain(|_, value| !value.is_empty());
    settings
}
