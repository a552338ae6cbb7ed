//! Restores a snapshot on all members of a cluster, on their own hosts and with a new token.
//!
//! This is an outage that the user must confirm. The old data is moved aside, and a rollback restores it until the
//! cluster opens to clients.

use crate::error::PlanError;
use crate::plan::effect::{AuthChange, ClusterTarget};
use crate::plan::service::STOP_TIMEOUT_SECONDS;
use crate::plan::{Plan, Warning};
use crate::planner::Planner;
use crate::shared::membership;
use crate::shared::provision::login;
use crate::shared::restoring::inspect::{self, LiveStatus, MemberHost};
use crate::shared::restoring::source::{self, Search};
use crate::shared::restoring::{
    self, InheritedAlarms, MemberRestore, RestorePlanBuilder, RestoredAuth, logins, member_list_check, settings,
    smallest_quota, unregistered_host_check, unusable_config_check,
};
use quorate_domain::backups::snapshots::Snapshot;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::etcd::restored_auth::AuthChoice;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::operations::restore::{RestoreInPlaceParams, RevisionBump};
use quorate_domain::plural::all_members_stop_text;
use quorate_rules::backups::good_data::Catalog;
use quorate_rules::backups::restore_history::RestoreHistory;

const KIND: OperationKind = OperationKind::RestoreInPlace;

pub(super) async fn plan(planner: &Planner, mut params: RestoreInPlaceParams) -> Result<Plan, PlanError> {
    super::ensure_token(planner, &mut params.token)?;
    let mut record = membership::load_record(planner, &params.cluster).await?;
    if record.token == params.token {
        return Err(PlanError::field("token", "The cluster already uses this token. A restore requires a new token"));
    }
    let requested = serde_json::to_value(&params)?;
    let catalog = source::catalog(planner, &record.id).await?;
    let (snapshot, search) = match &params.snapshot {
        Some(id) => (restoring::load_snapshot(planner, id).await?, Search::default()),
        None => Box::pin(newest_before_loss(planner, &params, &catalog)).await?,
    };
    (params.snapshot, params.loss) = (Some(snapshot.id.clone()), None);
    let (live, member_hosts) =
        tokio::join!(inspect::live_status(planner, &record), inspect::inspect_hosts(planner, &record, &params.token));
    let (mut member_hosts, unregistered) = member_hosts?;
    Box::pin(restoring::etcdutl::select_releases(planner, &mut member_hosts, &params.token)).await;
    restoring::resolve_revision_bump(planner, &mut params.bump, snapshot.revision, Some(&record.id), live.revision)
        .await?;
    let history = planner.clusters.restore_history(&record.id).await?;

    let choice =
        AuthChoice { snapshot_users: params.snapshot_users, disable_authentication: params.disable_authentication };
    let auth = Box::pin(RestoredAuth::for_restore(planner, &record, Some(&live), &member_hosts, &snapshot, choice));
    let auth = auth.await?.with_login(&mut record, &params.token);
    let mut plan =
        build_plan(&record, &params, (&snapshot, auth.change.as_ref()), &live, &history, &member_hosts, &unregistered)?;
    planner.protect_kubernetes(&mut plan, &record, &member_hosts, params.bump, "Enable the revision bump").await;
    if auth.has_tokens {
        let index = logins::raised_index(planner, Some(&record.id), &[]).await?;
        logins::add_step(&mut plan, &logins::directories_of(&member_hosts), &params.token, index);
    }
    let v2 = restoring::V2Carry {
        member_hosts: &member_hosts,
        snapshot: Some(&snapshot),
        token: &params.token,
        bump: params.bump,
        discard: params.discard_v2_keys,
    };
    let mut plan = auth.add_to(Box::pin(v2.add_to_restore(planner, &live, plan)).await);
    plan.warnings.extend(source::loss_warnings(&snapshot, &catalog.good_data()));
    search.report(&mut plan, snapshot.revision, requested);
    Ok(plan)
}

/// Without a loss, the cluster itself has the newest data, so no backup can be a default.
async fn newest_before_loss(
    planner: &Planner,
    params: &RestoreInPlaceParams,
    catalog: &Catalog,
) -> Result<(Snapshot, Search), PlanError> {
    let losses = catalog.lost_histories().filter(|loss| params.loss.is_none_or(|number| loss.number == number));
    let Some(loss) = losses.min_by_key(|loss| loss.before.at) else {
        return Err(match params.loss {
            Some(number) => PlanError::field("loss", format!("The loss {number} is unknown, repaired or accepted")),
            None => PlanError::field("snapshot", "Select a snapshot. The cluster has no finding data_lost"),
        });
    };
    let mut search = source::newest(planner, &params.cluster, &|catalog| catalog.before(Some(loss)).sources).await?;
    Ok((search.require_snapshot("snapshot")?, search))
}

/// `unregistered` names the members whose hosts are not registered.
fn build_plan(
    record: &ClusterRecord,
    params: &RestoreInPlaceParams,
    (snapshot, auth): (&Snapshot, Option<&AuthChange>),
    live: &LiveStatus,
    history: &RestoreHistory,
    member_hosts: &[MemberHost],
    unregistered: &[String],
) -> Result<Plan, PlanError> {
    let mut checks = restoring::snapshot_checks(snapshot);
    if params.open_when_verified && snapshot.content.is_none() {
        let message = "content not verified, so the restored members cannot be compared with the snapshot";
        let advice = "Wait until the snapshot is verified, or let the restore wait for your confirmation";
        checks.retain(|check| !check.is(CheckKind::Content));
        checks.push(Check::new(CheckKind::Content, &snapshot.name, Verdict::Fail, message, advice));
    }
    checks.push(member_list_check(record, live));

    checks.extend(unregistered.iter().map(|name| unregistered_host_check(name)));
    for member_host in member_hosts {
        checks.extend(host_checks(member_host, snapshot, params.bump));
    }
    let initial_cluster: Vec<String> = record.members.iter().map(|m| format!("{}={}", m.name, m.peer_url)).collect();
    let initial_cluster = initial_cluster.join(",");
    let mut restores = Vec::new();
    for member_host in member_hosts {
        let Ok(inspection) = &member_host.inspection else { continue };
        match settings::open_and_loopback_only_configs(
            &member_host.member,
            inspection.open_config(),
            &initial_cluster,
            &params.token,
        ) {
            Ok((open, closed)) => {
                let spec = member_host.restore_spec(inspection, &initial_cluster, &params.token, params.bump);
                restores.push(MemberRestore {
                    member_host,
                    inspection,
                    open_config: open,
                    loopback_only_config: closed,
                    spec,
                });
            }
            Err(reason) => checks.push(unusable_config_check(&member_host.member.name, reason)),
        }
    }
    let (snapshot_ref, has_checksum) = restoring::snapshot_ref(snapshot, record.access.as_ref(), auth);
    let down = live.observation.as_ref().ok().map(|observation| {
        let down = observation.roster.members.iter().filter(|m| !m.healthy);
        down.map(|m| m.name.clone()).collect()
    });
    let inherited =
        InheritedAlarms::for_snapshot(snapshot, smallest_quota(restores.iter().map(|restore| &restore.open_config)));
    checks.extend(inherited.checks());
    let builder = RestorePlanBuilder {
        inherited,
        stop_timeout_seconds: STOP_TIMEOUT_SECONDS,
        target: ClusterTarget::from(record),
        members: restores,
        snapshot: Some(snapshot),
        token: &params.token,
        revision: restoring::initial_revision(snapshot, params.bump),
        responding_voters: &live.responding_voters,
        down,
    };
    let (mut steps, point_of_no_return) = builder.build(&snapshot_ref, has_checksum);
    if params.open_when_verified {
        steps[point_of_no_return as usize].confirmation = None;
    }
    Ok(Plan {
        hosts: member_hosts.iter().map(|member_host| member_host.host.id.clone()).collect(),
        steps,
        checks,
        warnings: warnings(record, params, snapshot, live, history),
        recovered_revision: snapshot.revision,
        notes: restoring::bump_note(params.bump).into_iter().chain(source::log_note(snapshot)).collect(),
        point_of_no_return: Some(point_of_no_return),
        expected_seconds: 30,
        confirm: Some(record.name.clone()),
        logins: member_hosts.iter().map(|member_host| login(&member_host.host)).collect(),
        ..Plan::new(KIND, format!("Restore {} from {}", record.name, snapshot.name), serde_json::to_value(params)?)
            .for_cluster(record)
    })
}

fn host_checks(member_host: &MemberHost, snapshot: &Snapshot, bump: RevisionBump) -> Vec<Check> {
    let name = &member_host.host.name;
    let check =
        |kind: CheckKind, verdict, message: String, advice: &str| Check::new(kind, name, verdict, message, advice);
    let inspection = match &member_host.inspection {
        Ok(inspection) => inspection,
        Err(reason) => {
            let advice =
                "A restore must include all members. Fix this problem, or use quorum recovery without this member";
            return vec![check(CheckKind::Contact, Verdict::Fail, reason.to_string(), advice)];
        }
    };
    let state = if inspection.running { "reachable; etcd is running" } else { "reachable; etcd is not running" };
    let mut checks = vec![check(CheckKind::Contact, Verdict::Pass, state.into(), "")];
    match (inspection.etcd_version, inspection.etcdutl_version) {
        (None, _) => {
            checks.push(check(CheckKind::Version, Verdict::Fail, "etcd not found".into(), "Install etcd first"))
        }
        (Some(etcd), etcdutl) => {
            checks.push(restoring::version_check(name, snapshot, etcd, bump));
            let advice =
                "Install etcdutl from the same release next to etcd, or add that release to the download source";
            checks.push(match etcdutl {
                Some(etcdutl) if etcdutl == etcd => {
                    check(CheckKind::Etcdutl, Verdict::Pass, format!("{}, version {etcdutl}", inspection.etcdutl), "")
                }
                Some(etcdutl) => check(
                    CheckKind::Etcdutl,
                    Verdict::Fail,
                    format!("etcdutl version {etcdutl} does not match etcd version {etcd}"),
                    advice,
                ),
                None => check(CheckKind::Etcdutl, Verdict::Fail, "etcdutl not found".into(), advice),
            });
        }
    }
    checks.push(restoring::disk_check(name, snapshot, inspection.data_free_bytes));
    checks.push(restoring::staging_space_check(name, snapshot.bytes.0, inspection.staging_free_bytes));
    if inspection.owner.is_empty() {
        let message = format!("{} not found", member_host.member.data_dir);
        checks.push(check(
            CheckKind::DataDir,
            Verdict::Fail,
            message,
            "Create the directory and make the etcd service user its owner",
        ));
    }
    if inspection.blocked {
        let message = "an unfinished operation blocks etcd from starting".to_owned();
        let advice = "A completed restore removes the block. A rollback leaves it in place";
        checks.push(check(CheckKind::StartupBlock, Verdict::Warn, message, advice));
    }
    if inspection.token_used {
        let message = "an earlier operation already used this token on the host".to_owned();
        checks.push(check(CheckKind::TokenUsed, Verdict::Fail, message, "Omit the token to generate a new one"));
    }
    checks
}

fn warnings(
    record: &ClusterRecord,
    params: &RestoreInPlaceParams,
    snapshot: &Snapshot,
    live: &LiveStatus,
    history: &RestoreHistory,
) -> Vec<Warning> {
    let end = match params.open_when_verified {
        true => "the restored data is verified. It then opens to clients without a confirmation",
        false => "you open it to clients",
    };
    let mut warnings = vec![
        Warning::Cost(format!(
            "{}: {} is unavailable until {end}.",
            all_members_stop_text(record.members.len()),
            record.name
        )),
        Warning::Declared(restoring::data_loss_warning(snapshot, live.revision, history)),
        restoring::clients_warning(record),
    ];
    warnings.extend(restoring::bump_warning(params.bump));
    if snapshot.cluster.as_ref() != Some(&record.id) {
        let origin = if snapshot.cluster_name.is_empty() { "an unknown cluster" } else { &snapshot.cluster_name };
        warnings.push(Warning::Declared(format!(
            "This snapshot was not taken from {}. It is from {origin}, whose masked prefixes stay masked.",
            record.name
        )));
    }
    warnings
}

#[cfg(test)]
pub(crate) mod tests;
