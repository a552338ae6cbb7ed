//! Runs etcdctl on the plan's hosts from a runbook. Credentials come from the script's environment and reach the host
//! through a pipe, so they appear in neither the script nor the process list. An etcdctl failure is never taken as
//! evidence of the cluster's state, such as quorum loss.

use super::lane_login;
use crate::plan::effect::ClusterTarget;
use crate::plan::shell::{command_line, quote};
use crate::plan::{Login, Plan, Step};
use crate::planner::observe::LOOPBACK;
use crate::shared::needs::clusters_queried_by_lane;
use crate::shared::restoring::settings::to_loopback_urls;
use quorate_domain::names::split_url;

const SHELL_FUNCTIONS: &str = include_str!("etcdctl.sh");

pub fn etcdctl_command(login: &Login, args: &[&str]) -> String {
    let mut args: Vec<String> = args.iter().map(|w| (*w).to_owned()).collect();
    // The name of a container does not resolve on its host.
    if let Some((_, url)) = &login.container {
        args.iter_mut().for_each(|word| *word = word.replace(url, &to_loopback_urls(url)));
    }
    // A member that is closed to clients listens on loopback, which its certificate may not name.
    if args.iter().any(|word| word.starts_with(&format!("https://{LOOPBACK}:"))) {
        args.insert(0, "--insecure-skip-tls-verify".into());
    }
    format!("ctl {} {}", login_args(login), quote(&command_line(&args)))
}

fn login_args(login: &Login) -> String {
    let sudo = if login.sudo { "sudo -n --" } else { "" };
    let enter = login.container.as_ref().map(|(enter, _)| format!(" {}", command_line(enter))).unwrap_or_default();
    format!("{} {} {}", quote(&login.destination), login.port, quote(&format!("{sudo}{enter}")))
}

/// Returns a condition that succeeds if no member has a leader. The script exits if that cannot be determined.
pub fn no_quorum(login: &Login, cluster: &ClusterTarget) -> String {
    // Quoted twice: for the script, and for the host's shell.
    let quote_twice = |text: &str| quote(&quote(text));
    let conditions = cluster.members.iter().map(|member| {
        let (address, port) = split_url(&member.client_url).unwrap_or_default();
        format!("leaderless {} {} {port} {}", login_args(login), quote_twice(&address), quote_twice(&member.client_url))
    });
    conditions.collect::<Vec<_>>().join(" && ")
}

/// Returns the shell functions that `steps` need to query a cluster. If the cluster requires certificates or a login,
/// the script tests them from each host before it changes anything.
pub fn preamble(plan: &Plan, steps: &[Step]) -> String {
    let queried = queried_clusters(plan, steps);
    if queried.is_empty() {
        return String::new();
    }
    let mut script = SHELL_FUNCTIONS.to_owned();
    if let Some((_, cluster)) = queried.iter().find(|(_, cluster)| cluster.access.is_some()) {
        let reason = format!("{} requires client certificates or a login", cluster.name);
        script.push_str(&format!("[ -n \"$(access)\" ] || {}\n", exit_with_credentials_hint(&reason)));
    }
    // A cluster that the plan creates does not exist yet.
    for (login, cluster) in queried.iter().filter(|(_, cluster)| plan.cluster.is_some() && needs_credentials(cluster)) {
        let list =
            etcdctl_command(login, &["--endpoints", &cluster.endpoints(), "--command-timeout=5s", "member", "list"]);
        let reason =
            format!("{} has a leader, but etcdctl on {} cannot list its members", cluster.name, login.destination);
        script.push_str(&format!(
            "{list} >/dev/null || {{ {}; }} || {}\n",
            no_quorum(login, cluster),
            exit_with_credentials_hint(&reason)
        ));
    }
    script
}

fn needs_credentials(cluster: &ClusterTarget) -> bool {
    cluster.access.is_some() || cluster.members.iter().any(|member| member.client_url.starts_with("https://"))
}

fn exit_with_credentials_hint(reason: &str) -> String {
    let hint = "set ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY to files that exist on each host, and ETCDCTL_USER to \
     name:password if authentication is enabled";
    format!("{{ echo {} >&2; exit 1; }}", quote(&format!("{reason}: {hint}")))
}

/// Returns each distinct pair of a login and a cluster that `steps` query from it.
fn queried_clusters<'p>(plan: &'p Plan, steps: &'p [Step]) -> Vec<(&'p Login, &'p ClusterTarget)> {
    let mut pairs: Vec<(&Login, &ClusterTarget)> = Vec::new();
    for lane in steps.iter().flat_map(|step| &step.lanes) {
        let Some(login) = lane_login(plan, lane) else { continue };
        for cluster in clusters_queried_by_lane(lane) {
            if !pairs.iter().any(|(from, known)| *from == login && known.name == cluster.name) {
                pairs.push((login, cluster));
            }
        }
    }
    pairs
}
