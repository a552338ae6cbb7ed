//! Reads a member's installed unit and binaries.

use super::service;
use crate::error::CallError;
use crate::plan::config::{FileRole, MemberConfig};
use quorate_domain::Timestamp;
use quorate_domain::clusters::Layout;
use quorate_domain::etcd::conf::{DROP_IN_CONTENT, DROP_IN_PATH, UNIT};
use quorate_domain::etcd::version::{Arch, Version};
use quorate_domain::hosts::DEFAULT_DATA_DIR;
use quorate_domain::hosts::packages::Packages;
use quorate_remote::{Command, Host, facts, packages};
use std::time::Duration;

const BINARIES_SCRIPT: &str = include_str!("binaries.sh");

pub(crate) struct Installation {
    pub enabled: bool,
    pub version: Option<Version>,
    /// The files that the console installed. Empty if they are intact, and in an adopted cluster.
    pub installed: Vec<InstalledFile>,
}

pub(crate) struct InstalledFile {
    /// `unit` or `drop-in`.
    pub label: &'static str,
    pub path: &'static str,
    /// The content that the console installed.
    pub expected: &'static str,
    /// The current content; `None` if the file is missing.
    pub text: Option<String>,
}

#[derive(Clone, Default)]
pub(crate) struct Binaries {
    pub arch: Option<Arch>,
    /// Free bytes in the directory of the etcd binary.
    pub free: u64,
    pub installed: Option<Version>,
    pub etcdutl: Option<Version>,
    /// The host's etcd packages; `None` unless the binary belongs to a package.
    pub packages: Option<Packages>,
}

/// Parses the output of `etcd --version`.
pub(super) fn parse_version(text: &str) -> Option<Version> {
    text.lines().find_map(|line| line.strip_prefix("etcd Version: ")?.trim().parse().ok())
}

pub(super) async fn read(
    host: &Host,
    layout: &Layout,
    config: Option<&MemberConfig>,
    has_own_unit: bool,
) -> Result<Installation, CallError> {
    let files = config.map_or(&[][..], MemberConfig::files);
    let is_intact = files.iter().any(|file| file.role == FileRole::Unit && file.text == UNIT)
        && files.iter().any(|file| file.path == DROP_IN_PATH && file.text == DROP_IN_CONTENT);
    // Gathering all facts is expensive, and needed only to repair the installed files.
    if has_own_unit && !is_intact {
        let etcd = facts::gather(host, DEFAULT_DATA_DIR, &[2379, 2380], Timestamp::default()).await?.etcd;
        let (path, unit) = etcd.unit_file();
        let installed = vec![
            InstalledFile { label: "unit", path, expected: UNIT, text: unit.map(str::to_owned) },
            InstalledFile {
                label: "drop-in",
                path: DROP_IN_PATH,
                expected: DROP_IN_CONTENT,
                text: etcd.drop_in.clone(),
            },
        ];
        return Ok(Installation { enabled: etcd.unit_enabled, version: etcd.binary_version, installed });
    }

    let status = if layout.check_controllable().is_ok() { Some(service::status(host, layout).await?) } else { None };
    let binary = match status.filter(|_| layout.is_containerized()) {
        Some(status) => format!("/proc/{}/exe", status.pid),
        None => config.map_or("true", |config| &config.binary).to_owned(),
    };
    let command = Command::script(r#""$1" --version"#, &[&binary]).root().deadline(Duration::from_secs(10));
    let version = parse_version(&host.run(command).await?.text());
    Ok(Installation { enabled: status.is_none_or(|status| !status.disabled), version, installed: Vec::new() })
}

pub(super) async fn binaries(host: &Host, config: &MemberConfig) -> Result<Binaries, CallError> {
    let command = Command::script(BINARIES_SCRIPT, &[&config.binary]).root().deadline(Duration::from_secs(20));
    let text = host.run_ok(command).await?.text().into_owned();
    let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
    Ok(Binaries {
        arch: field("machine: ").and_then(Arch::from_uname),
        free: field("free: ").and_then(|free| free.parse().ok()).unwrap_or(0),
        installed: parse_version(&text),
        etcdutl: field("etcdutl version: ").and_then(|version| version.parse().ok()),
        packages: if field("packaged").is_some() { packages::inspect(host).await? } else { None },
    })
}
