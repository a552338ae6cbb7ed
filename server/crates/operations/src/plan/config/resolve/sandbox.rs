//! How a unit's view of the host differs from that of its plain user, as systemd.exec(5) defines it.

use super::super::{FileRole, MemberConfig, text, unit};
use super::ServiceSection;
use std::path::{Path, PathBuf};

/// The directives whose assignments add up to a list.
pub(super) const LIST_DIRECTIVES: [&str; 3] = ["BindPaths", "BindReadOnlyPaths", "AmbientCapabilities"];
/// The capabilities that can decide whether etcd starts, by their names in `setpriv`.
const CAPABILITIES: [&str; 3] = ["dac_override", "dac_read_search", "net_bind_service"];
/// The directives that decide which directories a unit can use, and that create no files.
const ACCESS_DIRECTIVES: &str = "User Group SupplementaryGroups CapabilityBoundingSet AmbientCapabilities PrivateUsers \
    PrivateTmp ProtectHome ProtectSystem TemporaryFileSystem BindPaths BindReadOnlyPaths ReadWritePaths ReadOnlyPaths \
    InaccessiblePaths ReadWriteDirectories ReadOnlyDirectories InaccessibleDirectories";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::plan::config) struct Sandbox {
    /// Each path on the host, with its path in the unit.
    binds: Vec<(String, String)>,
    capabilities: Vec<&'static str>,
    has_dynamic_user: bool,
    has_extra_groups: bool,
}

impl Sandbox {
    pub(super) fn of(service: &ServiceSection) -> Self {
        let value = |key: &str| service.values.get(key).filter(|value| !value.is_empty());
        let list = |key: &str| service.lists.get(key).into_iter().flatten();

        let mut binds = Vec::from_iter(value("RootDirectory").map(|root| (root.clone(), "/".to_owned())));
        if !binds.is_empty() {
            let state = value("StateDirectory").map(|name| format!("/var/lib/{name}"));
            binds.extend(state.map(|path| (path.clone(), path)));
        }
        for entry in list("BindPaths").chain(list("BindReadOnlyPaths")) {
            let mut paths = entry.trim_start_matches('-').split(':');
            let source = paths.next().unwrap_or_default();
            binds.push((source.to_owned(), paths.next().unwrap_or(source).to_owned()));
        }

        let granted: String = list("AmbientCapabilities").map(|name| name.to_lowercase()).collect();
        let is_granted = |name: &&str| granted.contains(name) != granted.starts_with('~');
        Self {
            binds,
            capabilities: CAPABILITIES.into_iter().filter(is_granted).collect(),
            has_dynamic_user: value("DynamicUser")
                .is_some_and(|value| matches!(value.to_lowercase().as_str(), "yes" | "true" | "on" | "1")),
            has_extra_groups: value("SupplementaryGroups").is_some(),
        }
    }

    pub(super) fn host_path(&self, path: &str) -> String {
        let binds = self.binds.iter();
        let binds = binds.filter_map(|(source, target)| Some((source, Path::new(path).strip_prefix(target).ok()?)));
        match binds.min_by_key(|(_, rest)| rest.components().count()) {
            Some((source, rest)) => {
                Path::new(source).join(rest).components().collect::<PathBuf>().display().to_string()
            }
            None => path.to_owned(),
        }
    }
}

impl MemberConfig {
    pub(crate) fn is_containerized(&self) -> bool {
        self.resolved.container.is_some() || self.resolved.image.is_some()
    }

    /// Whether systemd decides where the member's data is, or who owns it.
    pub(crate) fn has_managed_directories(&self) -> bool {
        let data_dir = crate::plan::config::settings::data_dir(self);
        self.resolved.sandbox.has_dynamic_user || self.resolved.sandbox.host_path(&data_dir) != data_dir
    }

    /// The assignments that give another unit the same access to directories.
    pub(crate) fn sandbox_directives(&self) -> Vec<String> {
        let mut assignments: Vec<String> = Vec::new();
        let files = self.files.iter().filter(|file| file.is_unit());
        for directive in files.flat_map(|file| unit::service_directives(&file.text)) {
            let (key, value) = (&directive.key, unit::expand_specifiers(&directive.value(), &self.unit, &self.context));
            if value.is_empty() {
                assignments.retain(|earlier| !earlier.starts_with(&format!("{key}=")));
            }
            // An empty bounding set is not the default one.
            let is_set = !value.is_empty() || key == "CapabilityBoundingSet";
            if is_set && ACCESS_DIRECTIVES.split(' ').any(|name| name == key) {
                assignments.push(format!("{key}={value}"));
            }
        }
        assignments
    }

    /// The arguments of `inspection/process/member.sh`.
    pub(crate) fn identity_arguments(&self, pid: u32) -> [String; 5] {
        let sandbox = &self.resolved.sandbox;
        let kind = match sandbox {
            _ if self.is_containerized() => "container",
            Sandbox { has_dynamic_user: true, .. } => "dynamic",
            Sandbox { binds, has_extra_groups: false, .. } if binds.is_empty() => "none",
            _ => "static",
        };
        let capabilities: Vec<String> = sandbox.capabilities.iter().map(|name| format!("+{name}")).collect();
        [kind.into(), pid.to_string(), self.user.clone(), self.group.clone(), capabilities.join(",")]
    }

    /// The absolute form of a path that etcd opens.
    pub(crate) fn unit_path(&self, path: &str) -> String {
        text::absolute(&self.working_directory, path)
    }

    /// Where a path that etcd opens is on the host. `None` if it exists only inside a container.
    pub(crate) fn host_path(&self, path: &str) -> Option<String> {
        let path = self.unit_path(path);
        match &self.resolved.container {
            Some(spec) => spec.host_path(&path, &self.context),
            None => Some(self.resolved.sandbox.host_path(&path)),
        }
    }

    /// The path of the YAML file on the host and in the unit.
    pub(crate) fn yaml_paths(&self) -> Option<(&str, &str)> {
        let file = self.files.iter().find(|file| file.role == FileRole::Yaml)?;
        Some((&file.loaded_as, self.resolved.yaml_path.as_ref().unwrap_or(&file.loaded_as)))
    }

    /// This configuration with its paths translated through the unit's bind mounts. Only for reading.
    pub(crate) fn outside_sandbox(&self) -> Self {
        let mut config = self.clone();
        let translate = |path: &mut String| *path = self.resolved.sandbox.host_path(&self.unit_path(path));

        let settings = config.resolved.settings.iter_mut();
        let paths = settings.filter(|(name, _)| name.ends_with("-file") || name.ends_with("-dir"));
        paths.map(|(_, path)| path).chain([&mut config.binary, &mut config.working_directory]).for_each(translate);
        config
    }
}
