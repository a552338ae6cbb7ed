//! Lists the TLS certificates that a cluster's members currently present.

use super::{Pki, is_https, uses_tls};
use crate::error::CoreError;
use crate::permit::{Permit, act};
use futures::future::join_all;
use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord, ConnectionMode};
use quorate_domain::names::{is_loopback, split_url};
use quorate_domain::pki::{CertificateInfo, CertificateStatus, CertificateUse};
use quorate_etcd::{Access, MemberEndpoint};
use quorate_operations::plan::config::MemberConfig;
use quorate_operations::planner::route;
use quorate_operations::shared::certificates::{TlsFiles, TlsSide};
use quorate_pki::{bundle, inspect, inspect_each};
use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
const TUNNEL_TIMEOUT: Duration = Duration::from_secs(4);
/// A certificate that expires within this time is likely to be replaced.
const RENEWAL_MILLIS: u64 = 30 * 86_400_000;

/// When to connect to a peer port whose certificate file cannot be read. etcd logs a warning for each connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PeerProbe {
    Always,
    /// Not again until the certificate is about to expire.
    Once,
}

/// The certificate from the last handshake with each peer URL.
#[derive(Default)]
pub(super) struct PeerCertificates(Mutex<HashMap<String, CertificateInfo>>);

impl PeerCertificates {
    fn lock(&self) -> MutexGuard<'_, HashMap<String, CertificateInfo>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[quorate_macros::boxed_futures]
impl Pki {
    /// Lists the certificates on each member's client and peer port, the console's client certificate, and the CAs. An
    /// unreachable port is listed with its error.
    pub async fn certificates(&self, permit: &Permit<act::ViewClusters>) -> Result<Vec<CertificateStatus>, CoreError> {
        self.certificates_of(&self.clusters.load_cluster_record(permit.cluster()?).await?, PeerProbe::Always).await
    }

    pub(crate) async fn certificates_of(
        &self,
        record: &ClusterRecord,
        peer_probe: PeerProbe,
    ) -> Result<Vec<CertificateStatus>, CoreError> {
        let pki = self.load_cluster_pki(&record.id).await?;
        let access = match &record.access {
            Some(id) => self.clusters.load_credentials(id).await.unwrap_or_default(),
            None => Access::default(),
        };
        let mut probes = Vec::new();
        for member in &record.members {
            for (usage, url) in [(CertificateUse::Client, &member.client_url), (CertificateUse::Peer, &member.peer_url)]
            {
                if is_https(url) {
                    probes.push(self.probe(usage, member, url, record.reach, &access, peer_probe));
                }
            }
        }
        let mut list = join_all(probes).await;

        let in_use = uses_tls(record);
        list.extend(pki.console.filter(|_| in_use).map(|info| self.status(CertificateUse::Console, Ok(info))));
        let cluster_cas = pki.current.iter().chain(&pki.next).map(|ca| ca.pem.as_str());
        for ca in inspect_each(&bundle(cluster_cas.chain(in_use.then_some(pki.console_trust.as_str())))) {
            let next = pki.next.as_ref().is_some_and(|next| next.fingerprint == ca.fingerprint);
            list.push(self.status(if next { CertificateUse::NextCa } else { CertificateUse::Ca }, Ok(ca)));
        }
        Ok(list)
    }

    async fn probe(
        &self,
        usage: CertificateUse,
        member: &ClusterMemberRecord,
        url: &str,
        reach: ConnectionMode,
        access: &Access,
        peer_probe: PeerProbe,
    ) -> CertificateStatus {
        let handshake = async {
            let pem = self.fetch_served_certificates(member, url, reach, access).await?;
            inspect(&pem).map_err(|error| error.to_string())
        };
        let info = if usage == CertificateUse::Client {
            handshake.await
        } else if let Ok(Some(info)) = tokio::time::timeout(TUNNEL_TIMEOUT, self.peer_certificate_file(member)).await {
            Ok(info)
        } else {
            let known = self.peer_certificates.lock().get(url).cloned();
            match known
                .filter(|info| peer_probe == PeerProbe::Once && info.not_after.since(self.now()) > RENEWAL_MILLIS)
            {
                Some(info) => Ok(info),
                None => {
                    handshake.await.inspect(|info| _ = self.peer_certificates.lock().insert(url.into(), info.clone()))
                }
            }
        };
        CertificateStatus { member: member.name.clone(), url: url.to_owned(), ..self.status(usage, info) }
    }

    /// etcd reads this file for every handshake, so it is the served certificate.
    async fn peer_certificate_file(&self, member: &ClusterMemberRecord) -> Option<CertificateInfo> {
        member.layout.check_controllable().ok()?;
        let host =
            self.hosts.connected(member.host.as_ref()?).await.ok().filter(|host| !host.sudo_rejected_password())?;
        let config = MemberConfig::read_layout(&host, &member.layout).await.ok()?;
        let files = TlsFiles::read(&host, &config).await.ok()?;
        files.pairs.into_iter().find(|pair| pair.sides.contains(&TlsSide::Peer)).map(|pair| pair.info)
    }

    /// Fetches the certificates served at `url`. Falls back to the SSH tunnel, because the peer port is often open only
    /// to other members.
    async fn fetch_served_certificates(
        &self,
        member: &ClusterMemberRecord,
        url: &str,
        reach: ConnectionMode,
        access: &Access,
    ) -> Result<String, String> {
        let (address, _) = split_url(url)?;
        let direct = MemberEndpoint::direct(url).with_access(access.clone());
        let Some(host) = &member.host else { return direct.served_certificates(HANDSHAKE_TIMEOUT).await };
        let container = member.layout.if_reached_in_container();
        if reach == ConnectionMode::Direct
            && container.is_none()
            && !is_loopback(&address)
            && let Ok(pem) = direct.served_certificates(HANDSHAKE_TIMEOUT).await
        {
            return Ok(pem);
        }
        let tunnel = async {
            let via = route::transport(ConnectionMode::Ssh, url, container, Some(self.hosts.connected(host))).await?;
            MemberEndpoint { via, ..direct }.served_certificates(HANDSHAKE_TIMEOUT).await
        };
        let served = tokio::time::timeout(TUNNEL_TIMEOUT, tunnel).await.unwrap_or_else(|_| Err("timed out".into()));
        served.map_err(|reason| format!("cannot read the certificate through the SSH tunnel: {reason}"))
    }

    fn status(&self, usage: CertificateUse, info: Result<CertificateInfo, String>) -> CertificateStatus {
        CertificateStatus {
            usage,
            member: String::new(),
            url: String::new(),
            validity: info.as_ref().ok().map(|info| info.validity(self.now())),
            problem: info.as_ref().err().cloned().unwrap_or_default(),
            certificate: info.ok(),
        }
    }
}
