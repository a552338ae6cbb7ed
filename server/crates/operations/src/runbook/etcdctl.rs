//! Runs etcdctl on the plan's hosts from a runbook. Credentials come from the script's environment and reach the host
//! through a pipe, so they appear in neither the script nor the process list. An etcdctl failure is never taken as
//! evidence of the cluster's state, such as quorum loss.

use super::lane_login;
use crate::effect::{ClusterTarget, Condition, Effect, SnapshotWork};
use crate::observe::LOOPBACK;
use crate::plan::{Lane, Login, Plan, Step};
use crate::shell::{command_line, quote};
use quorate_domain::names::split_url;

/// The runbook's shell functions. `ctl` takes the login, SSH port, sudo prefix and etcdctl arguments. `leaderless`
/// takes the login, SSH port and sudo prefix, then a member's address, port and URL.
const SHELL_FUNCTIONS: &str = r#"
# Runs etcdctl on a host with the ETCDCTL_* credentials from this environment.
access() {
  local v
  for v in ETCDCTL_CACERT ETCDCTL_CERT ETCDCTL_KEY ETCDCTL_USER ETCDCTL_PASSWORD; do
    [ -z "${!v:-}" ] || printf '%s=%s\n' "$v" "${!v}"
  done
}
ctl() { access | on "$1" "$2" "$3 sh -c 'while IFS= read -r v; do export \"\$v\"; done; PATH=\$PATH:/usr/local/bin; exec etcdctl \"\$@\"' etcdctl $4"; }
# Succeeds if a member reports no leader or does not respond (as when it starts without its peers).
# If the port responds but etcdctl fails, the member may be healthy, so the script exits.
leaderless() {
  local said
  said=$(on "$1" "$2" "getent ahosts $4 >/dev/null && timeout 5 bash -c : && ! timeout 5 bash -c '
    exec 3<>/dev/tcp/\$0/\$1 || exit 1
    printf \"GET / HTTP/1.0\r\n\r\n\" >&3; head -c 1 <&3; :' $4 $5 >/dev/null 2>&1 && echo silent" </dev/null) || true
  [ "$said" != silent ] || return 0
  # No login, because etcd cannot authenticate users without quorum.
  said=$(ETCDCTL_USER='' ETCDCTL_PASSWORD='' ctl "$1" "$2" "$3" "--endpoints=$6 --command-timeout=5s endpoint status --write-out=fields") || {
    echo "etcdctl on $1 gets no response from $6, which may still be healthy. If it requires client certificates, set ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY to files on that host and run this script again." >&2
    exit 1
  }
  grep -qx '"Leader" : 0' <<<"$said"
}
"#;

pub fn etcdctl_command(login: &Login, args: &[&str]) -> String {
    let mut args: Vec<String> = args.iter().map(|w| (*w).to_owned()).collect();
    // A member that is closed to clients listens on loopback, which its certificate may not name.
    if args.iter().any(|word| word.starts_with(&format!("https://{LOOPBACK}:"))) {
        args.insert(0, "--insecure-skip-tls-verify".into());
    }
    format!("ctl {} {}", login_args(login), quote(&command_line(&args)))
}

fn login_args(login: &Login) -> String {
    let sudo = if login.sudo { "sudo -n --" } else { "" };
    format!("{} {} {}", quote(&login.destination), login.port, quote(sudo))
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

fn clusters_queried_by_lane(lane: &Lane) -> impl Iterator<Item = &ClusterTarget> {
    let unless = lane.unless.iter().chain(lane.actions.iter().filter_map(|action| action.unless.as_ref()));
    let from_effects = lane.actions.iter().filter_map(|action| match &action.effect {
        Effect::Member { cluster, .. }
        | Effect::Canary { cluster, .. }
        | Effect::SaveMembers { cluster }
        | Effect::Downgrade { cluster, .. }
        | Effect::ClearAlarms { cluster, .. }
        | Effect::Space { cluster, .. }
        | Effect::Snapshot(SnapshotWork::Save { cluster, .. }) => Some(cluster),
        Effect::Guard { condition, .. } | Effect::Wait { condition, .. } => condition_cluster(condition),
        _ => None,
    });
    unless.filter_map(condition_cluster).chain(from_effects)
}

fn condition_cluster(condition: &Condition) -> Option<&ClusterTarget> {
    match condition {
        Condition::Succeeds { .. }
        | Condition::Prints { .. }
        | Condition::Serves { .. }
        | Condition::WouldRestart { .. } => None,
        Condition::MembersAgree { cluster, .. }
        | Condition::CaughtUp { cluster, .. }
        | Condition::ContentIs { cluster, .. }
        | Condition::NoQuorum { cluster, .. }
        | Condition::Leads { cluster, .. }
        | Condition::Version { cluster, .. }
        | Condition::CanStop { cluster, .. } => Some(cluster),
    }
}
