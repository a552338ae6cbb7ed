//! Upgrades and downgrades in a runbook. etcdctl does not show the cluster version or the feature gates, so curl reads
//! them.

use super::etcdctl::etcdctl_command;
use super::{action_script, condition_script};
use crate::plan::effect::{ClusterTarget, MemberTarget, VersionState, downgrade_etcdctl_args, minor_version};
use crate::plan::shell::quote;
use crate::plan::{Lane, Login, Plan};
use quorate_domain::etcd::version::Version;

/// Returns a shell condition that succeeds if `state` holds.
pub fn state(login: &Login, cluster: &ClusterTarget, state: &VersionState) -> String {
    let get = |member: &MemberTarget, path: &str| curl_command(login, &format!("{}{path}", member.client_url));
    let get_from = |name: &str, path: &str| {
        let member = cluster.members.iter().find(|member| member.name == name);
        member.map_or_else(|| "false".into(), |member| get(member, path))
    };
    let prints = |command: String, pattern: String| format!("{command} | grep -E {} >/dev/null", quote(&pattern));
    match state {
        VersionState::Runs { member, version } => {
            prints(get_from(member, "/version"), format!(r#""etcdserver":"{version}""#))
        }
        VersionState::Cluster { version, storage } => {
            let minor = minor_version(*version);
            let storage = if *storage { format!(r#"(}}|,"storage":"{minor}.0")"#) } else { String::new() };
            let conditions = cluster.members.iter();
            let conditions =
                conditions.map(|m| prints(get(m, "/version"), format!(r#""etcdcluster":"{minor}.0"{storage}"#)));
            conditions.collect::<Vec<_>>().join(" && ")
        }
        VersionState::Reversible { member, to } => {
            let old = format!(r#""etcdserver":"{}\."#, minor_version(*to));
            let conditions = cluster.members.iter().map(|m| prints(get(m, "/version"), old.clone()));
            format!("{} || ! {} >/dev/null", conditions.collect::<Vec<_>>().join(" || "), get_from(member, "/version"))
        }
        VersionState::Gates { member, gates } => {
            let conditions = gates.iter().map(|(name, enabled)| {
                let metric = format!(r#"^etcd_server_feature_enabled.name="{name}".* {}$"#, u8::from(*enabled));
                prints(get_from(member, "/metrics"), metric)
            });
            conditions.collect::<Vec<_>>().join(" && ")
        }
    }
}

/// Enables or cancels a downgrade. Errors are ignored and the following wait checks the result, because etcdctl fails
/// if the change is already applied and lacks the command in 3.5.
pub fn downgrade(login: &Login, cluster: &ClusterTarget, to: Option<Version>) -> String {
    let (endpoints, command) = (cluster.endpoints(), downgrade_etcdctl_args(to));
    let args: Vec<&str> = ["--endpoints", endpoints.as_str()].into_iter().chain(command.split(' ')).collect();
    format!("{} || true", etcdctl_command(login, &args))
}

pub fn save_members(login: &Login, cluster: &ClusterTarget) -> String {
    let endpoints = cluster.endpoints();
    let member = |verb: &str| etcdctl_command(login, &["--endpoints", &endpoints, "member", verb]);
    format!(
        "{} | awk -F', ' '$6 == \"false\" {{ print $1, $4 }}' |\n\
         while read -r id urls; do {}\" $id --peer-urls='$urls'\"; done",
        member("list"),
        member("update")
    )
}

/// Wraps the script of a lane so that a failure runs the lane's rollback.
pub fn with_rollback(plan: &Plan, login: &Login, lane: &Lane, body: &str) -> String {
    let skip_rollback_condition =
        lane.undo_unless.as_ref().map_or_else(|| "false".into(), |c| condition_script(login, c));
    let undo: String = lane.undo.iter().map(|action| action_script(&plan.logins, login, action)).collect();
    format!(
        "(\nroll_back() {{\nif {skip_rollback_condition}; then return; fi\nstep 'Roll back the failed step'\n{undo}}}\n\
         trap '[ $? = 0 ] || roll_back' EXIT\n{body})\n"
    )
}

/// Returns a curl command for `url` that uses the same certificate files as etcdctl.
fn curl_command(login: &Login, url: &str) -> String {
    let sudo = if login.sudo { "sudo -n -- " } else { "" };
    let tls = "${ETCDCTL_CACERT:+--cacert '$ETCDCTL_CACERT'} \
               ${ETCDCTL_CERT:+--cert '$ETCDCTL_CERT' --key '$ETCDCTL_KEY'}";
    format!(
        "on {} {} \"{sudo}curl -fs --noproxy '*' --max-time 5 {tls} \"{} </dev/null",
        quote(&login.destination),
        login.port,
        quote(&quote(url))
    )
}
