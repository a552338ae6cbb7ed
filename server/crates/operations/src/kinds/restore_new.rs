//! Restores a snapshot into a new cluster on other hosts. This is an install, except that the data is in place before
//! the first start and every member is verified against the snapshot before registration.

mod ca;

use super::install_cluster::{self, InstallInspection};
use crate::error::PlanError;
use crate::plan::effect::{ClusterTarget, Condition, Effect, SnapshotWork};
use crate::plan::steps::binaries::Release;
use crate::plan::steps::restore::RestoreSpec;
use crate::plan::steps::staging::StagingDir;
use crate::plan::steps::{ReversibleActions, accounts, binaries};
use crate::plan::{Lane, Plan, Step, StepRole};
use crate::planner::Planner;
use crate::shared::provision::{InspectedHost, Provision, ProvisionHost, login, same_machine_checks};
use crate::shared::restoring::logins::{self, MemberDirectories};
use crate::shared::restoring::source::Search;
use crate::shared::restoring::{self, InheritedAlarms, RestoredAuth, content_guard, etcdutl};
use ca::InheritedCa;
use futures::future::join_all;
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::etcd::conf::InitialState;
use quorate_domain::hosts::{EtcdFacts, HostSummary};
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::install::{BinarySource, InstallParams};
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::operations::restore::{RestoreNewParams, RestorePurpose};
use std::collections::BTreeMap;

const KIND: OperationKind = OperationKind::RestoreNew;

/// The releases that supply etcdutl, by the index of the host that lacks it.
type EtcdutlReleases = BTreeMap<usize, Release>;

pub(super) async fn plan(planner: &Planner, mut params: RestoreNewParams) -> Result<Plan, PlanError> {
    let requested = serde_json::to_value(&params)?;
    let (snapshot, search) = Box::pin(find_snapshot(planner, &params)).await?;
    (params.snapshot, params.from) = (Some(snapshot.id.clone()), None);
    let clusters = planner.clusters.all_clusters().await?;
    let source = clusters.iter().find(|cluster| Some(&cluster.id) == snapshot.cluster.as_ref());
    params.purpose = Some(purpose(&params, &snapshot, &clusters)?);
    params.install.scheme = params.install.scheme.or(source.map(|source| source.scheme));
    let mut inspection = install_cluster::inspect(planner, params.install, snapshot.version)
        .await
        .map_err(|error| prefix_error_fields("install", error))?;
    params.install = inspection.params.clone();
    let mut bump = params.bump();
    restoring::resolve_revision_bump(planner, &mut bump, snapshot.revision, snapshot.cluster.as_ref(), None).await?;
    params.bump = Some(bump);
    let ca = InheritedCa::find(planner, &params, source).await?;
    let target = install_cluster::target(&params.install);
    let auth = Box::pin(RestoredAuth::for_new_cluster(planner, target, &snapshot, source, &params)).await?;
    let etcdutl_releases = Box::pin(select_etcdutl_releases(&mut inspection)).await;
    let mut plan = build_plan(&params, &inspection, &etcdutl_releases, &snapshot, &clusters, &auth, &ca)?;
    let hosts = inspection.hosts.iter().zip(&inspection.host_inspection.hosts);
    let staging = join_all(hosts.map(|(host, inspected)| staging_space_check(host, inspected, &snapshot))).await;
    plan.checks.extend(staging.into_iter().flatten());
    let wants_backups = params.install.daily_backup || params.install.continuous_backup();
    plan.checks.extend(install_cluster::backup_check(planner, wants_backups).await);
    install_cluster::only_offer_recording(&mut plan, planner.snapshots.recording_obstacle(None, Some(&snapshot)).await);
    if auth.has_tokens {
        let index = logins::raised_index(planner, snapshot.owning_cluster(), &[]).await?;
        let data = params.install.data_dir.as_str();
        let members = Vec::from_iter(inspection.hosts.iter().map(|host| MemberDirectories { host, data, wal: None }));
        logins::add_step(&mut plan, &members, &params.install.token, index);
    }
    let mut plan = auth.add_to(plan);
    plan.notes.extend(restoring::source::log_note(&snapshot));
    plan.notes.extend(planner.snapshots.control_plane_advice(&snapshot).await.map(str::to_owned));
    search.report(&mut plan, snapshot.revision, requested);
    Ok(plan)
}

async fn find_snapshot(planner: &Planner, params: &RestoreNewParams) -> Result<(Snapshot, Search), PlanError> {
    match (&params.snapshot, &params.from) {
        (Some(id), None) => Ok((restoring::load_snapshot(planner, id).await?, Search::default())),
        (None, Some(cluster)) => {
            let mut search =
                restoring::source::newest(planner, cluster, &|catalog| catalog.good_data().sources).await?;
            Ok((search.require_snapshot("from")?, search))
        }
        _ => Err(PlanError::field("snapshot", "Set either snapshot or from")),
    }
}

/// The state of a registered cluster suggests no default, because a cluster that is cut off looks like a lost one.
fn purpose(
    params: &RestoreNewParams,
    snapshot: &Snapshot,
    clusters: &[ClusterRecord],
) -> Result<RestorePurpose, PlanError> {
    match (params.purpose, clusters.iter().find(|cluster| Some(&cluster.id) == snapshot.owning_cluster())) {
        (None, Some(ClusterRecord { name, .. })) => {
            let message = format!(
                "{name} is still registered. Choose replacement, which shares its certificates and passwords, or copy, \
                 which shares none"
            );
            Err(PlanError::field("purpose", message))
        }
        (chosen, _) => Ok(chosen.unwrap_or(RestorePurpose::Replacement)),
    }
}

/// Whether the host will lack etcdutl: it has no etcdutl now, and the installation is skipped because the requested
/// etcd version is already installed. Package installs are checked by [`etcdutl_guard`] instead.
fn lacks_etcdutl(install: &InstallParams, etcd: &EtcdFacts) -> bool {
    install.source != BinarySource::Package
        && etcd.binary_version == Some(install.version())
        && !etcd.binaries.iter().any(|(name, _)| name == "etcdutl")
}

/// Selects a release for each host that lacks etcdutl, and adds the tool to that host's facts so that its checks pass.
async fn select_etcdutl_releases(inspection: &mut InstallInspection) -> EtcdutlReleases {
    let (install, mut etcdutl_releases) = (&inspection.params, EtcdutlReleases::new());
    for (index, inspected) in inspection.host_inspection.hosts.iter_mut().enumerate() {
        let Ok(facts) = &mut inspected.facts else { continue };
        let Some(arch) = facts.arch.filter(|_| lacks_etcdutl(install, &facts.etcd)) else { continue };
        let release = etcdutl::available_release(&install.download_url, install.version(), arch).await;
        if let Some(release) = release {
            facts.etcd.binaries.push(("etcdutl".into(), String::new()));
            etcdutl_releases.insert(index, release);
        }
    }
    etcdutl_releases
}

/// Checks the host's free space for the snapshot upload. Returns `None` for an unreachable host, which another check
/// reports.
async fn staging_space_check(host: &HostSummary, inspected: &InspectedHost, snapshot: &Snapshot) -> Option<Check> {
    let free = inspected.connection.as_ref()?.staging_dir_free_bytes().await.ok();
    Some(restoring::staging_space_check(&host.name, snapshot.bytes.0, free))
}

fn prefix_error_fields(prefix: &str, error: PlanError) -> PlanError {
    match error {
        PlanError::Invalid(mut fields) => {
            for field in &mut fields {
                field.field = format!("{prefix}.{}", field.field);
            }
            PlanError::Invalid(fields)
        }
        other => other,
    }
}

fn build_plan(
    params: &RestoreNewParams,
    inspection: &InstallInspection,
    etcdutl_releases: &EtcdutlReleases,
    snapshot: &Snapshot,
    existing_clusters: &[ClusterRecord],
    auth: &RestoredAuth,
    ca: &InheritedCa<'_>,
) -> Result<Plan, PlanError> {
    let (install, InstallInspection { hosts, host_inspection, release, .. }) = (&params.install, inspection);
    let mut target = install_cluster::target(install);
    target.access = auth.access.clone().or(target.access);
    let mut checks = restoring::snapshot_checks(snapshot);
    checks.extend(snapshot.omits_v2_data.then(|| {
        let advice = "Only a restore in place or a quorum recovery keeps v2 keys";
        restoring::v2_loss_check("the snapshot omits the v2 keys of its cluster", advice, params.discard_v2_keys)
    }));
    checks.push(restoring::version_check("", snapshot, install.version(), params.bump()));
    checks.extend(InheritedAlarms::for_snapshot(snapshot, install.quota.0).checks());
    checks.extend(host_inspection.checks(install, hosts));
    checks.extend(release.checks.iter().cloned());
    checks.extend(same_machine_checks(hosts));
    checks.extend(hosts.iter().zip(&host_inspection.hosts).filter_map(|(host, inspected)| {
        Some(restoring::disk_check(&host.name, snapshot, Some(inspected.facts.as_ref().ok()?.data_free.0)))
    }));
    checks.extend(hosts.iter().zip(&host_inspection.hosts).filter_map(|(host, inspected)| {
        let is_missing = lacks_etcdutl(install, &inspected.facts.as_ref().ok()?.etcd);
        let message = format!("etcdutl not found, and the console cannot download etcd {}", install.version());
        let advice =
            "Install etcdutl from the same release next to etcd, or use a download URL that the console can reach";
        is_missing.then(|| Check::new(CheckKind::Etcdutl, &host.name, Verdict::Fail, message, advice))
    }));
    checks.push(isolation_check(&target, install, existing_clusters));
    checks.extend(ca.check());
    let mut warnings = install_cluster::warnings(install, release);
    warnings.extend(restoring::bump_warning(params.bump()));
    Ok(Plan {
        cluster_name: install.name.clone(),
        hosts: hosts.iter().map(|h| h.id.clone()).collect(),
        steps: steps(
            params,
            &Provision::new(install, hosts, host_inspection, release),
            etcdutl_releases,
            &target,
            snapshot,
            auth,
            ca.source(),
        ),
        checks,
        warnings,
        notes: ca
            .note()
            .into_iter()
            .chain(install_cluster::notes(install, release))
            .chain(restoring::bump_note(params.bump()))
            .collect(),
        expected_seconds: 30,
        logins: hosts.iter().map(login).collect(),
        ..Plan::new(
            KIND,
            format!("Restore {} into the new cluster {}", snapshot.name, install.name),
            serde_json::to_value(params)?,
        )
    })
}

/// Fails if another cluster has the same token or a peer URL in common, because etcd could then confuse the members of
/// the two clusters.
fn isolation_check(target: &ClusterTarget, install: &InstallParams, existing_clusters: &[ClusterRecord]) -> Check {
    let shares_token_or_peer_url = |other: &&ClusterRecord| {
        other.token == install.token
            || other.members.iter().any(|m| target.members.iter().any(|new| new.peer_url == m.peer_url))
    };
    match existing_clusters.iter().find(shares_token_or_peer_url) {
        Some(other) => {
            let message = format!("{} already uses this token or one of these peer URLs", other.name);
            let advice = "Choose other hosts or ports, and omit the token. To rebuild a lost cluster at its own \
                addresses, choose Recover cluster on its page (rescue_cluster)";
            Check::new(CheckKind::Isolation, "", Verdict::Fail, message, advice)
        }
        None => Check::new(
            CheckKind::Isolation,
            "",
            Verdict::Pass,
            "no other cluster uses this token or these peer URLs",
            "",
        ),
    }
}

/// A guard that etcdutl exists, for package installs only. Release archives always contain etcdutl, and an existing
/// installation is checked at planning time.
fn etcdutl_guard(source: &BinarySource, etcdutl: &str) -> ReversibleActions {
    let guard = Effect::Guard {
        condition: Condition::exists(etcdutl),
        otherwise:
            "the packages do not include etcdutl, which the restore requires. Roll back and install etcd from a \
         release archive"
                .into(),
    };
    let actions = if *source == BinarySource::Package { vec![guard.into()] } else { Vec::new() };
    ReversibleActions { actions, undo: Vec::new() }
}

fn steps(
    params: &RestoreNewParams,
    hosts: &Provision<'_>,
    etcdutl_releases: &EtcdutlReleases,
    target: &ClusterTarget,
    snapshot: &Snapshot,
    auth: &RestoredAuth,
    ca_source: Option<&ClusterRecord>,
) -> Vec<Step> {
    let install = &params.install;
    let (snapshot_ref, has_checksum) = restoring::snapshot_ref(snapshot, auth.access.as_ref(), auth.change.as_ref());
    let snapshot_work =
        |snapshot_work: fn(_) -> SnapshotWork| vec![Effect::Snapshot(snapshot_work(snapshot_ref.clone())).into()];
    let actions =
        ReversibleActions { actions: snapshot_work(SnapshotWork::Fetch), undo: snapshot_work(SnapshotWork::Release) };
    let mut steps = hosts.preparation_steps();
    let staging_dir = StagingDir::new(&format!("{}/etcd", binaries::BIN_DIR), &install.token);
    let upload = |member_host: &ProvisionHost<'_>| {
        Some(etcdutl::upload_lane(&staging_dir, etcdutl_releases.get(&member_host.index)?, |work| {
            member_host.lane(work)
        }))
    };
    steps.extend(etcdutl::upload_step(hosts.hosts.iter().filter_map(upload).collect()));
    steps.extend(install_cluster::create_ca_step(install, target, ca_source));
    steps.push(Step::new(
        "fetch",
        "Fetch the snapshot from backup storage",
        vec![Lane::new(target.location(), actions)],
    ));
    let members: Vec<String> = target.members.iter().map(|m| format!("{}={}", m.name, m.peer_url)).collect();
    let members = members.join(",");
    let owner = format!("{0}:{0}", accounts::USER);
    let (installed_etcdutl, staged_etcdutl) =
        (format!("{}/etcdutl", binaries::BIN_DIR), staging_dir.etcdutl(install.version()));
    let spec = |member_host: &ProvisionHost<'_>| -> (String, String) {
        let member = &target.members[member_host.index];
        (member.name.clone(), member.peer_url.clone())
    };
    let with_spec = |member_host: &ProvisionHost<'_>, actions: &dyn Fn(&RestoreSpec<'_>) -> Lane| {
        let (name, peer_url) = spec(member_host);
        actions(&RestoreSpec {
            data_dir: &install.data_dir,
            wal_dir: None,
            owner: &owner,
            etcdutl: if etcdutl_releases.contains_key(&member_host.index) {
                &staged_etcdutl
            } else {
                &installed_etcdutl
            },
            name: &name,
            peer_url: &peer_url,
            initial_cluster: &members,
            token: &install.token,
            bump: params.bump().number().map(|number| number.0),
        })
    };
    let guard = etcdutl_guard(&install.source, &installed_etcdutl);
    let prepare = hosts.step("prepare", "Upload and restore the snapshot", |member_host| {
        with_spec(member_host, &|spec| {
            let actions = guard.clone().then(spec.prepare(&snapshot_ref, has_checksum));
            Lane { unless: Some(spec.is_prepared()), ..member_host.lane(actions) }
        })
    });
    steps.push(prepare.with_role(StepRole::Prepare));
    steps.push(install_cluster::write_files(install, hosts, target, InitialState::Existing));
    steps.push(hosts.step("place", "Move the restored data into place", |member_host| {
        with_spec(member_host, &|spec| hosts.place_data_lane(member_host, spec.move_into_place()))
    }));
    steps.push(
        hosts
            .step("start", "Enable and start etcd on all hosts", |member_host| {
                hosts.start_restored_member_lane(member_host)
            })
            .with_role(StepRole::Start),
    );
    steps.push(install_cluster::agreement_step(target));
    steps.extend(snapshot.content.as_ref().map(|content| {
        let revision = restoring::initial_revision(snapshot, params.bump());
        let guards =
            target.members.iter().map(|m| content_guard(target, &m.name, snapshot, content, revision)).collect();
        let actions = ReversibleActions { actions: guards, undo: Vec::new() };
        let title = "Verify that every member matches the snapshot";
        Step::new("content", title, vec![Lane::new(target.location(), actions)]).with_role(StepRole::VerifyContent)
    }));
    let clear = ReversibleActions {
        actions: vec![InheritedAlarms::for_snapshot(snapshot, install.quota.0).clear(target).into()],
        undo: Vec::new(),
    };
    steps.push(Step::new("clear_alarms", "Disarm inherited alarms", vec![Lane::new(target.location(), clear)]));
    steps.push(install_cluster::verify_step(&hosts.hosts, install, target));
    steps.extend(hosts.remove_archives_step());
    steps.push(hosts.step("tidy", "Remove temporary files", |member_host| {
        with_spec(member_host, &|spec| {
            let mut actions = spec.clean_up();
            actions.extend(etcdutl_releases.contains_key(&member_host.index).then(|| staging_dir.remove()));
            member_host.lane(ReversibleActions { actions, undo: Vec::new() })
        })
    }));
    let mut register = install_cluster::register_step(install, target);
    for lane in &mut register.lanes {
        lane.actions.extend(snapshot_work(SnapshotWork::Release));
    }
    steps.push(register);
    steps
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::kinds::install_cluster::tests::{facts, host};
    use crate::shared::provision::{ProvisionInspection, ResolvedRelease};
    use quorate_domain::clusters::Scheme;
    use quorate_domain::etcd::version::Arch;
    use quorate_domain::operations::install::InstallMember;
    use quorate_domain::operations::restore::RevisionBump;

    fn plan_with(existing_clusters: &[ClusterRecord]) -> Plan {
        plan_with_edited_inspection(existing_clusters, |_| EtcdutlReleases::new())
    }

    fn plan_with_edited_inspection(
        existing_clusters: &[ClusterRecord],
        edit: impl FnOnce(&mut InstallInspection) -> EtcdutlReleases,
    ) -> Plan {
        let hosts: Vec<HostSummary> = (1..=3).map(host).collect();
        let members = hosts.iter().map(|h| InstallMember {
            host: h.id.clone(),
            name: h.name.clone(),
            address: h.address.clone(),
        });
        let install = InstallParams {
            token: "copy-1".into(),
            scheme: Some(Scheme::Http),
            ..InstallParams::new("copy", members.collect())
        };
        let host_inspection = ProvisionInspection::from_facts(hosts.iter().map(facts).collect());
        let release = ResolvedRelease::from_archive(&install, Arch::Amd64, "ab12");
        let snapshot = restoring::tests::sample();
        let mut inspection = InstallInspection { params: install.clone(), hosts, host_inspection, release };
        let etcdutl_releases = edit(&mut inspection);
        let params = RestoreNewParams {
            snapshot: Some(snapshot.id.clone()),
            from: None,
            accept_older_data: false,
            bump: Some(RevisionBump::Disabled),
            purpose: Some(RestorePurpose::Replacement),
            new_ca: false,
            snapshot_users: false,
            disable_authentication: false,
            discard_v2_keys: false,
            install,
        };
        build_plan(
            &params,
            &inspection,
            &etcdutl_releases,
            &snapshot,
            existing_clusters,
            &RestoredAuth::default(),
            &InheritedCa::Unused,
        )
        .expect("a plan")
    }

    pub(crate) fn sample_plan() -> Plan {
        plan_with(&[])
    }

    #[test]
    fn snapshot_is_restored_before_etcd_starts_and_verified_before_the_cluster_is_registered() {
        let plan = sample_plan();
        let keys: Vec<&str> = plan.steps.iter().map(|s| s.key.as_str()).collect();
        let expected = [
            "bring_archive",
            "install_binaries",
            "user_and_directories",
            "fetch",
            "prepare",
            "write_files",
            "place",
            "start",
            "members_agree",
            "content",
            "clear_alarms",
            "verify",
            "tidy",
            "register",
        ];
        assert_eq!(keys, expected);
        assert!(plan.can_start(), "{:?}", plan.checks);
        let conf = serde_json::to_string(&plan.steps[5]).expect("json");
        assert!(conf.contains("initial-cluster-state: 'existing'"), "{conf}");
    }

    #[test]
    fn installed_etcd_without_etcdutl_fails_a_check_if_no_release_is_available() {
        let plan = plan_with_edited_inspection(&[], |inspection| {
            let facts = inspection.host_inspection.hosts[1].facts.as_mut().expect("facts");
            facts.etcd.binary_version = Some(inspection.params.version());
            EtcdutlReleases::new()
        });
        let failed = plan.checks.iter().filter(|check| check.verdict == Verdict::Fail);
        assert_eq!(failed.map(|check| (&*check.name, &*check.subject)).collect::<Vec<_>>(), [("etcdutl", "lab2")]);
    }

    #[test]
    fn uploaded_etcdutl_is_used_and_removed_only_on_its_host() {
        let plan = plan_with_edited_inspection(&[], |inspection| {
            EtcdutlReleases::from([(1, inspection.release.for_arch(Arch::Amd64).expect("a release").clone())])
        });
        let uses_staging_dir = |key: &str| -> Vec<bool> {
            let lanes = &plan.steps.iter().find(|step| step.key == key).expect("step").lanes;
            lanes.iter().map(|lane| format!("{:?}", lane.actions).contains("/usr/bin/.quorate-copy-1")).collect()
        };
        assert_eq!(uses_staging_dir("etcdutl"), [true]);
        assert_eq!(uses_staging_dir("prepare"), [false, true, false]);
        assert_eq!(uses_staging_dir("tidy"), [false, true, false]);
    }

    #[test]
    fn rejects_the_token_or_peer_urls_of_an_existing_cluster() {
        let mut other = crate::shared::membership::sample::context(3, &[]).record;
        assert!(!plan_with(std::slice::from_ref(&other)).can_start(), "the same peer URLs");
        other.members.clear();
        assert!(plan_with(std::slice::from_ref(&other)).can_start());
        other.token = "copy-1".into();
        assert!(!plan_with(&[other]).can_start(), "the same token");
    }

    #[test]
    fn purpose_has_no_default_while_the_snapshots_cluster_is_registered() {
        let mut params: RestoreNewParams = serde_json::from_value(sample_plan().params).expect("parameters");
        let registered = [crate::shared::membership::sample::context(3, &[]).record];
        let own = Snapshot { cluster: Some(registered[0].id.clone()), ..restoring::tests::sample() };
        let uploaded = Snapshot { cluster: None, roles_of: own.cluster.clone(), ..own.clone() };

        for snapshot in [own, uploaded] {
            params.purpose = None;
            assert_eq!(purpose(&params, &snapshot, &[]).ok(), Some(RestorePurpose::Replacement));
            let Err(PlanError::Invalid(fields)) = purpose(&params, &snapshot, &registered) else { panic!("a default") };
            assert_eq!(fields[0].field, "purpose");

            params.purpose = Some(RestorePurpose::Copy);
            assert_eq!(purpose(&params, &snapshot, &registered).ok(), params.purpose);
        }
    }

    #[test]
    fn validation_errors_in_install_parameters_get_the_install_prefix_in_their_field_path() {
        let PlanError::Invalid(fields) = prefix_error_fields("install", PlanError::field("name", "no")) else {
            panic!("fields")
        };
        assert_eq!(fields[0].field, "install.name");
    }

    #[test]
    fn runbook_is_valid_shell() {
        let script = crate::engine::runbook::render(&sample_plan());
        let check = std::process::Command::new("bash").args(["-n", "-c", &script]).status().expect("bash runs");
        assert!(check.success(), "{script}");
    }
}
