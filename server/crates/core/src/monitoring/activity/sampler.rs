//! Takes one sample of a cluster: all members in parallel, and one watch.

use super::member::{MemberSample, MemberSampler};
use super::writes::Writes;
use super::{Monitoring, clients};
use crate::error::CoreError;
use futures::future::join_all;
use quorate_domain::ClusterId;
use quorate_domain::clusters::{ClusterRecord, ClusterView, MemberView};
use quorate_domain::monitoring::activity::Activity;
use quorate_etcd::RevisionWatch;
use quorate_rules::monitoring::diagnosis::link_cause;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_WATCH_RESPONSE_BYTES: usize = 64 << 20;

pub(super) struct Sampler {
    service: Monitoring,
    /// The name of the registered host at each address.
    host_names: HashMap<String, String>,
    members: Vec<MemberSampler>,
    watch: Option<RevisionWatch>,
}

/// Keeps the `count` highest items by each measure, sorted by the first.
pub(super) fn keep_top<T>(items: &mut Vec<T>, count: usize, measures: &[fn(&T) -> f64]) {
    let mut kept = 0;
    for measure in measures {
        items[kept..].sort_by(|a, b| measure(b).total_cmp(&measure(a)));
        kept += items[kept..].iter().take(count).take_while(|item| measure(item) > 0.0).count();
    }
    items.truncate(kept);
    items.sort_by(|a, b| measures[0](b).total_cmp(&measures[0](a)));
}

#[quorate_macros::boxed_futures]
impl Sampler {
    pub async fn new(service: &Monitoring) -> Result<Self, CoreError> {
        let host_names = service.store.hosts().await?.into_iter().map(|host| (host.address, host.name)).collect();
        Ok(Self { service: service.clone(), host_names, members: Vec::new(), watch: None })
    }

    pub async fn sample(&mut self, view: &ClusterView, seconds: u32) -> Result<Activity, CoreError> {
        let (service, id) = (&self.service, &view.id);
        let record = service.clusters.load_cluster_record(id).await?;
        if !self.members.iter().map(|member| member.id).eq(view.members.iter().map(|member| member.id)) {
            self.members = view.members.iter().map(|member| MemberSampler::new(member.id)).collect();
        }

        let started = Instant::now();
        let mut writes = Writes::default();
        let mut watch_problem = String::new();
        let members = self.members.iter_mut().zip(&view.members);
        let members: Vec<_> =
            members.map(|(sampler, member)| sampler.sample(service, &record, member, seconds)).collect();
        let watch = async {
            let Err(problem) = count_writes(service, id, &mut self.watch, &mut writes).await;
            watch_problem = problem;
            self.watch = None;
            std::future::pending().await
        };
        let (mut samples, _) = tokio::select! {
            samples = futures::future::join(join_all(members), tokio::time::sleep(Duration::from_secs(seconds.into()))) => samples,
            never = watch => never,
        };

        let seconds = started.elapsed().as_secs_f64();
        let (prefixes, keys) = writes.finish(seconds);
        self.count_leases(id, &mut samples).await;
        let (clients, requests) = clients::identify(&mut samples, &self.host_names, &quorate_etcd::own_sockets());
        self.explain_inactive_link(&record, view, &mut samples).await;
        let members = samples.into_iter().map(|sample| sample.member).collect();
        Ok(Activity {
            taken_at: self.service.now(),
            seconds,
            members,
            clients,
            prefixes,
            keys,
            requests,
            watch_problem,
        })
    }

    /// The metrics count only changes, so the leases are listed once for each etcd process.
    async fn count_leases(&mut self, id: &ClusterId, samples: &mut [MemberSample]) {
        let mut listed = None;
        if self.members.iter().any(MemberSampler::needs_lease_count) {
            let list =
                async { self.service.keys.key_client(id).await.ok()?.member().leases(REQUEST_TIMEOUT).await.ok() };
            listed = timeout(REQUEST_TIMEOUT, list).await.ok().flatten().map(|leases| leases.len());
        }
        for (sampler, sample) in self.members.iter_mut().zip(samples) {
            sample.member.leases = sampler.leases(listed);
        }
    }

    /// Tests a link that is down between two healthy members. The diagnosis covers the links of an unhealthy member.
    async fn explain_inactive_link(
        &mut self,
        record: &ClusterRecord,
        view: &ClusterView,
        samples: &mut [MemberSample],
    ) -> Option<()> {
        let recorded = |name: &String| record.members.iter().find(|member| member.name == *name);
        let (index, peer) = inactive_link(view, samples)?;
        let (from, to, sample) = (recorded(&view.members[index].name)?, recorded(&peer.name)?, &mut samples[index]);

        let engine = self.service.operations.engine().ok()?;
        let faults = engine.planner().link_faults(from, &[to]).await;
        for end in [from, to] {
            if faults.iter().any(|fault| fault.to == end.name && fault.is_blocked())
                && let Some(firewall) = engine.planner().active_firewall(end).await
            {
                sample.member.symptoms.firewall = Some((end.name.clone(), firewall));
            }
        }
        sample.member.symptoms.link_fault = Some(match link_cause(&faults) {
            Some(cause) => format!("A peer link is down: {}. {}.", cause.evidence, cause.advice),
            None => format!("{} has no connection to {}. Check the network between their hosts.", from.name, to.name),
        });
        Some(())
    }
}

/// The index of a member, and a peer that it cannot reach although both were up throughout the sample.
fn inactive_link<'a>(view: &'a ClusterView, samples: &[MemberSample]) -> Option<(usize, &'a MemberView)> {
    let all = view.members.iter().zip(samples).enumerate();
    let steady = all.filter(|(_, (member, sample))| member.is_healthy() && !sample.was_interrupted);
    steady.clone().find_map(|(index, (_, sample))| {
        let symptoms = &sample.member.symptoms;
        let is_down = |peer: &&MemberView| {
            let mut silent = symptoms.links.iter().filter(|link| link.packets <= link.retransmissions);
            symptoms.inactive_peers.contains(&peer.id) || silent.any(|link| link.peer == peer.name)
        };
        Some((index, steady.clone().map(|(_, (peer, _))| peer).find(is_down)?))
    })
}

/// Counts the events of a watch on all keys, until the watch fails.
async fn count_writes(
    service: &Monitoring,
    id: &ClusterId,
    watch: &mut Option<RevisionWatch>,
    writes: &mut Writes,
) -> Result<std::convert::Infallible, String> {
    let watch = match watch {
        Some(watch) => watch,
        None => {
            let client = service.keys.key_client(id).await.map_err(|error| error.to_string())?;
            let opened = client.member().watch_revisions(0, MAX_WATCH_RESPONSE_BYTES, REQUEST_TIMEOUT).await;
            watch.insert(opened.map_err(|error| error.to_string())?)
        }
    };
    loop {
        let revisions = watch.next().await.map_err(|error| error.to_string())?;
        for (pair, _) in revisions.iter().flat_map(|revision| &revision.events) {
            writes.add(&pair.key, pair.value.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_to_a_member_that_restarted_is_not_down() {
        let view = quorate_domain::fixtures::cluster_with_voters(3, 3);
        let mut samples: [MemberSample; 3] = Default::default();
        samples[1].member.symptoms.inactive_peers.push(view.members[2].id);
        assert_eq!(inactive_link(&view, &samples).map(|(from, to)| (from, to.id)), Some((1, view.members[2].id)));

        for end in [1, 2] {
            samples[end].was_interrupted = true;
            assert!(inactive_link(&view, &samples).is_none());
            samples[end].was_interrupted = false;
        }
    }
}
