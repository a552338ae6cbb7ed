//! Uninstalls a cluster: stops and disables every etcd, moves the data aside, and removes the cluster from the
//! inventory.
//!
//! The user must confirm the outage. No data is deleted, and a rollback is possible until the TLS keys are deleted. No
//! step needs quorum. An etcd that reports that it now belongs to another cluster is left running.

use crate::error::{CallError, PlanError};
use crate::plan::config::MemberConfig;
use crate::plan::config::settings::wal_dir;
use crate::plan::effect::{ClusterTarget, Effect, LaneLocation, MemberTarget, NewCluster, Run};
use crate::plan::retire::Retirement;
use crate::plan::service;
use crate::plan::shell::command_line;
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Plan, Step, Warning};
use crate::planner::Planner;
use crate::shared::certificates::MANAGED_KEY_PATH;
use crate::shared::membership;
use crate::shared::provision::login;
use crate::shared::restoring::load_access;
use futures::future::join_all;
use quorate_domain::backups::continuous::log_expiry_note;
use quorate_domain::clusters::quorum::quorum;
use quorate_domain::clusters::removal::CredentialLoss;
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord};
use quorate_domain::hosts::HostSummary;
use quorate_domain::names::split_url;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::acceptance::Acceptance;
use quorate_domain::operations::membership::UninstallParams;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::plural::all_members_stop_text;
use quorate_etcd::{Consistency, MemberList};
use std::time::Duration;
use tokio::time::timeout;

/// The timeout for connecting to a member and reading its member list.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

const KIND: OperationKind = OperationKind::UninstallCluster;

struct UninstallHost {
    member: ClusterMemberRecord,
    host: HostSummary,
    host_access: Result<(), CallError>,
    /// `None` if the configuration cannot be read, which does not prevent an uninstall.
    config: Option<MemberConfig>,
    /// The member list according to the etcd on this host. `None` if it does not respond.
    member_list: Option<MemberList>,
}

pub(super) async fn plan(planner: &Planner, mut params: UninstallParams) -> Result<Plan, PlanError> {
    super::ensure_token(planner, &mut params.token)?;
    let record = membership::load_record(planner, &params.cluster).await?;
    let (mut member_hosts, mut unregistered) = (Vec::new(), Vec::new());
    for member in &record.members {
        match planner.host_of(member).await? {
            Some(host) => member_hosts.push((member.clone(), host)),
            None => unregistered.push(member.name.clone()),
        }
    }
    let target = ClusterTarget::from(&record);
    let member_hosts = join_all(member_hosts.into_iter().map(async |(member, host)| {
        let connection = planner.connect(&host.id, &host.name).await.map_err(CallError::from);
        let (host_access, config) =
            match connection.and_then(|connection| Ok(member.check_can_retire().map(|()| connection)?)) {
                Ok(connection) => (Ok(()), MemberConfig::read_layout(&connection, &member.layout).await.ok()),
                Err(reason) => (Err(reason), None),
            };
        let member_list = timeout(REQUEST_TIMEOUT, local_member_list(planner, &target, &member)).await.ok().flatten();
        UninstallHost { member, host, host_access, config, member_list }
    }));
    let member_hosts = member_hosts.await;
    let mut plan = build_plan(&record, &params, &member_hosts, &unregistered)?;
    // The credentials of a stopped cluster open nothing.
    let not_stopped = unregistered.len() + member_hosts.iter().filter(|host| host.host_access.is_err()).count();
    if not_stopped >= quorum(record.members.len()) {
        plan.checks.extend(Box::pin(credential_checks(planner, &record)).await?);
    }
    let expiry = planner.snapshots.log_expiry_after_removal(&record.id).await?;
    plan.notes.extend(expiry.map(|at| log_expiry_note(&at.to_utc_text())));
    Ok(plan)
}

/// Fails for each credential that only the console has.
async fn credential_checks(planner: &Planner, record: &ClusterRecord) -> Result<Vec<Check>, PlanError> {
    let has_ca_key =
        planner.secrets.pki(&record.id).await.ok().is_none_or(|pki| pki.current.is_some() || pki.next.is_some());
    let snapshots = planner.snapshots.usable_snapshots(&record.id).await?;
    let history = planner.secrets.auth_history(&record.id).await?;
    let access = load_access(planner, record.access.as_ref()).await;

    let losses = CredentialLoss::find(has_ca_key, &snapshots, access.login().map(|(user, _)| user), &history);
    let check = |loss: CredentialLoss| {
        let message = "the cluster can keep running, because the plan cannot stop most of its members";
        Acceptance::of_loss(loss).failure("", message, loss.message().trim_end_matches('.'))
    };
    Ok(losses.into_iter().map(check).collect())
}

/// `unregistered` names the members whose hosts are not registered.
fn build_plan(
    record: &ClusterRecord,
    params: &UninstallParams,
    member_hosts: &[UninstallHost],
    unregistered: &[String],
) -> Result<Plan, PlanError> {
    let cluster = LaneLocation::Cluster { name: record.name.clone() };
    let stoppable = member_hosts.iter().filter(|member_host| {
        member_host.host_access.is_ok() && foreign_cluster_member_names(record, member_host, member_hosts).is_none()
    });
    let lanes: Vec<Lane> = stoppable.clone().map(|member_host| retire_lane(member_host, &params.token)).collect();
    let keys: Vec<Lane> = stoppable.filter(|_| !record.adopted).filter_map(delete_tls_key_lane).collect();
    let (mut notes, point_of_no_return) = match keys.is_empty() {
        true => (Vec::new(), None),
        false => (vec![format!("The members' private TLS keys ({MANAGED_KEY_PATH}) are deleted.")], Some(1)),
    };
    let host_checks = member_hosts.iter().map(|member_host| contact_check(record, member_host, member_hosts));
    let unregister = ReversibleActions {
        actions: vec![Effect::ForgetCluster { name: record.name.clone() }.into()],
        undo: vec![Effect::RegisterCluster(to_new_cluster(record)).into()],
    };
    let (mut steps, mut warnings) = (Vec::new(), Vec::new());
    if lanes.is_empty() {
        warnings.push(Warning::Risk(
            "No member is stopped and no data is moved. The cluster is only removed from the console.".into(),
        ));
    } else {
        steps.push(Step::new("lay_to_rest", "Stop and disable etcd on all hosts, and move the data aside", lanes));
        warnings.push(Warning::Declared(format!(
            "{}: {} becomes unavailable to all clients.",
            all_members_stop_text(record.members.len()),
            record.name
        )));
        notes.push("The data is moved aside on each host, not deleted. Binaries and configuration are kept.".into());
        if member_hosts.iter().any(|member| member.host.facts.as_ref().is_none_or(|facts| facts.etcd.packaged)) {
            notes.push("If etcd is a Debian package, do not purge it: purging deletes /var/lib/etcd.".into());
        }
    }
    let unverified = member_hosts.iter().filter(|host| host.host_access.is_ok() && host.member_list.is_none());
    warnings.extend(unverified.map(|host| {
        Warning::Risk(format!(
            "etcd on {} did not respond, so it is not verified that it still belongs to this cluster.",
            host.host.name
        ))
    }));
    steps.extend((!keys.is_empty()).then(|| Step::new("delete_keys", "Delete the members' private TLS keys", keys)));
    steps.push(Step::new("forget", "Remove the cluster from the console", vec![Lane::new(cluster, unregister)]));
    Ok(Plan {
        hosts: member_hosts.iter().map(|member_host| member_host.host.id.clone()).collect(),
        steps,
        checks: host_checks.chain(unregistered.iter().map(unregistered_host_check)).collect(),
        warnings,
        notes,
        point_of_no_return,
        confirm: Some(record.name.clone()),
        logins: member_hosts.iter().map(|member_host| login(&member_host.host)).collect(),
        ..Plan::new(KIND, format!("Uninstall {}", record.name), serde_json::to_value(params)?).for_cluster(record)
    })
}

/// The member list according to one member, read without quorum.
async fn local_member_list(
    planner: &Planner,
    target: &ClusterTarget,
    member: &ClusterMemberRecord,
) -> Option<MemberList> {
    let client = planner.client(target, &MemberTarget::from(member)).await.ok()?;
    client.members(Consistency::Serializable, REQUEST_TIMEOUT).await.ok()
}

/// Counts the listed members that are in the inventory. Compares addresses only, because ports and schemes can change.
fn count_known_members(record: &ClusterRecord, list: &MemberList) -> usize {
    let address = |url: &String| split_url(url).ok().map(|(address, _)| address);
    let known_addresses: Vec<String> = record.members.iter().filter_map(|member| address(&member.peer_url)).collect();
    let is_known = |urls: &[String]| urls.iter().filter_map(address).any(|address| known_addresses.contains(&address));
    list.members.iter().filter(|member| is_known(&member.peer_urls)).count()
}

/// If the etcd on this host now belongs to another cluster, returns that cluster's member names. An etcd that lists
/// another known member still belongs to this cluster, possibly after an incomplete restore.
fn foreign_cluster_member_names(
    record: &ClusterRecord,
    member_host: &UninstallHost,
    member_hosts: &[UninstallHost],
) -> Option<String> {
    let own_list = member_host.member_list.as_ref()?;
    let known_count = count_known_members(record, own_list);
    if record.members.len() == 1 || known_count > 1 {
        return None;
    }
    let lists = || member_hosts.iter().filter_map(|other| other.member_list.as_ref());
    if lists().filter(|list| list.cluster_id == own_list.cluster_id).count() > 1 {
        // Another known host is in the same cluster, so the peer URLs may have been changed manually.
        return None;
    }
    let others = lists().filter(|list| list.cluster_id != own_list.cluster_id);
    let has_unknown_members = own_list.members.len() > known_count;
    (has_unknown_members || others.map(|list| count_known_members(record, list)).any(|count| count > known_count)).then(
        || {
            let names =
                own_list.members.iter().map(|m| if m.name.is_empty() { m.id.to_string() } else { m.name.clone() });
            names.collect::<Vec<_>>().join(", ")
        },
    )
}

/// Retires the member. The rollback moves the data back and starts it.
fn retire_lane(member_host: &UninstallHost, token: &str) -> Lane {
    let (service, wal_dir) = (service::of(&member_host.member.layout), member_host.config.as_ref().and_then(wal_dir));
    let retirement = Retirement { service, data_dir: &member_host.member.data_dir, wal_dir: wal_dir.as_deref(), token };
    let lane = Lane::new(LaneLocation::for_host(&member_host.host), retirement.reversible());
    Lane { diagnose: vec![retirement.service.log_tail_command()], ..lane }
}

/// Deletes the private key that the console wrote, if the member uses it.
fn delete_tls_key_lane(member_host: &UninstallHost) -> Option<Lane> {
    let config = member_host.config.as_ref()?;
    let used = ["key-file", "peer-key-file"].iter().any(|name| config.get(name) == Some(MANAGED_KEY_PATH));
    used.then(|| {
        Lane::new(
            LaneLocation::for_host(&member_host.host),
            ReversibleActions::run(Run::new(["rm", "-f", MANAGED_KEY_PATH])),
        )
    })
}

fn unregistered_host_check(member: &String) -> Check {
    let (message, advice) = ("host not registered", "This member is not stopped. Stop its etcd manually");
    Check::new(CheckKind::Contact, member, Verdict::Warn, message, advice)
}

fn contact_check(record: &ClusterRecord, member_host: &UninstallHost, member_hosts: &[UninstallHost]) -> Check {
    if let Some(names) = foreign_cluster_member_names(record, member_host, member_hosts) {
        let message = format!("etcd on this host now belongs to another cluster (members: {names})");
        let advice = "This etcd keeps running. Stop it manually if it is no longer needed";
        return Check::new(CheckKind::Contact, &member_host.host.name, Verdict::Warn, message, advice);
    }
    let layout = &member_host.member.layout;
    let command = command_line(&service::of(layout).retire_command().argv);
    let advice = match layout.check_controllable() {
        Ok(()) => format!("This member is not stopped. Run this command on its host: {command}"),
        Err(_) => "This member is not stopped. Stop its etcd manually".to_owned(),
    };
    let (verdict, message) = match &member_host.host_access {
        Ok(()) => (Verdict::Pass, "reachable".to_owned()),
        Err(reason) => (Verdict::Warn, reason.to_string()),
    };
    Check::new(CheckKind::Contact, &member_host.host.name, verdict, message, advice)
}

fn to_new_cluster(record: &ClusterRecord) -> NewCluster {
    NewCluster {
        name: record.name.clone(),
        scheme: record.scheme,
        reach: record.reach,
        version: record.version,
        token: record.token.clone(),
        quota: record.quota,
        members: record.members.clone(),
        adopted: record.adopted,
        access: record.access.clone(),
        daily_backup: false,
        continuous_backup: false,
        managed_by: String::new(),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::kinds::install_cluster::tests::host;
    use crate::shared::membership::sample;

    pub(crate) fn sample_plan() -> Plan {
        plan_for([None, None, None])
    }

    /// Like `sample_plan`, with the member list that each etcd reports.
    fn plan_for(lists: [Option<MemberList>; 3]) -> Plan {
        let record = sample::context(3, &[]).record;
        let host_access = |n: u8| if n == 3 { Err("no route to the host".to_owned()) } else { Ok(()) };
        let member_hosts: Vec<UninstallHost> = (1..=3u8)
            .zip(&record.members)
            .zip(lists)
            .map(|((n, member), list)| UninstallHost {
                member: member.clone(),
                host: host(n),
                host_access: host_access(n).map_err(CallError::from),
                config: None,
                member_list: list,
            })
            .collect();
        let params = UninstallParams { cluster: record.id.clone(), token: "20261125-ab12cd34".into() };
        build_plan(&record, &params, &member_hosts, &[]).expect("a plan")
    }

    #[test]
    fn uninstall_deletes_no_data_and_can_be_rolled_back() {
        let plan = sample_plan();
        assert!(plan.can_start() && plan.confirm.as_deref() == Some("demo"));
        assert_eq!(plan.steps[0].lanes.len(), 2, "unreachable hosts are skipped");
        let json = serde_json::to_string(&plan.steps[0].lanes[0].actions).expect("json");
        assert!(!json.contains("\"rm\"") && json.contains("aside-20261125-ab12cd34"), "{json}");
        let undo = serde_json::to_string(&plan.steps[0].lanes[0].undo).expect("json");
        assert!(undo.contains("enable") && undo.contains("/var/lib/etcd/member"), "{undo}");
        assert_eq!(plan.steps[1].lanes[0].undo.len(), 1);
    }

    #[test]
    fn plan_that_stops_no_member_has_no_stop_step() {
        let record = sample::context(1, &[]).record;
        let params = UninstallParams { cluster: record.id.clone(), token: "t".into() };
        let plan = build_plan(&record, &params, &[], &["lab1".to_owned()]).expect("a plan");
        assert_eq!(plan.steps.iter().map(|step| step.key.as_str()).collect::<Vec<_>>(), ["forget"]);
        assert!(plan.warning_texts()[0].starts_with("No member is stopped"), "{:?}", plan.warnings);
    }

    #[test]
    fn deletes_only_tls_keys_that_the_console_installed() {
        let deletes = |adopted: bool, key: &str| {
            let record = ClusterRecord { adopted, ..sample::context(1, &[]).record };
            let config = Some(MemberConfig::from_yaml(&format!("client-transport-security:\n  key-file: {key}\n")));
            let member_host = UninstallHost {
                member: record.members[0].clone(),
                host: host(1),
                host_access: Ok(()),
                config,
                member_list: None,
            };
            let params = UninstallParams { cluster: record.id.clone(), token: "t".into() };
            let plan = build_plan(&record, &params, &[member_host], &[]).expect("a plan");
            (plan.steps[1].key == "delete_keys", plan.point_of_no_return)
        };
        assert_eq!(deletes(false, MANAGED_KEY_PATH), (true, Some(1)));
        assert_eq!(
            (deletes(true, MANAGED_KEY_PATH), deletes(false, "/etc/ssl/own.key")),
            ((false, None), (false, None))
        );
    }

    #[test]
    fn etcd_that_joined_another_cluster_keeps_running() {
        let full_list = sample::context(3, &[]).observation.expect("an observation").list;
        // The member list of a different cluster, which consists of the second member and `others` unknown members.
        let foreign_member_list = |others: usize| {
            let other_members =
                sample::context(9, &[]).members.into_iter().skip(9 - others).map(|member| member.listed);
            let members = std::iter::once(full_list.members[1].clone()).chain(other_members).collect();
            Some(MemberList { cluster_id: 8, members })
        };
        let stopped = |lists| {
            let lanes = plan_for(lists).steps.remove(0).lanes;
            lanes.iter().map(|lane| lane.location.name().to_owned()).collect::<Vec<_>>()
        };
        let own_list = || Some(full_list.clone());
        assert_eq!(stopped([own_list(), own_list(), None]), ["lab1", "lab2"]);
        let partly_restored = Some(MemberList { cluster_id: 8, ..full_list.clone() });
        assert_eq!(stopped([own_list(), partly_restored, None]), ["lab1", "lab2"], "an unfinished restore");
        assert_eq!(stopped([own_list(), foreign_member_list(0), None]), ["lab1"]);
        assert_eq!(stopped([None, foreign_member_list(2), None]), ["lab1"], "no other member responds");
        assert_eq!(
            stopped([None, foreign_member_list(0), None]),
            ["lab1", "lab2"],
            "lab2 may be this cluster's last member"
        );
        let checks = plan_for([own_list(), foreign_member_list(2), None]).checks;
        assert!(
            checks.iter().any(|check| check.message.contains("another cluster (members: lab2, lab8, lab9)")),
            "{checks:?}"
        );
    }
}
