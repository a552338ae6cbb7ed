//! Installs etcd on new hosts and starts a cluster.
//!
//! A running etcd or an existing `member/` directory fails a check and is never changed. A rollback restores the state
//! that the inspection found.

use crate::error::PlanError;
use crate::plan::effect::{ClusterTarget, Effect, MemberTarget};
use crate::plan::{Plan, Warning};
use crate::planner::Planner;
use crate::shared::certificates;
use crate::shared::provision::{
    self, Blueprint, Provision, ProvisionInspection, ResolvedRelease, login, same_machine_checks,
};
use quorate_domain::clusters::Scheme;
use quorate_domain::clusters::quorum::Tolerance;
use quorate_domain::etcd::version::{IssueSeverity, Version};
use quorate_domain::hosts::HostSummary;
use quorate_domain::names::url_host;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::install::{BinarySource, InstallParams};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_rules::backups::continuous::RecordingObstacle;

mod steps;

pub(super) use steps::{agreement_step, create_ca_step, register_step, verify_step, write_files};

const KIND: OperationKind = OperationKind::InstallCluster;

pub(super) async fn plan(planner: &Planner, params: InstallParams) -> Result<Plan, PlanError> {
    let InstallInspection { params, hosts, host_inspection, release } = inspect(planner, params, None).await?;
    let mut checks = host_inspection.checks(&params, &hosts);
    checks.extend(release.checks.iter().cloned());
    checks.extend(same_machine_checks(&hosts));
    checks.extend(backup_check(planner, params.daily_backup || params.continuous_backup()).await);
    let target = target(&params);
    let mut plan = Plan {
        cluster_name: params.name.clone(),
        hosts: hosts.iter().map(|h| h.id.clone()).collect(),
        steps: steps::build(&params, &Provision::new(&params, &hosts, &host_inspection, &release), &target),
        checks,
        warnings: warnings(&params, &release),
        notes: notes(&params, &release).collect(),
        expected_seconds: if params.source == BinarySource::Installed { 8 } else { 15 },
        logins: hosts.iter().map(login).collect(),
        ..Plan::new(KIND, title(&params), serde_json::to_value(&params)?)
    };
    only_offer_recording(&mut plan, planner.snapshots.recording_obstacle(None, None).await);
    Ok(plan)
}

pub(super) struct InstallInspection {
    pub params: InstallParams,
    pub hosts: Vec<HostSummary>,
    pub host_inspection: ProvisionInspection,
    pub release: ResolvedRelease,
}

/// `restored` is the etcd version of the snapshot from which the cluster starts, if any.
pub(super) async fn inspect(
    planner: &Planner,
    params: InstallParams,
    restored: Option<Version>,
) -> Result<InstallInspection, PlanError> {
    let errors = params.validate();
    if !errors.is_empty() {
        return Err(PlanError::Invalid(errors));
    }
    let hosts = provision::load_hosts(planner, &params.members).await?;
    let blueprints = vec![(Blueprint::standard(&params.data_dir), None); hosts.len()];
    let host_inspection = provision::inspect_hosts(planner, &params, &hosts, blueprints).await;
    let params = complete_params(planner, params, &hosts, &host_inspection, restored).await?;
    if planner.clusters.cluster_name_exists(&params.name).await? {
        let message = format!("A cluster named {} already exists. Choose another name", params.name);
        return Err(PlanError::field("name", message));
    }
    let credentials = certificates::credentials_id(&params.name, &params.token);
    if certificates::is_credentials_id_in_use(&planner.clusters.all_clusters().await?, &credentials) {
        return Err(PlanError::field("token", "A cluster that had this name uses this token. Choose another token"));
    }
    let release = provision::resolve(&params, &host_inspection).await;
    Ok(InstallInspection { params, hosts, host_inspection, release })
}

/// With an obstacle, leaves continuous backup off in the cluster that `plan` registers, and notes why.
pub(super) fn only_offer_recording(plan: &mut Plan, obstacle: Option<RecordingObstacle>) {
    let Some(obstacle) = obstacle else { return };
    for action in plan.steps.iter_mut().flat_map(|step| &mut step.lanes).flat_map(|lane| &mut lane.actions) {
        if let Effect::RegisterCluster(new) = &mut action.effect
            && std::mem::take(&mut new.continuous_backup)
        {
            plan.notes.push(obstacle.note());
        }
    }
}

pub(super) async fn backup_check(planner: &Planner, wants_backups: bool) -> Option<Check> {
    if !wants_backups {
        return None;
    }
    let problem = planner.snapshots.backup_storage_problem().await?;
    let advice = "Add or repair backup storage on the Backups page. Otherwise, the cluster gets no backups";
    Some(Check::new(CheckKind::DailyBackup, "", Verdict::Warn, problem, advice))
}

fn title(params: &InstallParams) -> String {
    let members = match params.members.len() {
        1 => "1 member".to_owned(),
        n => format!("{n} members"),
    };
    format!("Install {}: {members}, etcd {}", params.name, params.version())
}

async fn complete_params(
    planner: &Planner,
    mut params: InstallParams,
    hosts: &[HostSummary],
    host_inspection: &ProvisionInspection,
    restored: Option<Version>,
) -> Result<InstallParams, PlanError> {
    provision::fill_member_defaults(&mut params.members, hosts, host_inspection);
    if params.download_url.is_empty() {
        params.download_url = planner.environment.download_url();
    }
    params.download_url = params.download_url.trim_end_matches('/').to_owned();
    if params.version.is_none() {
        params.version = Some(provision::default_version(&params, host_inspection, restored).await);
    }
    params.scheme = Some(params.scheme());
    params.continuous_backup = Some(params.continuous_backup());
    if params.token.is_empty() {
        params.token = format!("{}-{}", params.name, hex::encode(&planner.environment.random()[..4]));
    }
    if params.snapshot_count.is_none() {
        params.snapshot_count = u32::try_from(params.version().default_snapshot_count()).ok();
    }
    let errors = params.validate();
    if errors.is_empty() { Ok(params) } else { Err(PlanError::Invalid(errors)) }
}

pub(super) fn target(params: &InstallParams) -> ClusterTarget {
    let url = |address: &str, port: u16| format!("{}://{}:{port}", params.scheme().as_str(), url_host(address));
    ClusterTarget {
        name: params.name.clone(),
        reach: params.reach,
        access: (params.scheme() == Scheme::Https).then(|| certificates::credentials_id(&params.name, &params.token)),
        members: params
            .members
            .iter()
            .map(|m| MemberTarget {
                name: m.name.clone(),
                host: Some(m.host.clone()),
                client_url: url(&m.address, params.client_port),
                peer_url: url(&m.address, params.peer_port),
                loopback: false,
                container: None,
            })
            .collect(),
    }
}

/// The plan's informational notes: how clients connect, and minor known issues of the etcd version.
pub(super) fn notes(params: &InstallParams, release: &ResolvedRelease) -> impl Iterator<Item = String> {
    let version = params.version();
    let notes = version.known_issues().into_iter().filter(|issue| matches!(issue.severity, IssueSeverity::Note));
    let tls = "Clients need a certificate from the cluster's CA. Issue one on the cluster's Security tab.";
    let tls = (params.scheme() == Scheme::Https).then(|| tls.to_owned());
    let package = "etcd reads /etc/etcd/etcd.conf and ignores the package's own configuration file.";
    let package = (params.source == BinarySource::Package).then(|| package.to_owned());
    tls.into_iter()
        .chain(release.notes.clone())
        .chain(package)
        .chain(notes.map(move |issue| format!("etcd {version}: {}", issue.text)))
}

pub(super) fn warnings(params: &InstallParams, release: &ResolvedRelease) -> Vec<Warning> {
    let mut warnings: Vec<Warning> =
        Tolerance::size_advice(params.members.len()).map(Warning::Risk).into_iter().collect();
    if params.scheme() == Scheme::Http {
        warnings.push(Warning::Risk(format!(
            "The cluster uses plain HTTP. Anyone who can reach port {} or {} on these hosts has full control \
             of the cluster and its data. Allow access only from the members, the clients and this console.",
            params.client_port, params.peer_port
        )));
    }
    for issue in params.version().known_issues() {
        let severity = match issue.severity {
            IssueSeverity::DataLoss => "risk of data loss",
            IssueSeverity::Avoid => "not recommended",
            IssueSeverity::Note => continue,
        };
        warnings.push(Warning::Risk(format!("etcd {} ({severity}): {}", params.version(), issue.text)));
    }
    warnings.extend(release.warnings.iter().cloned());

    if params.auto_compaction_hours == 0 {
        warnings.push(Warning::Risk(
            "Auto-compaction is disabled. Unless a client compacts the history (as Kubernetes does), the database \
         grows until etcd rejects writes."
                .into(),
        ));
    }
    warnings
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::plan::config::MemberConfig;
    use crate::plan::effect::Effect;
    use quorate_domain::HostId;
    use quorate_domain::etcd::version::Arch;
    use quorate_domain::hosts::packages::{Package, PackageManager, Packages};
    use quorate_domain::hosts::{Elevation, HostFacts};
    use quorate_domain::operations::install::InstallMember;

    pub(crate) fn host(n: u8) -> HostSummary {
        HostSummary {
            id: HostId::from_random([n; 10]),
            name: format!("lab{n}"),
            address: format!("10.77.0.1{n}"),
            user: "ops".into(),
            elevation: Elevation::Sudo,
            ..quorate_domain::fixtures::host()
        }
    }

    pub(crate) fn facts(host: &HostSummary) -> HostFacts {
        HostFacts {
            hostname: host.name.clone(),
            clock_offset_millis: 0,
            addresses: vec![host.address.clone()],
            ..quorate_domain::fixtures::host_facts()
        }
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_from(Scheme::Http, BinarySource::Download, None)
    }

    pub(crate) fn packaged_plan() -> Plan {
        let package =
            |name: &str| Package { name: name.into(), installed: None, held: false, offered: vec!["3.5.16-4".into()] };
        let packages = vec![package("etcd-server"), package("etcd-client")];
        plan_from(
            Scheme::Http,
            BinarySource::Package,
            Some(Packages { manager: PackageManager::Apt, can_hold: true, packages }),
        )
    }

    fn plan_from(scheme: Scheme, source: BinarySource, packages: Option<Packages>) -> Plan {
        let hosts: Vec<HostSummary> = (1..=3).map(host).collect();
        let members = hosts
            .iter()
            .map(|h| InstallMember { host: h.id.clone(), name: h.name.clone(), address: h.address.clone() })
            .collect();
        let params = InstallParams {
            token: "demo-1".into(),
            version: Some(Version::new(3, 5, 16)),
            scheme: Some(scheme),
            source,
            ..InstallParams::new("demo", members)
        };
        let host_inspection = hosts.iter().map(|host| HostFacts { packages: packages.clone(), ..facts(host) });
        let host_inspection = ProvisionInspection::from_facts(host_inspection.collect());
        let release = ResolvedRelease::from_archive(&params, Arch::Amd64, "ab12");
        let target = target(&params);
        Plan {
            cluster_name: params.name.clone(),
            hosts: hosts.iter().map(|h| h.id.clone()).collect(),
            steps: steps::build(&params, &Provision::new(&params, &hosts, &host_inspection, &release), &target),
            checks: host_inspection.checks(&params, &hosts),
            warnings: warnings(&params, &release),
            expected_seconds: 15,
            logins: hosts.iter().map(login).collect(),
            ..Plan::new(KIND, title(&params), serde_json::to_value(&params).expect("json"))
        }
    }

    #[test]
    fn install_has_the_expected_steps_in_order() {
        let plan = sample_plan();
        let keys: Vec<&str> = plan.steps.iter().map(|s| s.key.as_str()).collect();
        assert_eq!(
            keys,
            [
                "bring_archive",
                "install_binaries",
                "user_and_directories",
                "write_files",
                "start_first",
                "start",
                "members_agree",
                "state_existing",
                "verify",
                "register"
            ]
        );
        assert!(plan.can_start(), "{:?}", plan.checks);
    }

    #[test]
    fn downloaded_archive_is_removed_before_the_first_sync() {
        for lane in &sample_plan().steps[0].lanes {
            let last = serde_json::to_string(&lane.actions.last()).expect("json");
            assert!(
                last.contains(r#""rm","-f","/var/lib/quorate-host/releases/etcd-v3.5.16-linux-amd64.tar.gz""#),
                "{last}"
            );
            assert!(lane.actions.iter().all(crate::plan::durability::changes_host), "{lane:?}");
        }
    }

    #[test]
    fn uploaded_archive_is_removed_even_if_the_binaries_were_already_installed() {
        let plan = plan_from(Scheme::Http, BinarySource::Push, None);
        let step = plan.steps.iter().find(|s| s.key == "remove_archive").expect("step");
        for lane in &step.lanes {
            assert_eq!(lane.unless, None);
            let action = serde_json::to_string(&lane.actions).expect("json");
            assert!(action.contains("etcd-v3.5.16-linux-amd64.tar.gz"), "{action}");
        }
    }

    #[test]
    fn package_install_creates_directories_first_and_overrides_the_unit() {
        let plan = packaged_plan();
        assert!(plan.can_start(), "{:?}", plan.checks);
        let keys: Vec<&str> = plan.steps.iter().map(|s| s.key.as_str()).collect();
        assert_eq!(keys[..3], ["user_and_directories", "install_packages", "write_files"]);
        assert!(!keys.contains(&"remove_archive"));
        let files = serde_json::to_string(&plan.steps[2]).expect("json");
        assert!(files.contains("\"/etc/systemd/system/etcd.service\""), "{files}");
        assert!(!files.contains("/usr/lib/systemd"), "{files}");
    }

    #[test]
    fn install_runbook_is_valid_shell() {
        for plan in [sample_plan(), packaged_plan(), plan_from(Scheme::Https, BinarySource::Download, None)] {
            let script = crate::engine::runbook::render(&plan);
            let check = std::process::Command::new("bash").args(["-n", "-c", &script]).status().expect("bash runs");
            assert!(check.success(), "{script}");
        }
    }

    #[test]
    fn tls_install_requires_certificates_and_has_no_plain_listener() {
        let plan = plan_from(Scheme::Https, BinarySource::Download, None);
        assert!(!plan.warning_texts().iter().any(|w| w.contains("plain HTTP")), "{:?}", plan.warnings);
        let mut configurations = 0;
        for effect in plan.effects() {
            match effect {
                Effect::PutFile { path, content, .. } if path.ends_with("etcd.conf") => {
                    let config = MemberConfig::from_yaml(content);
                    assert_eq!(config.get("client-cert-auth"), Some("true"), "{content}");
                    assert_eq!(config.get("peer-client-cert-auth"), Some("true"), "{content}");
                    assert!(!content.contains("http://"), "{content}");
                    configurations += 1;
                }
                Effect::RegisterCluster(new) => assert!(new.access.is_some()),
                _ => {}
            }
        }
        assert_eq!(configurations, 6);
    }

    #[test]
    fn warns_about_plain_http_and_known_version_issues() {
        let plan = sample_plan();
        assert!(plan.warning_texts().iter().any(|w| w.contains("full control of the cluster")), "{:?}", plan.warnings);
        assert!(plan.warning_texts().iter().any(|w| w.contains("3.5.32")), "{:?}", plan.warnings);
    }
}
