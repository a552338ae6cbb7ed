//! The members of a cluster whose version changes, with the facts about their hosts.

use crate::{
    config::MemberConfig,
    context::Planner,
    effect::Place,
    membership::{PlanningContext, Seat},
};
use futures::future::{join, join_all};
use quorate_domain::{
    host::{HostFacts, USUAL_DATA_DIR},
    install::{BIN_DIR, Footprint},
    packages::Packages,
    plan::{Check, Verdict},
    version::Version,
    words::bytes,
};
use quorate_remote::{facts, packages};

/// The space for one staged release.
const RELEASE_BYTES: u64 = 100 << 20;

/// A healthy member whose host and configuration the console manages.
pub(super) struct Node<'a> {
    pub seat: &'a Seat,
    pub place: Place,
    pub config: &'a MemberConfig,
    pub running: Version,
    /// `packages` is set only if the member's etcd belongs to a package.
    pub facts: HostFacts,
}

/// All members, by name.
///
/// # Errors
/// The failed checks. Empty if the cluster has no confirmed member list, which the common checks report.
pub(super) async fn inspect<'a>(planner: &Planner, scene: &'a PlanningContext) -> Result<Vec<Node<'a>>, Vec<Check>> {
    let (mut nodes, mut failed) = (Vec::new(), Vec::new());
    let results = join_all(scene.seats.iter().map(|seat| node(planner, scene, seat))).await;
    for (seat, result) in scene.seats.iter().zip(results) {
        match result {
            Ok(node) => nodes.push(node),
            Err(why) => {
                let advice = "Every member must be healthy and manageable. Fix or remove this member first";
                failed.push(Check::new("member_ready", seat.name(), Verdict::Fail, why, advice));
            }
        }
    }
    nodes.sort_by_key(|node| node.seat.name());
    if failed.is_empty() && !nodes.is_empty() { Ok(nodes) } else { Err(failed) }
}

async fn node<'a>(planner: &Planner, scene: &PlanningContext, seat: &'a Seat) -> Result<Node<'a>, String> {
    let (seen, id) = (scene.seen.as_ref().map_err(String::clone)?, seat.listed.id);
    let Some(answer) = seen.answers.get(&id).filter(|_| seat.standing.healthy) else {
        return Err(seen.silent.get(&id).map_or("not following the leader", String::as_str).to_owned());
    };
    let running: Version = answer.status.version.parse()?;
    let config = seat.config.as_ref().map_err(String::clone)?;
    if config.get("listen-client-http-urls").is_some() {
        return Err("listen-client-http-urls is set, so the client URL does not serve /version".into());
    }
    let (place, host) = seat.place().zip(seat.connection.as_ref()).ok_or("host not registered")?;
    let bin_dir = config.binary.rsplit_once('/').map_or("", |(directory, _)| directory).to_owned();
    let in_package_directory = [BIN_DIR, "/bin"].contains(&bin_dir.as_str());
    let footprint = Footprint { bin_dir, unit: config.unit.clone(), ..Footprint::new(USUAL_DATA_DIR) };
    let look = async { if in_package_directory { packages::look(host).await } else { Ok(None) } };
    let (facts, packages) = join(facts::gather_for(host, &footprint, &[], planner.inventory.now()), look).await;
    let installed = |packages: &Packages| {
        packages.packages.iter().any(|package| package.installed.is_some() && package.name != "etcd-client")
    };
    let packages = packages.map_err(|error| error.to_string())?.filter(installed);
    let facts = HostFacts { packages, ..facts.map_err(|error| error.to_string())? };
    Ok(Node { seat, place, config, running, facts })
}

impl Node<'_> {
    /// Whether the host can stage this many releases and restore the running one.
    pub fn checks(&self, releases: usize) -> Vec<Check> {
        let (name, binary) = (self.seat.name(), &self.config.binary);
        let (free, needed) = (self.facts.bin_free.0, RELEASE_BYTES * releases as u64);
        let verdict = if free < needed { Verdict::Fail } else { Verdict::Pass };
        let answer = format!("{} free next to {binary}, {} required", bytes(free), bytes(needed));
        let mut checks = vec![Check::new("staging_space", &name, verdict, answer, "Free some space on the host")];
        if let Some(installed) = self.facts.etcd.binary_version.filter(|installed| *installed != self.running) {
            let answer = format!("the member runs etcd {}, but {binary} is {installed}", self.running);
            let advice = format!("A rollback starts the member on etcd {installed}");
            checks.push(Check::new("installed_binary", &name, Verdict::Warn, answer, advice));
        }
        checks
    }
}
