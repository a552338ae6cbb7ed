//! The shell equivalent of `Effect::Auth`.

use super::etcdctl::etcdctl_command;
use super::members::endpoints;
use crate::plan::Login;
use crate::plan::effect::{AuthCall, ClusterTarget};

/// Returns the commands for `call`. The script does not create the user `root`, because the password would appear in
/// the host's process list.
pub fn call(login: &Login, cluster: &ClusterTarget, call: &AuthCall) -> String {
    let endpoints = endpoints(cluster);
    let etcdctl = |args: &[&str]| etcdctl_command(login, &[&["--endpoints", endpoints.as_str()], args].concat());
    match call {
        AuthCall::StoreLogin { .. } | AuthCall::RegisterLogin => {
            "echo 'In Quorate, enter the password of root in the connection settings of the cluster' >&2".into()
        }
        AuthCall::RemoveLogin { .. } => ": # the console removes its new etcd login".into(),
        AuthCall::CopyLogin { .. } => ": # the console copies its etcd login".into(),
        AuthCall::RenewLogin { .. } => ": # the console sets its current etcd password again".into(),
        AuthCall::EnsureRoot => format!(
            "{} >/dev/null || {{ echo 'Run `etcdctl user add root` first' >&2; exit 1; }}\n{} >/dev/null || {}\n{}",
            etcdctl(&["user", "get", "root"]),
            etcdctl(&["role", "get", "root"]),
            etcdctl(&["role", "add", "root"]),
            etcdctl(&["user", "grant-role", "root", "root"]),
        ),
        AuthCall::Enable => etcdctl(&["auth", "enable"]),
        AuthCall::Disable => etcdctl(&["auth", "disable"]),
    }
}
