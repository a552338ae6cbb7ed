//! Builds the steps of an install, without I/O. Host work has one lane per host, and cluster-wide work runs from the
//! console.

use crate::plan::config::MemberConfig;
use crate::plan::effect::{Action, ClusterTarget, Condition, Effect, LaneLocation, NewCluster, PkiWork};
use crate::plan::steps::{ReversibleActions, accounts};
use crate::plan::{Lane, Step, StepRole};
use crate::shared::certificates;
use crate::shared::provision::{Provision, ProvisionHost};
use quorate_domain::clusters::{ClusterRecord, Scheme};
use quorate_domain::etcd::conf::{CONF_PATH, EtcdConf, InitialState, Setting};
use quorate_domain::operations::install::InstallParams;
use quorate_domain::pki::CaSlot;

const LEADER_WAIT_SECONDS: u32 = 60;

pub(super) fn build(params: &InstallParams, hosts: &Provision<'_>, target: &ClusterTarget) -> Vec<Step> {
    let mut steps = hosts.preparation_steps();
    steps.extend(create_ca_step(params, target, None));
    steps.push(write_files(params, hosts, target, InitialState::New));
    steps.extend(start(hosts, target));
    steps.push(agreement_step(target));
    steps.push(hosts.step("state_existing", "Set initial-cluster-state to existing", |member_host| {
        member_host.lane(set_cluster_state_existing(member_host, params, target))
    }));
    steps.push(verify_step(&hosts.hosts, params, target));
    steps.extend(hosts.remove_archives_step());
    steps.push(register_step(params, target));
    steps
}

pub(in crate::kinds) fn agreement_step(target: &ClusterTarget) -> Step {
    cluster_step("members_agree", "Wait for all members to agree on a leader", target, wait_for_agreement(target))
}

pub(in crate::kinds) fn register_step(params: &InstallParams, target: &ClusterTarget) -> Step {
    let mut step = cluster_step("register", "Add the cluster to the console", target, register_action(params, target));
    for lane in &mut step.lanes {
        lane.undo = vec![Effect::ForgetCluster { name: params.name.clone() }.into()];
    }
    step
}

/// Gives a TLS cluster the CA of `source`, or else a new CA.
pub(in crate::kinds) fn create_ca_step(
    params: &InstallParams,
    target: &ClusterTarget,
    source: Option<&ClusterRecord>,
) -> Option<Step> {
    let (access, slot) = (target.access.clone().filter(|_| params.scheme() == Scheme::Https)?, CaSlot::Current);
    let credentials =
        PkiWork::ConsoleCredentials { access, issuer: Some(slot), trust: vec![slot], extra_pem: String::new() };
    let (ca, title) = match source {
        Some(source) => (
            PkiWork::CopyCa { from: source.id.clone() },
            format!("Copy the CA of {}, and create the console's client certificate", source.name),
        ),
        None => (PkiWork::CreateCa { slot }, "Create the cluster's CA and the console's client certificate".to_owned()),
    };
    let actions = ReversibleActions {
        actions: vec![ca.into(), credentials.into()],
        undo: vec![PkiWork::DiscardCa { slot }.into()],
    };
    Some(Step::new("create_ca", title, vec![Lane::new(LaneLocation::Console, actions)]).with_role(StepRole::CreateCa))
}

pub(in crate::kinds) fn write_files(
    params: &InstallParams,
    hosts: &Provision<'_>,
    target: &ClusterTarget,
    state: InitialState,
) -> Step {
    let tls = params.scheme() == Scheme::Https;
    let title = match params.scheme() {
        Scheme::Http => "Write etcd.conf, the systemd unit and its drop-in",
        Scheme::Https => "Write etcd.conf, the certificates, the systemd unit and its drop-in",
    };
    hosts.step("write_files", title, |member_host| {
        let mut files = hosts.write_standard_files(member_host, &render_conf(member_host, params, target, state));
        if tls {
            let member = &params.members[member_host.index];
            let mut names = vec![member.address.clone(), "127.0.0.1".into(), "localhost".into()];
            // Clients often connect by the name under which the host is registered.
            names.extend(Some(member_host.host.address.clone()).filter(|address| !names.contains(address)));
            let user = accounts::USER;
            files = files.then(certificates::managed_tls_file_actions(
                &member.name,
                &names,
                user,
                user,
                false,
                &params.token,
            ));
        }
        hosts.write_files(member_host, files)
    })
}

/// Starts the member with the lowest peer URL first.
///
/// A bootstrapping member queries its peers in URL order to detect an existing cluster, and waits a second for each
/// peer that listens but does not respond yet. Members started simultaneously would all wait for each other
/// (`isMemberBootstrapped` in etcd's server package).
fn start(hosts: &Provision<'_>, target: &ClusterTarget) -> Vec<Step> {
    let peer_url = |member_host: &&ProvisionHost<'_>| &target.members[member_host.index].peer_url;
    let Some(first) = hosts.hosts.iter().min_by_key(peer_url).filter(|_| hosts.hosts.len() > 1) else {
        return vec![
            hosts
                .step("start", "Enable and start etcd", |member_host| hosts.start(member_host))
                .with_role(StepRole::Start),
        ];
    };
    let remaining_host_lane = |member_host: &ProvisionHost<'_>| {
        if member_host.index == first.index {
            hosts.wait_until_active_lane(member_host)
        } else {
            hosts.start(member_host)
        }
    };
    let title = format!("Enable and start etcd on {}", first.host.name);
    vec![
        Step::new("start_first", title, vec![hosts.start_and_wait_for_wal_lane(first)]).with_role(StepRole::Start),
        hosts
            .step("start", "Enable and start etcd on the remaining hosts", remaining_host_lane)
            .with_role(StepRole::Start),
    ]
}

fn cluster_step(key: &str, title: &str, target: &ClusterTarget, action: Action) -> Step {
    Step::new(
        key,
        title,
        vec![Lane::new(target.location(), ReversibleActions { actions: vec![action], undo: Vec::new() })],
    )
}

fn render_conf(
    member_host: &ProvisionHost<'_>,
    params: &InstallParams,
    target: &ClusterTarget,
    state: InitialState,
) -> String {
    let member = &target.members[member_host.index];
    let compaction_hours = params.auto_compaction_hours;
    let mut settings = vec![
        ("quota-backend-bytes".to_owned(), Setting::Number(params.quota.0)),
        ("heartbeat-interval".to_owned(), Setting::Number(params.heartbeat_millis.into())),
        ("election-timeout".to_owned(), Setting::Number(params.election_millis.into())),
    ];
    if compaction_hours > 0 {
        settings.push(("auto-compaction-mode".to_owned(), Setting::Text("periodic".into())));
        settings.push(("auto-compaction-retention".to_owned(), Setting::Text(format!("{compaction_hours}h"))));
    }
    if let Some(count) = params.snapshot_count {
        settings.push(("snapshot-count".to_owned(), Setting::Number(count.into())));
    }
    let conf_without_tls = EtcdConf {
        name: member.name.clone(),
        data_dir: params.data_dir.clone(),
        state,
        token: params.token.clone(),
        initial_cluster: target.members.iter().map(|m| (m.name.clone(), m.peer_url.clone())).collect(),
        peer_url: member.peer_url.clone(),
        client_url: member.client_url.clone(),
        local_client_url: format!("{}://localhost:{}", params.scheme().as_str(), params.client_port),
        settings,
    }
    .render();
    if params.scheme() == Scheme::Http {
        return conf_without_tls;
    }
    // Editing the console's own YAML cannot fail. If it did, etcd would refuse https listeners without certificates.
    let tls_config = MemberConfig::from_yaml(&conf_without_tls).with(&certificates::managed_tls_settings());
    tls_config.map_or(conf_without_tls, |config| config.main_file().text.clone())
}

fn wait_for_agreement(target: &ClusterTarget) -> Action {
    let condition = Condition::MembersAgree { cluster: target.clone(), down: Vec::new() };
    Effect::Wait { condition, deadline_seconds: LEADER_WAIT_SECONDS }.into()
}

fn set_cluster_state_existing(
    member_host: &ProvisionHost<'_>,
    params: &InstallParams,
    target: &ClusterTarget,
) -> ReversibleActions {
    let put = Effect::PutFile {
        path: CONF_PATH.into(),
        owner: accounts::USER.into(),
        group: accounts::USER.into(),
        mode: 0o644,
        content: render_conf(member_host, params, target, InitialState::Existing),
        before: Some(render_conf(member_host, params, target, InitialState::New)),
    };
    // No rollback is needed, because the rollback of `write_files` restores the original file.
    ReversibleActions { actions: vec![put.into()], undo: Vec::new() }
}

pub(in crate::kinds) fn verify_step(
    member_hosts: &[ProvisionHost<'_>],
    params: &InstallParams,
    target: &ClusterTarget,
) -> Step {
    let mut lanes: Vec<Lane> = member_hosts
        .iter()
        .map(|host| host.lane(ReversibleActions::run(host.service().is_enabled_command())))
        .collect();
    let canary = Effect::Canary { cluster: target.clone(), key: format!("quorate/canary/{}", params.token) };
    lanes.push(Lane::new(target.location(), ReversibleActions { actions: vec![canary.into()], undo: Vec::new() }));
    Step::new("verify", "Write a test key, read it from every member, and verify that the units are enabled", lanes)
}

fn register_action(params: &InstallParams, target: &ClusterTarget) -> Action {
    Effect::RegisterCluster(NewCluster {
        name: params.name.clone(),
        scheme: params.scheme(),
        reach: params.reach,
        version: params.version(),
        token: params.token.clone(),
        quota: params.quota,
        members: target.members.iter().map(|m| m.clone().into_record(&params.data_dir)).collect(),
        adopted: false,
        access: target.access.clone(),
        daily_backup: params.daily_backup,
        continuous_backup: params.continuous_backup(),
        managed_by: String::new(),
    })
    .into()
}
