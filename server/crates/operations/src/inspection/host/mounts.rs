//! The file systems under a member's data and files, now and after a boot.

use super::redactor::Facts;
use super::{HostInventory, Redactor};
use crate::error::CallError;
use quorate_rules::hosts::mounts::{BootMounts, Mount, PlannedMount};
use quorate_rules::monitoring::baseline::{Baseline, Volume};
use quorate_rules::monitoring::diagnosis::Disk;
use std::path::Path;

impl HostInventory {
    /// The part of a baseline that the host shows.
    pub fn volumes(&self) -> Result<Baseline, CallError> {
        let volume = |record: &str| {
            let [directory, path, created, mount] = Vec::from_iter(record.lines())[..] else { return None };
            let Mount { target, source, root, uuid, .. } = Mount::parse(mount)?;
            let below = path.strip_prefix(target.trim_end_matches('/')).unwrap_or(path);
            let inner_path = format!("{}{below}", root.trim_end_matches('/'));
            Some(Volume {
                directory: directory.into(),
                mount_point: target,
                source,
                uuid,
                created: created.into(),
                inner_path,
            })
        };

        let volumes = self.all("volume").map(volume).collect::<Option<Vec<Volume>>>();
        let volumes =
            volumes.ok_or("findmnt is not installed, or cannot identify the file system of the data directory")?;
        let [installation, boot_id] = ["installation", "boot_id"].map(|key| self.get(key).trim_end().to_owned());
        Ok(Baseline { installation, boot_id, volumes, ..Baseline::default() })
    }

    /// `None` if the data disk has no fault.
    pub fn disk(&self) -> Option<Disk> {
        let file =
            |line: &str| line.split_once(' ').and_then(|(size, path)| Some((path.to_owned(), size.parse().ok()?)));
        Some(Disk {
            mount_point: self.all("disk").next()?.to_owned(),
            free: self.get("free").parse().ok()?,
            out_of_inodes: self.has("out_of_inodes"),
            read_only: self.has("read_only"),
            largest: self.get("largest").lines().filter_map(file).collect(),
        })
    }

    pub fn boot_mounts(&self) -> Result<BootMounts, CallError> {
        let planned = |record: &str| {
            let lines = Vec::from_iter(record.lines());
            let [target, source, fs_type, options, device, ref rest @ ..] = lines[..] else {
                return None;
            };
            let tag = |name: &str| rest.iter().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
            let [target, source, fs_type, options, device, uuid, found_type] =
                [target, source, fs_type, options, device, tag("UUID="), tag("TYPE=")].map(String::from);
            let [exists, is_target, stops_kubelet] =
                ["exists", "is_target", "stops_kubelet"].map(|flag| rest.contains(&flag));
            let mount = Mount { target, source, fs_type, options, uuid, root: String::new() };
            Some(PlannedMount { mount, device, found_type, exists, is_target, stops_kubelet })
        };

        let ancestors = self.all("ancestor").filter_map(|record| record.split_once('\n'));
        let mounts = BootMounts {
            ancestors: ancestors.map(|(path, mount)| (path.to_owned(), Mount::parse(mount))).collect(),
            fstab: self.all("planned_fstab").filter_map(planned).collect(),
            units: self.all("planned_unit").filter_map(planned).collect(),
        };
        self.has("has_findmnt").then_some(mounts).ok_or_else(|| "findmnt is not installed".into())
    }

    pub(super) fn mounts(&self, redactor: Redactor<'_>) -> Option<Facts> {
        let is_used =
            |mount: &Mount| self.get("real_paths").lines().any(|path| Path::new(path).starts_with(&mount.target));
        let facts = self.get("mounts").lines().filter_map(Mount::parse).filter(is_used).map(|mount| {
            // These name a boot's layers and snapshots.
            let options =
                mount.options.split(',').filter(|option| !option.contains("dir=") && !option.starts_with("subvol"));
            let source = if mount.source.starts_with("/dev/") { "a disk" } else { &mount.source };
            let value = format!("{} on {source} with {}", mount.fs_type, Vec::from_iter(options).join(","));
            redactor.text(format!("the mount of {}", mount.target), &value, "")
        });
        Some(Vec::from_iter(facts)).filter(|facts| !facts.is_empty())
    }
}

#[test]
fn volume_has_the_values_that_release_0_7_recorded() {
    let output =
        "\0installation=7 9\n\0boot_id=b\n\0volume=/data\n/my disk/etcd\n17\n/my\\x20disk /dev/sdb ext4 rw /sub \n";
    let recorded = r#"{"installation": "7 9", "boot_id": "b", "volumes": [{"directory": "/data", "mount_point": "/my disk",
        "source": "/dev/sdb", "uuid": "", "created": "17", "inner_path": "/sub/etcd"}]}"#;
    let inventory = HostInventory::parse(super::Scope::default(), output);
    assert_eq!(inventory.volumes().unwrap(), serde_json::from_str::<Baseline>(recorded).unwrap());
}
