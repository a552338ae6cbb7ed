//! Membership changes in a runbook, with etcdctl on the first host. Each change checks the current state first, so an
//! interrupted script can be run again. The script exits if etcdctl gets no response. IDs of newly added members are
//! looked up by peer URL.

use super::etcdctl::etcdctl_command;
use crate::plan::Login;
use crate::plan::effect::HostState;
use crate::plan::effect::{ClusterTarget, MemberCall, MemberRef, MemberTarget};
use crate::plan::shell::quote;
use crate::planner::observe::LOOPBACK;
use quorate_domain::backups::snapshots::ContentSummary;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::names::split_url;
use quorate_domain::operations::host_maintenance::RebootRisk;

/// Returns the endpoints for etcdctl. Members that are closed to clients listen only on loopback, so the local member
/// is queried. That member responds only if it has quorum.
pub(super) fn endpoints(cluster: &ClusterTarget) -> String {
    let loopback_member = cluster.members.iter().find(|m| m.loopback);
    let url = |m: &MemberTarget| {
        let (scheme, _) = m.client_url.split_once("://")?;
        let (_, port) = split_url(&m.client_url).ok()?;
        Some(format!("{scheme}://{LOOPBACK}:{port}"))
    };
    loopback_member.and_then(url).unwrap_or_else(|| cluster.endpoints())
}

fn etcdctl(login: &Login, cluster: &ClusterTarget, args: &[&str]) -> String {
    let endpoints = endpoints(cluster);
    let options = ["--endpoints", &endpoints, "--command-timeout=5s"];
    etcdctl_command(login, &[options.as_slice(), args].concat())
}

pub fn healthy_condition(
    login: &Login,
    cluster: &ClusterTarget,
    is_selected: impl Fn(&MemberTarget) -> bool,
) -> String {
    let selected = ClusterTarget {
        members: cluster.members.iter().filter(|m| is_selected(m)).cloned().collect(),
        ..cluster.clone()
    };
    // etcdctl reports a member as unhealthy while an alarm is raised, although it follows the leader.
    format!(
        "{{ health=$({} 2>&1) || {{ grep -q 'Active Alarm' <<<\"$health\" && \
         ! grep 'is unhealthy' <<<\"$health\" | grep -v 'Active Alarm' >/dev/null; }}; }}",
        etcdctl(login, &selected, &["endpoint", "health"])
    )
}

/// Returns a condition that succeeds if the member reports that it is the leader and not a learner.
pub fn is_leader(login: &Login, member: &MemberTarget) -> String {
    let status =
        etcdctl_command(login, &["--endpoints", &member.client_url, "--command-timeout=1s", "endpoint", "status"]);
    format!("{status} 2>/dev/null | grep -F ', true, false, ' >/dev/null")
}

/// Returns a condition that succeeds if the member has the snapshot's number of live keys, at `revision` or now. Only
/// the console can compare the keys themselves.
pub fn key_count_condition(
    login: &Login,
    cluster: &ClusterTarget,
    member: &str,
    content: &ContentSummary,
    revision: Option<JsonU64>,
) -> String {
    let target = cluster.members.iter().filter(|m| m.name == member).cloned().collect();
    let target = ClusterTarget { members: target, ..cluster.clone() };
    let mut count = vec!["get", "", "--from-key", "--count-only", "--write-out=fields", "--consistency=s"];
    let revision_flag = revision.map(|revision| format!("--rev={revision}"));
    count.extend(revision_flag.as_deref());
    let expected = format!("\"Count\" : {}", content.keys);
    format!("{} | grep -xF {} >/dev/null", etcdctl(login, &target, &count), quote(&expected))
}

/// Returns a condition that succeeds if the learner has nearly all of the leader's log.
///
/// `endpoint status` prints comma-separated fields: the endpoint, fields that differ between 3.5 and 3.6, and then is
/// leader, is learner, term, index and applied index.
pub fn caught_up_condition(login: &Login, cluster: &ClusterTarget, member: &MemberRef, entries: u64) -> String {
    let status = etcdctl(login, cluster, &["endpoint", "status"]);
    let awk = "{ for (i = 2; i < NF && ($i \" \" $(i + 1)) !~ /^(true|false) (true|false)$/; i++); \
               if ($i == \"true\") lead = $(i + 3); if ($1 == url) own = $(i + 4) } \
               END { exit !(own != \"\" && lead != \"\" && lead - own <= max && lead - own <= lead / 10) }";
    let (url, awk) = (quote(&member.client_url), quote(awk));
    // If a member is down, etcdctl prints the others and then fails.
    format!("{{ {status} 2>/dev/null || true; }} | awk -F', ' -v url={url} -v max={entries} {awk}")
}

pub fn host_condition(login: &Login, state: &HostState) -> String {
    let value = |cluster, key: String| etcdctl(login, cluster, &["get", "--print-value-only", &key]);
    match state {
        HostState::Up { after_boot } => super::remote_command_from_args(login, &HostState::up_command(after_boot)),
        HostState::WouldBoot { is_enabled, .. } => super::remote_command(login, is_enabled),
        HostState::Rejoined { cluster, member, .. } => healthy_condition(login, cluster, |m| m.name == member.name),
        HostState::Unchanged { .. } => {
            format!("echo {} >&2", quote(&format!("Check by hand that {}", state.summary())))
        }
        HostState::PatroniReplica { cluster, prefix, node } => {
            format!("{} | grep -vxF -e {} >/dev/null", value(cluster, format!("{prefix}leader")), quote(node))
        }
        HostState::PatroniTolerates { accepted, .. } if accepted.contains(&RebootRisk::Paused) => "true".into(),
        HostState::PatroniTolerates { cluster, prefix, .. } => {
            format!(r#"{} | grep -v '"pause": *true' >/dev/null"#, value(cluster, format!("{prefix}config")))
        }
        HostState::PatroniWorks { cluster, prefix, node } => {
            format!("{} | grep -w running >/dev/null", value(cluster, format!("{prefix}members/{node}")))
        }
    }
}

/// Returns the commands that make a membership change, unless it is already applied.
pub fn call(login: &Login, cluster: &ClusterTarget, call: &MemberCall, seconds: u32) -> String {
    // Store the member list in a variable first. In a pipe or a condition, an etcdctl failure would go unnoticed, and
    // an existing member would look removed.
    let list = format!("members=$({})", etcdctl(login, cluster, &["member", "list"]));
    // Selects the member's line in the list. The ID is the first field.
    let grep = |member: &MemberRef| match member.id {
        Some(id) => format!("grep {} <<<\"$members\"", quote(&format!("^{id},"))),
        None => format!("grep -F {} <<<\"$members\"", quote(&format!(", {},", member.peer_url))),
    };
    let id_of = |member: &MemberRef| format!("{} | grep -Eo '^[0-9a-f]+'", grep(member));
    let require_id = |member: &MemberRef| {
        let missing = quote(&format!("{} is not a member of {}", member.name, cluster.name));
        format!("{list}\nid=$({}) || {{ echo {missing} >&2; exit 1; }}", id_of(member))
    };
    // The etcdctl command is a single quoted shell argument, and the script appends the member ID at run time.
    let with_id = |verb: &[&str]| {
        let args: Vec<&str> = verb.iter().copied().chain(["QUORATE_ID"]).collect();
        etcdctl(login, cluster, &args).replace("QUORATE_ID'", "'\"$id\"")
    };
    // A change can succeed although etcdctl fails, for example when the queried member is the one being removed.
    let retry_until_applied = |done: String, command: String| {
        format!(
            "SECONDS=0\nuntil {done} >/dev/null || {command} || {{ {list} && {done} >/dev/null; }}; do\n\
             [ $SECONDS -lt {seconds} ] || exit 1; sleep 1\ndone"
        )
    };
    match call {
        MemberCall::AddLearner(m) => {
            let peer_urls = format!("--peer-urls={}", m.peer_url);
            let add = etcdctl(login, cluster, &["member", "add", &m.name, "--learner", &peer_urls]);
            format!("{list}\n{}", retry_until_applied(grep(m), add))
        }
        MemberCall::Promote(m) => {
            let voter = format!("{} | grep -v ', true$'", grep(m));
            format!("{}\n{}", require_id(m), retry_until_applied(voter, with_id(&["member", "promote"])))
        }
        MemberCall::Remove(m) => format!(
            "{list}\nid=$({} || true)\n{}",
            id_of(m),
            retry_until_applied(format!("! {}", grep(m)), with_id(&["member", "remove"]))
        ),
        MemberCall::MoveLeader(m) => format!("{}\n{}", require_id(m), with_id(&["move-leader"])),
        MemberCall::StepDown(m) => {
            // If a member is down, etcdctl prints the others and then fails.
            let status = etcdctl(login, cluster, &["endpoint", "status"]);
            let unreachable_message = quote(&format!("etcdctl cannot reach any member of {}", cluster.name));
            let member_url = quote(&format!("{},", m.client_url));
            format!(
                "status=$({status} || true)\n\
                 [ -n \"$status\" ] || {{ echo {unreachable_message} >&2; exit 1; }}\n\
                 if grep -F {member_url} <<<\"$status\" | grep -q ', true, false, '; then\n\
                 id=$(grep -vF {member_url} <<<\"$status\" | grep ', false, false, ' | head -n 1 | cut -d, -f2 | tr -d ' ')\n\
                 {}\nfi",
                with_id(&["move-leader"])
            )
        }
        MemberCall::UpdatePeer { member: m, to, .. } => {
            let updated = format!("{} | grep -F {}", grep(m), quote(&format!(", {to}, ")));
            format!(
                "{}\n{}",
                require_id(m),
                retry_until_applied(updated, with_id(&["member", "update", &format!("--peer-urls={to}")]))
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::clusters::ConnectionMode;
    use quorate_domain::{HostId, MemberId};

    #[test]
    fn membership_change_scripts_are_valid_shell_and_query_the_cluster_state() {
        let login = Login { destination: "ops@10.77.0.11".into(), port: 22, sudo: true, container: None };
        let url = |port: u16| format!("http://10.77.0.11:{port}");
        let target = MemberTarget {
            name: "lab1".into(),
            host: Some(HostId::from_random([1; 10])),
            client_url: url(2379),
            peer_url: url(2380),
            loopback: false,
            container: None,
        };
        let cluster =
            ClusterTarget { name: "demo".into(), reach: ConnectionMode::Direct, access: None, members: vec![target] };
        let member = |id| MemberRef { name: "lab1".into(), id, peer_url: url(2380), client_url: url(2379) };
        let (old, new) = (member(Some(MemberId(0xab))), member(None));
        for change in [
            MemberCall::AddLearner(new.clone()),
            MemberCall::Promote(new.clone()),
            MemberCall::Remove(old.clone()),
            MemberCall::Remove(new.clone()),
            MemberCall::MoveLeader(old.clone()),
            MemberCall::StepDown(old.clone()),
            MemberCall::UpdatePeer { member: old, to: url(2390), outage: false },
        ] {
            let script = call(&login, &cluster, &change, 15);
            let check = std::process::Command::new("bash").args(["-n", "-c", &script]).status().expect("bash runs");
            assert!(check.success(), "{script}");
            assert!(script.contains("member list") || script.contains("endpoint status"), "{script}");
            assert!(!script.contains("QUORATE_ID"), "{script}");
        }
        for script in [caught_up_condition(&login, &cluster, &new, 100), healthy_condition(&login, &cluster, |_| true)]
        {
            let check = std::process::Command::new("bash").args(["-n", "-c", &script]).status().expect("bash runs");
            assert!(check.success(), "{script}");
        }
    }

    /// Whether `script` succeeds when the shell code `etcdctl` replaces the real program.
    fn script_succeeds(script: &str, etcdctl: &str) -> bool {
        let script = format!("set -euo pipefail\nctl() {{ {etcdctl}; }}\n{script}\n");
        std::process::Command::new("bash").args(["-c", &script]).status().expect("bash runs").success()
    }

    #[test]
    fn applied_member_change_is_not_repeated() {
        let login = Login { destination: "ops@10.77.0.11".into(), port: 22, sudo: true, container: None };
        let cluster =
            ClusterTarget { name: "demo".into(), reach: ConnectionMode::Direct, access: None, members: Vec::new() };
        let peer_url = "http://10.77.0.12:2380".to_owned();
        let member = MemberRef { name: "lab2".into(), id: None, peer_url: peer_url.clone(), client_url: String::new() };
        let member_line = |learner: bool| format!("ab, started, lab2, {peer_url}, http://10.77.0.12:2379, {learner}");
        let other = "cd, started, lab1, http://10.77.0.11:2380, http://10.77.0.11:2379, false";
        let fake_member_list =
            |list: &str| format!("case $4 in *'member list') echo {} ;; *) return 1 ;; esac", quote(list));
        for (change, done, pending) in [
            (MemberCall::AddLearner(member.clone()), member_line(true), other.to_owned()),
            (MemberCall::Promote(member.clone()), member_line(false), member_line(true)),
            (MemberCall::Remove(member), other.to_owned(), member_line(false)),
        ] {
            let script = call(&login, &cluster, &change, 0);
            assert!(script_succeeds(&script, &fake_member_list(&done)), "{script}");
            assert!(!script_succeeds(&script, &fake_member_list(&pending)), "{script}");
            let response_lost = format!(
                "if [ -n \"${{sent-}}\" ]; then {}; else {} || {{ sent=1; return 1; }}; fi",
                fake_member_list(&done),
                fake_member_list(&pending).replace("return 1", "false")
            );
            assert!(script_succeeds(&script, &response_lost), "{script}");
        }
    }

    #[test]
    fn catch_up_check_reads_3_5_and_3_6_output_with_a_member_down() {
        let login = Login { destination: "ops@10.77.0.11".into(), port: 22, sudo: true, container: None };
        let cluster =
            ClusterTarget { name: "demo".into(), reach: ConnectionMode::Direct, access: None, members: Vec::new() };
        let url = |n: u8| format!("http://10.77.0.1{n}:2379");
        let new = MemberRef { name: "lab2".into(), id: None, peer_url: String::new(), client_url: url(2) };
        let script = caught_up_condition(&login, &cluster, &new, 100);
        for (middle_fields, trailing_fields) in
            [("3.5.16, 20 kB", ""), ("3.6.14, 3.6.0, 20 kB, 16 kB, 20%, 2.1 GB", ", , false")]
        {
            let line = |n: u8, is_leader: bool, applied: u32| {
                quote(&format!(
                    "{}, a{n}, {middle_fields}, {is_leader}, {}, 2, 9000, {applied}, {trailing_fields}",
                    url(n),
                    !is_leader
                ))
            };
            let fake_status =
                |applied| format!("echo {}; echo {}; return 1", line(1, true, 9000), line(2, false, applied));
            assert!(script_succeeds(&script, &fake_status(8950)), "{middle_fields}: {script}");
            assert!(!script_succeeds(&script, &fake_status(8000)), "{middle_fields}: {script}");
        }
    }
}
