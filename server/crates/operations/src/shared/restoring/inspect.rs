//! Inspects the members and their hosts for a restore. Read-only, and needs no quorum. An unreachable host becomes a
//! failed check.

use crate::error::{CallError, PlanError};
use crate::inspection::{Inspection, Part};
use crate::plan::config::MemberConfig;
use crate::plan::config::settings;
use crate::plan::effect::{ClusterTarget, MemberTarget};
use crate::plan::service::PriorState;
use crate::plan::steps::binaries::Release;
use crate::plan::steps::restore::RestoreSpec;
use crate::planner::Planner;
use crate::planner::observe::Observation;
use crate::shared::membership::is_loopback_url;
use futures::future::join_all;
use quorate_domain::backups::snapshots::SurvivorState;
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord};
use quorate_domain::etcd::version::{Arch, Version};
use quorate_domain::hosts::HostSummary;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::names::check_name;
use quorate_domain::operations::restore::RevisionBump;
use quorate_etcd::StatusReply;
use quorate_remote::{Command, Host};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

const INSPECT_TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for connecting to a member and reading its status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct MemberHost {
    pub member: ClusterMemberRecord,
    pub host: HostSummary,
    pub inspection: Result<HostInspection, CallError>,
}

impl MemberHost {
    pub fn restore_spec<'a>(
        &'a self,
        inspection: &'a HostInspection,
        initial_cluster: &'a str,
        token: &'a str,
        bump: RevisionBump,
    ) -> RestoreSpec<'a> {
        RestoreSpec {
            data_dir: &self.member.data_dir,
            wal_dir: inspection.wal_dir.as_deref(),
            owner: &inspection.owner,
            etcdutl: &inspection.etcdutl,
            name: &self.member.name,
            peer_url: &self.member.peer_url,
            initial_cluster,
            token,
            bump: bump.number().map(|number| number.0),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostInspection {
    pub running: bool,
    /// Whether etcd failed and was restarted automatically, even if systemd has since given up.
    pub crash_looped: bool,
    pub etcd_version: Option<Version>,
    /// Path of etcdutl, or of an etcdctl that can restore snapshots; empty if there is neither.
    pub etcdutl: String,
    pub etcdutl_version: Option<Version>,
    pub arch: Option<Arch>,
    /// The release that the plan stages to supply `etcdutl`; `None` if the host's own tool is used.
    pub etcdutl_release: Option<Release>,
    pub data_free_bytes: Option<u64>,
    /// Free space in the upload staging directory.
    pub staging_free_bytes: Option<u64>,
    /// `owner:group` of the data; empty if the data directory is missing.
    pub owner: String,
    pub token_used: bool,
    /// Whether `aside-TOKEN/member` exists in the data directory, for the token that was passed to the inspection.
    pub has_moved_aside_data: bool,
    pub blocked: bool,
    pub config: MemberConfig,
    /// The configuration before an unfinished operation restricted the listeners to loopback.
    pub config_before_loopback: Option<MemberConfig>,
    pub wal_dir: Option<String>,
}

impl HostInspection {
    /// A crash loop counts as running after it ends too. It can end at any moment, which would change the plan between
    /// its review and its start.
    pub fn prior_state(&self) -> PriorState {
        PriorState::new(self.blocked, self.running || self.crash_looped)
    }

    /// The configuration with which the member serves clients.
    pub fn open_config(&self) -> &MemberConfig {
        self.config_before_loopback.as_ref().unwrap_or(&self.config)
    }
}

pub(crate) struct LiveStatus {
    /// The names of the voters that responded. Learners are omitted: they may be far behind, so no snapshot is taken
    /// from them.
    pub responding_voters: Vec<String>,
    /// The highest revision that any member reports.
    pub revision: Option<JsonU64>,
    /// The member list and the health of each member, or why they could not be read.
    pub observation: Result<Observation, CallError>,
}

pub(crate) async fn live_status(planner: &Planner, record: &ClusterRecord) -> LiveStatus {
    let target = ClusterTarget::from(record);
    let query = async |member: &MemberTarget| {
        let query = async {
            let client = planner.client(&target, member).await.ok()?;
            client.status_without_quorum(STATUS_TIMEOUT).await.ok()
        };
        timeout(STATUS_TIMEOUT + planner.pool.distance_allowance(member.host.as_ref()), query).await.ok().flatten()
    };
    let (statuses, observation) = tokio::join!(join_all(target.members.iter().map(query)), planner.observe(&target));
    LiveStatus {
        responding_voters: responding_voters(&target.members, &statuses),
        revision: statuses.iter().flatten().map(|status| status.status.revision).max(),
        observation,
    }
}

fn responding_voters(members: &[MemberTarget], statuses: &[Option<StatusReply>]) -> Vec<String> {
    let responding = members.iter().zip(statuses).filter_map(|(member, status)| Some((member, status.as_ref()?)));
    responding.filter(|(_, status)| !status.is_learner).map(|(member, _)| member.name.clone()).collect()
}

/// Inspects the hosts of all members. Also returns the names of members whose hosts are not registered.
pub(crate) async fn inspect_hosts(
    planner: &Planner,
    record: &ClusterRecord,
    token: &str,
) -> Result<(Vec<MemberHost>, Vec<String>), PlanError> {
    let (mut registered, mut unregistered) = (Vec::new(), Vec::new());
    for member in &record.members {
        match planner.host_of(member).await? {
            Some(host) => registered.push((member.clone(), host)),
            None => unregistered.push(member.name.clone()),
        }
    }
    let member_hosts = join_all(registered.into_iter().map(async |(member, host)| {
        // A second command beside the first would make a third attempt with a wrong sudo password, which can lock the account.
        let parts = planner.inspect(Some(host.clone()), &member.layout, &[Part::Config]).await;
        let inspection = inspect_for_restore(&member, &parts, token).await;
        MemberHost { member, host, inspection }
    }));
    Ok((member_hosts.await, unregistered))
}

const INSPECT_SCRIPT: &str = include_str!("inspect.sh");

/// Adds the restore tool and the data directory to the part `Config` of a member, and `Service` if it is missing.
pub(crate) async fn inspect_for_restore(
    member: &ClusterMemberRecord,
    inspection: &Inspection,
    token: &str,
) -> Result<HostInspection, CallError> {
    inspection.host_access.clone()?;
    if member.data_dir.is_empty() {
        return Err("data directory unknown".into());
    }
    let connection = inspection.connection.as_deref().ok_or("not connected")?;
    let config = inspection.config.clone()?;
    config.cache_tools(connection).await?;
    let config_before_loopback = match is_closed_to_clients(member, &config) {
        true => config_before_loopback(connection, &config).await?,
        false => None,
    };
    let command = Command::script(INSPECT_SCRIPT, &[&member.data_dir, token, &config.binary]);
    let status = async {
        match &inspection.service {
            Ok(status) => Ok(*status),
            Err(_) => crate::inspection::service::status(connection, &member.layout).await,
        }
    };
    let (status, output) = tokio::join!(Box::pin(status), connection.run(command.root().deadline(INSPECT_TIMEOUT)));
    let (status, output) = (status?, output?);
    let output = output.text();
    let fields = parse(&output);
    let field = |name: &str| fields.get(name).copied().unwrap_or_default();
    Ok(HostInspection {
        running: status.active,
        crash_looped: status.presence == SurvivorState::Failed && status.restarts > 0,
        etcd_version: field("etcd").parse().ok(),
        etcdutl: field("etcdutl").to_owned(),
        etcdutl_version: field("etcdutl_version").parse().ok(),
        arch: Arch::from_uname(field("machine")),
        etcdutl_release: None,
        data_free_bytes: field("free").parse().ok(),
        staging_free_bytes: connection.staging_dir_free_bytes().await.ok(),
        owner: field("owner").to_owned(),
        token_used: fields.contains_key("used"),
        has_moved_aside_data: fields.contains_key("kept"),
        blocked: status.blocked,
        wal_dir: settings::wal_dir(&config),
        config,
        config_before_loopback,
    })
}

/// Whether the member listens for clients only on loopback, although its recorded URL is not local.
fn is_closed_to_clients(member: &ClusterMemberRecord, config: &MemberConfig) -> bool {
    let listeners = config.get("listen-client-urls").unwrap_or_default();
    let loopback_only = listeners.split(',').map(str::trim).all(is_loopback_url);
    let port = quorate_domain::names::split_url(&member.client_url).ok().map(|(_, port)| port);
    // Release 0.3.0 closed a container by publishing its port on loopback.
    let is_published_on_loopback = port.and_then(|port| config.publishes_on_loopback_only(port)) == Some(true);
    let loopback_only = loopback_only || (is_published_on_loopback && member.layout.route.is_none());
    !listeners.is_empty() && loopback_only && (config.has_own_network() || !is_loopback_url(member.client_url.trim()))
}

async fn config_before_loopback(host: &Host, closed: &MemberConfig) -> Result<Option<MemberConfig>, CallError> {
    match closed.get("initial-cluster-token").filter(|token| check_name(token).is_ok()) {
        Some(token) => closed.before_operation(host, token).await,
        None => Ok(None),
    }
}

/// Parses `name<tab>value` lines.
fn parse(text: &str) -> BTreeMap<&str, &str> {
    text.lines().filter_map(|line| line.split_once('\t')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_only_member_counts_as_closed_to_clients_unless_its_client_url_is_loopback() {
        let mut member = crate::shared::membership::sample::context(1, &[]).record.members.remove(0);
        let conf = |urls: &str| MemberConfig::from_yaml(&format!("name: 'lab1'\nlisten-client-urls: '{urls}'\n"));
        assert!(is_closed_to_clients(&member, &conf("http://127.0.0.1:2379,http://localhost:2379")));
        assert!(!is_closed_to_clients(&member, &conf("http://10.77.0.11:2379,http://localhost:2379")));
        assert!(
            !is_closed_to_clients(&member, &conf("http://0.0.0.0:2379")) && !is_closed_to_clients(&member, &conf(""))
        );
        member.client_url = "http://127.0.0.1:2379".into();
        assert!(!is_closed_to_clients(&member, &conf("http://127.0.0.1:2379")));
    }

    #[test]
    fn learners_are_not_counted_as_responding_voters() {
        let context = crate::shared::membership::sample::with_learner(3, "3.5.16");
        let target = ClusterTarget::from(&context.record);
        let mut statuses: Vec<_> =
            context.observation.expect("an observation").statuses.into_values().map(Some).collect();
        assert_eq!(responding_voters(&target.members, &statuses), ["lab1", "lab2"]);
        statuses[0] = None;
        assert_eq!(responding_voters(&target.members, &statuses), ["lab2"]);
    }

    #[test]
    fn restore_tool_is_etcdutl_or_falls_back_to_etcdctl_before_3_6() {
        let chosen = |etcd: &str, tools: &[(&str, &str)]| {
            let dir = tempfile::tempdir().expect("a directory");
            let program = |name: &str, output: String| {
                let path = dir.path().join(name);
                std::fs::write(&path, format!("#!/bin/sh\necho '{output}'\n")).expect("written");
                std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o755))
                    .expect("made executable");
                path
            };
            let binary = program("etcd", format!("etcd Version: {etcd}"));
            for (name, version) in tools {
                program(name, format!("{name} version: {version}"));
            }
            let mut command = std::process::Command::new("sh");
            command.args(["-c", INSPECT_SCRIPT, "sh", "/none", "token"]).arg(binary);
            let output = String::from_utf8(command.output().expect("sh runs").stdout).expect("text");
            let tool = std::path::PathBuf::from(*parse(&output).get("etcdutl")?);
            Some(tool.strip_prefix(dir.path()).ok()?.to_str()?.to_owned())
        };
        assert_eq!(chosen("3.5.99", &[("etcdutl", "3.5.99"), ("etcdctl", "3.5.99")]).as_deref(), Some("etcdutl"));
        assert_eq!(chosen("3.5.99", &[("etcdutl", "3.5.98"), ("etcdctl", "3.5.99")]).as_deref(), Some("etcdctl"));
        assert_eq!(chosen("3.4.99", &[("etcdctl", "3.4.99")]).as_deref(), Some("etcdctl"));
        assert_eq!(chosen("3.6.99", &[("etcdctl", "3.6.99")]), None);
    }
}
