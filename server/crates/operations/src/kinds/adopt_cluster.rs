//! Takes a cluster that somebody else installed under management. Invariant: nothing is changed, on hosts or in the cluster;
//! what could be learned of each member, and what the console will leave alone there, is said before anybody agrees.

mod connect;
mod look;

use crate::{
    context::Planner,
    effect::{Effect, NewCluster, Place},
    error::PlanError,
    plan::{Lane, Plan, Step},
    provision::login,
    steps::Part,
};
use look::{Found, Member};
use quorate_domain::{
    ClusterId, Timestamp,
    adopt::AdoptParams,
    cluster::{ClusterMemberRecord, ClusterRecord, Reach, Scheme, capabilities, capability_checks},
    operation::OperationKind,
    pki::ClusterPki,
    plan::{Check, Verdict},
    version::Version,
    wide::Wide,
    words::counted,
};
use std::collections::BTreeSet;

const REGISTER: &str = "Add the cluster to the console without changing the cluster or its hosts";

const KIND: OperationKind = OperationKind::AdoptCluster;

pub(super) async fn plan(planner: &Planner, mut params: AdoptParams) -> Result<Plan, PlanError> {
    let errors = params.validate();
    if !errors.is_empty() {
        return Err(PlanError::Invalid(errors));
    }
    if planner.inventory.cluster_named(&params.name).await? {
        let message = format!("A cluster named {} already exists. Choose another name", params.name);
        return Err(PlanError::field("name", message));
    }
    let found = look::look(planner, &mut params).await?;
    compose(&params, &found)
}

fn compose(params: &AdoptParams, found: &Found) -> Result<Plan, PlanError> {
    let scheme = if params.endpoint.starts_with("https:") { Scheme::Https } else { Scheme::Http };
    let version = &found.status.status.version;
    let version: Version = version
        .parse()
        .map_err(|_| PlanError::field("endpoint", format!("etcd version {version} is not recognized")))?;
    let new = new_cluster(params, found, scheme, version);
    let checks = [checks(params, found, version), possible(&new)].concat();
    let register = Part {
        actions: vec![Effect::RegisterCluster(new).into()],
        undo: vec![Effect::ForgetCluster { name: params.name.clone() }.into()],
    };
    let place = Place::Cluster { name: params.name.clone() };
    let hosts = found.members.iter().filter_map(|m| m.host.as_ref());
    Ok(Plan {
        kind: KIND.name().into(),
        kind_version: KIND.traits().version,
        title: format!("Adopt {}: {}, etcd {version}", params.name, counted(found.members.len() as u64, "member")),
        params: serde_json::to_value(params).map_err(|e| PlanError::Shape(e.to_string()))?,
        cluster: None,
        cluster_name: params.name.clone(),
        hosts: hosts.clone().map(|host| host.id.clone()).collect::<BTreeSet<_>>().into_iter().collect(),
        steps: vec![Step::of("register", REGISTER, vec![Lane::at(place, register)])],
        checks,
        warnings: warnings(found, scheme),
        notes: Vec::new(),
        point_of_no_return: None,
        expected_seconds: 1,
        class: KIND.traits().class,
        confirm: None,
        logins: hosts.map(login).collect(),
    })
}

fn new_cluster(params: &AdoptParams, found: &Found, scheme: Scheme, version: Version) -> NewCluster {
    let processes = || found.members.iter().filter_map(Member::process);
    NewCluster {
        name: params.name.clone(),
        scheme,
        reach: params.reach,
        version,
        token: processes().map(|p| p.token.clone()).find(|token| !token.is_empty()).unwrap_or_default(),
        quota: Wide(processes().map(|p| p.quota).max().unwrap_or_default()),
        members: found.members.iter().map(record).collect(),
        adopted: true,
        access: params.access.clone(),
        daily_backup: false,
    }
}

fn record(member: &Member) -> ClusterMemberRecord {
    let process = member.process();
    ClusterMemberRecord {
        name: member.name(),
        host: member.host.as_ref().map(|host| host.id.clone()),
        client_url: member.client_url.clone(),
        peer_url: member.listed.peer_urls.first().cloned().unwrap_or_default(),
        data_dir: process.map(|p| p.data_dir.clone()).unwrap_or_default(),
        layout: process.map_or_else(|| member.unknown_layout(), |p| p.layout.clone()),
    }
}

fn checks(params: &AdoptParams, found: &Found, version: Version) -> Vec<Check> {
    let names: Vec<String> = found.members.iter().map(Member::name).collect();
    let mut checks = Vec::new();
    let mut check = |name: &str, subject: &str, verdict, answer: String, advice: &str| {
        checks.push(Check::new(name, subject, verdict, answer, advice));
    };
    match &found.confirmed {
        Ok(()) => check(
            "members_confirmed",
            "",
            Verdict::Pass,
            format!("member list confirmed by a quorum: {}", names.join(", ")),
            "",
        ),
        Err(why) => check(
            "members_confirmed",
            "",
            Verdict::Warn,
            format!("member list reported only by {}: {}; {why}", params.endpoint, names.join(", ")),
            "The console can monitor the cluster, but cannot change it until quorum is restored",
        ),
    }
    let by = found.managed_as.as_deref();
    let verdict = if by.is_some() { Verdict::Fail } else { Verdict::Pass };
    let answer =
        by.map_or_else(|| "not managed by this console yet".to_owned(), |name| format!("already managed as {name}"));
    check("managed", "", verdict, answer, "Open that cluster, or remove it from the console first");
    let (verdict, answer) = match version {
        v if v >= Version::OLDEST_MANAGED => (Verdict::Pass, format!("etcd {v} is supported")),
        v => (Verdict::Warn, format!("etcd {v}: monitoring only; membership changes require 3.5 or later")),
    };
    check("version", "", verdict, answer, "Upgrade etcd before you change the membership");
    if let Some(why) = &found.no_rights {
        let advice = "Adopt the cluster with a user that has the root role. This user allows monitoring only";
        check("rights", "", Verdict::Warn, why.clone(), advice);
    }
    checks.extend(found.has_v2_keys.then(|| crate::restoring::v2_check("", "the v2 store has keys")));
    for member in &found.members {
        checks.extend(member_checks(params, member));
    }
    for (i, member) in found.members.iter().enumerate() {
        let Some(host) = &member.host else { continue };
        if found.members[..i].iter().any(|m| m.host.as_ref().is_some_and(|h| h.id == host.id)) {
            let answer = format!("{} also hosts another member of this cluster", host.name);
            let advice = "The console supports one member per host. Move one of the members first";
            checks.push(Check::new("one_a_host", member.name(), Verdict::Fail, answer, advice));
        }
    }
    checks
}

/// What is known of one member.
fn member_checks(params: &AdoptParams, member: &Member) -> Vec<Check> {
    let name = member.name();
    let mut checks = Vec::new();
    let mut check = |of: &str, verdict, answer: String, advice: &str| {
        checks.push(Check::new(of, name.as_str(), verdict, answer, advice));
    };
    match (&member.silent, params.reach) {
        (None, _) => check("answers", Verdict::Pass, member.client_urls(), ""),
        (Some(why), Reach::Ssh) if member.host.is_none() => check(
            "answers",
            Verdict::Warn,
            why.clone(),
            "Register the member's host so that the console can connect through SSH",
        ),
        (Some(why), _) => {
            check("answers", Verdict::Warn, why.clone(), "The member is shown as unreachable until it responds")
        }
    }
    let Some(host) = &member.host else {
        let answer = format!("no registered host runs the member at {}", member.client_urls());
        let advice = "To manage this member, register its host. After adoption, select it under Actions → Connection";
        check("host", Verdict::Warn, answer, advice);
        return checks;
    };
    if let Some(cluster) = &member.taken {
        let advice = "If that cluster no longer exists, remove it from the console first";
        check("host", Verdict::Fail, format!("{} already hosts a member of {cluster}", host.name), advice);
        return checks;
    }
    check("host", Verdict::Pass, host.name.clone(), "");
    let config = member.process().and_then(|process| process.config.as_ref());
    match config {
        Some(config) => check("layout", Verdict::Pass, format!("{} with {}", config.unit, config.main_file().path), ""),
        None => {
            let advice = "The capability checks list the operations that this affects";
            check("layout", Verdict::Warn, record(member).layout.not_here, advice);
        }
    }
    if let Some(ignored) = config.map(|config| config.ignored()).filter(|ignored| !ignored.is_empty()) {
        let names: Vec<&str> = ignored.iter().filter_map(|setting| setting.split('=').next()).collect();
        let answer = format!("etcd ignores {} because it uses a configuration file", names.join(", "));
        check(
            "dead_settings",
            Verdict::Warn,
            answer,
            "Move the settings that you need into the configuration file and remove the others",
        );
    }
    if !member.others.is_empty() {
        let answer = format!("possibly also managed by {}", member.others.join(", "));
        let advice = "Another tool can overwrite the console's changes. Manage this etcd with only one tool";
        check("others", Verdict::Warn, answer, advice);
    }
    checks
}

/// What will be possible once the cluster is registered.
fn possible(new: &NewCluster) -> Vec<Check> {
    let NewCluster { name, scheme, reach, version, token, quota, members, adopted, access, .. } = new.clone();
    let (id, created_at) = (ClusterId::from_random([0; 10]), Timestamp(0));
    let record = ClusterRecord { id, name, scheme, reach, version, token, quota, members, created_at, adopted, access };
    capability_checks(&capabilities(&record, &ClusterPki::default()), scheme)
}

fn warnings(found: &Found, scheme: Scheme) -> Vec<String> {
    let mut warnings = Vec::new();
    if scheme == Scheme::Http {
        warnings.push(
            "The cluster uses plain HTTP. Anyone who can reach the member ports has full control of the cluster \
         and its data."
                .into(),
        );
    }
    if found.fell_back {
        warnings.push("The console cannot reach all members directly, so it will connect through SSH tunnels.".into());
    }
    let silent = found.members.iter().filter(|m| m.silent.is_some()).count();
    if silent > 0 {
        warnings.push(format!("{silent} of {} members did not respond.", found.members.len()));
    }
    warnings
}

#[cfg(test)]
pub(crate) mod tests;
