//! Decides whether an entry of `/etc/fstab` that cannot be mounted stops a boot.

/// With one of these options, `local-fs.target` does not require the mount.
const OPTIONAL: [&str; 6] =
    ["nofail", "noauto", "_netdev", "x-systemd.automount", "x-systemd.wanted-by", "x-systemd.required-by"];
/// The source of another type can be a share or a pattern, and missing swap only delays a boot.
const DISK_TYPES: [&str; 12] =
    ["auto", "btrfs", "exfat", "ext2", "ext3", "ext4", "f2fs", "iso9660", "ntfs", "ntfs-3g", "vfat", "xfs"];

/// Whether systemd enters emergency mode if the source of this entry is missing or has another type.
pub fn stops_boot(target: &str, fs_type: &str, options: &str) -> bool {
    let mut names = options.split(',').filter_map(|option| option.split('=').next());
    // The kernel's command line names the root file system, and systemd creates the source of a bind mount.
    target != "/"
        && DISK_TYPES.contains(&fs_type)
        && !names.any(|name| OPTIONAL.contains(&name) || matches!(name, "bind" | "rbind"))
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
