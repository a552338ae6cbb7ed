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
    cluster::{ClusterMemberRecord, ClusterRecord},
    etcd_conf::{Setting, is_found_by_discovery, setting, with_settings},
    names::split_url,
    operation::OperationKind,
    plan::{Check, Verdict},
    quorum::Tolerance,
    snapshots::{Bump, RestoreInPlaceParams, Snapshot},
    words::all_stop,
};

pub(super) mod look;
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
        match confs(&site.member, found.open_conf(), &initial_cluster, &params.token) {
            Ok((open, closed)) => {
                let begin = begin(site, found, &initial_cluster, params);
                works.push(Work { site, found, open, closed, begin });
            }
            Err(why) => {
                let advice = "Repair the member's etcd.conf first. The member page shows the drift";
                checks.push(Check::new("etcd_conf", &site.member.name, Verdict::Fail, why, advice));
            }
        }
    }
    let (named, sealed) = restoring::named(snapshot);
    let down = live.confirmed.as_ref().ok().map(|seen| {
        let down = seen.roster.members.iter().filter(|m| !m.healthy);
        down.map(|m| m.name.clone()).collect()
    });
    let inherited = Inherited::of(snapshot, smallest_quota(works.iter().map(|work| work.open.as_str())));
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
        wal_dir: wal_dir(&found.conf),
        owner: &found.owner,
        etcdutl: &found.etcdutl,
        name: &site.member.name,
        peer_url: &site.member.peer_url,
        initial_cluster,
        token: &params.token,
        bump: params.bump.number().map(|number| number.0),
    }
}

/// Its directory for the log, where etcd.conf names one of its own. What lies in the usual place goes with the data.
pub(super) fn wal_dir(conf: &str) -> Option<&str> {
    let data_dir = setting(conf, "data-dir").unwrap_or_default().trim_end_matches('/');
    let usual = |dir: &str| dir.trim_end_matches('/').strip_prefix(data_dir) == Some("/member/wal");
    setting(conf, "wal-dir").filter(|dir| !dir.is_empty() && !usual(dir))
}

/// etcd.conf of a member once it is open to clients, and until then.
///
/// # Errors
/// Why the file is not understood, in words.
pub(super) fn confs(
    member: &ClusterMemberRecord,
    conf: &str,
    initial_cluster: &str,
    token: &str,
) -> Result<(String, String), String> {
    if is_found_by_discovery(conf) {
        return Err("etcd.conf uses a discovery service, which cannot be combined with initial-cluster".into());
    }
    if setting(conf, "force-new-cluster").is_some_and(|value| value != "false") {
        return Err("etcd.conf sets force-new-cluster, which creates a single-member cluster at every start; remove \
             this setting"
            .into());
    }
    if let Some(dir) = wal_dir(conf).filter(|dir| !dir.starts_with('/')) {
        return Err(format!("wal-dir is {dir}, which is not an absolute path, so the WAL location is unknown"));
    }
    for (key, wanted) in [("name", &member.name), ("data-dir", &member.data_dir)] {
        match setting(conf, key) {
            Some(found) if found.trim_end_matches('/') == wanted.trim_end_matches('/') => {}
            found => return Err(format!("{key} is {}, expected {wanted}", found.unwrap_or("not set"))),
        }
    }
    let text = |value: &str| Setting::Text(value.to_owned());
    let [members, state] = membership::as_existing(initial_cluster);
    let open = with_settings(conf, &[members, state, ("initial-cluster-token", text(token))])?;
    let listeners = ["listen-client-urls", "listen-client-http-urls"].into_iter().filter_map(|key| {
        // etcd listens for clients even if it is told nothing of it.
        let usual = (key == "listen-client-urls").then_some(member.client_url.as_str());
        Some((key, text(&on_loopback(setting(conf, key).or(usual)?))))
    });
    let listeners: Vec<(&str, Setting)> = listeners.collect();
    let closed = with_settings(&open, &listeners)?;
    let (_, port) = split_url(&member.client_url)?;
    let heard = setting(&closed, "listen-client-urls").unwrap_or_default();
    if !heard.split(',').any(|url| split_url(url).is_ok_and(|(_, found)| found == port)) {
        return Err(format!("the member does not listen on the expected client port {port}"));
    }
    Ok((open, closed))
}

/// The same listeners on this host alone: each port once; a Unix socket is of this host already.
fn on_loopback(urls: &str) -> String {
    let mut local: Vec<String> = Vec::new();
    for url in urls.split(',').map(str::trim) {
        let there = match (url.split_once("://"), split_url(url)) {
            (Some((scheme @ ("http" | "https"), _)), Ok((_, port))) => {
                format!("{scheme}://{}:{port}", crate::observe::LOOPBACK)
            }
            _ => url.to_owned(),
        };
        if !local.contains(&there) {
            local.push(there);
        }
    }
    local.join(",")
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
                    check("etcdutl", Verdict::Pass, format!("etcdutl {utl} at {}", found.etcdutl), "")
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
