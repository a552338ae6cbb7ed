//! All members of a cluster begin again with one snapshot, on their own hosts and under a new token. A declared outage: the name is
//! typed, old data is set aside, clients are let in only once a person says so, and until then undo brings all of it back.
//! Facts come from `look`, the order from `steps`; what restores share is in `restoring`.

use crate::{
    context::Planner,
    effect::ClusterTarget,
    error::PlanError,
    membership,
    plan::Plan,
    provision::login,
    restoring::{self, Inherited, smallest_quota},
    steps::restore::{Begin, STOP_SECONDS},
};
use quorate_domain::{
    cluster::ClusterRecord,
    operation::OperationKind,
    plan::{Check, Verdict},
    quorum::Tolerance,
    snapshots::{Bump, RestoreInPlaceParams, Snapshot},
    words::all_stop,
};

pub(super) mod look;
pub(super) mod settings;
mod steps;

pub(super) use steps::{Whole, Work, content_guard, ports};

use look::{Found, Live, Site};

const KIND: OperationKind = OperationKind::RestoreInPlace;

pub(super) async fn plan(planner: &Planner, mut params: RestoreInPlaceParams) -> Result<Plan, PlanError> {
    super::token(planner, &mut params.token)?;
    let record = membership::record(planner, &params.cluster).await?;
    if record.token == params.token {
        return Err(PlanError::field("token", "The cluster already uses this token. A restore requires a new token"));
    }
    let snapshot = restoring::snapshot(planner, &params.snapshot).await?;
    let (live, sites) = tokio::join!(look::live(planner, &record), look::sites(planner, &record, &params.token));
    let (sites, elsewhere) = sites?;
    restoring::fill_in_bump(planner, &mut params.bump, snapshot.revision, Some(&record.id), live.revision).await?;
    compose(&record, &params, &snapshot, &live, &sites, &elsewhere)
}

/// `elsewhere`: names of members on hosts that the console does not know.
fn compose(
    record: &ClusterRecord,
    params: &RestoreInPlaceParams,
    snapshot: &Snapshot,
    live: &Live,
    sites: &[Site],
    elsewhere: &[String],
) -> Result<Plan, PlanError> {
    let mut checks = restoring::snapshot_checks(snapshot);
    checks.push(members_check(record, live));
    checks.extend(elsewhere.iter().map(|name| unknown(name)));
    for site in sites {
        checks.extend(site_checks(site, snapshot, params.bump));
    }
    let initial_cluster: Vec<String> = record.members.iter().map(|m| format!("{}={}", m.name, m.peer_url)).collect();
    let initial_cluster = initial_cluster.join(",");
    let mut works = Vec::new();
    for site in sites {
        let Ok(found) = &site.found else { continue };
        match settings::open_and_closed(&site.member, found.open_config(), &initial_cluster, &params.token) {
            Ok((open, closed)) => {
                let begin = begin(site, found, &initial_cluster, params);
                works.push(Work { site, found, open, closed, begin });
            }
            Err(why) => checks.push(unusable_config(&site.member.name, why)),
        }
    }
    let (named, sealed) = restoring::named(snapshot);
    let down = live.confirmed.as_ref().ok().map(|seen| {
        let down = seen.roster.members.iter().filter(|m| !m.healthy);
        down.map(|m| m.name.clone()).collect()
    });
    let inherited = Inherited::of(snapshot, smallest_quota(works.iter().map(|work| &work.open)));
    checks.extend(inherited.checks());
    let whole = Whole {
        inherited,
        stop_seconds: STOP_SECONDS,
        target: ClusterTarget::from(record),
        members: works,
        content: snapshot.content.as_ref(),
        token: &params.token,
        revision: restoring::begins_at(snapshot, params.bump),
        answering: &live.answering,
        down,
    };
    let (steps, point_of_no_return) = whole.build(&named, sealed);
    Ok(Plan {
        kind: KIND.name().into(),
        kind_version: KIND.traits().version,
        title: format!("Restore {} from {}", record.name, snapshot.name),
        params: serde_json::to_value(params).map_err(|e| PlanError::Shape(e.to_string()))?,
        cluster: Some(record.id.clone()),
        cluster_name: record.name.clone(),
        hosts: sites.iter().map(|site| site.host.id.clone()).collect(),
        steps,
        checks,
        warnings: warnings(record, params, snapshot, live),
        notes: restoring::bump_note(params.bump).into_iter().collect(),
        point_of_no_return: Some(point_of_no_return),
        expected_seconds: 30,
        class: KIND.traits().class,
        confirm: Some(record.name.clone()),
        logins: sites.iter().map(|site| login(&site.host)).collect(),
    })
}

fn begin<'a>(
    site: &'a Site,
    found: &'a Found,
    initial_cluster: &'a str,
    params: &'a RestoreInPlaceParams,
) -> Begin<'a> {
    Begin {
        data_dir: &site.member.data_dir,
        wal_dir: found.wal_dir.as_deref(),
        owner: &found.owner,
        etcdutl: &found.etcdutl,
        name: &site.member.name,
        peer_url: &site.member.peer_url,
        initial_cluster,
        token: &params.token,
        bump: params.bump.number().map(|number| number.0),
    }
}

pub(super) fn unusable_config(member: &str, why: String) -> Check {
    let advice = "Repair the member's configuration first. The member page shows the drift";
    Check::new("etcd_conf", member, Verdict::Fail, why, advice)
}

pub(super) fn unknown(name: &str) -> Check {
    let (answer, advice) = ("host not registered", "Add the member's host. A restore must include all members");
    Check::new("contact", name, Verdict::Fail, answer, advice)
}

/// The members are those that the console expects: a restore makes a cluster of exactly these.
pub(super) fn members_check(record: &ClusterRecord, live: &Live) -> Check {
    let names: Vec<&str> = record.members.iter().map(|m| m.name.as_str()).collect();
    let (verdict, answer, advice) = match &live.confirmed {
        Err(_) if live.revision.is_none() => (
            Verdict::Warn,
            format!("no member is reachable; the inventory lists {}", names.join(", ")),
            "Make sure that this member list is complete and that no other member of this cluster is running",
        ),
        Err(why) => (
            Verdict::Warn,
            format!("{why}; the inventory lists {}", names.join(", ")),
            "Make sure that this member list is complete and that no other member of this cluster is running",
        ),
        Ok(seen) => {
            let expected = |urls: &[String]| record.members.iter().any(|m| urls.contains(&m.peer_url));
            let strangers = seen.list.members.iter().filter(|m| !expected(&m.peer_urls)).count();
            let gone =
                record.members.iter().filter(|m| !seen.list.members.iter().any(|l| l.peer_urls.contains(&m.peer_url)));
            match strangers + gone.count() {
                0 => (Verdict::Pass, format!("member list confirmed by a quorum: {}", names.join(", ")), ""),
                _ => (
                    Verdict::Fail,
                    format!("the cluster's member list differs from the inventory ({})", names.join(", ")),
                    "Update the inventory first: open the cluster page and adopt the current members",
                ),
            }
        }
    };
    Check::new("expected_members", "", verdict, answer, advice)
}

fn site_checks(site: &Site, snapshot: &Snapshot, bump: Bump) -> Vec<Check> {
    let name = &site.host.name;
    let check = |key: &str, verdict, answer: String, advice: &str| Check::new(key, name, verdict, answer, advice);
    let found = match &site.found {
        Ok(found) => found,
        Err(why) => {
            let advice =
                "A restore must include all members. Fix this problem, or use quorum recovery without this member";
            return vec![check("contact", Verdict::Fail, why.clone(), advice)];
        }
    };
    let state = if found.ran { "reachable; etcd is running" } else { "reachable; etcd is not running" };
    let mut checks = vec![check("contact", Verdict::Pass, state.into(), "")];
    match (found.etcd, found.etcdutl_version) {
        (None, _) => checks.push(check("version", Verdict::Fail, "etcd not found".into(), "Install etcd first")),
        (Some(etcd), utl) => {
            checks.push(restoring::version_check(name, snapshot, etcd, bump));
            let advice = "Install etcdutl from the same release next to etcd";
            checks.push(match utl {
                Some(utl) if utl == etcd => {
                    check("etcdutl", Verdict::Pass, format!("{}, version {utl}", found.etcdutl), "")
                }
                Some(utl) => check(
                    "etcdutl",
                    Verdict::Fail,
                    format!("etcdutl version {utl} does not match etcd version {etcd}"),
                    advice,
                ),
                None => check("etcdutl", Verdict::Fail, "etcdutl not found".into(), advice),
            });
        }
    }
    checks.push(restoring::disk_check(name, snapshot, found.free));
    checks.push(restoring::staging_check(name, snapshot.bytes.0, found.staging));
    checks.extend(found.v2_check(name));
    if found.owner.is_empty() {
        let answer = format!("{} not found", site.member.data_dir);
        checks.push(check(
            "data_dir",
            Verdict::Fail,
            answer,
            "Create the directory and make the etcd service user its owner",
        ));
    }
    if found.held {
        let answer = "an unfinished operation blocks etcd from starting".to_owned();
        let advice = "A completed restore removes the block. A rollback leaves it in place";
        checks.push(check("held", Verdict::Warn, answer, advice));
    }
    if found.used {
        let answer = "an earlier operation already used this token on the host".to_owned();
        checks.push(check("token_used", Verdict::Fail, answer, "Omit the token to generate a new one"));
    }
    checks
}

fn warnings(record: &ClusterRecord, params: &RestoreInPlaceParams, snapshot: &Snapshot, live: &Live) -> Vec<String> {
    let mut warnings = vec![
        format!(
            "{}: {} is unavailable until you open it to clients again.",
            all_stop(record.members.len()),
            record.name
        ),
        restoring::loss_words(snapshot, live.revision),
        "Stop the clients first (Kubernetes: the API servers; Patroni: patronictl pause) and restart them \
         afterwards, because leases and locks revert to their state in the snapshot."
            .to_owned(),
    ];
    warnings.extend(restoring::bump_warning(params.bump));
    if snapshot.cluster.as_ref() != Some(&record.id) {
        let of = if snapshot.cluster_name.is_empty() { "an unknown cluster" } else { &snapshot.cluster_name };
        warnings.push(format!("This snapshot was not taken from {}. It is from {of}.", record.name));
    }
    warnings.extend(restoring::users_words(record));
    warnings.extend(Tolerance::advice(record.members.len()));
    warnings
}

#[cfg(test)]
pub(crate) mod tests;
