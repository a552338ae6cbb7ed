//! The drop-in that keeps a member from starting without the disks of its data. It would otherwise start empty.

use super::{ConfigFile, FileRole, MemberConfig};
use quorate_domain::etcd::conf::MOUNTS_DROP_IN;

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
        let (paths, _) = self.directives().directives.remove("ReadWritePaths").unwrap_or_default();
        paths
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

        let path = format!("/etc/systemd/system/{}.d/{MOUNTS_DROP_IN}", self.unit);
        let file = self.mounts_file().cloned().unwrap_or_else(|| ConfigFile::new(FileRole::DropIn, &path, ""));
        self.with_files(self.with_file_text(&file, text))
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
    use crate::config::tests::member;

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
}
