//! Interprets what `/proc` reports about etcd processes. Has no I/O.

use crate::config::{FileRole, MemberConfig, process_settings};
use quorate_domain::clusters::Layout;
use quorate_domain::names::split_url;
use std::collections::{BTreeMap, BTreeSet};

/// Prints NUL-terminated `key=value` records for each etcd process that listens on a TCP port, which excludes `etcd
/// --version`. Only etcd's own environment variables leave the host.
pub(super) const LIST_PROCESSES_SCRIPT: &str = r#"say() { printf '%s=%s\000' "$1" "$2"; }
for p in /proc/[0-9]*; do
  { read -r name <"$p/comm"; } 2>/dev/null && [ "$name" = etcd ] || continue
  listeners=$(cat "$p/net/tcp" "$p/net/tcp6" 2>/dev/null | awk '$4 == "0A" { print "socket:[" $10 "]" }')
  [ -n "$listeners" ] && ls -l "$p/fd/" | grep -qF "$listeners" || continue
  parent=$(sed -n 's/^PPid:[[:space:]]*//p' "$p/status")
  say pid "${p#/proc/}"
  say parent "$parent"
  say parent_program "$(readlink "/proc/$parent/exe")"
  say directory "$(readlink "$p/cwd")"
  say cgroup "$(cat "$p/cgroup")"
  sed -z '1d; s/^/argument=/' "$p/cmdline"
  sed -zn '/^ETCD_/p' "$p/environ"
done"#;

#[derive(Default)]
pub(super) struct ProcessInfo {
    pub pid: String,
    pub directory: String,
    parent_pid: String,
    parent_program: String,
    cgroup: String,
    arguments: Vec<String>,
    variables: BTreeMap<String, String>,
}

impl ProcessInfo {
    pub fn parse(text: &str) -> Vec<Self> {
        let mut processes: Vec<Self> = Vec::new();
        for (key, value) in text.split('\0').filter_map(|record| record.split_once('=')) {
            if key == "pid" {
                processes.push(Self::default());
            }
            let (Some(process), value) = (processes.last_mut(), value.to_owned()) else { continue };
            match key {
                "pid" => process.pid = value,
                "parent" => process.parent_pid = value,
                "parent_program" => process.parent_program = value,
                "directory" => process.directory = value,
                "cgroup" => process.cgroup = value,
                "argument" => process.arguments.push(value),
                _ => _ = process.variables.insert(key.to_owned(), value),
            }
        }
        // Zombies have no directory, and `etcd gateway` and `etcd grpc-proxy` are not servers.
        processes.retain(|p| !p.directory.is_empty() && p.arguments.first().is_none_or(|word| word.starts_with('-')));
        processes
    }

    /// The effective settings, given the text of [`Self::config_file`].
    pub fn settings(&self, yaml: Option<&str>) -> BTreeMap<String, String> {
        process_settings(&self.arguments, &self.variables, yaml)
    }

    pub fn config_file(&self) -> Option<String> {
        let path = self.settings(None).remove("config-file").filter(|path| !path.is_empty())?;
        Some(absolute_path(&self.directory, &path))
    }

    pub fn is_in_container(&self) -> bool {
        let markers = ["kubepods", "docker", "containerd", "libpod", "crio", "machine.slice", "payload"];
        markers.iter().any(|word| self.cgroup.contains(word))
    }

    /// The systemd service that contains the process, or the reason why there is none.
    pub fn unit(&self) -> Result<String, &'static str> {
        if self.cgroup.contains("kubepods") {
            return Err("its etcd runs in a Kubernetes pod");
        }
        if self.is_in_container() {
            return Err("its etcd runs in a container");
        }
        let mut parts = self.cgroup.lines().flat_map(|line| line.rsplit('/'));
        parts.find(|part| part.ends_with(".service")).map(str::to_owned).ok_or("its etcd is not started by systemd")
    }

    /// Whether the PID `main_pid` is this process or a parent shell that wraps it.
    pub fn is_started_by(&self, main_pid: &str) -> bool {
        let shell = matches!(self.parent_program.rsplit('/').next(), Some("sh" | "bash" | "dash"));
        self.pid == main_pid || (self.parent_pid == main_pid && shell)
    }
}

fn absolute_path(directory: &str, path: &str) -> String {
    if path.starts_with('/') { path.to_owned() } else { format!("{}/{path}", directory.trim_end_matches('/')) }
}

/// The stored layout of a member whose configuration is understood.
pub(super) fn layout_of(config: &MemberConfig) -> Layout {
    let yaml = config.files().iter().find(|file| matches!(file.role, FileRole::Yaml));
    let conf = yaml.map(|file| file.loaded_as.clone()).unwrap_or_default();
    Layout {
        unit: config.unit.clone(),
        conf,
        container: config.container().cloned().map(Box::new),
        ..Layout::default()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct EtcdServer {
    pub ports: BTreeSet<u16>,
    pub layout: Layout,
    /// The configuration of the server's unit, if it could be interpreted.
    pub config: Option<MemberConfig>,
    /// The settings of a server that has no unit, with paths on the host. They locate its TLS files.
    pub observed: Option<MemberConfig>,
    pub data_dir: String,
    pub client_urls: Vec<String>,
    pub peer_urls: Vec<String>,
    /// `initial-cluster-token`; empty for etcd's default.
    pub token: String,
    /// Quota in bytes; 0 for etcd's default.
    pub quota: u64,
}

impl EtcdServer {
    /// Builds a server from its settings and working directory, with etcd's defaults for missing settings.
    pub(super) fn from_settings(settings: &BTreeMap<String, String>, directory: &str) -> Self {
        let get = |name: &str| settings.get(name).map(String::as_str).filter(|value| !value.is_empty());
        let urls = |name: &str, port: u16| match get(name) {
            Some(urls) => urls.split(',').map(|url| url.trim().to_owned()).collect::<Vec<_>>(),
            None => vec![format!("http://localhost:{port}")],
        };
        let listen_urls = [urls("listen-client-urls", 2379), urls("listen-peer-urls", 2380)].concat();
        let tcp = listen_urls.iter().filter(|url| url.starts_with("http"));
        let default_data_dir = format!("{}.etcd", get("name").unwrap_or("default"));
        Self {
            ports: tcp.filter_map(|url| Some(split_url(url).ok()?.1)).collect(),
            data_dir: absolute_path(directory, get("data-dir").unwrap_or(&default_data_dir)),
            client_urls: urls("advertise-client-urls", 2379),
            peer_urls: urls("initial-advertise-peer-urls", 2380),
            token: get("initial-cluster-token").unwrap_or_default().to_owned(),
            quota: get("quota-backend-bytes").and_then(|quota| quota.parse().ok()).unwrap_or_default(),
            ..Self::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_processes(cgroup: &str, records: &[&str]) -> Vec<ProcessInfo> {
        let cgroup = format!("cgroup=0::{cgroup}");
        let fixed = ["pid=7", "parent=6", "parent_program=/usr/bin/bash", "directory=/srv", &cgroup];
        ProcessInfo::parse(&[fixed.as_slice(), records].concat().join("\0"))
    }

    #[test]
    fn server_settings_combine_flags_variables_and_defaults() {
        let records = ["argument=--name", "argument=n1", "ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2479"];
        let etcd = parse_processes("/system.slice/kv.service", &records).remove(0);
        let process = EtcdServer::from_settings(&etcd.settings(None), &etcd.directory);
        assert_eq!((process.data_dir.as_str(), process.ports), ("/srv/n1.etcd", BTreeSet::from([2380, 2479])));
        assert_eq!(etcd.unit().as_deref(), Ok("kv.service"));
        assert_eq!(["7", "6", "1"].map(|main_pid| etcd.is_started_by(main_pid)), [true, true, false]);
        let yaml = parse_processes("/", &["argument=--config-file=etcd.yml"]).remove(0);
        assert_eq!(yaml.config_file().as_deref(), Some("/srv/etcd.yml"));
    }

    #[test]
    fn etcd_process_in_a_container_has_no_systemd_unit_and_grpc_proxies_are_ignored() {
        let unit = |cgroup| parse_processes(cgroup, &[])[0].unit();
        assert_eq!(unit("/system.slice/docker-0123.scope"), Err("its etcd runs in a container"));
        assert_eq!(unit("/kubepods.slice/cri-containerd-1.scope"), Err("its etcd runs in a Kubernetes pod"));
        assert_eq!(unit("/user.slice/session-1.scope"), Err("its etcd is not started by systemd"));
        assert!(parse_processes("/", &["argument=grpc-proxy"]).is_empty());
    }
}
