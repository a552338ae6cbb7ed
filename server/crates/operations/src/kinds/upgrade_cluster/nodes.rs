//! The members of a cluster whose version changes, with the facts about their hosts.

use crate::error::CallError;
use crate::inspection::installation::Binaries;
use crate::plan::config::MemberConfig;
use crate::plan::effect::LaneLocation;
use crate::shared::membership::{ClusterMember, PlanningContext};
use quorate_domain::etcd::version::Version;
use quorate_domain::operations::plan::{Check, CheckKind, Verdict};
use quorate_domain::plural::format_bytes;
use quorate_rules::monitoring::listeners::http_listener;
use std::ops::Range;

const DISK_BYTES_PER_RELEASE: u64 = 100 << 20;

/// The releases whose etcdutl checks both the v2 store and the WAL.
const V2_CHECK_VERSIONS: Range<Version> = Version::new(3, 5, 32)..Version::new(3, 6, 0);

/// A healthy member whose host and configuration the console manages.
pub(super) struct Node<'a> {
    pub member: &'a ClusterMember,
    pub location: LaneLocation,
    pub config: &'a MemberConfig,
    pub running: Version,
    pub facts: Binaries,
}

/// All members, sorted by name.
///
/// On failure, returns the failed checks. The list is empty if the cluster has no confirmed member list, which the
/// common checks report.
pub(super) fn of(context: &PlanningContext) -> Result<Vec<Node<'_>>, Vec<Check>> {
    let (mut nodes, mut failed) = (Vec::new(), Vec::new());
    for member in &context.members {
        match node(context, member) {
            Ok(node) => nodes.push(node),
            Err(reason) => {
                let advice = "Every member must be healthy and manageable. Fix or remove this member first";
                failed.push(Check::new(CheckKind::MemberReady, member.name(), Verdict::Fail, reason, advice));
            }
        }
    }
    nodes.sort_by_key(|node| node.member.name());
    if failed.is_empty() && !nodes.is_empty() { Ok(nodes) } else { Err(failed) }
}

fn node<'a>(context: &PlanningContext, member: &'a ClusterMember) -> Result<Node<'a>, CallError> {
    let (observation, id) = (context.observation.as_ref().map_err(Clone::clone)?, member.listed.id);
    let Some(reply) = observation.statuses.get(&id).filter(|_| member.state.healthy) else {
        return Err(observation.errors.get(&id).map_or("not following the leader", String::as_str).into());
    };
    let running: Version = reply.status.version.parse()?;
    let config = member.config.as_ref().map_err(Clone::clone)?;
    let separate_http = config.get("listen-client-http-urls").is_some_and(|urls| !urls.is_empty());
    if separate_http && http_listener(config.settings()).is_none() {
        return Err("listen-client-http-urls has no TCP address, so the console cannot read /version".into());
    }
    let location = member.location().ok_or("host not registered")?;
    Ok(Node { member, location, config, running, facts: member.binaries.clone()? })
}

impl Node<'_> {
    /// A release to stage only for its etcdutl, which must check the v2 store before an upgrade to 3.6. Many
    /// installations lack etcdutl.
    pub fn etcdutl_release(&self, path: &[Version]) -> Option<Version> {
        let next = path.iter().find(|version| **version > self.running)?;
        let usable = self.facts.etcdutl.is_some_and(|etcdutl| V2_CHECK_VERSIONS.contains(&etcdutl));
        (V2_CHECK_VERSIONS.contains(&self.running) && *next >= V2_CHECK_VERSIONS.end && !usable).then_some(self.running)
    }

    pub fn checks(&self, releases: usize) -> Vec<Check> {
        let (name, binary) = (self.member.name(), &self.config.binary);
        let (free, needed) = (self.facts.free, DISK_BYTES_PER_RELEASE * releases as u64);
        let verdict = if free < needed { Verdict::Fail } else { Verdict::Pass };
        let message = format!("{} free next to {binary}, {} required", format_bytes(free), format_bytes(needed));
        let mut checks =
            vec![Check::new(CheckKind::StagingSpace, &name, verdict, message, "Free some space on the host")];
        if let Some(installed) = self.facts.installed.filter(|installed| *installed != self.running) {
            let message = format!("the member runs etcd {}, but {binary} is {installed}", self.running);
            let advice = format!("A rollback starts the member on etcd {installed}");
            checks.push(Check::new(CheckKind::InstalledBinary, &name, Verdict::Warn, message, advice));
        }
        checks
    }
}
