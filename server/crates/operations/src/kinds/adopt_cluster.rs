//! Adds an existing cluster to the inventory without changing it or its hosts. The plan reports what is known about
//! each member and which operations will be unavailable.

mod connect;
mod credentials;
mod inspect;
mod offline;
mod routes;
mod seed;

use super::install_cluster::backup_check;
use crate::error::PlanError;
use crate::plan::config::FileRole;
use crate::plan::effect::{Effect, LaneLocation, NewCluster};
use crate::plan::steps::ReversibleActions;
use crate::plan::{Lane, Plan, Step, Warning};
use crate::planner::Planner;
use crate::shared::provision::login;
use inspect::{ClusterInspection, InspectedMember};
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord, ConnectionMode, Layout, Scheme};
use quorate_domain::etcd::settings::default_compaction_mode;
use quorate_domain::etcd::version::Version;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::adopt::AdoptParams;
use quorate_domain::operations::capabilities::{capabilities, capability_checks};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::pki::ClusterPki;
use quorate_domain::plural::pluralize;
use quorate_domain::{ClusterId, Timestamp};
use quorate_rules::backups::continuous::{LogStorage, RecordingObstacle, log_estimate};
use quorate_rules::monitoring::diagnosis::Tuning;
use std::collections::BTreeSet;

const REGISTER_TITLE: &str = "Add the cluster to the console without changing the cluster or its hosts";

const KIND: OperationKind = OperationKind::AdoptCluster;

pub(super) async fn plan(planner: &Planner, mut params: AdoptParams) -> Result<Plan, PlanError> {
    let errors = params.validate();
    if !errors.is_empty() {
        return Err(PlanError::Invalid(errors));
    }
    if planner.clusters.cluster_name_exists(&params.name).await? {
        let message = format!("A cluster named {} already exists. Choose another name", params.name);
        return Err(PlanError::field("name", message));
    }
    params.credentials_from_host &= params.host.is_some();
    let inspection = inspect::inspect_cluster(planner, &mut params).await?;
    let of_storage = planner.snapshots.recording_obstacle(Some(&params.name), None).await;
    let notes = decide_recording(&mut params, &inspection, of_storage, planner.snapshots.log_storage().await);
    let mut plan = build_plan(&params, &inspection)?;
    plan.notes.extend(notes);
    plan.checks.extend(backup_check(planner, params.daily_backup || params.continuous_backup()).await);
    Ok(plan)
}

/// Writes the decision to `params`, so that another write rate at the start does not change the reviewed plan. Returns
/// the notes that explain it.
fn decide_recording(
    params: &mut AdoptParams,
    inspection: &ClusterInspection,
    of_storage: Option<RecordingObstacle>,
    storage: LogStorage,
) -> Vec<String> {
    let (is_wanted, rate) = (params.continuous_backup(), inspection.log_bytes_per_hour);
    let is_undecided = params.continuous_backup.is_none() && inspection.is_kubernetes();
    let of_kubernetes = storage.kubernetes_obstacle(rate).filter(|_| is_undecided);
    let of_user = inspection.has_restricted_user.then_some(RecordingObstacle::RestrictedUser);
    let obstacle = of_user.or(of_storage).or(of_kubernetes).filter(|_| is_wanted);
    params.continuous_backup = Some(is_wanted && obstacle.is_none());

    let estimate = rate.map(|rate| log_estimate(rate, storage.size_limit));
    obstacle.map(RecordingObstacle::note).into_iter().chain(estimate).collect()
}

fn build_plan(params: &AdoptParams, inspection: &ClusterInspection) -> Result<Plan, PlanError> {
    let scheme = if params.endpoint.starts_with("https:") { Scheme::Https } else { Scheme::Http };
    let version = &inspection.version;
    let version: Version = version
        .parse()
        .map_err(|_| PlanError::field("endpoint", format!("etcd version {version} is not recognized")))?;
    let new = new_cluster(params, inspection, scheme, version);
    let checks = [checks(params, inspection, version), operation_availability_checks(&new, inspection)].concat();
    let register = ReversibleActions {
        actions: vec![Effect::RegisterCluster(new).into()],
        undo: vec![Effect::ForgetCluster { name: params.name.clone() }.into()],
    };
    let location = LaneLocation::Cluster { name: params.name.clone() };
    let hosts = inspection.members.iter().filter_map(|m| m.host.as_ref());
    let mut steps = inspection.imports.steps.clone();
    steps.push(Step::new("register", REGISTER_TITLE, vec![Lane::new(location, register)]));
    Ok(Plan {
        cluster_name: params.name.clone(),
        hosts: hosts.clone().map(|host| host.id.clone()).collect::<BTreeSet<_>>().into_iter().collect(),
        steps,
        checks,
        warnings: warnings(inspection, scheme),
        expected_seconds: 1,
        logins: hosts.map(login).collect(),
        ..Plan::new(
            KIND,
            format!("Adopt {}: {}, etcd {version}", params.name, pluralize(inspection.members.len() as u64, "member")),
            serde_json::to_value(params)?,
        )
    })
}

fn new_cluster(params: &AdoptParams, inspection: &ClusterInspection, scheme: Scheme, version: Version) -> NewCluster {
    let servers = || inspection.members.iter().filter_map(InspectedMember::process);
    NewCluster {
        name: params.name.clone(),
        scheme,
        reach: params.reach,
        version,
        token: servers().map(|p| p.token.clone()).find(|token| !token.is_empty()).unwrap_or_default(),
        quota: JsonU64(servers().map(|p| p.quota).max().unwrap_or_default()),
        members: inspection.members.iter().map(member_record).collect(),
        adopted: true,
        access: inspection.imports.access.clone().or_else(|| params.access.clone()),
        daily_backup: params.daily_backup,
        continuous_backup: params.continuous_backup(),
        managed_by: crate::inspection::discover::managed_by(
            inspection.members.iter().flat_map(|m| m.other_tools.iter().copied()),
        ),
    }
}

fn member_record(member: &InspectedMember) -> ClusterMemberRecord {
    let process = member.process();
    ClusterMemberRecord {
        name: member.name(),
        host: member.host.as_ref().map(|host| host.id.clone()),
        client_url: member.client_url.clone(),
        peer_url: member.listed.peer_urls.first().cloned().unwrap_or_default(),
        data_dir: process.map(|p| p.data_dir.clone()).unwrap_or_default(),
        layout: Layout { route: member.route, ..process.map_or_else(|| member.unknown_layout(), |p| p.layout.clone()) },
    }
}

fn checks(params: &AdoptParams, inspection: &ClusterInspection, version: Version) -> Vec<Check> {
    let names: Vec<String> = inspection.members.iter().map(InspectedMember::name).collect();
    let mut checks = Vec::new();
    let mut check = |kind: CheckKind, subject: &str, verdict, message: String, advice: &str| {
        checks.push(Check::new(kind, subject, verdict, message, advice));
    };
    match (&inspection.offline, &inspection.quorum_confirmation) {
        (Some((source, reason)), _) => check(
            CheckKind::MembersConfirmed,
            "",
            Verdict::Warn,
            format!("member list read from {source}: {}; cannot query etcd: {reason}", names.join(", ")),
            "The list can be outdated. After adoption, follow the cluster's findings to repair it",
        ),
        (None, Ok(())) => check(
            CheckKind::MembersConfirmed,
            "",
            Verdict::Pass,
            format!("member list confirmed by a quorum: {}", names.join(", ")),
            "",
        ),
        (None, Err(reason)) => check(
            CheckKind::MembersConfirmed,
            "",
            Verdict::Warn,
            format!("member list reported by only one member: {}; {reason}", names.join(", ")),
            "The console can monitor the cluster, but cannot change it until quorum is restored",
        ),
    }
    let managed_as = inspection.managed_as.as_deref();
    let verdict = if managed_as.is_some() { Verdict::Fail } else { Verdict::Pass };
    let message = managed_as
        .map_or_else(|| "not managed by this console yet".to_owned(), |name| format!("already managed as {name}"));
    check(CheckKind::Managed, "", verdict, message, "Open that cluster, or remove it from the console first");
    let (verdict, message) = match version {
        v if v >= Version::OLDEST_MANAGED => (Verdict::Pass, format!("etcd {v} is supported")),
        v => (Verdict::Warn, format!("etcd {v}: monitoring only; membership changes require 3.5 or later")),
    };
    check(CheckKind::Version, "", verdict, message, "Upgrade etcd before you change the membership");
    if let Some(reason) = &inspection.permission_error {
        let advice = "Adopt the cluster with a user that has the root role. This user allows only monitoring, so every snapshot fails";
        check(CheckKind::Permissions, "", Verdict::Warn, reason.clone(), advice);
    }
    checks.extend(inspection.has_v2_keys.then(|| crate::shared::restoring::v2_check("", "the v2 store has keys")));
    checks.extend(compaction_check(inspection, version));
    for member in &inspection.members {
        checks.extend(member_checks(params, member));
    }
    for (i, member) in inspection.members.iter().enumerate() {
        let is_plain_container = member.process().is_some_and(|server| server.layout.is_plain_container());
        let Some(host) = member.host.as_ref().filter(|_| !is_plain_container) else { continue };
        if inspection.members[..i].iter().any(|m| m.host.as_ref().is_some_and(|h| h.id == host.id)) {
            let message = format!("{} also hosts another member of this cluster", host.name);
            let advice = "The console supports one member of a cluster per host. Move one of the members first";
            checks.push(Check::new(CheckKind::OneMemberPerHost, member.name(), Verdict::Fail, message, advice));
        }
    }
    checks
}

/// Only the leader compacts, and any member can become the leader.
fn compaction_check(inspection: &ClusterInspection, version: Version) -> Option<Check> {
    let is_disabled = |member: &&InspectedMember| {
        member.process().and_then(|process| process.config.as_ref()).is_some_and(|config| {
            let default_mode = default_compaction_mode(config.main_file().role == FileRole::Yaml, version);
            !Tuning::of(config.settings(), default_mode).compacts
        })
    };
    let names: Vec<String> = inspection.members.iter().filter(is_disabled).map(InspectedMember::name).collect();
    if names.is_empty() || inspection.is_kubernetes() {
        return None;
    }

    let message =
        format!("auto-compaction is off on {}, so the history grows until it fills the quota", names.join(", "));
    let advice = "Unless a client compacts the history, follow the finding “History is not compacted” after adoption";
    Some(Check::new(CheckKind::Compaction, "", Verdict::Warn, message, advice))
}

fn member_checks(params: &AdoptParams, member: &InspectedMember) -> Vec<Check> {
    let name = member.name();
    let mut checks = Vec::new();
    let mut check = |kind: CheckKind, verdict, message: String, advice: &str| {
        checks.push(Check::new(kind, name.as_str(), verdict, message, advice));
    };
    match (&member.status_error, params.reach) {
        (None, _) if member.route.is_some() => {
            check(CheckKind::Reachability, Verdict::Pass, member.client_url.clone(), "")
        }
        (None, _) => check(CheckKind::Reachability, Verdict::Pass, member.client_urls(), ""),
        (Some(reason), ConnectionMode::Ssh) if member.host.is_none() => check(
            CheckKind::Reachability,
            Verdict::Warn,
            reason.clone(),
            "Register the member's host so that the console can connect through SSH",
        ),
        (Some(reason), _) => check(
            CheckKind::Reachability,
            Verdict::Warn,
            reason.clone(),
            "The member is shown as unreachable until it responds",
        ),
    }
    let Some(host) = &member.host else {
        let message = format!("no registered host runs the member at {}", member.client_urls());
        let advice = "To manage this member, register its host. After adoption, select it under Actions → Connection";
        check(CheckKind::Host, Verdict::Warn, message, advice);
        return checks;
    };
    if let Some(cluster) = &member.other_cluster {
        let advice = "If that cluster no longer exists, remove it from the console first";
        let message = format!("a member of {cluster} uses the same unit or data directory on {}", host.name);
        check(CheckKind::Host, Verdict::Fail, message, advice);
        return checks;
    }
    check(CheckKind::Host, Verdict::Pass, host.name.clone(), "");
    let config = member.process().and_then(|process| process.config.as_ref());
    match config {
        Some(config) if config.unit.is_empty() => {
            let kind = if config.container().is_some() { "Docker Compose" } else { "static pod" };
            check(CheckKind::Layout, Verdict::Pass, format!("{kind} with {}", config.main_file().path), "")
        }
        Some(config) => {
            check(CheckKind::Layout, Verdict::Pass, format!("{} with {}", config.unit, config.main_file().path), "")
        }
        None => {
            let advice = "The capability checks list the operations that this affects";
            check(CheckKind::Layout, Verdict::Warn, member_record(member).layout.unmanaged_reason, advice);
        }
    }
    if let Some(ignored) = config.map(|config| config.ignored()).filter(|ignored| !ignored.is_empty()) {
        let names: Vec<&str> = ignored.iter().filter_map(|setting| setting.split('=').next()).collect();
        let message = format!("etcd ignores {} because it uses a configuration file", names.join(", "));
        check(
            CheckKind::IgnoredSettings,
            Verdict::Warn,
            message,
            "Move the settings that you need into the configuration file and remove the others",
        );
    }
    if !member.other_tools.is_empty() {
        let message = format!("possibly also managed by {}", member.other_tools.join(", "));
        let advice = "Another tool can overwrite the console's changes. Manage this etcd with only one tool";
        check(CheckKind::OtherTools, Verdict::Warn, message, advice);
    }
    checks
}

fn operation_availability_checks(new: &NewCluster, inspection: &ClusterInspection) -> Vec<Check> {
    let NewCluster { name, scheme, reach, version, token, quota, members, adopted, access, .. } = new.clone();
    let (id, created_at) = (ClusterId::from_random([0; 10]), Timestamp(0));
    let record = ClusterRecord { id, name, scheme, reach, version, token, quota, members, created_at, adopted, access };
    let pki = ClusterPki { current: inspection.imports.ca.clone(), ..ClusterPki::default() };
    capability_checks(&capabilities(&record, &pki), scheme)
}

fn warnings(inspection: &ClusterInspection, scheme: Scheme) -> Vec<Warning> {
    let mut warnings = Vec::new();
    if scheme == Scheme::Http {
        warnings.push(Warning::Risk(
            "The cluster uses plain HTTP. Anyone who can reach the member ports has full control of the cluster \
         and its data."
                .into(),
        ));
    }
    if inspection.fell_back_to_ssh {
        warnings.push(Warning::Cost(
            "The console cannot reach all members directly, so it will connect through SSH tunnels.".into(),
        ));
    }
    let unreachable = inspection.members.iter().filter(|m| m.status_error.is_some()).count();
    if unreachable > 0 {
        warnings.push(Warning::Risk(format!("{unreachable} of {} members did not respond.", inspection.members.len())));
    }
    warnings
}

#[cfg(test)]
pub(crate) mod tests;
