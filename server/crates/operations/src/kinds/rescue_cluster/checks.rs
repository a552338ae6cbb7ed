//! What is held against a rescue before it starts, and what a person is told of it. Invariant: pure.

use super::{
    Chosen, Fate, Left,
    steps::{Rescue, Source},
    way_host,
};
use crate::{
    kinds::restore_in_place::{
        Work,
        look::{Found, Site},
    },
    restoring,
};
use quorate_domain::{
    HostId,
    cluster::{ClusterMemberRecord, ClusterRecord},
    plan::{Check, Verdict},
    snapshots::{Bump, RescueParams, RescueWay, Survivor, comes_back},
    version::Version,
};

/// What becomes of a member, and whether that is agreed to.
pub(super) fn member_check(params: &RescueParams, left: &Left, member: &ClusterMemberRecord, fate: &Fate<'_>) -> Check {
    let name = &member.name;
    let said = |host: &HostId| params.unfenced.contains(host);
    let unmounted = left.survivor(name).is_some_and(|survivor| !survivor.unmounted.is_empty());
    let left_out = |host: &HostId| params.left_out.contains(host);
    match fate {
        Fate::GoesOn(site, _) | Fate::LeftOut(site, _) if said(&site.host.id) => {
            let answer = format!("{} was declared powered off or isolated, but is reachable", site.host.name);
            Check::new(
                "fenced",
                name,
                Verdict::Fail,
                answer,
                "Remove the host from that list, because its data must be considered too",
            )
        }
        Fate::GoesOn(site, _) | Fate::LeftOut(site, _) if left_out(&site.host.id) && !unmounted => {
            let answer = format!("{} was excluded for a missing data disk, but the disk is mounted", site.host.name);
            Check::new(
                "survivor",
                name,
                Verdict::Fail,
                answer,
                "Remove the host from that list, because its data must be considered too",
            )
        }
        Fate::LeftOut(site, why) if unmounted && !left_out(&site.host.id) => {
            let advice = "Mount the disk and refresh, because it may hold the most recent data. If the disk is permanently \
             lost, exclude this host (`left_out`)";
            Check::new("survivor", name, Verdict::Fail, why, advice)
        }
        Fate::GoesOn(site, _) => {
            let survivor = left.survivor(name);
            let knows = survivor.map_or_else(String::new, knows);
            if left.held.contains(&site.host.id) {
                let answer = format!("included; {knows}; an unfinished operation blocks etcd from starting");
                let advice = "Rolling back that operation, if possible, may restore the whole cluster. Quorum recovery \
                 supersedes a paused operation, and rolling back the recovery leaves etcd blocked on this host";
                return Check::new("survivor", name, Verdict::Warn, answer, advice);
            }
            if survivor.is_some_and(|survivor| !survivor.aside.is_empty()) {
                let advice = "Inspect the data that was moved aside first. If it is newer than the recovery source, \
                     move it back";
                return Check::new("survivor", name, Verdict::Warn, format!("included; {knows}"), advice);
            }
            Check::new("survivor", name, Verdict::Pass, format!("included; {knows}"), "")
        }
        Fate::LeftOut(_, why) => {
            let advice = "The member is stopped and its data is kept. Add it as a new member afterwards";
            Check::new("survivor", name, Verdict::Warn, format!("excluded: {why}"), advice)
        }
        Fate::Unfenced(site, why) if said(&site.host.id) => {
            let answer = format!("{why}; declared powered off or isolated");
            let advice = "Until the console fences this host, its old etcd can start and serve stale data to clients";
            Check::new("fenced", name, Verdict::Warn, answer, advice)
        }
        Fate::Unfenced(_, why) => {
            let advice = "Make sure that the host is powered off or isolated from the other members and from clients, then \
             confirm this";
            Check::new("fenced", name, Verdict::Fail, why, advice)
        }
        Fate::Unknown => Check::new(
            "fenced",
            name,
            Verdict::Fail,
            "host not registered, so the console cannot stop the old etcd when the host returns",
            "Add the host first, using the address in its peer URL, even if it is down. Then confirm that it \
             is powered off",
        ),
    }
}

/// What a host that goes on needs.
pub(super) fn site_checks(
    site: &Site,
    found: &Found,
    bump: Bump,
    way: &RescueWay,
    left: &Left,
    chosen: &Chosen,
) -> Vec<Check> {
    let name = &site.host.name;
    let mut checks = Vec::new();
    if let (Some(snapshot), Some(etcd)) = (&chosen.snapshot, found.etcd) {
        checks.push(restoring::version_check(name, snapshot, etcd, bump));
    } else if let Some(etcd) = found.etcd.filter(|etcd| *etcd < Version::FIRST_WITH_BUMP && bump != Bump::Not) {
        let answer =
            format!("etcd {etcd} does not support a revision bump; {} or later is required", Version::FIRST_WITH_BUMP);
        let advice = "Recover without a revision bump, and restart all clients that watch keys";
        checks.push(Check::new("version", name, Verdict::Fail, answer, advice));
    }
    let own = left.remains(Some(&site.host.id)).map_or(0, |remains| remains.bytes.0);
    let of = chosen
        .snapshot
        .as_ref()
        .map(|snapshot| snapshot.bytes)
        .or_else(|| left.remains(way_host(way)).map(|r| r.db_bytes));
    // What is opened is copied once more, and etcd allots a log of its own for it.
    let opened = if way_host(way) == Some(&site.host.id) { own + restoring::LOG_BYTES } else { 0 };
    // Beside those a cold copy, and what comes of it twice and a half.
    let database = of.map_or(0, |bytes| bytes.0.saturating_mul(5) / 2);
    let needed = own + opened + database + restoring::LOG_BYTES;
    checks.push(restoring::data_disk_check(name, needed, found.free));
    checks.extend(found.v2_check(name));
    // All but the host whose own data it is get it through the console.
    if way_host(way) != Some(&site.host.id) {
        checks.push(restoring::staging_check(name, of.map_or(0, |bytes| bytes.0), found.staging));
    }
    checks
}

/// Whether a majority can come back without a rescue.
pub(super) fn majority(params: &RescueParams, left: &Left) -> Check {
    if left.quorum {
        let advice = "Repair or replace the members that are down, or restore the cluster in place";
        return Check::new("no_quorum", "", Verdict::Fail, "the cluster has quorum, so no recovery is needed", advice);
    }
    let held = |survivor: &&Survivor| survivor.host.as_ref().is_some_and(|host| left.held.contains(host));
    let held: Vec<&str> = left.survivors.iter().filter(held).map(|survivor| survivor.host_name.as_str()).collect();
    match comes_back(&left.survivors, &left.membership, &params.left_out) {
        None if !held.is_empty() => {
            let answer = format!("an unfinished operation blocks etcd from starting on {}", held.join(" and "));
            let advice = "Check that operation first. Rolling it back, if possible, restores the previous state";
            Check::new("no_quorum", "", Verdict::Warn, answer, advice)
        }
        Some(advice) => Check::new("no_quorum", "", Verdict::Fail, "quorum can be restored without a recovery", advice),
        None => Check::new("no_quorum", "", Verdict::Pass, "the reachable members cannot form a quorum", ""),
    }
}

/// What a member's data knows, in words.
fn knows(survivor: &Survivor) -> String {
    let Some(remains) = &survivor.remains else {
        return match (survivor.unread(), survivor.aside.as_str()) {
            (Some(why), _) => format!("cannot read its data: {why}"),
            (None, "") => "no data found".into(),
            (None, aside) => format!("its data was moved to {aside}"),
        };
    };
    let log = match remains.last {
        Some(last) => format!("WAL ends at index {}, term {}", last.index, last.term),
        None => "WAL is unreadable".to_owned(),
    };
    match remains.revision {
        Some(revision) => format!("{log}; database is at revision {revision}"),
        None => log,
    }
}

/// Whether the way is open, and what it loses.
pub(super) fn way_check(way: &RescueWay, left: &Left, chosen: &Chosen, works: &[Work<'_>]) -> Check {
    let ways = left.ways(chosen.snapshot.as_ref());
    let out = ways.iter().find(|out| out.way == *way);
    let taking_part = |host: &HostId| works.iter().any(|work| work.site.host.id == *host);
    let (verdict, answer) = match (out, way_host(way)) {
        (Some(out), _) if !out.refused.is_empty() => (Verdict::Fail, out.refused.clone()),
        (None, _) => (Verdict::Fail, "no data found on the selected host".into()),
        (Some(_), Some(host)) if !taking_part(host) => {
            (Verdict::Fail, "the selected host cannot take part in the recovery".into())
        }
        (Some(_), None) if works.is_empty() => (Verdict::Fail, "no host is available for the recovered cluster".into()),
        (Some(out), _) => (Verdict::Pass, format!("from {}: {}", out.from, out.loses)),
    };
    Check::new(
        "way",
        "",
        verdict,
        answer,
        "Choose another recovery option. The recovery page shows the data loss for each option",
    )
}

/// What the cluster begins again from, for a title.
pub(super) fn source_words(way: &RescueWay, left: &Left, chosen: &Chosen) -> String {
    let host =
        || way_host(way).and_then(|host| left.site(host)).map_or_else(String::new, |site| site.host.name.clone());
    match (way, &chosen.snapshot) {
        (_, Some(snapshot)) => snapshot.name.clone(),
        (RescueWay::Survivor { .. }, _) => format!("the database and WAL of {}", host()),
        (_, None) => format!("the database of {}", host()),
    }
}

/// What a person should know before.
pub(super) fn warnings(
    record: &ClusterRecord,
    params: &RescueParams,
    (left, chosen): (&Left, &Chosen),
    fates: &[(&ClusterMemberRecord, Fate<'_>)],
    rescue: &Rescue<'_>,
) -> Vec<String> {
    let on: Vec<&str> = rescue.after.iter().map(|m| m.name.as_str()).collect();
    let mut warnings = vec![format!(
        "{} restarts with {} of its {} members ({}). Add the others as new members afterwards.",
        record.name,
        on.len(),
        record.members.len(),
        on.join(", ")
    )];
    warnings.extend(left.membership.warnings());
    let way = params.way.as_ref();
    let out = left.ways(chosen.snapshot.as_ref());
    warnings.extend(out.into_iter().filter(|out| Some(&out.way) == way).map(|out| out.loses));
    let away: Vec<&str> = rescue.unfenced.iter().map(|part| part.host_name.as_str()).collect();
    if !away.is_empty() {
        warnings.push(format!(
            "Not fenced: {}. If these hosts return together before you open the cluster to clients, roll back \
             and no data is lost. After that, they can serve stale data until the console reaches them and \
             stops etcd, which takes seconds once they are reachable. An alarm stays active until then.",
            away.join(", ")
        ));
    }
    let claimed = fates.iter().filter_map(|(_, fate)| match fate {
        Fate::GoesOn(site, _) | Fate::LeftOut(site, _) => site.host.operation.as_ref(),
        _ => None,
    });
    let mut claimed: Vec<String> = claimed.map(ToString::to_string).collect();
    claimed.sort();
    claimed.dedup();
    warnings.extend(claimed.iter().map(|by| {
        format!(
            "Operation {by} has locked these hosts. If it is paused, starting this recovery ends it as if you \
         chose Finish manually."
        )
    }));
    warnings.extend(chosen.snapshot.as_ref().and_then(|_| restoring::users_words(record)));
    warnings.extend(restoring::bump_warning(params.bump));
    warnings.push(
        "Stop or pause clients until the cluster is open (Kubernetes: stop the API servers; Patroni: patronictl \
     pause), and restart them afterwards."
            .into(),
    );
    warnings
}

/// Information about the recovery that is not a risk.
pub(super) fn notes(params: &RescueParams, rescue: &Rescue<'_>) -> Vec<String> {
    let mut notes = Vec::new();
    if let Source::Log { throwaway, .. } = &rescue.source {
        notes.push(match &throwaway.release {
            Some(release) => format!(
                "A temporary etcd {} opens a copy of the data. That release is transferred to the host but not \
                 installed.",
                release.version
            ),
            None => {
                "No etcd release is available to the console, so the installed etcd opens a copy of the data.".into()
            }
        });
    }
    notes.extend(restoring::bump_note(params.bump));
    notes
}
