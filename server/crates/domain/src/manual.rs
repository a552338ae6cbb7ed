//! The manual's section for each operation kind and check.
//!
//! A section is the path of a file in `docs/` without `.md`, with an optional heading anchor. A test in the server
//! verifies that every section exists.

use crate::operations::OperationKind;

/// The path of the manual's index on the console.
pub const INDEX: &str = "/manual";

/// The checks that have a section of their own.
pub const CHECK_SECTIONS: &[(&str, &[&str])] = &[
    ("certificates#members-with-auto-tls", &["auto_tls"]),
    ("clusters#available-operations", &["capability"]),
    ("disaster-recovery#fenced-hosts", &["fenced"]),
    ("disaster-recovery#inherited-alarms", &["inherited_alarms"]),
    ("disaster-recovery#revision-bump", &["bump"]),
    ("etcd-users#clients-that-lose-access", &["patroni_login", "patroni_version"]),
    ("reboots#a-missing-data-disk", &["volume"]),
    ("reboots#checks", &["autostart", "boot", "console_host", "fstab", "mount"]),
    ("patroni#reboots", &["failover", "failsafe_mode", "patroni_node", "paused", "replica", "synchronous"]),
    ("etcd-users#the-consoles-user", &["console_user"]),
    (
        "hosts#requirements",
        &["arch", "bin_free", "clock", "data_free", "disk_latency", "memory", "requirements", "systemd"],
    ),
    ("hosts#selinux", &["selinux"]),
    ("hosts#firewalls", &["firewall"]),
    ("layouts#several-clusters-on-the-same-hosts", &["shared_files"]),
    ("maintenance#check-consistency", &["consistency"]),
    ("troubleshooting#a-plan-refuses-to-restart-a-member", &["next_start"]),
    ("upgrades#settings", &["removed_settings"]),
];

/// Returns the path of `section` on the console.
pub fn path(section: &str) -> String {
    format!("{INDEX}/{section}")
}

/// Returns the section that describes an operation kind.
pub fn section_for_operation(kind: OperationKind) -> &'static str {
    kind.manual_section()
}

/// Returns the manual section for the check `name`. A check without its own section gets the section of the operation
/// `kind`, or the hosts section if `kind` is `None`, as it is for host checks.
pub fn section_for_check(name: &str, kind: Option<OperationKind>) -> &'static str {
    match CHECK_SECTIONS.iter().find(|(_, names)| names.contains(&name)) {
        Some(&(section, _)) => section,
        None => kind.map_or("hosts", section_for_operation),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_link_of_a_check_falls_back_to_the_documentation_of_its_operation() {
        let kind = Some(OperationKind::RotateCa);
        assert_eq!(section_for_check("next_start", kind), "troubleshooting#a-plan-refuses-to-restart-a-member");
        assert_eq!(section_for_check("trust", kind), "tls#rotate-the-ca");
        assert_eq!(section_for_check("trust", None), "hosts");
    }
}
