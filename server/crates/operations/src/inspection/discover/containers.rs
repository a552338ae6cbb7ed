//! Finds etcd in Docker and Podman containers, and the Compose service or systemd unit that defines each.

use super::command_output;
use super::process::{EtcdServer, ProcessInfo, layout_of};
use crate::error::CallError;
use crate::plan::config::MemberConfig;
use quorate_domain::clusters::{Container, Layout};
use quorate_remote::{Command, Host};
use serde_json::Value;
use std::collections::BTreeSet;

const LIST_SCRIPT: &str = include_str!("containers.sh");
const INSPECT_FORMAT: &str = "[{{json .Name}}, {{json .Config.Labels}}, {{json .NetworkSettings.Ports}}]";
const COMPOSE_LABELS: [&str; 4] = ["service", "project", "project.working_dir", "project.config_files"];

/// The containers whose definition the console understands, whether they run or not.
pub(crate) async fn container_servers(host: &Host) -> Result<Vec<EtcdServer>, CallError> {
    let mut servers = Vec::new();
    for layout in definitions(host).await? {
        servers.extend(read_server(host, &layout).await);
    }
    Ok(servers)
}

async fn definitions(host: &Host) -> Result<Vec<Layout>, CallError> {
    let listed = command_output(host, Command::script(LIST_SCRIPT, &[])).await?;
    let layout = |line: &str| match line.strip_prefix("unit\t") {
        Some(unit) => Some(Layout { unit: unit.into(), ..Layout::default() }),
        None => parse_compose_service(line).map(|service| container_layout(service, "")),
    };
    Ok(listed.lines().collect::<BTreeSet<&str>>().into_iter().filter_map(layout).collect())
}

fn container_layout(container: Container, unmanaged_reason: &str) -> Layout {
    Layout { container: Some(container.into()), ..Layout::unmanaged(unmanaged_reason) }
}

async fn read_server(host: &Host, layout: &Layout) -> Result<EtcdServer, CallError> {
    let config = MemberConfig::read_layout(host, layout).await?;
    config.container().ok_or("the unit runs no container")?;

    let (data_dir, has_own_network) = (config.path("data-dir").unwrap_or_default(), config.has_own_network());
    let server = EtcdServer::from_settings(config.settings(), "/");
    Ok(EtcdServer { layout: layout_of(&config), data_dir, has_own_network, config: Some(config), ..server })
}

/// Completes `observed`, the server of a running process, with its container. `None` if no engine knows the process.
pub(super) async fn container_of(
    host: &Host,
    running: &ProcessInfo,
    observed: &EtcdServer,
) -> Result<Option<EtcdServer>, CallError> {
    let Some((engine, id)) = running.container_id() else { return Ok(None) };
    let inspect = Command::new([engine, "container", "inspect", "--format", INSPECT_FORMAT, id]);
    let output = command_output(host, inspect).await?;
    let Ok((name, labels, ports)) = serde_json::from_str::<(String, Value, Value)>(&output) else { return Ok(None) };

    let labels = COMPOSE_LABELS.map(|label| labels[format!("com.docker.compose.{label}")].as_str().unwrap_or_default());
    let service = parse_compose_service(&format!("compose\t{}", labels.join("\t")));
    let candidates = match service.filter(|service| engine == "docker" && !service.directory.is_empty()) {
        Some(service) => vec![container_layout(service, "")],
        None => definitions(host).await?.into_iter().filter(|layout| !layout.unit.is_empty()).collect(),
    };

    let (name, project) = (name.trim_start_matches('/').to_owned(), labels[1].to_owned());
    let plain = Container { engine: engine.into(), name, project, ..Container::default() };
    let server = match defined_server(host, running, observed, &plain.name, candidates).await {
        Ok(server) => server,
        Err(reason) => EtcdServer { layout: container_layout(plain.clone(), &reason.to_string()), ..observed.clone() },
    };

    let mut server = EtcdServer { has_own_network: running.has_own_network, container: Some(plain), ..server };
    server.published = published_addresses(&ports, server.listen_port());
    Ok(Some(server))
}

/// The server as one of `candidates` defines it, or the reason why the console cannot edit its definition.
async fn defined_server(
    host: &Host,
    running: &ProcessInfo,
    observed: &EtcdServer,
    name: &str,
    candidates: Vec<Layout>,
) -> Result<EtcdServer, CallError> {
    let mut reason =
        format!("its etcd runs in the container {name}. Define that container in a Compose file or a unit").into();
    for layout in candidates {
        let server =
            match read_server(host, &Layout { image_settings: running.variable_settings(observed), ..layout }).await {
                Ok(server) => server,
                Err(error) => {
                    reason = error;
                    continue;
                }
            };
        let Some((config, container)) = server.config.as_ref().zip(server.layout.container.as_ref()) else { continue };
        if !config.unit.is_empty() && container.name != name {
            continue;
        }

        let file = &config.main_file().path;
        if running.has_flags() && !config.has_flags() {
            return Err(
                format!("its image passes flags to etcd. In {file}, make the command `etcd` with those flags").into()
            );
        }
        // The definition can have been edited after the start, or depend on a shell variable.
        let used = format!("/proc/{}/root{}", running.pid, observed.data_dir);
        let compare = Command::script(r#"[ "$1" -ef "$2" ] && echo same"#, &[&used, &server.data_dir]);
        return match command_output(host, compare).await?.trim() {
            "same" => Ok(server),
            _ => Err(format!("its container does not use {}. Correct the volume in {file}", server.data_dir).into()),
        };
    }
    Err(reason)
}

/// The host's addresses and ports at which the engine publishes a container's `port`.
fn published_addresses(ports: &Value, port: u16) -> Vec<(String, u16)> {
    let address = |entry: &Value| Some((entry["HostIp"].as_str()?.into(), entry["HostPort"].as_str()?.parse().ok()?));
    ports[format!("{port}/tcp")].as_array().into_iter().flatten().filter_map(address).collect()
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
