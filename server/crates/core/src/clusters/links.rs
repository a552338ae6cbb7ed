//! Reads the state of peer links on request. The poller's scrape, once a minute, is too slow to show a partition, and a
//! faster scrape would cost CPU for clusters that nobody is viewing.

use crate::clusters::Clusters;
use crate::error::CoreError;
use crate::live::{EndpointResolver, MemberAddress, PeerReading};
use crate::permit::{Permit, act};
use futures::future::join_all;
use quorate_domain::clusters::links::{ClusterLinks, LinkedMember, PeerReport, peer_links};
use quorate_domain::clusters::{ClusterRecord, ClusterView, MemberView, Reachability};
use quorate_domain::{ClusterId, MemberId};
use quorate_etcd::{EtcdError, MemberClient};
use quorate_rules::clusters::zones::{critical_zones, zone_of};
use quorate_rules::monitoring::listeners::MetricsListeners;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep, timeout};

const METRICS_TIMEOUT: Duration = Duration::from_secs(4);
/// How long the cached peer link state is reused, so that the load on etcd does not grow with the number of open pages.
const LINK_CACHE_TTL: Duration = Duration::from_secs(4);
/// With etcd's default election timeout, a member without a leader asks for votes at least every two seconds.
const TRAFFIC_WINDOW: Duration = Duration::from_millis(2500);

type Readings = BTreeMap<MemberId, Result<PeerReading, String>>;
type Reports = BTreeMap<(MemberId, MemberId), PeerReport>;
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

#[quorate_macros::boxed_futures]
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

    async fn read_peers(&self, record: &ClusterRecord, view: &ClusterView) -> Readings {
        let read = view.members.iter().map(|member| async move {
            let text = self.fetch_member_metrics(record, member).await;
            (member.id, text.map(|text| PeerReading::parse(&text)))
        });
        join_all(read).await.into_iter().collect()
    }

    async fn read_links(&self, view: &ClusterView) -> Result<ClusterLinks, CoreError> {
        let record = self.load_cluster_record(&view.id).await?;
        let zones = self.zones(view).await?;
        let taken_at = self.now();
        let readings = self.read_peers(&record, view).await;

        let mut reports = Reports::new();
        for (&id, reading) in &readings {
            let baseline = self.live()?.peer_baseline(&view.id, id);
            let peers = reading.iter().flat_map(|reading| reading.reports(id, &baseline));
            reports.extend(peers.map(|(peer, report)| ((id, peer), report)));
        }

        let unhealthy = view.members.iter().filter(|member| !member.is_healthy());
        let unhealthy: Vec<MemberId> = unhealthy.map(|member| member.id).collect();
        if !unhealthy.is_empty() {
            sleep(TRAFFIC_WINDOW).await;
            let later = self.read_peers(&record, view).await;
            verify_by_traffic(&mut reports, &unhealthy, view.leader, [&readings, &later]);
        }

        let members = view.members.iter().map(|member| LinkedMember {
            id: member.id,
            name: member.name.clone(),
            zone: zones.get(&member.id).cloned(),
            problem: readings[&member.id].as_ref().err().cloned(),
        });
        let ids: Vec<MemberId> = view.members.iter().map(|member| member.id).collect();
        Ok(ClusterLinks {
            taken_at,
            members: members.collect(),
            links: peer_links(&ids, &reports),
            critical_zones: critical_zones(&view.members, &zones),
        })
    }
}

/// etcd reports a peer as active for minutes after it has lost power or its packets are dropped. A live member either
/// answers the leader's heartbeats or asks every voter for a vote, so the link to a member that does neither is down.
fn verify_by_traffic(
    reports: &mut Reports,
    unhealthy: &[MemberId],
    leader: Option<MemberId>,
    readings: [&Readings; 2],
) {
    let hears = |member: MemberId, peer: MemberId| {
        let [earlier, later] = readings.map(|readings| readings.get(&member)?.as_ref().ok());
        Some(later?.has_received_since(earlier?, peer))
    };

    reports.retain(|&(member, peer), report| {
        let follows_leader = leader.is_some_and(|leader| hears(leader, peer) == Some(true));
        if !report.active || !unhealthy.contains(&peer) || follows_leader {
            return true;
        }
        hears(member, peer).inspect(|heard| report.active = *heard).is_some()
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::clusters::links::PeerLinkState::{self, Down, Up};

    /// The states of the links 1-2, 1-3 and 2-3. Member 1 leads, and the console cannot reach member 3.
    fn states(bytes_from_3: [u32; 2]) -> Vec<PeerLinkState> {
        let ids = [1, 2, 3].map(MemberId);
        let reading =
            |bytes| Ok(PeerReading::parse(&format!("etcd_network_peer_received_bytes_total{{From=\"3\"}} {bytes}")));
        let [earlier, later] = [[0, 0], bytes_from_3].map(|bytes| ids.into_iter().zip(bytes.map(reading)).collect());

        let active = PeerReport { active: true, rtt_micros: None };
        let mut reports = Reports::from([(0, 1), (0, 2), (1, 2)].map(|(from, to)| ((ids[from], ids[to]), active)));
        verify_by_traffic(&mut reports, &ids[2..], Some(ids[0]), [&earlier, &later]);
        peer_links(&ids, &reports).iter().map(|link| link.state).collect()
    }

    #[test]
    fn links_of_an_unreachable_member_follow_its_traffic() {
        assert_eq!(states([0, 0]), [Up, Down, Down], "no power");
        assert_eq!(states([500, 0]), [Up, Up, Up], "only the console is cut off");
        assert_eq!(states([0, 50]), [Up, Down, Up], "cut off from the leader");
    }
}
