//! What a restore finds: who answers, and what lies on each member's host. Invariant: looks only, and asks nothing that needs
//! quorum to be answered; a host that is not reached is a failed check.

use super::settings;
use crate::{
    config::MemberConfig,
    context::Planner,
    effect::{ClusterTarget, MemberTarget},
    error::PlanError,
    membership::only_local,
    observe::Observed,
    restoring,
    steps::hold::{self, Before},
};
use futures::future::join_all;
use quorate_domain::{
    HostId,
    cluster::{ClusterMemberRecord, ClusterRecord},
    host::HostSummary,
    names::check_name,
    plan::Check,
    version::Version,
    wide::Wide,
};
use quorate_etcd::StatusReply;
use quorate_remote::{Command, Host};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::timeout;

const DEADLINE: Duration = Duration::from_secs(20);
/// For the way to a member and its answer.
const ANSWER: Duration = Duration::from_secs(5);

/// A member and its host.
pub(in crate::kinds) struct Site {
    pub member: ClusterMemberRecord,
    pub host: HostSummary,
    pub found: Result<Found, String>,
}

/// What lies on a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::kinds) struct Found {
    /// Its etcd runs, or tries to.
    pub ran: bool,
    /// Its etcd's version.
    pub etcd: Option<Version>,
    /// Path of etcdutl, or of an etcdctl that can restore snapshots; empty if there is neither.
    pub etcdutl: String,
    /// Its version.
    pub etcdutl_version: Option<Version>,
    /// Bytes free where the data lies.
    pub free: Option<u64>,
    /// Bytes free where what is brought lies before that.
    pub staging: Option<u64>,
    /// `owner:group` of the data.
    pub owner: String,
    /// An operation with this token was here.
    pub used: bool,
    /// It set a member's data aside, which still lies there.
    pub kept: bool,
    /// An operation that has not ended keeps its etcd from starting.
    pub held: bool,
    /// Its configuration.
    pub config: MemberConfig,
    /// Its configuration before an unfinished operation restricted the listeners to loopback.
    pub config_before: Option<MemberConfig>,
    /// Its WAL directory, if that is separate.
    pub wal_dir: Option<String>,
}

impl Found {
    /// How its unit was found.
    pub fn before(&self) -> Before {
        Before::of(self.held, self.ran)
    }

    /// A warning if the member serves the v2 API.
    pub fn v2_check(&self, host: &str) -> Option<Check> {
        let enabled = self.config.get("enable-v2") == Some("true");
        enabled.then(|| restoring::v2_check(host, "enable-v2 is set; all v2 keys will be lost"))
    }

    /// The configuration with which it serves clients.
    pub fn open_config(&self) -> &MemberConfig {
        self.config_before.as_ref().unwrap_or(&self.config)
    }
}

/// The cluster as it answers.
pub(in crate::kinds) struct Live {
    /// Names of the voters that answer. No snapshot is taken of a learner: it may be far behind.
    pub answering: Vec<String>,
    /// The newest revision among all that answer.
    pub revision: Option<Wide>,
    /// The members that are confirmed, or why none are.
    pub confirmed: Result<Observed, String>,
}

/// Asks each member by itself, and all of them who is in the cluster.
pub(in crate::kinds) async fn live(planner: &Planner, record: &ClusterRecord) -> Live {
    let target = ClusterTarget::from(record);
    let ask = async |member: &MemberTarget| {
        let ask = async {
            let client = planner.client(&target, member).await.ok()?;
            client.status_without_quorum(ANSWER).await.ok()
        };
        timeout(ANSWER, ask).await.ok().flatten()
    };
    let (answers, confirmed) = tokio::join!(join_all(target.members.iter().map(ask)), planner.observe(&target));
    Live {
        answering: voters(&target.members, &answers),
        revision: answers.iter().flatten().map(|answer| answer.status.revision).max(),
        confirmed,
    }
}

/// Names of those that answered as voters.
fn voters(members: &[MemberTarget], answers: &[Option<StatusReply>]) -> Vec<String> {
    let answered = members.iter().zip(answers).filter_map(|(member, answer)| Some((member, answer.as_ref()?)));
    answered.filter(|(_, answer)| !answer.is_learner).map(|(member, _)| member.name.clone()).collect()
}

/// Looks at the hosts of all members; names of members whose hosts the console does not know.
///
/// # Errors
/// The store failed.
pub(in crate::kinds) async fn sites(
    planner: &Planner,
    record: &ClusterRecord,
    token: &str,
) -> Result<(Vec<Site>, Vec<String>), PlanError> {
    sites_except(planner, record, token, &BTreeMap::new()).await
}

/// Like [`sites`], but does not connect to the hosts in `unreachable`, which maps each to the cause.
///
/// # Errors
/// The store failed.
pub(in crate::kinds) async fn sites_except(
    planner: &Planner,
    record: &ClusterRecord,
    token: &str,
    unreachable: &BTreeMap<HostId, String>,
) -> Result<(Vec<Site>, Vec<String>), PlanError> {
    let (mut known, mut elsewhere) = (Vec::new(), Vec::new());
    for member in &record.members {
        match planner.host_of(member).await? {
            Some(host) => known.push((member.clone(), host)),
            None => elsewhere.push(member.name.clone()),
        }
    }
    let sites = join_all(known.into_iter().map(async |(member, host)| {
        let found = match unreachable.get(&host.id) {
            Some(cause) => Err(cause.clone()),
            None => look_at(planner, &member, &host, token).await,
        };
        Site { member, host, found }
    }));
    Ok((sites.await, elsewhere))
}

/// $1 unit, $2 data directory, $3 token, $4 the hold, $5 etcd. Before 3.6, etcdctl restores snapshots too, and some packages have no etcdutl.
const LOOK: &str = r#"say() { printf '%s\t%s\n' "$1" "$2"; }
say state "$(systemctl show --property=ActiveState --value "$1")"
version=$("$5" --version 2>/dev/null | sed -n 's/^etcd Version: //p')
say etcd "$version"
for tool in "${5%/*}/etcdutl" "$(command -v etcdutl)" "${5%/*}/etcdctl" "$(command -v etcdctl)"; do
  case $tool:$version in *utl:* | *ctl:3.[45].*) ;; *) continue ;; esac
  found=$(ETCDCTL_API=3 "$tool" version 2>/dev/null | sed -n 's/^etcd[uc]tl version: //p')
  [ -n "$found" ] || continue
  say etcdutl "$tool"
  say etcdutl_version "$found"
  [ "$found" != "$version" ] || break
done
say free "$(df --output=avail --block-size=1 -- "$2" 2>/dev/null | tail -n 1 | tr -d ' ')"
say owner "$(stat -L -c %U:%G -- "$2/member" 2>/dev/null || stat -L -c %U:%G -- "$2" 2>/dev/null)"
[ ! -e "$2/aside-$3" ] || say used yes
[ ! -e "$2/aside-$3/member" ] || say kept yes
[ ! -e "$4" ] || say held yes
"#;

async fn look_at(
    planner: &Planner,
    member: &ClusterMemberRecord,
    host: &HostSummary,
    token: &str,
) -> Result<Found, String> {
    let connection = planner.connect(&host.id, &host.name).await.map_err(|e| e.to_string())?;
    member.layout.steerable()?;
    if member.data_dir.is_empty() {
        return Err("data directory unknown".into());
    }
    let config = MemberConfig::read(&connection, &member.layout.unit).await?;
    let config_before = match is_closed(member, &config) {
        true => config_before(&connection, &config).await?,
        false => None,
    };
    let said = asked(&connection, member, token, &config.binary).await?;
    let (seen, ran) = parse(&said);
    let word = |name: &str| seen.get(name).copied().unwrap_or_default();
    Ok(Found {
        ran,
        etcd: word("etcd").parse().ok(),
        etcdutl: word("etcdutl").to_owned(),
        etcdutl_version: word("etcdutl_version").parse().ok(),
        free: word("free").parse().ok(),
        staging: connection.staging_free().await.ok(),
        owner: word("owner").to_owned(),
        used: seen.contains_key("used"),
        kept: seen.contains_key("kept"),
        held: seen.contains_key("held"),
        wal_dir: settings::wal_dir(&config),
        config,
        config_before,
    })
}

/// Whether it listens for clients on its own host only, and is expected to serve others.
fn is_closed(member: &ClusterMemberRecord, config: &MemberConfig) -> bool {
    let listens = config.get("listen-client-urls").unwrap_or_default();
    let local = listens.split(',').map(str::trim).all(only_local);
    !listens.is_empty() && local && !only_local(member.client_url.trim())
}

/// The configuration that the operation replaced whose token is in `closed`.
async fn config_before(host: &Host, closed: &MemberConfig) -> Result<Option<MemberConfig>, String> {
    match closed.get("initial-cluster-token").filter(|token| check_name(token).is_ok()) {
        Some(token) => closed.as_kept(host, token).await,
        None => Ok(None),
    }
}

async fn asked(host: &Host, member: &ClusterMemberRecord, token: &str, etcd: &str) -> Result<String, String> {
    let hold = hold::hold_path(&member.layout.unit);
    let look =
        Command::script(LOOK, &[&member.layout.unit, &member.data_dir, token, &hold, etcd]).root().deadline(DEADLINE);
    let output = host.run(look).await.map_err(|error| error.to_string())?;
    Ok(output.text().into_owned())
}

/// Reads `name<tab>answer` lines; and whether the unit runs or tries to.
fn parse(text: &str) -> (BTreeMap<&str, &str>, bool) {
    let seen: BTreeMap<&str, &str> = text.lines().filter_map(|line| line.split_once('\t')).collect();
    let state = seen.get("state").copied().unwrap_or_default();
    let ran = !matches!(state, "inactive" | "failed" | "");
    (seen, ran)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_serves_its_own_host_only_is_closed_unless_that_is_all_that_is_expected() {
        let mut member = crate::membership::sample::scene(1, &[]).record.members.remove(0);
        let conf = |urls: &str| MemberConfig::of_yaml(&format!("name: 'lab1'\nlisten-client-urls: '{urls}'\n"));
        assert!(is_closed(&member, &conf("http://127.0.0.1:2379,http://localhost:2379")));
        assert!(!is_closed(&member, &conf("http://10.77.0.11:2379,http://localhost:2379")));
        assert!(!is_closed(&member, &conf("http://0.0.0.0:2379")) && !is_closed(&member, &conf("")));
        member.client_url = "http://127.0.0.1:2379".into();
        assert!(!is_closed(&member, &conf("http://127.0.0.1:2379")));
    }

    #[test]
    fn a_learner_that_answers_is_not_saved() {
        let scene = crate::membership::sample::learner(3, "3.5.16");
        let target = ClusterTarget::from(&scene.record);
        let mut answers: Vec<_> = scene.seen.expect("seen").answers.into_values().map(Some).collect();
        assert_eq!(voters(&target.members, &answers), ["lab1", "lab2"]);
        answers[0] = None;
        assert_eq!(voters(&target.members, &answers), ["lab2"]);
    }

    #[test]
    fn the_restore_tool_comes_from_beside_etcd_and_is_etcdctl_only_before_3_6() {
        let chosen = |etcd: &str, tools: &[(&str, &str)]| {
            let dir = tempfile::tempdir().expect("a directory");
            let program = |name: &str, output: String| {
                let path = dir.path().join(name);
                std::fs::write(&path, format!("#!/bin/sh\necho '{output}'\n")).expect("written");
                std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o755))
                    .expect("a program");
                path
            };
            let binary = program("etcd", format!("etcd Version: {etcd}"));
            for (name, version) in tools {
                program(name, format!("{name} version: {version}"));
            }
            let mut look = std::process::Command::new("sh");
            look.args(["-c", LOOK, "sh", "none.service", "/none", "token", "/none"]).arg(binary);
            let output = String::from_utf8(look.output().expect("sh runs").stdout).expect("text");
            let tool = std::path::PathBuf::from(*parse(&output).0.get("etcdutl")?);
            Some(tool.strip_prefix(dir.path()).ok()?.to_str()?.to_owned())
        };
        assert_eq!(chosen("3.5.99", &[("etcdutl", "3.5.99"), ("etcdctl", "3.5.99")]).as_deref(), Some("etcdutl"));
        assert_eq!(chosen("3.5.99", &[("etcdutl", "3.5.98"), ("etcdctl", "3.5.99")]).as_deref(), Some("etcdctl"));
        assert_eq!(chosen("3.4.99", &[("etcdctl", "3.4.99")]).as_deref(), Some("etcdctl"));
        assert_eq!(chosen("3.6.99", &[("etcdctl", "3.6.99")]), None);
    }

    #[test]
    fn what_a_host_says_is_read_line_by_line() {
        let (seen, ran) = parse("state\tactivating\netcd\t3.5.16\nfree\t5\n");
        assert!(ran && seen.get("etcd") == Some(&"3.5.16"));
        assert!(!parse("state\tfailed\n").1 && !parse("").1);
        let check = std::process::Command::new("sh").args(["-n", "-c", LOOK]).status().expect("sh runs");
        assert!(check.success());
    }
}
