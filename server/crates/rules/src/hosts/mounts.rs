//! A host's mounts, and what a boot would do to those that a member needs.

use quorate_domain::operations::host_maintenance::RebootRisk;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use std::collections::BTreeMap;

/// With one of these options, `local-fs.target` does not require the mount.
const OPTIONAL: [&str; 6] =
    ["nofail", "noauto", "_netdev", "x-systemd.automount", "x-systemd.wanted-by", "x-systemd.required-by"];
/// The source of another type can be a share or a pattern, and missing swap only delays a boot.
const DISK_TYPES: [&str; 12] =
    ["auto", "btrfs", "exfat", "ext2", "ext3", "ext4", "f2fs", "iso9660", "ntfs", "ntfs-3g", "vfat", "xfs"];

/// Unknown values are empty.
#[derive(Clone, Default)]
pub struct Mount {
    pub target: String,
    pub source: String,
    pub fs_type: String,
    pub options: String,
    /// The directory of the file system that is mounted.
    pub root: String,
    pub uuid: String,
}

/// An entry of `/etc/fstab`, or a mount unit that starts at boot.
#[derive(Clone, Default)]
pub struct PlannedMount {
    pub mount: Mount,
    /// The source with its label or UUID resolved; empty if no disk has that.
    pub device: String,
    pub exists: bool,
    pub found_type: String,
    /// Whether the source and the target are the same directory now.
    pub is_target: bool,
    /// It is swap space, which this host's kubelet rejects.
    pub stops_kubelet: bool,
}

#[derive(Default)]
pub struct BootMounts {
    /// The member's directories and those above them, with what is mounted there now.
    pub ancestors: BTreeMap<String, Option<Mount>>,
    pub fstab: Vec<PlannedMount>,
    pub units: Vec<PlannedMount>,
}

impl Mount {
    /// Parses a line of `findmnt --raw` whose columns are in the order of the fields. The UUID is optional.
    pub fn parse(line: &str) -> Option<Self> {
        let mut fields = line.trim_end_matches('\n').split(' ').map(unescaped);
        let [target, source, fs_type, options, root, uuid] = std::array::from_fn(|_| fields.next());
        Some(Self {
            target: target?,
            source: source?,
            fs_type: fs_type?,
            options: options?,
            root: root?,
            uuid: uuid.unwrap_or_default(),
        })
    }

    fn has_option(&self, name: &str) -> bool {
        self.options.split(',').any(|option| option == name)
    }
}

/// findmnt writes a space or a special byte as `\xNN`.
fn unescaped(text: &str) -> String {
    let mut parts = text.split("\\x");
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for (code, rest) in parts.filter_map(|part| part.split_at_checked(2)) {
        bytes.extend(u8::from_str_radix(code, 16).into_iter().chain(rest.bytes()));
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

impl PlannedMount {
    /// A replaced disk has another UUID.
    fn is_mounted_at_boot(&self) -> bool {
        (!self.mount.has_option("noauto") || self.mount.has_option("x-systemd.automount"))
            && (self.exists || !(self.device.is_empty() || self.device.starts_with("/dev/")))
    }

    /// Whether the source is known to differ from that of `current`.
    fn differs_from(&self, current: &Mount) -> bool {
        let Self { mount, .. } = self;
        if mount.has_option("bind") || mount.has_option("rbind") {
            return !self.is_target;
        }
        let subvolume = mount.options.rsplit(',').find_map(|option| option.strip_prefix("subvol="));
        // UUIDs also match for the several names of a volume, and for the several devices of a btrfs.
        subvolume.is_some_and(|name| name.trim_matches('/') != current.root.trim_matches('/'))
            || (!mount.uuid.is_empty() && !current.uuid.is_empty() && mount.uuid != current.uuid)
    }

    /// The fault of an entry in `/etc/fstab`, wherever its target is, and its advice.
    fn entry_fault(&self) -> Option<(String, &'static str)> {
        let Mount { target, source, fs_type, options, .. } = &self.mount;
        if self.stops_kubelet && !self.mount.has_option("noauto") {
            let message = format!("a boot enables the swap space {source}, and the kubelet does not start with swap");
            return Some((message, "Remove the entry from /etc/fstab"));
        }

        let family = |name: &str| ["ext", "xfs", "btrfs"].into_iter().find(|prefix| name.starts_with(prefix));
        let reason = match family(fs_type).zip(family(&self.found_type)) {
            _ if !self.exists => "does not exist".to_owned(),
            Some((planned, found)) if planned != found => format!("has the type {}", self.found_type),
            _ => return None,
        };
        let is_local = !source.starts_with("//") && (source.starts_with('/') || source.contains('='));
        let message =
            format!("the boot would stop in emergency mode: /etc/fstab requires {target}, but {source} {reason}");
        (is_local && stops_boot(target, fs_type, options))
            .then_some((message, "Correct the entry or add the option nofail"))
    }
}

impl BootMounts {
    pub fn faults(&self, member: &str, accepted: &[RebootRisk]) -> Vec<Check> {
        let data_fault = |(path, current): (&String, &Option<Mount>)| {
            let is_here = |planned: &&PlannedMount| planned.mount.target == *path;
            let entry = self.fstab.iter().find(is_here).filter(|entry| entry.is_mounted_at_boot());
            let contradicted = match (current, entry.or(self.units.iter().find(is_here))) {
                (Some(current), _) if current.fs_type == "zfs" => return None,
                (Some(current), _) if matches!(current.fs_type.as_str(), "tmpfs" | "ramfs") => {
                    let message = format!("the data under {path} is in memory, and a reboot deletes it");
                    return Some(Check::new(
                        CheckKind::DataDir,
                        member,
                        Verdict::Fail,
                        message,
                        "Move the data to a disk",
                    ));
                }
                (Some(_), None) => {
                    let message = format!("{path} holds the data, but is not mounted at boot");
                    return Some(RebootRisk::Mount.check(
                        accepted,
                        member,
                        message,
                        "Give it a working entry in /etc/fstab",
                    ));
                }
                (Some(current), planned) => planned.filter(|planned| planned.differs_from(current))?,
                (None, planned) => planned.filter(|planned| !planned.is_target)?,
            };
            let source = &contradicted.mount.source;
            let message = format!("a boot mounts {source} at {path}, but the current data is on another file system");
            Some(RebootRisk::Fstab.check(accepted, member, message, "Correct /etc/fstab or the mount unit"))
        };

        let entries = self.fstab.iter().filter_map(PlannedMount::entry_fault);
        let entries = entries.map(|(message, advice)| RebootRisk::Fstab.check(accepted, member, message, advice));
        self.ancestors.iter().filter_map(data_fault).chain(entries).collect()
    }
}

/// Whether systemd enters emergency mode if the source of this entry is missing or has another type.
fn stops_boot(target: &str, fs_type: &str, options: &str) -> bool {
    let mut names = options.split(',').filter_map(|option| option.split('=').next());
    // The kernel's command line names the root file system, and systemd creates the source of a bind mount.
    target != "/"
        && DISK_TYPES.contains(&fs_type)
        && !names.any(|name| OPTIONAL.contains(&name) || matches!(name, "bind" | "rbind"))
}

#[test]
fn boot_must_mount_what_holds_the_data_now() {
    let disk = "/data /dev/sdb ext4 rw / b";
    for (current, entry, found_type, expected) in [
        (disk, "/data UUID=b ext4 defaults / b", "ext4", ""),
        (disk, "/data UUID=c ext4 defaults / c", "ext4", "a boot mounts UUID=c at /data"),
        (disk, "/data UUID=b ext4 noauto / b", "ext4", "is not mounted at boot"),
        (disk, "/data UUID=b ext4 noauto,x-systemd.automount / b", "ext4", ""),
        (disk, "/data /dev/sdx ext4 nofail /", "", "is not mounted at boot"),
        ("/data /dev/sdb btrfs rw /new b", "/data UUID=b btrfs subvol=new / b", "btrfs", ""),
        ("/data /dev/sdb btrfs rw /new b", "/data UUID=b btrfs subvol=old / b", "btrfs", "a boot mounts"),
        ("/data tmpfs tmpfs rw /", "", "", "is in memory"),
        ("/data tank/etcd zfs rw /", "", "", ""),
        ("", "/data UUID=b ext4 defaults / b", "ext4", "a boot mounts"),
        ("", "/my\\x20disk /dev/sdx xfs defaults /", "", "requires /my disk, but /dev/sdx does not exist"),
        ("", "/backup /dev/sdc xfs defaults /", "ext4", "has the type ext4"),
        ("", "/backup nas:/backup auto defaults /", "", ""),
    ] {
        let (device, found_type, exists) = ("/dev/sdb".into(), found_type.to_owned(), !found_type.is_empty());
        let entry =
            Mount::parse(entry).map(|mount| PlannedMount { mount, device, found_type, exists, ..Default::default() });
        let ancestors = [("/data".to_owned(), Mount::parse(current))].into();
        let faults = BootMounts { ancestors, fstab: Vec::from_iter(entry), units: Vec::new() }.faults("db1", &[]);

        let messages = String::from_iter(faults.into_iter().map(|check| check.message));
        assert!(messages.contains(expected) && messages.is_empty() == expected.is_empty(), "{expected}: {messages}");
    }
}

#[test]
fn only_a_required_local_disk_stops_a_boot() {
    assert!(stops_boot("/backup", "ext4", "defaults"));
    assert!(stops_boot("/backup", "xfs", "noatime,x-systemd.device-timeout=5"));
    for (target, fs_type, options) in [
        ("/backup", "ext4", "defaults,nofail"),
        ("/backup", "xfs", "_netdev"),
        ("/backup", "xfs", "x-systemd.wanted-by=backup.service"),
        ("/backup", "auto", "bind"),
        ("/cdrom", "iso9660", "user,noauto"),
        ("/share", "cifs", "defaults"),
        ("none", "swap", "sw"),
        ("/", "ext4", "defaults"),
    ] {
        assert!(!stops_boot(target, fs_type, options), "{target} {fs_type} {options}");
    }
}
