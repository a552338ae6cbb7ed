//! The shell equivalent of `Effect::ClearAlarms`.

use super::etcdctl::etcdctl_command;
use super::members::endpoints;
use crate::plan::Login;
use crate::plan::effect::{ClusterTarget, MemberTarget};
use crate::plan::steps::restore::processing_timeout_seconds;
use quorate_domain::HostId;

/// Returns the commands that clear the alarms. Each member is queried from its own host, because it may listen only on
/// loopback.
pub fn clear(logins: &[(HostId, Login)], first: &Login, cluster: &ClusterTarget, quota: u64, corrupt: bool) -> String {
    // Cap the quota twice: at etcd's 8 GiB maximum for the timeout, and at `i64::MAX` because the shell compares signed
    // numbers.
    let timeout = format!("--command-timeout={}s", processing_timeout_seconds(quota.min(8 << 30)));
    let quota = i64::try_from(quota).unwrap_or(i64::MAX);
    let etcdctl_on = |member: &MemberTarget, args: &[&str]| {
        let login =
            logins.iter().find(|(host, _)| member.host.as_ref() == Some(host)).map_or(first, |(_, login)| login);
        let endpoint = endpoints(&ClusterTarget { members: vec![member.clone()], ..cluster.clone() });
        etcdctl_command(login, &[&["--endpoints", &endpoint, &timeout], args].concat())
    };
    let Some(first_member) = cluster.members.first() else { return ":".into() };
    let mut lines = vec![format!("alarms=$({})", etcdctl_on(first_member, &["alarm", "list"]))];
    if !corrupt {
        lines
            .push("case $alarms in *CORRUPT*) echo 'the restored data has a CORRUPT alarm' >&2; exit 1 ;; esac".into());
    }
    lines.push(format!("case $alarms in *NOSPACE*) limit={} ;; *) limit={quota} ;; esac", quota / 10 * 9));
    for member in &cluster.members {
        lines.push(format!(
            "fields=$({})\n\
             if [ \"$(sed -n 's/^\"DBSize\" : //p' <<<\"$fields\")\" -ge $limit ]; then\n  \
             {}\" $(sed -n 's/^\"Revision\" : //p' <<<\"$fields\")\" || true  # fails if already compacted\n  \
             {}\nfi",
            etcdctl_on(member, &["endpoint", "status", "--write-out=fields"]),
            etcdctl_on(member, &["compact", "--physical"]),
            etcdctl_on(member, &["defrag"]),
        ));
    }
    lines.push(etcdctl_on(first_member, &["alarm", "disarm"]));
    lines.join("\n")
}
