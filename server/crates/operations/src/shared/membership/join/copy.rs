//! Derives a new member's layout from the template member, without I/O.

use super::identity::{MemberTranslation, distinct};
use super::template::{TLS_SETTINGS, Template, ancestors, parent};
use crate::plan::config::{ConfigFile, FileRole, MemberConfig, SettingChange};
use crate::plan::effect::{Action, Effect};
use crate::plan::steps::files::Ownership;
use crate::shared::membership::existing_cluster_settings;
use crate::shared::provision::{Blueprint, Directory};
use quorate_domain::clusters::{DEFAULT_UNIT, Layout};
use quorate_domain::etcd::conf::UNIT;
use quorate_domain::hosts::EtcdFacts;
use quorate_domain::operations::install::InstallLayout;
use std::collections::BTreeMap;

pub(super) const LISTENER_SETTINGS: [&str; 4] =
    ["listen-peer-urls", "listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"];
const ETCDCTL_FILE_VARIABLES: [&str; 3] = ["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UnitSource {
    /// A copy at the same path as on the template's host.
    SamePath,
    /// A copy in /etc/systemd/system, because the template's path belongs to a package.
    Local,
    Package,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NewFile {
    pub path: String,
    pub ownership: Ownership,
    pub text: String,
}

impl NewFile {
    /// The action that writes the file. `before` is the old content for the plan's diff.
    pub fn put(&self, before: Option<&str>) -> Action {
        let Self { path, ownership: Ownership { owner, group, mode }, text } = self.clone();
        Effect::PutFile { path, owner, group, mode, content: text, before: before.map(str::to_owned) }.into()
    }
}

impl Template {
    pub fn client_urls_for(&self, translation: &MemberTranslation) -> Vec<String> {
        distinct(self.client_urls.iter().map(|url| translation.advertised(url)).chain(self.shared_urls.clone()))
    }

    /// The configuration of the new member.
    pub fn config_for(&self, translation: &MemberTranslation, initial_cluster: &str) -> Result<MemberConfig, String> {
        let config = &self.config;
        let mut changes: Vec<SettingChange<'_>> = vec![
            ("name", Some(translation.to.name.clone())),
            ("initial-advertise-peer-urls", Some(translation.advertised(&self.peer_url))),
            ("advertise-client-urls", Some(self.client_urls_for(translation).join(","))),
            // Unset `wal-dir`: the new host may have no separate WAL disk, and the directory may hold the WAL of an
            // earlier member.
            ("wal-dir", None),
            ("force-new-cluster", None),
        ];
        changes.extend(existing_cluster_settings(initial_cluster));
        changes.extend(config.discovery().into_iter().map(|name| (name, None)));
        changes.extend(config.private_settings().map(|name| (name, None)));
        for name in LISTENER_SETTINGS {
            changes.extend(config.get(name).map(|urls| (name, Some(translation.listeners(urls)))));
        }
        let data_dir = self.translate_path(translation, &self.data_dir);
        changes.push(("data-dir", Some(data_dir)));
        for name in TLS_SETTINGS {
            changes.extend(config.path(name).map(|path| (name, Some(self.translate_path(translation, &path)))));
        }
        if let Some(logs) = config.get("log-outputs") {
            changes.push(("log-outputs", Some(self.translate_path(translation, logs))));
        }
        let mut copy = config.on_host(&translation.to.hostname)?.with(&changes)?;
        for variable in ETCDCTL_FILE_VARIABLES {
            let path = self.copied_etcdctl_path(variable).map(|path| self.translate_path(translation, &path));
            copy = copy.with_etcdctl_path(variable, path.as_deref())?;
        }
        Ok(copy)
    }

    /// The path in one of etcdctl's variables, if etcd uses that file too. A new host gets no other TLS files.
    fn copied_etcdctl_path(&self, variable: &str) -> Option<String> {
        self.config.etcdctl_path(variable).filter(|path| self.referenced_file_paths().contains(path))
    }

    /// The variables of etcdctl that [`Self::config_for`] leaves out.
    pub fn omitted_etcdctl_variables(&self) -> Vec<&'static str> {
        let is_omitted = |variable: &&str| {
            self.config.etcdctl_path(variable).is_some() && self.copied_etcdctl_path(variable).is_none()
        };
        ETCDCTL_FILE_VARIABLES.into_iter().filter(is_omitted).collect()
    }

    /// Where a host with this installation gets its unit file; `from_package` says whether the plan installs the
    /// package.
    pub fn unit_source(&self, host: &EtcdFacts, from_package: bool) -> UnitSource {
        let vendor_unit = self.config.files().iter().any(|file| file.role == FileRole::Unit && file.packaged);
        let has_package = from_package || host.packaged;
        // An earlier install by the console left a unit that overrides any vendor unit.
        let has_console_unit = host.local_unit.as_deref() == Some(UNIT);
        if !vendor_unit || self.config.unit != DEFAULT_UNIT {
            UnitSource::SamePath
        } else if self.packaged && has_package && !has_console_unit {
            UnitSource::Package
        } else if self.packaged || has_package || has_console_unit {
            UnitSource::Local
        } else {
            UnitSource::SamePath
        }
    }

    pub fn files_for(&self, config: &MemberConfig, unit: UnitSource) -> Vec<NewFile> {
        let copy = |file: &ConfigFile| {
            let path = match (file.role, unit) {
                (FileRole::Unit, UnitSource::Package) => return None,
                (FileRole::Unit, UnitSource::Local) => format!("/etc/systemd/system/{}", config.unit),
                // A drop-in in `service.d` applies to all services on the host, so it is not copied.
                (FileRole::DropIn, _) if parent(&file.loaded_as).ends_with("/service.d") => return None,
                _ if file.loaded_as.starts_with("/lib/") => format!("/usr{}", file.loaded_as),
                _ => file.loaded_as.clone(),
            };
            Some(NewFile {
                path,
                ownership: self.portable_ownership(&file.ownership),
                text: config.portable_text(file),
            })
        };
        config.files().iter().filter_map(copy).collect()
    }

    /// `ownership` restricted to the accounts that every new host has: root and the etcd service account.
    pub fn portable_ownership(&self, ownership: &Ownership) -> Ownership {
        let (user, group) = (self.config.user.as_str(), self.config.group.as_str());
        let owner = if ownership.owner == user { user } else { "root" };
        Ownership::new(owner, if ownership.group == "root" { "root" } else { group }, ownership.mode)
    }

    /// The accounts, directories and files of the new member. `required` are files that the host must already have.
    pub fn blueprint(&self, translation: &MemberTranslation, files: &[NewFile], required: &[String]) -> Blueprint {
        let config = &self.config;
        let data_dir = self.translate_path(translation, &self.data_dir);
        let referenced_files: Vec<(String, String)> = self
            .referenced_file_paths()
            .into_iter()
            .map(|path| (self.translate_path(translation, &path), path))
            .collect();
        let mut leaf_dirs = vec![(data_dir.as_str(), self.data_dir.as_str())];
        leaf_dirs.extend(referenced_files.iter().map(|(translated, original)| (parent(translated), parent(original))));
        let writable = config.required_writable_paths();
        let unchanged = [parent(&config.binary), config.working_directory.as_str()];
        let unchanged = unchanged.into_iter().chain(writable.iter().map(String::as_str));
        leaf_dirs.extend(files.iter().map(|file| parent(&file.path)).chain(unchanged).map(|dir| (dir, dir)));
        // Sorted by path, so parents come first.
        let mut directories = BTreeMap::new();
        for (path, original) in
            leaf_dirs.into_iter().flat_map(|(translated, original)| ancestors(translated).zip(ancestors(original)))
        {
            let inherited = self.ownership.get(original).map(|ownership| self.portable_ownership(ownership));
            let ownership = inherited.unwrap_or_else(|| Ownership::new("root", "root", 0o755));
            let shared = !path.contains("etcd") || (ownership.owner == "root" && ownership.group == "root");
            directories.insert(path, Directory { path: path.into(), ownership, shared });
        }
        let ownership = Ownership::new(&config.user, &config.group, 0o700);
        directories.insert(data_dir.as_str(), Directory { path: data_dir.clone(), ownership, shared: false });
        let paths: Vec<String> = files.iter().map(|file| file.path.clone()).collect();
        let unit_files = paths.iter().filter(|path| path.contains("/systemd/")).cloned().collect();
        Blueprint {
            footprint: InstallLayout { data_dir: data_dir.clone(), unit_files, ..self.install_layout() },
            group: config.group.clone(),
            home: self.translate_path(translation, config.home()),
            directories: directories.into_values().collect(),
            files: paths
                .into_iter()
                .chain(referenced_files.iter().map(|(translated, _)| translated.clone()))
                .chain(required.to_vec())
                .collect(),
        }
    }

    pub fn layout(&self) -> Layout {
        let yaml = self.config.files().iter().find(|file| file.role == FileRole::Yaml);
        let conf = yaml.map(|file| file.loaded_as.clone()).unwrap_or_default();
        Layout { unit: self.config.unit.clone(), conf, ..Layout::default() }
    }
}
