//! Settings with the defaults that etcd applies.

use super::MemberConfig;
use quorate_domain::names::{split_url, url_host};
use std::path::Path;

/// etcd's quota when `quota-backend-bytes` is 0 or not set.
const DEFAULT_QUOTA: u64 = 2 << 30;
pub(crate) const DEFAULT_LISTENER: &str = "http://localhost:2379";
pub(crate) const STANDARD_OUTPUTS: [&str; 3] = ["default", "stdout", "stderr"];

/// The member's name, or etcd's default.
pub(crate) fn name(config: &MemberConfig) -> &str {
    config.get("name").unwrap_or("default")
}

/// The absolute data directory, or etcd's default.
pub(crate) fn data_dir(config: &MemberConfig) -> String {
    let default = || format!("{}/{}.etcd", config.working_directory.trim_end_matches('/'), name(config));
    config.path("data-dir").unwrap_or_else(default)
}

/// The separate WAL directory; `None` for the default `member/wal`, which moves with the data.
pub(crate) fn wal_dir(config: &MemberConfig) -> Option<String> {
    config.path("wal-dir").filter(|dir| Path::new(dir) != Path::new(&data_dir(config)).join("member/wal"))
}

/// `url` with the port on which etcd listens, which differs from a published or translated port.
pub(crate) fn with_listen_port(url: &str, listeners: Option<&str>) -> String {
    let (Some((scheme, _)), Ok((host, port))) = (url.split_once("://"), split_url(url)) else { return url.into() };
    let listeners = listeners.unwrap_or(DEFAULT_LISTENER).split(',').map(str::trim);
    let same_scheme = listeners.filter(|listener| listener.starts_with(&format!("{scheme}:")));
    let ports = same_scheme.filter_map(|listener| Some(split_url(listener).ok()?.1));
    format!("{scheme}://{}:{}", url_host(&host), ports.min_by_key(|other| *other != port).unwrap_or(port))
}

pub(crate) fn smallest_quota<'a>(configs: impl Iterator<Item = &'a MemberConfig>) -> u64 {
    let quota =
        |config: &MemberConfig| match config.get("quota-backend-bytes").and_then(|text| text.parse::<i64>().ok()) {
            None | Some(0) => DEFAULT_QUOTA,
            // A negative value disables the quota.
            Some(bytes) => u64::try_from(bytes).unwrap_or(u64::MAX),
        };
    configs.map(quota).min().unwrap_or(DEFAULT_QUOTA)
}

pub(crate) fn log_files(config: &MemberConfig) -> impl Iterator<Item = &str> {
    let outputs = config.get("log-outputs").into_iter().flat_map(|outputs| outputs.split(','));
    let files =
        outputs.filter(|output| is_log_file(output) && !output.starts_with("/dev/") && !config.is_calculated(output));
    files.map(|path| path.trim_start_matches("file://"))
}

pub(crate) fn is_log_file(output: &str) -> bool {
    !STANDARD_OUTPUTS.contains(&output) && output != "systemd/journal"
}

/// The files that etcd reads because of a setting.
pub(crate) fn files_in<'a>(name: &str, value: &'a str) -> Vec<&'a str> {
    match name {
        "auth-token" => value.split(',').filter_map(|option| Some(option.split_once("-key=")?.1)).collect(),
        _ if name.ends_with("-file") => vec![value],
        _ => Vec::new(),
    }
}
