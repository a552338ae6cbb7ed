//! Finds the unit of a process that listens on one of etcd's ports.

use crate::plan::config::MemberConfig;
use quorate_domain::monitoring::diagnosis::{Listener, ServiceStart};
use quorate_domain::names::split_url;
use quorate_remote::{Command, Host};

const SCRIPT: &str = include_str!("owner.sh");

/// Runs no command unless a port is taken. The conflict is reported even if the unit stays unknown.
pub(super) async fn add_units(host: &Host, config: &MemberConfig, listeners: &mut [Listener]) {
    let lists = config.settings().iter().filter(|(name, _)| name.starts_with("listen-"));
    let urls = lists.flat_map(|(_, list)| list.split(','));
    let ports = Vec::from_iter(urls.filter_map(|url| Some(split_url(url.trim()).ok()?.1)));

    for listener in listeners {
        let Some(pid) = listener.pid.filter(|_| ports.contains(&listener.port)) else { continue };
        let command = Command::script(SCRIPT, &[&pid.to_string()]).root().deadline(super::TIMEOUT);
        let Ok(output) = host.run(command).await else { continue };

        let text = output.text();
        let has = |property: &str| text.lines().any(|line| line == property);
        let start = if has("UnitFileState=enabled") { ServiceStart::AtBoot } else { ServiceStart::Manual };
        listener.unit = text.lines().next().unwrap_or_default().to_owned();
        listener.service = has(&format!("MainPID={pid}")).then_some(start);
    }
}
