//! Pairs a member's known-good files with the files that are in their places now. The present files are never resolved,
//! so they can be invalid or missing.

#[cfg(test)]
mod tests;

use super::read::{self, BLOCKING_DROP_INS, ReadError};
use super::resolve::{Context, ResolveError, resolve};
use super::{ConfigFile, FileRole, MemberConfig, text, unit};
use crate::plan::service::static_pod::MANIFEST;
use quorate_domain::clusters::Layout;
use quorate_remote::Host;
use quorate_rules::operations::revert::Reason;
use quorate_rules::operations::revert::rule::FileScope;
use std::collections::BTreeSet;

/// The directories in which an administrator, or `systemctl set-property`, puts units and drop-ins.
const UNIT_DIRECTORIES: [&str; 4] =
    ["/etc/systemd/system", "/etc/systemd/system.control", "/run/systemd/system", "/run/systemd/system.control"];
const GENERATED: &str = "/run/systemd/generator";

pub(crate) struct FileRevert {
    /// The known-good files on today's host, with the present form of those that must stay.
    pub known_good: MemberConfig,
    /// The present files that `known_good` replaces, or would load although it lacks them.
    pub present: Vec<ConfigFile>,
    pub kept: Vec<(String, Reason)>,
}

#[quorate_macros::boxed_futures]
impl FileRevert {
    pub async fn read(host: &Host, layout: &Layout, known_good: &[ConfigFile]) -> Result<Self, ReadError> {
        let mut context = Context { image_settings: layout.image_settings.clone(), ..Context::default() };
        if layout.is_static_pod() {
            return match Box::pin(read::read_manifest(host)).await? {
                (_, Some(other)) => Err(read::second_manifest_error(&other)),
                (file, None) => Self::new("", known_good, file.as_slice(), context).map_err(ReadError::Files),
            };
        }

        let mut found = Vec::new();
        if layout.unit.is_empty() {
            context.compose.clone_from(&layout.container);
        } else {
            (found, _, context) = Box::pin(read::read_unit_files(host, &layout.unit, "", context)).await?;
            context.wrapper_script = Box::pin(read::read_wrapper_script(host, known_good)).await?;
        }
        let mut arguments = vec!["paths"];
        arguments.extend(known_good.iter().map(|file| file.loaded_as.as_str()));
        found.extend(read::parse(&read::run(host, &arguments).await?, FileRole::Environment));

        // Only the known-good files say where a new environment file would be loaded from.
        let draft = Self::new(&layout.unit, known_good, &found, context.clone()).map_err(ReadError::Files)?;
        for pattern in draft.known_good.context.matches.keys() {
            found.extend(read::parse(&read::run(host, &["pattern", pattern]).await?, FileRole::Environment));
        }
        let file_revert = Self::new(&layout.unit, known_good, &found, context).map_err(ReadError::Files)?;
        Ok(Self { known_good: Box::pin(file_revert.known_good.with_resolved_volumes(host)).await?, ..file_revert })
    }

    /// Takes a file that `present` does not load for a missing one.
    pub fn of(present: &MemberConfig, known_good: &[ConfigFile]) -> Result<Self, String> {
        Self::new(&present.unit, known_good, &present.files, present.context.clone())
    }

    fn new(unit: &str, known_good: &[ConfigFile], found: &[ConfigFile], mut context: Context) -> Result<Self, String> {
        let (mut files, mut present, mut kept) = (Vec::new(), Vec::<ConfigFile>::new(), Vec::new());
        let service = context.compose.as_ref().map(|container| container.name.clone());
        let scope = |old: Option<&ConfigFile>, now: &ConfigFile| match &service {
            Some(service) => compose_scope(service, known_good, old, now),
            None => unit_scope(unit, now),
        };

        for old in known_good {
            let Some(now) = found.iter().find(|now| now.loaded_as == old.loaded_as) else {
                let path = if old.role == FileRole::Manifest { MANIFEST } else { &old.loaded_as };
                if scope(Some(old), old) == FileScope::Member {
                    files.push(ConfigFile { path: path.into(), ..old.clone() });
                }
                continue;
            };
            let now = ConfigFile { role: old.role, packaged: old.packaged, ..now.clone() };
            match scope(Some(old), &now).check() {
                // The reload generates the unit again from its reverted source.
                _ if now.path.starts_with(GENERATED) => files.push(now.clone()),
                Ok(()) => files.push(ConfigFile { path: now.path.clone(), ..old.clone() }),
                Err(reason) => {
                    kept.extend((now.text != old.text).then(|| (now.path.clone(), reason)));
                    files.push(now.clone());
                }
            }
            present.push(now);
        }

        let is_new = |now: &&ConfigFile| known_good.iter().all(|old| old.loaded_as != now.loaded_as);
        context.matches.clear();
        let draft = resolve_among(unit, &files, &mut context)?;
        for now in found.iter().filter(is_new) {
            let is_loaded = match now.role {
                FileRole::Unit => !now.packaged,
                FileRole::DropIn => true,
                _ => draft.context.matches.keys().any(|pattern| matches_pattern(pattern, &now.loaded_as)),
            };
            if !is_loaded || present.iter().any(|known| known.loaded_as == now.loaded_as) {
                continue;
            }
            match scope(None, now).check() {
                // Of a link, only the link is removed.
                Ok(()) => present.push(ConfigFile { path: now.loaded_as.clone(), ..now.clone() }),
                Err(reason) => {
                    kept.push((now.path.clone(), reason));
                    files.push(now.clone());
                    present.push(now.clone());
                }
            }
        }

        context.matches.clear();
        Ok(Self { known_good: resolve_among(unit, &files, &mut context)?, present, kept })
    }

    /// The present files that `after` changes or removes, and the files that it creates.
    pub fn changed_files<'a>(&'a self, after: &'a MemberConfig) -> Vec<&'a ConfigFile> {
        let is_same =
            |a: &ConfigFile, b: &ConfigFile| (&a.path, &a.text, &a.ownership) == (&b.path, &b.text, &b.ownership);
        let changed = self.present.iter().filter(|now| !after.files.iter().any(|new| is_same(now, new)));
        let created = after.files.iter().filter(|new| self.present.iter().all(|now| now.path != new.path));
        changed.chain(created).collect()
    }

    /// The paths and patterns at which an edit would outdate this revert.
    pub fn watched_paths(&self) -> BTreeSet<String> {
        let files = self.known_good.files.iter().chain(&self.present).filter(|file| !file.path.starts_with(GENERATED));
        // The pending copy of a manifest exists only between an edit and a restart.
        let path = |file: &ConfigFile| match file.role {
            FileRole::Manifest => file.path.clone(),
            _ => file.loaded_as.clone(),
        };
        let mut paths: BTreeSet<String> = files.map(path).collect();
        paths.extend(self.known_good.context.matches.keys().cloned());

        let unit = &self.known_good.unit;
        for directory in UNIT_DIRECTORIES.iter().filter(|_| !unit.is_empty()) {
            paths.extend([format!("{directory}/{unit}"), format!("{directory}/{unit}.d/*.conf")]);
        }
        paths
    }
}

impl MemberConfig {
    /// Keeps these host-wide variables from etcd. A container gets none of them.
    pub(crate) fn without_host_variables(&self, names: &[String]) -> Result<Self, String> {
        let units = self.files.iter().filter(|file| file.is_unit());
        let unset =
            units.flat_map(|file| unit::service_directives(&file.text)).filter(|line| line.key == "UnsetEnvironment");
        let unset: Vec<String> = unset.flat_map(|line| line.words()).map(|word| word.text).collect();

        // The directive would also cancel the unit's own assignment, which already takes precedence.
        let reaches_etcd = |name: &&String| !self.resolved.assigned_in.contains_key(*name) && !unset.contains(name);
        let names: Vec<&str> = names.iter().filter(reaches_etcd).map(String::as_str).collect();
        if names.is_empty() || self.is_containerized() {
            return Ok(self.clone());
        }
        let file = self.override_file();
        let text = unit::append(&file.text, &format!("UnsetEnvironment={}", names.join(" ")));
        self.with_files(self.with_file_text(&file, text))
    }
}

/// Resolves `files` as if the host had no others, and records each lookup in `context`.
fn resolve_among(unit: &str, files: &[ConfigFile], context: &mut Context) -> Result<MemberConfig, String> {
    loop {
        match resolve(unit, files.to_vec(), context.clone()) {
            Err(ResolveError::NeedsLookup(_, pattern)) => {
                let paths = files.iter().map(|file| &file.loaded_as).filter(|path| matches_pattern(&pattern, path));
                let paths = paths.cloned().collect();
                context.matches.insert(pattern, paths);
            }
            result => return result.map_err(|error| error.to_string()),
        }
    }
}

/// Compares only the text before and after the wildcards.
fn matches_pattern(pattern: &str, path: &str) -> bool {
    match (pattern.find(['*', '?', '[']), pattern.rfind(['*', '?', ']'])) {
        (Some(first), Some(last)) => path.starts_with(&pattern[..first]) && path.ends_with(&pattern[last + 1..]),
        _ => pattern == path,
    }
}

fn unit_scope(unit: &str, file: &ConfigFile) -> FileScope {
    let is_for_unit = text::directory(&file.loaded_as).ends_with(&format!("/{unit}.d")) || file.is_quadlet();
    match file.role {
        FileRole::DropIn if BLOCKING_DROP_INS.contains(&file.name()) => FileScope::Block,
        FileRole::DropIn if !is_for_unit => FileScope::Shared,
        _ if file.path == "/etc/environment" => FileScope::Shared,
        _ => FileScope::Member,
    }
}

fn compose_scope(service: &str, known_good: &[ConfigFile], old: Option<&ConfigFile>, now: &ConfigFile) -> FileScope {
    let has_other_services = |file: &ConfigFile| {
        let document = yaml_serde::from_str::<serde_json::Value>(&file.text).unwrap_or_default();
        file.role == FileRole::Compose
            && document["services"].as_object().is_some_and(|all| all.keys().any(|name| name != service))
    };
    let affects_others = match now.role {
        FileRole::Compose => old.is_none_or(|old| other_lines(&old.text, service) != other_lines(&now.text, service)),
        _ => now.name() == ".env",
    };
    let is_shared = affects_others && known_good.iter().chain([now]).any(has_other_services);
    if is_shared { FileScope::Shared } else { FileScope::Member }
}

/// The lines of a Compose file outside one service. The file need not be valid.
fn other_lines<'t>(compose: &'t str, service: &str) -> Vec<&'t str> {
    let (header, mut service_indent) = (format!("{service}:"), None::<usize>);
    let is_outside = |line: &&str| {
        let indent = line.len() - line.trim_start().len();
        service_indent = service_indent.filter(|own| indent > *own).or((line.trim() == header).then_some(indent));
        service_indent.is_none()
    };
    compose.lines().filter(|line| !line.trim().is_empty() && !text::is_comment(line)).filter(is_outside).collect()
}
