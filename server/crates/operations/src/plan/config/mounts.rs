//! The drop-ins that make a member need exactly the disks of its data. Without one of them, it would start empty.

use super::{ConfigFile, FileRole, MemberConfig};
use quorate_domain::etcd::conf::{MOUNTS_DROP_IN, OLD_DISK_DROP_IN};
use std::collections::BTreeSet;

const HEADER: &str = "# Written by Quorate when it moved etcd's data.\n";
const ASSERTION: &str = "AssertPathIsMountPoint=";
const WRITABLE: &str = "ReadWritePaths=-";

impl MemberConfig {
    fn mounts_file(&self) -> Option<&ConfigFile> {
        self.files.iter().find(|file| file.name() == MOUNTS_DROP_IN)
    }

    fn mounts_values(&self, prefix: &str) -> Vec<String> {
        let lines = self.mounts_file().into_iter().flat_map(|file| file.text.lines());
        lines.filter_map(|line| line.strip_prefix(prefix)).map(str::to_owned).collect()
    }

    pub(crate) fn required_mounts(&self) -> Vec<String> {
        self.mounts_values(ASSERTION)
    }

    /// The paths in `ReadWritePaths=` without which the unit does not start, such as the data directory before a move.
    pub(crate) fn required_writable_paths(&self) -> Vec<String> {
        self.directive("ReadWritePaths")
            .split_whitespace()
            .filter(|path| path.starts_with('/') && !path.contains('%'))
            .map(str::to_owned)
            .collect()
    }

    /// Requires exactly `mounts`, and lets a unit with a read-only file system write to `directories`.
    pub(crate) fn with_mounts(&self, mounts: &[String], directories: &[String]) -> Result<Self, String> {
        let mut text = format!("{HEADER}[Unit]\n");
        for mount in mounts {
            text += &format!("RequiresMountsFor={mount}\n{ASSERTION}{mount}\n");
        }

        // The directive alone would give any other unit a mount namespace.
        let directives = self.directives().directives;
        let read_only = ["ProtectSystem", "ProtectHome", "ReadOnlyPaths", "ReadOnlyDirectories"];
        if read_only.iter().any(|name| directives.contains_key(*name)) {
            text += "[Service]\n";
            directories.iter().for_each(|directory| text += &format!("{WRITABLE}{directory}\n"));
        }

        self.with_files(self.with_file_text(&self.drop_in(MOUNTS_DROP_IN), text))
    }

    /// The file is empty if the unit does not have it yet.
    fn drop_in(&self, name: &str) -> ConfigFile {
        let new = || ConfigFile::new(FileRole::DropIn, &format!("/etc/systemd/system/{}.d/{name}", self.unit), "");
        self.files.iter().find(|file| file.name() == name).cloned().unwrap_or_else(new)
    }

    fn directive(&self, name: &str) -> String {
        self.directives().directives.remove(name).unwrap_or_default().0
    }

    fn required_working_directory(&self) -> Option<&String> {
        (!self.directive("WorkingDirectory").starts_with('-')).then_some(&self.working_directory)
    }

    /// systemd does not start a unit whose working directory or writable path is missing, unless `-` precedes it.
    pub(crate) fn with_optional_paths(&self, is_left: impl Fn(&str) -> bool) -> Result<Self, String> {
        let mut lines = String::new();
        if self.required_working_directory().is_some_and(|path| is_left(path)) {
            lines += &format!("WorkingDirectory=-{}\n", self.directive("WorkingDirectory"));
        }
        if self.required_writable_paths().iter().any(|path| is_left(path)) {
            let optional = |path: &str| if is_left(path) { format!("-{path}") } else { path.to_owned() };
            let paths = Vec::from_iter(self.directive("ReadWritePaths").split_whitespace().map(optional));
            lines +=
                &format!("# This replaces the unit's list.\nReadWritePaths=\nReadWritePaths={}\n", paths.join(" "));
        }
        if lines.is_empty() {
            return Ok(self.clone());
        }

        let file = self.drop_in(OLD_DISK_DROP_IN);
        let earlier = if file.text.is_empty() { format!("{HEADER}[Service]\n") } else { file.text.clone() };
        self.with_files(self.with_file_text(&file, earlier + &lines))
    }

    /// The paths, apart from the data, without which the unit does not start.
    pub(crate) fn required_paths(&self) -> BTreeSet<String> {
        let mut paths = BTreeSet::from_iter(self.required_writable_paths());
        paths.extend(self.required_working_directory().into_iter().chain([&self.binary]).cloned());
        paths.extend(self.files.iter().map(|file| file.path.clone()));
        paths.extend(self.settings().keys().filter(|name| name.ends_with("-file")).filter_map(|name| self.path(name)));
        for (name, (value, _)) in self.directives().directives {
            if ["RequiresMountsFor", "Assert", "Condition"].iter().any(|prefix| name.starts_with(prefix)) {
                paths.extend(value.split_whitespace().filter(|word| word.starts_with('/')).map(str::to_owned));
            }
        }
        paths
    }

    /// The configuration for a host that has only `mounts`.
    pub(crate) fn requiring_only(self, mounts: &[String]) -> Result<Self, String> {
        match self.mounts_file() {
            Some(_) => self.with_mounts(mounts, &self.mounts_values(WRITABLE)),
            None => Ok(self),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::config::tests::member;

    #[test]
    fn host_without_the_mount_keeps_only_the_writable_path() {
        let unit = "[Service]\nProtectSystem=strict\nExecStart=/usr/bin/etcd\n";
        let config = member(&[("/etc/systemd/system/etcd.service", unit)]);
        let moved = config.with_mounts(&["/mnt/a".into()], &["/mnt/a/etcd".into()]).unwrap();
        assert_eq!(moved.required_mounts(), ["/mnt/a"]);

        let copy = moved.requiring_only(&[]).unwrap();
        assert_eq!(
            copy.mounts_file().unwrap().text,
            format!("{HEADER}[Unit]\n[Service]\nReadWritePaths=-/mnt/a/etcd\n")
        );
        assert_eq!(config.clone().requiring_only(&[]), Ok(config));
    }

    #[test]
    fn paths_on_the_old_disk_become_optional_but_its_files_stay_required() {
        let unit = "[Service]\nWorkingDirectory=/old/etcd\nReadWritePaths=/old/etcd /log\n\
                    ExecStart=/usr/bin/etcd --cert-file=tls.pem\n";
        let is_left = |path: &str| path.starts_with("/old");
        let moved = member(&[("/etc/systemd/system/etcd.service", unit)]).with_optional_paths(is_left).unwrap();

        assert_eq!(moved.sandbox_directives(), ["ReadWritePaths=-/old/etcd /log"]);
        assert_eq!(
            Vec::from_iter(moved.required_paths().into_iter().filter(|path| is_left(path))),
            ["/old/etcd/tls.pem"]
        );
        assert_eq!(moved.with_optional_paths(is_left).as_ref(), Ok(&moved));
    }
}
