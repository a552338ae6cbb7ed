//! Reads the state of peer links on request. The poller's scrape, once a minute, is too slow to show a partition, and a
//! faster scrape would cost CPU for clusters that nobody is viewing.

use crate::clusters::Clusters;
use crate::error::CoreError;
use crate::live::{EndpointResolver, MemberAddress, PeerReading};
use crate::permit::{Permit, act};
use futures::future::join_all;
use quorate_domain::clusters::links::{ClusterLinks, LinkedMember, PeerReport, peer_links};
use quorate_domain::clusters::listeners::MetricsListeners;
use quorate_domain::clusters::zones::{critical_zones, zone_of};
use quorate_domain::clusters::{ClusterRecord, ClusterView, MemberView, Reachability};
use quorate_domain::{ClusterId, MemberId};
use quorate_etcd::{EtcdError, MemberClient};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};

const METRICS_TIMEOUT: Duration = Duration::from_secs(4);
/// How long the cached peer link state is reused, so that the load on etcd does not grow with the number of open pages.
const LINK_CACHE_TTL: Duration = Duration::from_secs(4);

type SharedClusterLinks = Arc<OnceCell<ClusterLinks>>;

#[derive(Default)]
pub(super) struct LinkCache(Mutex<BTreeMap<ClusterId, (Instant, SharedClusterLinks)>>);

impl LinkCache {
    fn cache_entry(&self, cluster: &ClusterId) -> SharedClusterLinks {
        let mut readings = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        readings.retain(|_, (started, _)| started.elapsed() < LINK_CACHE_TTL);
        readings.entry(cluster.clone()).or_insert_with(|| (Instant::now(), Arc::default())).1.clone()
    }
}

impl Clusters {
    /// Returns the peer links and zones of the permit's cluster. Read errors are reported per member.
    pub async fn links(&self, permit: &Permit<act::ViewClusters>) -> Result<ClusterLinks, CoreError> {
        let view = self.latest_view(permit.cluster()?)?;
        let cache_entry = self.link_cache.cache_entry(&view.id);
        let links = cache_entry.get_or_try_init(|| self.read_links(&view)).await?;
        Ok(links.clone())
    }

    /// Returns the `zone` label of each member whose host has one.
    pub(crate) async fn zones(&self, view: &ClusterView) -> Result<BTreeMap<MemberId, String>, CoreError> {
        let mut zones = BTreeMap::new();
        for member in &view.members {
            if let Some(id) = &member.host
                && let Some(host) = self.store.host(id).await?
                && let Some(zone) = zone_of(&host.labels)
            {
                zones.insert(member.id, zone.to_owned());
            }
        }
        Ok(zones)
    }

    /// Where the cluster's members serve `/metrics`, if not at their client URLs.
    pub fn metrics_listeners(&self, cluster: &ClusterId) -> MetricsListeners {
        self.live().map(|live| live.metrics_listeners(cluster)).unwrap_or_default()
    }

    /// Returns a member's `/metrics`, which etcd also serves without quorum.
    pub(crate) async fn fetch_member_metrics(
        &self,
        record: &ClusterRecord,
        member: &MemberView,
    ) -> Result<String, String> {
        if let Reachability::Unreachable { reason, .. } = &member.reachability {
            return Err(reason.clone());
        }
        let address = MemberAddress {
            name: member.name.clone(),
            host: member.host.clone(),
            client_urls: member.client_urls.clone(),
        };
        let listeners = self.metrics_listeners(&record.id);
        let read = async {
            let endpoint = match listeners.get(&member.name) {
                Some(listener) => self.metrics_endpoint(record, &address, listener).await?,
                None => EndpointResolver::endpoint(self, record, &address).await?,
            };
            let client = MemberClient::connect(&endpoint).map_err(|error| error.to_string())?;
            client.metrics(METRICS_TIMEOUT).await.map_err(|error| error.to_string())
        };
        timeout(METRICS_TIMEOUT, read)
            .await
            .unwrap_or_else(|_| Err(EtcdError::Deadline { deadline: METRICS_TIMEOUT }.to_string()))
    }

    async fn read_links(&self, view: &ClusterView) -> Result<ClusterLinks, CoreError> {
        let (record, taken_at) = (self.load_cluster_record(&view.id).await?, self.now());
        let zones = self.zones(view).await?;
        let texts = join_all(view.members.iter().map(|member| self.fetch_member_metrics(&record, member))).await;
        let (mut members, mut reports) = (Vec::new(), BTreeMap::new());
        for (member, text) in view.members.iter().zip(texts) {
            let id = member.id;
            if let Ok(text) = &text {
                let peers = PeerReading::parse(text).reports(id, &self.live()?.peer_baseline(&view.id, id));
                reports.extend(peers.into_iter().map(|(peer, report)| ((id, peer), report)));
            }
            members.push(LinkedMember {
                id,
                name: member.name.clone(),
                zone: zones.get(&id).cloned(),
                problem: text.err(),
            });
        }
        let ids: Vec<MemberId> = view.members.iter().map(|member| member.id).collect();
        correct_stale_reports(view, &mut reports);
        let links = peer_links(&ids, &reports);
        Ok(ClusterLinks { taken_at, members, links, critical_zones: critical_zones(&view.members, &zones) })
    }
}

/// etcd reports a peer as active for minutes after a network starts to drop packets. This function therefore discards
/// the active links of each unhealthy member. If such a member still responds, its link to the leader is marked as
/// down.
fn correct_stale_reports(view: &ClusterView, reports: &mut BTreeMap<(MemberId, MemberId), PeerReport>) {
    for member in view.members.iter().filter(|member| !member.is_healthy()) {
        reports.retain(|(from, to), report| !report.active || (*from != member.id && *to != member.id));
        if let Some(leader) = view.leader.filter(|_| member.reachability == Reachability::Answering) {
            reports.insert((member.id, leader), PeerReport { active: false, rtt_micros: None });
        }
    }
}
