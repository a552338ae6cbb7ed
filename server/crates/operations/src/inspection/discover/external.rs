//! Describes etcd servers that a container runtime or a Kubernetes distribution starts.

use super::command_output;
use super::containers::container_of;
use super::process::{EtcdServer, ProcessInfo};
use crate::error::CallError;
use crate::plan::config::MemberConfig;
use crate::plan::service::static_pod::MANIFEST;
use quorate_domain::clusters::{Layout, Manager};
use quorate_remote::{Command, Host};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The etcd configuration files that k3s and RKE2 write. The settings cannot always be read from a process: k3s has no
/// separate etcd process, and RKE2 has none while it is stopped.
const DISTRIBUTION_CONFIGS: [(&str, Manager); 2] = [
    ("/var/lib/rancher/k3s/server/db/etcd/config", Manager::K3s),
    ("/var/lib/rancher/rke2/server/db/etcd/config", Manager::Rke2),
];
const DISTRIBUTION_DIRS: [(&str, Manager); 2] = [("/rancher/rke2/", Manager::Rke2), ("/k0s/", Manager::K0s)];

/// The server of a running process. `None` if the process may have a systemd unit of its own.
pub(super) async fn server(
    host: &Host,
    running: &ProcessInfo,
    settings: &BTreeMap<String, String>,
) -> Result<Option<EtcdServer>, CallError> {
    let server = EtcdServer::from_settings(settings, &running.directory);
    let distribution = distribution_of(&server.data_dir);
    let mut settings = settings.clone();
    if !running.is_in_container() {
        let Some(manager) = distribution else { return Ok(None) };
        let observed = Some(MemberConfig::observed(settings));
        return Ok(Some(EtcdServer { layout: Layout::managed_by(manager), observed, ..server }));
    }
    let container_mountinfo =
        command_output(host, Command::new(["cat", &format!("/proc/{}/mountinfo", running.pid)])).await?;
    let host_mountinfo = command_output(host, Command::new(["cat", "/proc/self/mountinfo"])).await?;
    if distribution.is_none()
        && is_static_pod(&container_mountinfo)
        && let Some(pod) = kubeadm_server(host).await
        && pod.peer_urls == server.peer_urls
    {
        return Ok(Some(pod));
    }

    let server = match distribution.or(is_static_pod(&container_mountinfo).then_some(Manager::StaticPod)) {
        Some(manager) => EtcdServer { layout: Layout::managed_by(manager), ..server },
        None => match Box::pin(container_of(host, running, &server)).await? {
            Some(defined) if defined.config.is_some() => return Ok(Some(defined)),
            Some(plain) => plain,
            None => EtcdServer { layout: Layout::unmanaged(running.unit().err().unwrap_or_default()), ..server },
        },
    };

    // A path without a volume is dropped, because the same path on the host is a different file.
    settings.retain(|name, value| {
        if name.ends_with("-file") {
            *value = host_path(value, &container_mountinfo, &host_mountinfo).unwrap_or_default();
        }
        !value.is_empty()
    });
    let data_dir = host_path(&server.data_dir, &container_mountinfo, &host_mountinfo).unwrap_or_default();
    Ok(Some(EtcdServer { data_dir, observed: Some(MemberConfig::observed(settings)), ..server }))
}

/// The pod in kubeadm's manifest, whether it runs or not.
pub(crate) async fn kubeadm_server(host: &Host) -> Option<EtcdServer> {
    let (config, _) = MemberConfig::read_static_pod(host).await.ok()?;
    let server = EtcdServer::from_settings(config.settings(), "/");
    let layout =
        Layout { conf: MANIFEST.into(), unmanaged_reason: String::new(), ..Layout::managed_by(Manager::StaticPod) };
    Some(EtcdServer { layout, config: Some(config), ..server })
}

pub(super) async fn distribution_servers(host: &Host) -> Result<Vec<EtcdServer>, CallError> {
    let mut servers = Vec::new();
    for (path, manager) in DISTRIBUTION_CONFIGS {
        let text = command_output(host, Command::new(["cat", path])).await?;
        servers.extend(server_from_yaml(&text, manager));
    }
    Ok(servers)
}

fn server_from_yaml(yaml: &str, manager: Manager) -> Option<EtcdServer> {
    let config = Some(MemberConfig::from_yaml(yaml)).filter(|config| !config.settings().is_empty())?;
    let server = EtcdServer::from_settings(config.settings(), "/");
    Some(EtcdServer { layout: Layout::managed_by(manager), observed: Some(config), ..server })
}

fn distribution_of(data_dir: &str) -> Option<Manager> {
    DISTRIBUTION_DIRS.into_iter().find(|(dir, _)| data_dir.contains(dir)).map(|(_, manager)| manager)
}

/// The UID of a static pod is a hash of 32 hex digits. Other pods have a UUID with dashes.
fn is_static_pod(mountinfo: &str) -> bool {
    let mut uids = mountinfo.split("/pods/").skip(1).filter_map(|rest| rest.split('/').next());
    uids.any(|uid| uid.len() == 32 && uid.chars().all(|c| c.is_ascii_hexdigit()))
}

/// The device, the directory within its file system, and the mount point of each line of `/proc/PID/mountinfo`.
fn mounts(mountinfo: &str) -> Vec<(&str, &str, &str)> {
    let mut mounts = Vec::new();
    for line in mountinfo.lines() {
        if let [_, _, device, root, mount_point, ..] = line.split(' ').collect::<Vec<_>>().as_slice() {
            mounts.push((*device, *root, *mount_point));
        }
    }
    mounts
}

/// Translates a container's path through the mount tables of the container and the host. `None` if no volume has it.
fn host_path(path: &str, container_mountinfo: &str, host_mountinfo: &str) -> Option<String> {
    let path = Path::new(path);
    let volumes = mounts(container_mountinfo)
        .into_iter()
        .filter(|(_, _, mount_point)| *mount_point != "/" && path.starts_with(mount_point));
    let (device, root, mount_point) = volumes.max_by_key(|(_, _, mount_point)| mount_point.len())?;
    let on_device = Path::new(root).join(path.strip_prefix(mount_point).ok()?);
    let sources =
        mounts(host_mountinfo).into_iter().filter(|(other, root, _)| *other == device && on_device.starts_with(root));
    let (_, root, mount_point) = sources.min_by_key(|(_, root, mount_point)| (root.len(), mount_point.len()))?;
    let on_host: PathBuf = Path::new(mount_point).join(on_device.strip_prefix(root).ok()?).components().collect();
    on_host.to_str().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_paths_are_translated_through_volumes() {
        let host_mountinfo = "1 0 8:1 / / rw\n2 1 8:2 / /mnt/ssd rw\n3 1 0:9 / /run/rootfs rw\n";
        let container_mountinfo =
            "4 3 0:9 / / rw\n5 4 8:2 /etcd /data rw\n6 4 8:1 /srv/pki /certs ro\n7 4 8:2 / /disk rw\n";
        let translate = |path: &str| host_path(path, container_mountinfo, host_mountinfo);
        assert_eq!(translate("/data").as_deref(), Some("/mnt/ssd/etcd"));
        assert_eq!(translate("/certs/ca.crt").as_deref(), Some("/srv/pki/ca.crt"));
        assert_eq!(translate("/disk").as_deref(), Some("/mnt/ssd"));
        assert_eq!(translate("/database"), None);
    }

    #[test]
    fn static_pod_is_recognized_by_a_pod_uid_without_hyphens() {
        let mount = |uid: &str| format!("1 0 8:1 /var/lib/kubelet/pods/{uid}/etc-hosts /etc/hosts rw");
        assert!(is_static_pod(&mount("f079316aec1cc94ac1afd3e7057e03bf")));
        assert!(!is_static_pod(&mount("f079316a-ec1c-c94a-c1af-d3e7057e03bf")));
    }

    #[test]
    fn etcd_of_a_kubernetes_distribution_is_recognized_and_has_no_editable_configuration() {
        assert_eq!(distribution_of("/var/lib/rancher/rke2/server/db/etcd"), Some(Manager::Rke2));
        assert_eq!(distribution_of("/var/lib/k0s/etcd"), Some(Manager::K0s));
        assert_eq!(distribution_of("/var/lib/etcd"), None);
        for (path, manager) in DISTRIBUTION_CONFIGS {
            let data_dir = path.trim_end_matches("/config");
            let yaml = format!("data-dir: {data_dir}\nclient-transport-security:\n  trusted-ca-file: /tls/ca.crt\n");
            let server = server_from_yaml(&yaml, manager).unwrap();
            assert_eq!((server.layout.manager, server.data_dir.as_str()), (Some(manager), data_dir));
            assert!(server.config.is_none() && server.layout.check_controllable().is_err());
            assert_eq!(server.observed.unwrap().get("trusted-ca-file"), Some("/tls/ca.crt"));
            assert!(server_from_yaml("", manager).is_none());
        }
    }
}
