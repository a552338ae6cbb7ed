//! Membership in a runbook: etcdctl on the first host. Invariant: like the console's own way it looks first, so that a
//! script that was stopped can be run again, and where etcdctl gives no answer the script ends; ids that etcd gives only when a
//! member is added are looked up by peer URL.

use super::etcdctl::ctl;
use crate::{
    effect::{ClusterTarget, MemberCall, MemberRef, MemberTarget},
    observe::LOOPBACK,
    plan::Login,
    shell::word,
};
use quorate_domain::{names::split_url, snapshots::Content, wide::Wide};

/// Members that are not open to clients answer on their own hosts only: there the one of that host is asked, which answers
/// with a majority behind it and not otherwise.
pub(super) fn endpoints(cluster: &ClusterTarget) -> String {
    let closed = cluster.members.iter().find(|m| m.loopback);
    let url = |m: &MemberTarget| {
        let (scheme, _) = m.client_url.split_once("://")?;
        let (_, port) = split_url(&m.client_url).ok()?;
        Some(format!("{scheme}://{LOOPBACK}:{port}"))
    };
    closed.and_then(url).unwrap_or_else(|| cluster.endpoints())
}

fn etcdctl(login: &Login, cluster: &ClusterTarget, words: &[&str]) -> String {
    let endpoints = endpoints(cluster);
    let given = ["--endpoints", &endpoints, "--command-timeout=5s"];
    ctl(login, &[given.as_slice(), words].concat())
}

/// Exits 0 when the chosen members answer and are healthy.
pub fn healthy(login: &Login, cluster: &ClusterTarget, wanted: impl Fn(&MemberTarget) -> bool) -> String {
    let some =
        ClusterTarget { members: cluster.members.iter().filter(|m| wanted(m)).cloned().collect(), ..cluster.clone() };
    // etcdctl calls a member unhealthy while an alarm is raised, although it follows the leader.
    format!(
        "{{ health=$({} 2>&1) || {{ grep -q 'Active Alarm' <<<\"$health\" && \
         ! grep 'is unhealthy' <<<\"$health\" | grep -v 'Active Alarm' >/dev/null; }}; }}",
        etcdctl(login, &some, &["endpoint", "health"])
    )
}

/// Exits 0 when a member says that it leads, and is no learner.
pub fn leads(login: &Login, member: &MemberTarget) -> String {
    let status = ctl(login, &["--endpoints", &member.client_url, "--command-timeout=1s", "endpoint", "status"]);
    format!("{status} 2>/dev/null | grep -F ', true, false, ' >/dev/null")
}

/// Exits 0 when a member had as many live keys as the snapshot at this revision, or has now; which ones they are only the console
/// knows.
pub fn content(
    login: &Login,
    cluster: &ClusterTarget,
    member: &str,
    content: &Content,
    revision: Option<Wide>,
) -> String {
    let one = cluster.members.iter().filter(|m| m.name == member).cloned().collect();
    let one = ClusterTarget { members: one, ..cluster.clone() };
    let mut count = vec!["get", "", "--from-key", "--count-only", "--write-out=fields", "--consistency=s"];
    let at = revision.map(|revision| format!("--rev={revision}"));
    count.extend(at.as_deref());
    let wanted = format!("\"Count\" : {}", content.keys);
    format!("{} | grep -xF {} >/dev/null", etcdctl(login, &one, &count), word(&wanted))
}

/// Exits 0 when the learner has nearly all of the leader's log. `endpoint status` prints, by comma and space, the endpoint and some
/// more, which is not the same in 3.5 and 3.6, and then: is leader, is learner, term, index, applied index.
pub fn caught_up(login: &Login, cluster: &ClusterTarget, member: &MemberRef, entries: u64) -> String {
    let status = etcdctl(login, cluster, &["endpoint", "status"]);
    let awk = "{ for (i = 2; i < NF && ($i \" \" $(i + 1)) !~ /^(true|false) (true|false)$/; i++); \
               if ($i == \"true\") lead = $(i + 3); if ($1 == url) own = $(i + 4) } \
               END { exit !(own != \"\" && lead != \"\" && lead - own <= max && lead - own <= lead / 10) }";
    let (url, awk) = (word(&member.client_url), word(awk));
    // A member that is down makes etcdctl fail after it has told of the others.
    format!("{{ {status} 2>/dev/null || true; }} | awk -F', ' -v url={url} -v max={entries} {awk}")
}

/// The change, unless it is so already.
pub fn call(login: &Login, cluster: &ClusterTarget, call: &MemberCall, seconds: u32) -> String {
    // A pipe or a condition around it would hide that etcdctl failed, and a member that is still there would pass for gone.
    let list = format!("members=$({})", etcdctl(login, cluster, &["member", "list"]));
    // The member's line of the list, its id the first field.
    let grep = |member: &MemberRef| match member.id {
        Some(id) => format!("grep {} <<<\"$members\"", word(&format!("^{id},"))),
        None => format!("grep -F {} <<<\"$members\"", word(&format!(", {},", member.peer_url))),
    };
    let id_of = |member: &MemberRef| format!("{} | grep -Eo '^[0-9a-f]+'", grep(member));
    let known = |member: &MemberRef| {
        let missing = word(&format!("{} is not a member of {}", member.name, cluster.name));
        format!("{list}\nid=$({}) || {{ echo {missing} >&2; exit 1; }}", id_of(member))
    };
    // The command is one quoted word; the id is put behind it when the script runs.
    let with_id = |verb: &[&str]| {
        let words: Vec<&str> = verb.iter().copied().chain(["QUORATE_ID"]).collect();
        etcdctl(login, cluster, &words).replace("QUORATE_ID'", "'\"$id\"")
    };
    // A change can succeed although etcdctl fails, as when the member that was asked is the one that is removed.
    let ensure = |done: String, command: String| {
        format!(
            "SECONDS=0\nuntil {done} >/dev/null || {command} || {{ {list} && {done} >/dev/null; }}; do\n\
             [ $SECONDS -lt {seconds} ] || exit 1; sleep 1\ndone"
        )
    };
    match call {
        MemberCall::AddLearner(m) => {
            let peer_urls = format!("--peer-urls={}", m.peer_url);
            let add = etcdctl(login, cluster, &["member", "add", &m.name, "--learner", &peer_urls]);
            format!("{list}\n{}", ensure(grep(m), add))
        }
        MemberCall::Promote(m) => {
            let voter = format!("{} | grep -v ', true$'", grep(m));
            format!("{}\n{}", known(m), ensure(voter, with_id(&["member", "promote"])))
        }
        MemberCall::Remove(m) => format!(
            "{list}\nid=$({} || true)\n{}",
            id_of(m),
            ensure(format!("! {}", grep(m)), with_id(&["member", "remove"]))
        ),
        MemberCall::MoveLeader(m) => format!("{}\n{}", known(m), with_id(&["move-leader"])),
        MemberCall::StepAside(m) => {
            // A member that is down makes etcdctl fail after it has told of the others.
            let status = etcdctl(login, cluster, &["endpoint", "status"]);
            let silent = word(&format!("etcdctl cannot reach any member of {}", cluster.name));
            let own = word(&format!("{},", m.client_url));
            format!(
                "status=$({status} || true)\n\
                 [ -n \"$status\" ] || {{ echo {silent} >&2; exit 1; }}\n\
                 if grep -F {own} <<<\"$status\" | grep -q ', true, false, '; then\n\
                 id=$(grep -vF {own} <<<\"$status\" | grep ', false, false, ' | head -n 1 | cut -d, -f2 | tr -d ' ')\n\
                 {}\nfi",
                with_id(&["move-leader"])
            )
        }
        MemberCall::UpdatePeer { member: m, to, .. } => {
            let updated = format!("{} | grep -F {}", grep(m), word(&format!(", {to}, ")));
            format!("{}\n{}", known(m), ensure(updated, with_id(&["member", "update", &format!("--peer-urls={to}")])))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::{HostId, MemberId, cluster::Reach};

    #[test]
    fn every_change_is_valid_shell_that_looks_first() {
        let login = Login { destination: "ops@10.77.0.11".into(), port: 22, sudo: true };
        let url = |port: u16| format!("http://10.77.0.11:{port}");
        let target = MemberTarget {
            name: "lab1".into(),
            host: Some(HostId::from_random([1; 10])),
            client_url: url(2379),
            peer_url: url(2380),
            loopback: false,
        };
        let cluster = ClusterTarget { name: "demo".into(), reach: Reach::Direct, access: None, members: vec![target] };
        let member = |id| MemberRef { name: "lab1".into(), id, peer_url: url(2380), client_url: url(2379) };
        let (old, new) = (member(Some(MemberId(0xab))), member(None));
        for change in [
            MemberCall::AddLearner(new.clone()),
            MemberCall::Promote(new.clone()),
            MemberCall::Remove(old.clone()),
            MemberCall::Remove(new.clone()),
            MemberCall::MoveLeader(old.clone()),
            MemberCall::StepAside(old.clone()),
            MemberCall::UpdatePeer { member: old, to: url(2390), outage: false },
        ] {
            let script = call(&login, &cluster, &change, 15);
            let check = std::process::Command::new("bash").args(["-n", "-c", &script]).status().expect("bash runs");
            assert!(check.success(), "{script}");
            assert!(script.contains("member list") || script.contains("endpoint status"), "{script}");
            assert!(!script.contains("QUORATE_ID"), "{script}");
        }
        for script in [caught_up(&login, &cluster, &new, 100), healthy(&login, &cluster, |_| true)] {
            let check = std::process::Command::new("bash").args(["-n", "-c", &script]).status().expect("bash runs");
            assert!(check.success(), "{script}");
        }
    }

    /// Whether a script comes to its end where `etcdctl` runs in place of the program.
    fn ends(script: &str, etcdctl: &str) -> bool {
        let script = format!("set -euo pipefail\nctl() {{ {etcdctl}; }}\n{script}\n");
        std::process::Command::new("bash").args(["-c", &script]).status().expect("bash runs").success()
    }

    #[test]
    fn a_change_that_is_made_is_not_asked_for_again() {
        let login = Login { destination: "ops@10.77.0.11".into(), port: 22, sudo: true };
        let cluster = ClusterTarget { name: "demo".into(), reach: Reach::Direct, access: None, members: Vec::new() };
        let peer_url = "http://10.77.0.12:2380".to_owned();
        let member = MemberRef { name: "lab2".into(), id: None, peer_url: peer_url.clone(), client_url: String::new() };
        let there = |learner: bool| format!("ab, started, lab2, {peer_url}, http://10.77.0.12:2379, {learner}");
        let other = "cd, started, lab1, http://10.77.0.11:2380, http://10.77.0.11:2379, false";
        let lists = |list: &str| format!("case $4 in *'member list') echo {} ;; *) return 1 ;; esac", word(list));
        for (change, done, open) in [
            (MemberCall::AddLearner(member.clone()), there(true), other.to_owned()),
            (MemberCall::Promote(member.clone()), there(false), there(true)),
            (MemberCall::Remove(member), other.to_owned(), there(false)),
        ] {
            let script = call(&login, &cluster, &change, 0);
            assert!(ends(&script, &lists(&done)), "{script}");
            assert!(!ends(&script, &lists(&open)), "{script}");
            let response_lost = format!(
                "if [ -n \"${{sent-}}\" ]; then {}; else {} || {{ sent=1; return 1; }}; fi",
                lists(&done),
                lists(&open).replace("return 1", "false")
            );
            assert!(ends(&script, &response_lost), "{script}");
        }
    }

    #[test]
    fn a_learner_catches_up_whichever_etcdctl_says_so_and_whoever_is_down() {
        let login = Login { destination: "ops@10.77.0.11".into(), port: 22, sudo: true };
        let cluster = ClusterTarget { name: "demo".into(), reach: Reach::Direct, access: None, members: Vec::new() };
        let url = |n: u8| format!("http://10.77.0.1{n}:2379");
        let new = MemberRef { name: "lab2".into(), id: None, peer_url: String::new(), client_url: url(2) };
        let script = caught_up(&login, &cluster, &new, 100);
        for (more, after) in [("3.5.16, 20 kB", ""), ("3.6.14, 3.6.0, 20 kB, 16 kB, 20%, 2.1 GB", ", , false")] {
            let line = |n: u8, leads: bool, applied: u32| {
                word(&format!("{}, a{n}, {more}, {leads}, {}, 2, 9000, {applied}, {after}", url(n), !leads))
            };
            let says = |applied| format!("echo {}; echo {}; return 1", line(1, true, 9000), line(2, false, applied));
            assert!(ends(&script, &says(8950)), "{more}: {script}");
            assert!(!ends(&script, &says(8000)), "{more}: {script}");
        }
    }
}
