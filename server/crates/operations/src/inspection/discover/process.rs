//! Interprets what `/proc` reports about etcd processes. Has no I/O.

use crate::plan::config::settings::with_listen_port;
use crate::plan::config::{FileRole, MemberConfig, process_settings};
use quorate_domain::clusters::{Container, Layout, client_url};
use quorate_domain::names::split_url;
use quorate_domain::redaction::redact_setting;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const LIST_PROCESSES_SCRIPT: &str = include_str!("processes.sh");

#[derive(Default)]
pub(super) struct ProcessInfo {
    pub pid: String,
    pub directory: String,
    pub has_own_network: bool,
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
                "own_network" => process.has_own_network = !value.is_empty(),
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

    pub fn has_flags(&self) -> bool {
        !self.arguments.is_empty()
    }

    /// The data directory, and the settings in the process's variables that anyone may see.
    pub fn variable_settings(&self, server: &EtcdServer) -> BTreeMap<String, String> {
        let mut settings = process_settings(&[], &self.variables, None);
        settings.retain(|name, value| redact_setting(name, value) == *value);
        settings.insert("data-dir".into(), server.data_dir.clone());
        settings
    }

    /// The engine and the ID of the process's container, unless Kubernetes runs it.
    pub fn container_id(&self) -> Option<(&'static str, &str)> {
        let id = self.cgroup.rsplit(|c: char| !c.is_ascii_hexdigit()).find(|word| word.len() == 64)?;
        let engine = if self.cgroup.contains("libpod") { "podman" } else { "docker" };
        (!self.cgroup.contains("kubepods")).then_some((engine, id))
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
        image_settings: config.image_settings().clone(),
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
    pub listen_client_urls: Option<String>,
    /// The running container, under its own name.
    pub container: Option<Container>,
    /// Whether etcd is in a container that does not share the host's network.
    pub has_own_network: bool,
    /// The host's addresses and ports that lead to the container's client port.
    pub published: Vec<(String, u16)>,
}

impl EtcdServer {
    /// The client URL within the server's own network.
    pub fn inner_url(&self) -> String {
        let advertised = client_url(&self.client_urls, &self.peer_urls, None).unwrap_or_default();
        with_listen_port(&advertised, self.listen_client_urls.as_deref())
    }

    pub fn listen_port(&self) -> u16 {
        split_url(&self.inner_url()).map_or(0, |(_, port)| port)
    }

    pub fn compose_project(&self) -> Option<&str> {
        self.layout.container.as_ref().map(|container| container.project.as_str()).filter(|name| !name.is_empty())
    }

    /// Gives up the container's definition if other members are on the same host. They would all edit one file.
    pub fn share_host(&mut self) {
        if self.config.is_some() && self.container.is_some() {
            let layout = Layout::unmanaged("several members run on its host. Move each to its own host");
            self.layout = Layout { container: self.container.clone().map(Box::new), ..layout };
            self.config = None;
        }
    }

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
            listen_client_urls: get("listen-client-urls").map(str::to_owned),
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
