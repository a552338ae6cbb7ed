//! Finds etcd in Compose services, and in systemd units that run Docker or Podman.

use super::command_output;
use super::process::{EtcdServer, layout_of};
use crate::config::MemberConfig;
use crate::error::CallError;
use crate::service::ServiceManager;
use crate::service::container::ContainerService;
use quorate_domain::clusters::Container;
use quorate_remote::{Command, Host};
use std::collections::BTreeSet;

/// Prints `unit NAME` for each systemd unit that mentions etcd, and `compose` followed by four labels for each Compose
/// container that does. Docker is queried only if it is running, because a query would start it.
const LIST_SCRIPT: &str = r#"grep -lsE '^Exec[A-Za-z]*=.*(docker|podman)' /etc/systemd/system/*.service /usr/lib/systemd/system/*.service \
  /run/systemd/generator/*.service | xargs -r grep -li etcd | sed 's|.*/|unit\t|'
grep -qsx dockerd /proc/[0-9]*/comm || exit 0
l='{{.Label "com.docker.compose'
docker ps --all --no-trunc --filter label=com.docker.compose.oneoff=False --format \
  "compose\t$l.service\"}}\t$l.project\"}}\t$l.project.working_dir\"}}\t$l.project.config_files\"}}\t{{.Image}} {{.Command}}" |
  grep -i etcd | cut -f1-5"#;

/// The containers whose definition the console understands, whether they run or not.
pub(crate) async fn container_servers(host: &Host) -> Result<Vec<EtcdServer>, CallError> {
    let listed = command_output(host, Command::script(LIST_SCRIPT, &[])).await?;
    let mut servers = Vec::new();
    for line in listed.lines().collect::<BTreeSet<&str>>() {
        let config = match line.strip_prefix("unit\t") {
            Some(unit) => Box::pin(MemberConfig::try_read(host, unit)).await,
            None => {
                let Some(service) = parse_compose_service(line) else { continue };
                Box::pin(MemberConfig::read_compose(host, &service)).await
            }
        };
        if let Ok(config) = config
            && config.container().is_some()
        {
            let data_dir = config.path("data-dir").unwrap_or_default();
            let server = EtcdServer::from_settings(config.settings(), "/");
            servers.push(EtcdServer { layout: layout_of(&config), data_dir, config: Some(config), ..server });
        }
    }
    Ok(servers)
}

/// The container in which the process `pid` runs, with its data in the container's `data_dir`.
pub(super) async fn container_of(host: &Host, pid: &str, data_dir: &str) -> Result<Option<EtcdServer>, CallError> {
    for server in container_servers(host).await? {
        let service = crate::service::of(&server.layout);
        if service.status(host).await.is_ok_and(|status| status.pid.to_string() == pid) {
            // The definition can name a different data directory than the running process uses, if it was edited after
            // the start or depends on a shell variable.
            let container_data_path = format!("/proc/{pid}/root{data_dir}");
            let compare = Command::script(
                r#"[ "$1" -ef "$2" ] && echo same"#,
                &[container_data_path.as_str(), server.data_dir.as_str()],
            );
            return Ok((command_output(host, compare).await?.trim() == "same").then_some(server));
        }
    }
    Ok(None)
}

/// Why the console cannot read the Compose service in which the process `pid` runs.
pub(super) async fn compose_error(host: &Host, pid: &str) -> Result<Option<String>, CallError> {
    let listed = command_output(host, Command::script(LIST_SCRIPT, &[])).await?;
    let containers: Vec<Container> = listed.lines().filter_map(parse_compose_service).collect();
    for container in containers {
        let service = ContainerService::new(&container, "");
        if service.status(host).await.is_ok_and(|status| status.pid.to_string() == pid) {
            let config = Box::pin(MemberConfig::read_compose(host, &container)).await;
            return Ok(config.err().map(|error| error.to_string()));
        }
    }
    Ok(None)
}

fn parse_compose_service(line: &str) -> Option<Container> {
    let [_, name, project, directory, files] = <[&str; 5]>::try_from(line.split('\t').collect::<Vec<_>>()).ok()?;
    // Compose 1 records relative paths.
    let absolute = |file: &str| match file.starts_with('/') {
        true => file.to_owned(),
        false => format!("{directory}/{}", file.trim_start_matches("./")),
    };
    let files = files.split(',').map(absolute).collect();
    Some(Container {
        engine: "docker".into(),
        name: name.into(),
        project: project.into(),
        directory: directory.into(),
        files,
    })
}
