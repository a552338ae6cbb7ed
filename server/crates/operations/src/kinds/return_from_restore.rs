//! What a restore in place set aside comes back, after clients were let in: all that was written since is set aside in its turn, and
//! undo brings that back. The other way round of `restore_in_place`, by the same holds and with the same words.

use super::restore_in_place::{
    look::{self, Found, Live, Site},
    members_check, ports, unknown,
};
use crate::{
    config::MemberConfig,
    context::Planner,
    effect::{Action, ClusterTarget, ClusterUpdate, Effect, Place, SnapshotWork},
    error::PlanError,
    membership,
    plan::{Lane, Plan, Step},
    provision::login,
    steps::{Part, current_and_legacy, hold, restore, restore::Begin, restored_note, service},
};
use futures::future::join_all;
use quorate_domain::{
    cluster::ClusterRecord,
    operation::OperationKind,
    plan::{Check, Verdict},
    snapshots::ReturnParams,
    words::{all_stop, counted},
};

const KIND: OperationKind = OperationKind::ReturnFromRestore;

const URLS: [&str; 2] = ["initial-advertise-peer-urls", "advertise-client-urls"];

/// What the restore kept on a host beside the data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Kept {
    /// The configuration before the restore.
    config: Option<MemberConfig>,
    /// The revision that the restore began at.
    revision: Option<u64>,
}

pub(super) async fn plan(planner: &Planner, mut params: ReturnParams) -> Result<Plan, PlanError> {
    super::token(planner, &mut params.token)?;
    let record = membership::record(planner, &params.cluster).await?;
    if params.restored.is_empty() {
        params.restored.clone_from(&record.token);
    }
    quorate_domain::names::check_name(&params.restored).map_err(|why| PlanError::field("restored", why))?;
    if [&params.restored, &record.token].contains(&&params.token) {
        return Err(PlanError::field("token", "An earlier operation already used this token. Omit the token"));
    }
    let (live, sites) = tokio::join!(look::live(planner, &record), look::sites(planner, &record, &params.restored));
    let (sites, elsewhere) = sites?;
    let kept = join_all(sites.iter().map(|site| kept(planner, site, &params.restored))).await;
    compose(&record, &params, &live, &sites, &kept, &elsewhere)
}

async fn kept(planner: &Planner, site: &Site, restored: &str) -> Kept {
    let Ok(host) = planner.connect(&site.host.id, &site.host.name).await else { return Kept::default() };
    let Ok(found) = &site.found else { return Kept::default() };
    let config = found.config.as_kept(&host, restored).await.ok().flatten();
    let read = async |path: String| {
        let note = host.read_file(&path, 64, true).await.ok()??;
        String::from_utf8_lossy(&note.bytes).trim().parse::<u64>().ok()
    };
    let revision = join_all(current_and_legacy(&restored_note(restored)).map(&read)).await.into_iter().flatten().next();
    Kept { config, revision }
}

/// One member with all that its lanes need.
struct Work<'a> {
    site: &'a Site,
    found: &'a Found,
    config: &'a MemberConfig,
    begin: Begin<'a>,
}

fn compose(
    record: &ClusterRecord,
    params: &ReturnParams,
    live: &Live,
    sites: &[Site],
    kept: &[Kept],
    elsewhere: &[String],
) -> Result<Plan, PlanError> {
    let mut checks = vec![members_check(record, live)];
    checks.extend(elsewhere.iter().map(|name| unknown(name)));
    checks.extend(sites.iter().zip(kept).map(|(site, kept)| site_check(site, kept)));
    checks.extend(kept.iter().find_map(|kept| another_size(record, kept)));
    let works: Vec<Work<'_>> = sites.iter().zip(kept).filter_map(|(site, kept)| work(site, kept, params)).collect();
    let revision = kept.iter().filter_map(|kept| kept.revision).max();
    let steps = steps(record, params, live, &works);
    // Clients are let in by the start; what they write from then on must not be taken back in silence.
    let starts = steps.iter().position(|step| step.key == "start").and_then(|at| u32::try_from(at).ok());
    Ok(Plan {
        kind: KIND.name().into(),
        kind_version: KIND.traits().version,
        title: format!("Revert the restore of {}", record.name),
        params: serde_json::to_value(params).map_err(|e| PlanError::Shape(e.to_string()))?,
        cluster: Some(record.id.clone()),
        cluster_name: record.name.clone(),
        hosts: sites.iter().map(|site| site.host.id.clone()).collect(),
        steps,
        checks,
        warnings: warnings(record, live, revision),
        notes: Vec::new(),
        point_of_no_return: starts,
        expected_seconds: 20,
        class: KIND.traits().class,
        confirm: Some(record.name.clone()),
        logins: sites.iter().map(|site| login(&site.host)).collect(),
    })
}

fn work<'a>(site: &'a Site, kept: &'a Kept, params: &'a ReturnParams) -> Option<Work<'a>> {
    let (found, config) = (site.found.as_ref().ok()?, kept.config.as_ref()?);
    let begin = Begin {
        data_dir: &site.member.data_dir,
        wal_dir: found.wal_dir.as_deref(),
        owner: &found.owner,
        etcdutl: &found.etcdutl,
        name: &site.member.name,
        peer_url: &site.member.peer_url,
        initial_cluster: "",
        token: &params.token,
        bump: None,
    };
    Some(Work { site, found, config, begin })
}

fn site_check(site: &Site, kept: &Kept) -> Check {
    let name = &site.host.name;
    let advice = "The revert must include all members. Fix this problem first";
    match (&site.found, &kept.config) {
        (Err(why), _) => Check::new("contact", name, Verdict::Fail, why, advice),
        (Ok(found), _) if !found.kept => Check::new("kept", name, Verdict::Fail, "pre-restore data not found", advice),
        (Ok(_), None) => Check::new("kept", name, Verdict::Fail, "pre-restore configuration not found", advice),
        // The old data and listeners would not match the URLs in the inventory, for example after TLS was enabled.
        (Ok(found), Some(kept)) if URLS.iter().any(|key| kept.get(key) != found.config.get(key)) => {
            let advice = "Restore the snapshot that was taken before the restore instead";
            Check::new("kept", name, Verdict::Fail, "the member's URLs have changed since the restore", advice)
        }
        (Ok(_), Some(_)) => Check::new("kept", name, Verdict::Pass, "pre-restore data and configuration found", ""),
    }
}

/// What a rescue set aside is of a cluster that had lost its quorum: it would not serve again. Fewer members say nothing: a file that
/// somebody else wrote may name only those who were there when its own one joined.
fn another_size(record: &ClusterRecord, kept: &Kept) -> Option<Check> {
    let members = kept.config.as_ref()?.get("initial-cluster")?.split(',').count();
    (members > record.members.len()).then(|| {
        let answer = format!(
            "the saved data is from a cluster of {members} members, but this cluster has {}",
            record.members.len()
        );
        let advice = "Only a restore of the same members can be reverted";
        Check::new("same_members", "", Verdict::Fail, answer, advice)
    })
}

fn warnings(record: &ClusterRecord, live: &Live, revision: Option<u64>) -> Vec<String> {
    let lost = match (live.revision, revision) {
        (Some(now), Some(then)) if now.0 >= then => {
            format!("All writes since the restore will be lost ({}).", counted(now.0 - then, "revision"))
        }
        _ => "All writes since the restore will be lost.".to_owned(),
    };
    vec![
        format!("{}: {} is unavailable during the revert.", all_stop(record.members.len()), record.name),
        lost,
        "The revision returns to its pre-restore value. Restart all clients that watch keys (Kubernetes, \
         Patroni, caches)."
            .into(),
    ]
}

fn steps(record: &ClusterRecord, params: &ReturnParams, live: &Live, works: &[Work<'_>]) -> Vec<Step> {
    let target = ClusterTarget::from(record);
    let each = |key: &str, title: &str, part: &dyn Fn(&Work<'_>) -> Part| {
        let lane = |work: &Work<'_>| Lane {
            diagnose: vec![service::journal(&work.site.member.layout.unit)],
            ..Lane::at(Place::of(&work.site.host), part(work))
        };
        Step::of(key, title, works.iter().map(lane).collect())
    };
    let console = |key: &str, title: &str, part: Part| Step::of(key, title, vec![Lane::at(target.place(), part)]);
    let save = |member: &String| {
        Action::from(Effect::Snapshot(SnapshotWork::Save { cluster: target.clone(), member: member.clone() }))
    };
    let mut steps = Vec::new();
    if !live.answering.is_empty() {
        // The undo comes last: what was restored is back, and is seen to be.
        let back = live.confirmed.is_ok().then(|| membership::agree(&target, &[]));
        let part = Part { actions: live.answering.iter().map(save).collect(), undo: back.into_iter().collect() };
        let mut step = console("save", "Take a snapshot of every reachable voting member", part);
        step.skippable = true;
        steps.push(step);
    }
    steps.push(each("hold", "Block etcd from starting on every host, even after a reboot", &|work| {
        hold::hold_part(work.unit(), work.found.before())
    }));
    if live.answering.len() > 1 {
        steps.push(each("stop_followers", "Stop the followers before the leader", &|work| {
            restore::stop_follower(&target, &work.site.member)
        }));
    }
    steps.push(each("stop", "Stop all members and verify that they have stopped", &|work| Part {
        actions: work.stop(),
        undo: Vec::new(),
    }));
    steps.push(each("set_aside", "Move the restored data aside", &|work| work.begin.set_aside()));
    steps.push(each("bring_back", "Move the pre-restore data back into place", &|work| {
        work.begin.bring_back(&params.restored)
    }));
    steps.push(each("configure", "Write the pre-restore configuration", &|work| {
        work.config.write(&work.found.config, &params.token)
    }));
    steps.push(each("start", "Unblock etcd and start all members", &|work| Part {
        actions: [hold::lift(work.unit()), hold::start(work.unit())].concat(),
        undo: [hold::hold(work.unit()), work.stop()].concat(),
    }));
    steps.push(membership::verify_step(&target, &[], &[], &params.token));
    let before = works.first().and_then(|work| work.config.get("initial-cluster-token")).unwrap_or_default();
    let token = |token: &str| vec![ClusterUpdate::token(token)];
    let part = Part { actions: token(before), undo: token(&record.token) };
    steps.push(console("note", "Record the pre-restore cluster token", part));
    steps
}

impl Work<'_> {
    fn unit(&self) -> &str {
        &self.site.member.layout.unit
    }

    fn stop(&self) -> Vec<Action> {
        restore::stop(self.unit(), &self.site.member.data_dir, ports(&self.site.member), restore::STOP_SECONDS)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::{
        kinds::{
            install_cluster::tests::host,
            restore_in_place::tests::{CONF, found},
        },
        membership::sample,
    };
    use quorate_domain::wide::Wide;

    fn plan_with(change: impl FnOnce(&mut Vec<Site>, &mut Vec<Kept>)) -> Plan {
        let scene = sample::scene(3, &[]);
        let record = ClusterRecord { token: "restored".into(), ..scene.record };
        let site = |n: u8| {
            let member = record.members[usize::from(n) - 1].clone();
            Site { member, host: host(n), found: Ok(Found { kept: true, ..found(n) }) }
        };
        let mut sites: Vec<Site> = (1..=3).map(site).collect();
        let mut kept =
            vec![Kept { config: Some(MemberConfig::of_yaml(&CONF.replace("info", "warn"))), revision: Some(1000) }; 3];
        change(&mut sites, &mut kept);
        let answering = vec!["lab1".into()];
        let live = Live { answering, revision: Some(Wide(1500)), confirmed: scene.seen };
        let (restored, token) = ("restored".into(), "20261125-ab12cd34".into());
        let params = ReturnParams { cluster: record.id.clone(), restored, token };
        compose(&record, &params, &live, &sites, &kept, &[]).expect("a plan")
    }

    /// Three members return.
    pub(crate) fn sample_plan() -> Plan {
        plan_with(|_, _| {})
    }

    #[test]
    fn it_says_what_it_loses_and_deletes_nothing() {
        let plan = sample_plan();
        assert!(plan.startable() && plan.confirm.as_deref() == Some("demo"), "{:?}", plan.checks);
        assert!(plan.warnings.iter().any(|w| w.contains("500 revisions")), "{:?}", plan.warnings);
        let keys: Vec<&str> = plan.steps.iter().map(|s| s.key.as_str()).collect();
        let wanted = ["save", "hold", "stop", "set_aside", "bring_back", "configure", "start", "verify", "note"];
        assert_eq!(keys, wanted);
        let last = serde_json::to_string(plan.steps.last().expect("a step")).expect("json");
        assert!(last.contains("demo-1") && last.contains("restored"), "{last}");
    }

    #[test]
    fn without_what_was_kept_there_is_no_way_back() {
        let fails = |change: fn(&mut Vec<Site>, &mut Vec<Kept>)| !plan_with(change).startable();
        assert!(fails(|sites, _| sites[2].found.as_mut().expect("found").kept = false));
        assert!(fails(|_, kept| kept[1].config = None));
        assert!(fails(|sites, _| sites[0].found = Err("no route".into())));
        assert!(fails(
            |_, kept| kept[1].config = Some(MemberConfig::of_yaml("advertise-client-urls: http://old:2379\n"))
        ));
        let named = |members: &str| Some(MemberConfig::of_yaml(&format!("{CONF}initial-cluster: '{members}'\n")));
        let of = |members: &str| plan_with(|_, kept| kept[0].config = named(members)).startable();
        assert!(!of("a=x,b=x,c=x,d=x"), "a rescue went on without one of them");
        assert!(of("a=x"), "the first member of a cluster that grew");
    }
}
