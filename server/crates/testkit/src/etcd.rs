//! Real etcd clusters on the loopback interface. Each cluster has its own loopback address, so that tests never compete
//! for a port. Peers connect through a proxy that can partition them. Dropping a cluster kills its processes.

mod binary;
mod peer_proxy;
mod process;
mod relay;
mod secured;

pub use binary::{etcd_binary, link_etcd_binaries};
pub use process::EtcdProcess;
pub use relay::Relay;
pub use secured::SecuredEtcd;

use crate::until::{until, until_some};
use futures::future::join_all;
use peer_proxy::PeerProxy;
use process::MemberConfig;
use quorate_domain::MemberId;
use quorate_etcd::{
    Consistency, EtcdError, MemberClient, MemberEndpoint, RawCredentials, StatusReply, bootstrap_member_id, etcd_client,
};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// The default etcd version for tests.
pub const VERSION: &str = "3.5.16";
/// The current release of the 3.5 line in the lab's mirror.
pub const ETCD_3_5: &str = "3.5.37";
/// The current release of the 3.6 line in the lab's mirror.
pub const ETCD_3_6: &str = "3.6.18";
/// The current release of the 3.7 line in the lab's mirror.
pub const ETCD_3_7: &str = "3.7.5";
/// How long a cluster may take to converge. It is generous, so that a loaded machine does not fail tests.
pub const SETTLE_TIMEOUT: Duration = Duration::from_secs(40);
/// The deadline of a single call, in tests that are not about deadlines.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// A cluster of real etcd processes. Members are identified by their index, in the order they were added.
pub struct EtcdCluster {
    members: Vec<EtcdProcess>,
    proxy: PeerProxy,
    binary: PathBuf,
    token: String,
    ip: Ipv4Addr,
}

impl EtcdCluster {
    /// Starts `size` members of [`VERSION`] and waits until all follow one leader.
    pub async fn start(size: usize) -> Self {
        Self::start_version(VERSION, size).await
    }

    /// Like [`Self::start`], with another version.
    pub async fn start_version(version: &str, size: usize) -> Self {
        Self::start_with_flags(version, size, &[]).await
    }

    /// Like [`Self::start_version`], with additional etcd flags.
    pub async fn start_with_flags(version: &str, size: usize, flags: &[String]) -> Self {
        let ip = unique_loopback_address();
        let token = format!("test-{ip}");
        let proxy = PeerProxy::new();
        let mut configs = Vec::new();
        for i in 0..size {
            configs.push(member_config(i, ip, &proxy).await);
        }
        let initial_cluster: Vec<String> = configs.iter().map(|s| format!("{}={}", s.name, s.peer_url)).collect();
        let binary = etcd_binary(version);
        let members: Vec<EtcdProcess> = configs
            .into_iter()
            .map(|config| {
                proxy.register(bootstrap_member_id(std::slice::from_ref(&config.peer_url), &token), &config.peer_url);
                EtcdProcess::start(&binary, config, &initial_cluster.join(","), &token, "new", flags)
            })
            .collect();
        let cluster = Self { members, proxy, binary, token, ip };
        // A member serves clients once it has applied its own name and client URLs. Its peers may apply them later.
        for i in 0..size {
            let client = cluster.client(i);
            until(SETTLE_TIMEOUT, "all members are published", async || {
                let list = client.members(Consistency::Serializable, CALL_TIMEOUT).await;
                list.is_ok_and(|list| list.members.iter().all(|member| !member.client_urls.is_empty()))
            })
            .await;
        }
        let indexes: Vec<usize> = (0..size).collect();
        cluster.wait_for_leader_among(&indexes).await;
        cluster
    }

    /// The number of members, running or not.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// The `initial-cluster-token`.
    pub fn token(&self) -> &str {
        &self.token
    }

    pub fn member(&self, i: usize) -> &EtcdProcess {
        &self.members[i]
    }

    pub fn member_mut(&mut self, i: usize) -> &mut EtcdProcess {
        &mut self.members[i]
    }

    pub fn endpoint(&self, i: usize) -> MemberEndpoint {
        MemberEndpoint::direct(self.members[i].client_url())
    }

    pub fn client(&self, i: usize) -> MemberClient {
        MemberClient::connect(&self.endpoint(i)).expect("a client URL")
    }

    pub async fn status(&self, i: usize) -> Result<StatusReply, EtcdError> {
        self.client(i).status(CALL_TIMEOUT).await
    }

    /// Queries a member for its ID.
    pub async fn id(&self, i: usize) -> MemberId {
        self.status(i).await.expect("status").member_id
    }

    /// Waits until all of `members` follow the same leader, and returns the leader's index.
    pub async fn wait_for_leader_among(&self, members: &[usize]) -> usize {
        until_some(SETTLE_TIMEOUT, "one leader", async || {
            let statuses = join_all(members.iter().map(|&i| self.status(i))).await;
            let statuses: Vec<StatusReply> = statuses.into_iter().collect::<Result<_, _>>().ok()?;
            let leader = statuses.first()?.status.leader?;
            let agreed = statuses.iter().all(|a| a.status.leader == Some(leader));
            agreed.then(|| statuses.iter().position(|a| a.member_id == leader).map(|index| members[index]))?
        })
        .await
    }

    /// Partitions a member from its peers. Its client port stays reachable. The member must be responding, because its
    /// ID is queried first.
    pub async fn isolate(&self, i: usize) {
        self.proxy.register(self.id(i).await, self.members[i].peer_url());
        self.proxy.isolate(self.members[i].peer_url());
    }

    /// Ends a member's partition.
    pub fn heal(&self, i: usize) {
        self.proxy.heal(self.members[i].peer_url());
    }

    /// Restarts a member behind a relay that listens on its client URL.
    pub async fn relay(&mut self, i: usize) -> Relay {
        let (public_address, backend_address) =
            (member_address(self.ip, CLIENT_PORT_BASE, i), member_address(self.ip, RELAYED_PORT_BASE, i));
        self.members[i].kill();
        let relay = Relay::open(public_address, backend_address).await;
        self.members[i].listen_behind_relay(backend_address);
        self.members[i].run();
        let indexes: Vec<usize> = (0..self.len()).collect();
        self.wait_for_leader_among(&indexes).await;
        relay
    }

    /// Adds a learner through the member `via_member` and starts it. Returns its index once it responds.
    pub async fn add_learner(&mut self, via_member: usize) -> usize {
        let i = self.members.len();
        let config = member_config(i, self.ip, &self.proxy).await;
        let urls = vec![config.peer_url.clone()];
        let add = async |etcd: etcd_client::Client| {
            let options = etcd_client::MemberAddOptions::new().with_is_learner();
            Ok(etcd.cluster_client().member_add(urls.clone(), Some(options)).await?)
        };
        // etcd refuses ("unhealthy cluster") until all voters have been connected for five seconds.
        until(SETTLE_TIMEOUT, "the member is added", async || {
            self.client(via_member).call(CALL_TIMEOUT, &add).await.is_ok()
        })
        .await;
        let existing = self.members.iter().map(|m| format!("{}={}", m.name(), m.peer_url()));
        let initial_cluster: Vec<String> = existing.chain([format!("{}={}", config.name, config.peer_url)]).collect();
        self.members.push(EtcdProcess::start(
            &self.binary,
            config,
            &initial_cluster.join(","),
            &self.token,
            "existing",
            &[],
        ));
        until(SETTLE_TIMEOUT, "the learner responds", async || self.status(i).await.is_ok()).await;
        i
    }

    /// Enables authentication and returns the credentials of `root`. The other helpers of this type do not log in, so
    /// with newer etcd releases even their status requests fail afterwards.
    pub async fn enable_auth(&self, via_member: usize) -> RawCredentials {
        secured::enable_auth(&self.client(via_member)).await;
        RawCredentials { user: "root".into(), password: SecuredEtcd::PASSWORD.into(), ..RawCredentials::default() }
    }
}

/// The client port of the first member.
const CLIENT_PORT_BASE: u16 = 21_000;
/// The port on which the first member listens when it is behind a relay.
const RELAYED_PORT_BASE: u16 = 25_000;

/// Returns the address of member `i`. Fixed ports are safe, because the cluster has its own IP address and the ports
/// are below the ephemeral range.
fn member_address(ip: Ipv4Addr, base_port: u16, i: usize) -> SocketAddr {
    SocketAddr::from((ip, base_port + u16::try_from(i).expect("few members")))
}

async fn member_config(i: usize, ip: Ipv4Addr, proxy: &PeerProxy) -> MemberConfig {
    let listen = member_address(ip, 22_000, i);
    let advertised = proxy.listen(member_address(ip, 23_000, i), listen).await;
    MemberConfig {
        name: format!("m{i}"),
        client_url: format!("http://{}", member_address(ip, CLIENT_PORT_BASE, i)),
        listen_peer_url: format!("http://{listen}"),
        peer_url: advertised,
    }
}

/// A loopback address that no other cluster of this or another test process uses.
fn unique_loopback_address() -> Ipv4Addr {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    let [_, _, high, low] = std::process::id().to_be_bytes();
    let count = COUNT.fetch_add(1, Ordering::Relaxed).to_be_bytes()[3];
    Ipv4Addr::new(127, 64 + count % 128, high, low)
}
