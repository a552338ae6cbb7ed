//! Takes a whole cluster off its hosts: stops and disables every etcd, sets the data aside, and forgets the cluster. A declared
//! outage: the name is typed, no data is deleted, and undo brings it back until TLS keys are deleted. It asks nothing that takes a quorum, because a
//! cluster without one must be removable too; an etcd that says by itself that it is another cluster's by now is left alone.

use super::restore_in_place::settings::wal_dir;
use crate::{
    certificates::MANAGED_KEY,
    config::MemberConfig,
    context::Planner,
    effect::{ClusterTarget, Effect, MemberTarget, NewCluster, Place, Run},
    error::PlanError,
    membership,
    plan::{Lane, Plan, Step},
    provision::login,
    steps::{Part, retire::Retirement, service},
};
use futures::future::join_all;
use quorate_domain::{
    cluster::{ClusterMemberRecord, ClusterRecord},
    host::HostSummary,
    membership::UninstallParams,
    names::split_url,
    operation::OperationKind,
    plan::{Check, Verdict},
    words::all_stop,
};
use quorate_etcd::{Consistency, MemberList};
use std::time::Duration;
use tokio::time::timeout;

/// For the way to a member and its answer.
const ANSWER: Duration = Duration::from_secs(5);

const KIND: OperationKind = OperationKind::UninstallCluster;

/// A recorded member and whether its host was reached.
struct Site {
    member: ClusterMemberRecord,
    host: HostSummary,
    reached: Result<(), String>,
    /// None if it cannot be read, which does not prevent an uninstall.
    config: Option<MemberConfig>,
    /// Who is in the cluster of the etcd there, as that says by itself; none when it does not answer.
    list: Option<MemberList>,
}

pub(super) async fn plan(planner: &Planner, mut params: UninstallParams) -> Result<Plan, PlanError> {
    super::token(planner, &mut params.token)?;
    let record = membership::record(planner, &params.cluster).await?;
    let (mut sites, mut elsewhere) = (Vec::new(), Vec::new());
    for member in &record.members {
        match planner.host_of(member).await? {
            Some(host) => sites.push((member.clone(), host)),
            None => elsewhere.push(member.name.clone()),
        }
    }
    let target = ClusterTarget::from(&record);
    let sites = join_all(sites.into_iter().map(async |(member, host)| {
        let connection = planner.connect(&host.id, &host.name).await.map_err(|e| e.to_string());
        let (reached, config) = match connection.and_then(|connection| member.can_rest().map(|()| connection)) {
            Ok(connection) => (Ok(()), MemberConfig::read(&connection, &member.layout.unit).await.ok()),
            Err(why) => (Err(why), None),
        };
        let list = timeout(ANSWER, listed(planner, &target, &member)).await.ok().flatten();
        Site { member, host, reached, config, list }
    }));
    compose(&record, &params, &sites.await, &elsewhere)
}

/// `elsewhere`: names of members on hosts that the console does not know.
fn compose(
    record: &ClusterRecord,
    params: &UninstallParams,
    sites: &[Site],
    elsewhere: &[String],
) -> Result<Plan, PlanError> {
    let cluster = Place::Cluster { name: record.name.clone() };
    let own = sites.iter().filter(|site| site.reached.is_ok() && taken_by(record, site, sites).is_none());
    let lanes = own.clone().map(|site| rest_lane(site, &params.token)).collect();
    let keys: Vec<Lane> = own.filter(|_| !record.adopted).filter_map(key_lane).collect();
    let (notes, point_of_no_return) = match keys.is_empty() {
        true => (Vec::new(), None),
        false => (vec![format!("The members' private TLS keys ({MANAGED_KEY}) are deleted.")], Some(1)),
    };
    let seen = sites.iter().map(|site| contact(record, site, sites));
    let note = Part {
        actions: vec![Effect::ForgetCluster { name: record.name.clone() }.into()],
        undo: vec![Effect::RegisterCluster(again(record)).into()],
    };
    let mut steps = vec![Step::of("lay_to_rest", "Stop and disable etcd on all hosts, and move the data aside", lanes)];
    steps.extend((!keys.is_empty()).then(|| Step::of("delete_keys", "Delete the members' private TLS keys", keys)));
    steps.push(Step::of("forget", "Remove the cluster from the console", vec![Lane::at(cluster, note)]));
    Ok(Plan {
        kind: KIND.name().into(),
        kind_version: KIND.traits().version,
        title: format!("Uninstall {}", record.name),
        params: serde_json::to_value(params).map_err(|e| PlanError::Shape(e.to_string()))?,
        cluster: Some(record.id.clone()),
        cluster_name: record.name.clone(),
        hosts: sites.iter().map(|site| site.host.id.clone()).collect(),
        steps,
        checks: seen.chain(elsewhere.iter().map(unknown)).collect(),
        warnings: vec![
            format!("{}: {} becomes unavailable to all clients.", all_stop(record.members.len()), record.name),
            "The data is moved aside on each host, not deleted. Binaries and configuration are kept. If \
                 etcd is a Debian package, do not purge it: purging deletes /var/lib/etcd."
                .into(),
        ],
        notes,
        point_of_no_return,
        expected_seconds: 5,
        class: KIND.traits().class,
        confirm: Some(record.name.clone()),
        logins: sites.iter().map(|site| login(&site.host)).collect(),
    })
}

/// Who is in the cluster of the etcd on a member's host, in its own opinion.
async fn listed(planner: &Planner, target: &ClusterTarget, member: &ClusterMemberRecord) -> Option<MemberList> {
    let client = planner.client(target, &MemberTarget::from(member)).await.ok()?;
    client.members(Consistency::Serializable, ANSWER).await.ok()
}

/// How many of `list` the console expects in the cluster, by their addresses: ports and schemes change.
fn expected(record: &ClusterRecord, list: &MemberList) -> usize {
    let address = |url: &String| split_url(url).ok().map(|(address, _)| address);
    let known: Vec<String> = record.members.iter().filter_map(|member| address(&member.peer_url)).collect();
    let here = |urls: &[String]| urls.iter().filter_map(address).any(|found| known.contains(&found));
    list.members.iter().filter(|member| here(&member.peer_urls)).count()
}

/// Who shares a cluster with the etcd at `site`, where that is another one than `record`'s by now: somebody made the host part of it.
/// One that knows another expected member is this cluster's, or of what a restore that ended halfway left of it.
fn taken_by(record: &ClusterRecord, site: &Site, sites: &[Site]) -> Option<String> {
    let own = site.list.as_ref()?;
    let known = expected(record, own);
    if record.members.len() == 1 || known > 1 {
        return None;
    }
    let lists = || sites.iter().filter_map(|other| other.list.as_ref());
    if lists().filter(|list| list.cluster_id == own.cluster_id).count() > 1 {
        // Another host here is in it as well: peer URLs may have been changed by hand.
        return None;
    }
    let others = lists().filter(|list| list.cluster_id != own.cluster_id);
    let strangers = own.members.len() > known;
    (strangers || others.map(|list| expected(record, list)).any(|more| more > known)).then(|| {
        let names = own.members.iter().map(|m| if m.name.is_empty() { m.id.to_string() } else { m.name.clone() });
        names.collect::<Vec<_>>().join(", ")
    })
}

/// Stops it for good; undo puts the data back and starts it.
fn rest_lane(site: &Site, token: &str) -> Lane {
    let (unit, wal_dir) = (&site.member.layout.unit, site.config.as_ref().and_then(wal_dir));
    let retirement = Retirement { unit, data_dir: &site.member.data_dir, wal_dir: wal_dir.as_deref(), token };
    let part = Part { undo: retirement.undo(), ..retirement.part() };
    Lane { diagnose: vec![service::journal(unit)], ..Lane::at(Place::of(&site.host), part) }
}

/// Deletes the private key that the console wrote, if the member uses it.
fn key_lane(site: &Site) -> Option<Lane> {
    let config = site.config.as_ref()?;
    let used = ["key-file", "peer-key-file"].iter().any(|name| config.get(name) == Some(MANAGED_KEY));
    used.then(|| Lane::at(Place::of(&site.host), Part::run(Run::new(["rm", "-f", MANAGED_KEY]))))
}

fn unknown(member: &String) -> Check {
    let (answer, advice) = ("host not registered", "This member is not stopped. Stop its etcd manually");
    Check::new("contact", member, Verdict::Warn, answer, advice)
}

fn contact(record: &ClusterRecord, site: &Site, sites: &[Site]) -> Check {
    if let Some(names) = taken_by(record, site, sites) {
        let answer = format!("etcd on this host now belongs to another cluster (members: {names})");
        let advice = "This etcd keeps running. Stop it manually if it is no longer needed";
        return Check::new("contact", &site.host.name, Verdict::Warn, answer, advice);
    }
    let advice = match site.member.layout.unit.as_str() {
        "" => "This member is not stopped. Stop its etcd manually".to_owned(),
        unit => format!("This member is not stopped. Run this command on its host: systemctl disable --now {unit}"),
    };
    let (verdict, answer) = match &site.reached {
        Ok(()) => (Verdict::Pass, "reachable"),
        Err(why) => (Verdict::Warn, why.as_str()),
    };
    Check::new("contact", &site.host.name, verdict, answer, advice)
}

/// The cluster as it is registered when undo brings it back.
fn again(record: &ClusterRecord) -> NewCluster {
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
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::{kinds::install_cluster::tests::host, membership::sample};

    /// Three members go, one of which is on a host that is away.
    pub(crate) fn sample_plan() -> Plan {
        plan_of([None, None, None])
    }

    /// The same where the etcds say who is in their clusters.
    fn plan_of(lists: [Option<MemberList>; 3]) -> Plan {
        let record = sample::scene(3, &[]).record;
        let away = |n: u8| if n == 3 { Err("no route to the host".to_owned()) } else { Ok(()) };
        let sites: Vec<Site> = (1..=3u8)
            .zip(&record.members)
            .zip(lists)
            .map(|((n, member), list)| Site {
                member: member.clone(),
                host: host(n),
                reached: away(n),
                config: None,
                list,
            })
            .collect();
        let params = UninstallParams { cluster: record.id.clone(), token: "20261125-ab12cd34".into() };
        compose(&record, &params, &sites, &[]).expect("a plan")
    }

    #[test]
    fn nothing_is_deleted_and_all_of_it_comes_back() {
        let plan = sample_plan();
        assert!(plan.startable() && plan.confirm.as_deref() == Some("demo"));
        assert_eq!(plan.steps[0].lanes.len(), 2, "what is not reached is left alone");
        let done = serde_json::to_string(&plan.steps[0].lanes[0].actions).expect("json");
        assert!(!done.contains("\"rm\"") && done.contains("aside-20261125-ab12cd34"), "{done}");
        let undo = serde_json::to_string(&plan.steps[0].lanes[0].undo).expect("json");
        assert!(undo.contains("enable") && undo.contains("/var/lib/etcd/member"), "{undo}");
        assert_eq!(plan.steps[1].lanes[0].undo.len(), 1);
    }

    #[test]
    fn only_keys_of_a_cluster_that_the_console_installed_are_deleted() {
        let deletes = |adopted: bool, key: &str| {
            let record = ClusterRecord { adopted, ..sample::scene(1, &[]).record };
            let config = Some(MemberConfig::of_yaml(&format!("client-transport-security:\n  key-file: {key}\n")));
            let site = Site { member: record.members[0].clone(), host: host(1), reached: Ok(()), config, list: None };
            let params = UninstallParams { cluster: record.id.clone(), token: "t".into() };
            let plan = compose(&record, &params, &[site], &[]).expect("a plan");
            (plan.steps[1].key == "delete_keys", plan.point_of_no_return)
        };
        assert_eq!(deletes(false, MANAGED_KEY), (true, Some(1)));
        assert_eq!((deletes(true, MANAGED_KEY), deletes(false, "/etc/ssl/own.key")), ((false, None), (false, None)));
    }

    #[test]
    fn an_etcd_that_somebody_made_part_of_another_cluster_goes_on() {
        let whole = sample::scene(3, &[]).seen.expect("seen").list;
        // The second of them, alone or with others, in a cluster of its own.
        let moved = |others: usize| {
            let strangers = sample::scene(9, &[]).seats.into_iter().skip(9 - others).map(|seat| seat.listed);
            let members = std::iter::once(whole.members[1].clone()).chain(strangers).collect();
            Some(MemberList { cluster_id: 8, members })
        };
        let stopped = |lists| {
            let lanes = plan_of(lists).steps.remove(0).lanes;
            lanes.iter().map(|lane| lane.place.name().to_owned()).collect::<Vec<_>>()
        };
        let own = || Some(whole.clone());
        assert_eq!(stopped([own(), own(), None]), ["lab1", "lab2"]);
        let halfway = Some(MemberList { cluster_id: 8, ..whole.clone() });
        assert_eq!(stopped([own(), halfway, None]), ["lab1", "lab2"], "a restore did not come to its end");
        assert_eq!(stopped([own(), moved(0), None]), ["lab1"]);
        assert_eq!(stopped([None, moved(2), None]), ["lab1"], "nobody else answers");
        assert_eq!(stopped([None, moved(0), None]), ["lab1", "lab2"], "it may be what is left of this one");
        let said = plan_of([own(), moved(2), None]).checks;
        assert!(
            said.iter().any(|check| check.answer.contains("another cluster (members: lab2, lab8, lab9)")),
            "{said:?}"
        );
    }
}
