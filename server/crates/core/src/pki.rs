//! The CAs and certificates of clusters. A CA's key never leaves the console.

mod clients;
mod inherit;
mod served;
mod work;

use crate::actor::Actor;
pub(crate) use served::PeerProbe;

use crate::audit::AuditDraft;
use crate::auth::Auth;
use crate::blocking::blocking;
use crate::clusters::Clusters;
use crate::context::area;
use crate::error::{CoreError, capitalize};
use crate::hosts::Hosts;
use crate::permit::{Permit, act};
use quorate_domain::clusters::{ClusterRecord, Scheme};
use quorate_domain::names::check_name;
use quorate_domain::pki::{CaSlot, ClusterPki, ImportCa, MemberCertificate};
use quorate_domain::{ClusterId, Problem};
use quorate_etcd::RawCredentials;
use quorate_pki::{Authority, KeyPair, PkiError, bundle, inspect, strict_client_warning, trusts};
use quorate_store::{CLUSTER_ACCESS_PURPOSE, CertificateName, Tx};
use secrecy::ExposeSecret;

area! {
    Pki { auth: Auth, hosts: Hosts, clusters: Clusters }
    state { peer_certificates: served::PeerCertificates }
}

impl From<PkiError> for CoreError {
    fn from(error: PkiError) -> Self {
        Problem::field(error.field, capitalize(&error.message)).into()
    }
}

async fn parse_uploaded_key_pair(certificate: String, key: String, passphrase: String) -> Result<KeyPair, CoreError> {
    Ok(blocking(move || KeyPair::read(certificate.as_bytes(), key.as_bytes(), &passphrase)).await??)
}

#[quorate_macros::boxed_futures]
impl Pki {
    /// Returns the stored CAs and certificates of a cluster, without private keys. The cluster need not be registered
    /// yet.
    pub(crate) async fn load_cluster_pki(&self, cluster: &ClusterId) -> Result<ClusterPki, CoreError> {
        let mut pki = ClusterPki { auto_renew: self.store.auto_renew(cluster).await?, ..ClusterPki::default() };
        for (name, pem) in self.store.certificates(cluster).await? {
            let info = inspect(&pem)?;
            match name {
                CertificateName::Ca(CaSlot::Current) => pki.current = Some(info),
                CertificateName::Ca(CaSlot::Next) => pki.next = Some(info),
                CertificateName::Member(member) => drop(pki.supplied.insert(member, info)),
            }
        }
        let clients = self.store.client_certificates(Some(cluster)).await?;
        pki.clients = clients.into_iter().map(|(_, name, not_after)| (name, not_after)).collect();
        pki.warnings = pki.current.iter().chain(&pki.next).filter_map(|ca| strict_client_warning(&ca.pem)).collect();
        if let Some(access) = self.store.cluster(cluster).await?.and_then(|record| record.access)
            && let Some(text) = self.store.secret(&access, CLUSTER_ACCESS_PURPOSE).await?
        {
            let credentials = RawCredentials::from_text(&text).map_err(CoreError::internal)?;
            pki.console = inspect(&credentials.certificate).ok();
            pki.console_trust = bundle([credentials.ca.as_str()]);
        }
        Ok(pki)
    }

    pub async fn cluster_pki(&self, permit: &Permit<act::ViewClusters>) -> Result<ClusterPki, CoreError> {
        self.load_cluster_pki(&self.clusters.load_cluster_record(permit.cluster()?).await?.id).await
    }

    /// Stores a CA with its key, without changing any host.
    pub async fn import_ca(&self, permit: &Permit<act::RunDangerous>, ca: ImportCa) -> Result<ClusterPki, CoreError> {
        let (record, audit) = self.authorize(permit, "ca.import").await?;
        let upload = parse_uploaded_key_pair(ca.certificate, ca.key, ca.passphrase).await?;
        let authority = Authority::import(&upload.certificate, upload.key.expose_secret(), self.now())?;
        let (pair, info) = (authority.pair(), inspect(&authority.pair().certificate)?);
        let mut tx = self.begin_tx_if_idle(&record).await?;
        let pki = self.load_cluster_pki(&record.id).await?;
        let is_current = pki.current.as_ref().is_some_and(|current| current.fingerprint == info.fingerprint);
        let slot = match (record.scheme, ca.rotation) {
            (Scheme::Http, true) => {
                let reason =
                    format!("{} does not use TLS. Import the CA without rotation, then enable TLS", record.name);
                return Err(Problem::field("rotation", reason).into());
            }
            (Scheme::Http, false) if pki.current.is_some() && !is_current && !pki.clients.is_empty() => {
                let reason = format!(
                    "The certificates of {} come from the current CA, and would not work. Mark them as retired, import \
                     the CA, and then give each client a new certificate",
                    pki.clients.keys().cloned().collect::<Vec<_>>().join(", ")
                );
                return Err(Problem::field("certificate", reason).into());
            }
            (Scheme::Https, true) if is_current => {
                return Err(Problem::field("certificate", "This CA is already the current CA").into());
            }
            (Scheme::Https, false) if !trusts(&pki.console_trust, &pair.certificate, self.now()) => {
                let reason = format!(
                    "{} does not trust \"{}\". Import the CA that signed the members' certificates, or import this one \
                     for rotation (\"rotation\": true) and rotate the CA",
                    record.name, info.subject
                );
                return Err(Problem::field("certificate", reason).into());
            }
            (_, true) => CaSlot::Next,
            (_, false) => CaSlot::Current,
        };
        tx.put_certificate(&record.id, &CertificateName::Ca(slot), &pair.certificate, &pair.key).await?;
        let detail = format!("{} CA, SHA-256 {}, {}", slot.as_str(), info.fingerprint, info.subject);
        self.commit(tx, audit.detail(&detail), &record).await
    }

    /// Stores a certificate with its key for a present or future member. Operations check its names and install it.
    pub async fn supply_certificate(
        &self,
        permit: &Permit<act::RunDangerous>,
        member: &str,
        supplied: MemberCertificate,
    ) -> Result<ClusterPki, CoreError> {
        let (record, audit) = self.authorize(permit, "member_certificate.upload").await?;
        if !record.members.iter().any(|existing| existing.name == member) {
            check_name(member).map_err(|reason| Problem::field("member", reason))?;
        }
        if !uses_tls(&record) {
            let reason = format!("{} does not use TLS. Import a CA, or let the console generate one", record.name);
            return Err(Problem::field("certificate", reason).into());
        }
        // `console_trust` is empty if only the peer connections use TLS, and the issuer is then not checked here.
        // Planning always checks the certificate against the members' own CA files.
        let trust = self.load_cluster_pki(&record.id).await?.console_trust;
        let trust = Some(trust.as_str()).filter(|trust| !trust.is_empty());
        let upload = parse_uploaded_key_pair(supplied.certificate, supplied.key, supplied.passphrase).await?;
        let pair = KeyPair::validate_member(&upload.certificate, upload.key.expose_secret(), trust, self.now())?;
        let detail = format!("{member}, SHA-256 {}", inspect(&pair.certificate)?.fingerprint);
        let mut tx = self.begin_tx_if_idle(&record).await?;
        tx.put_certificate(&record.id, &CertificateName::Member(member.into()), &pair.certificate, &pair.key).await?;
        self.commit(tx, audit.detail(&detail), &record).await
    }

    /// Deletes an uploaded certificate from the console. The member keeps its files.
    pub async fn delete_supplied_certificate(
        &self,
        permit: &Permit<act::RunDangerous>,
        member: &str,
    ) -> Result<ClusterPki, CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        let mut tx = self.begin_tx_if_idle(&record).await?;
        if !tx.delete_certificate(&record.id, &CertificateName::Member(member.into())).await? {
            return Err(CoreError::not_found("uploaded certificate of", member));
        }
        self.commit(tx, audit_draft(permit.actor(), "member_certificate.delete", &record).detail(member), &record).await
    }

    pub async fn set_auto_renew(
        &self,
        permit: &Permit<act::RunDangerous>,
        enabled: bool,
    ) -> Result<ClusterPki, CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        let mut tx = self.store.begin().await?;
        tx.set_auto_renew(&record.id, enabled).await?;
        let audit =
            audit_draft(permit.actor(), "cluster.auto_renew", &record).detail(if enabled { "on" } else { "off" });
        self.commit(tx, audit, &record).await
    }

    /// Stops the expiry warnings for a client certificate. etcd still accepts the certificate.
    pub async fn retire_client_certificate(
        &self,
        permit: &Permit<act::RunDangerous>,
        name: &str,
    ) -> Result<ClusterPki, CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        let mut tx = self.store.begin().await?;
        tx.delete_client_certificate(&record.id, name).await?;
        self.commit(tx, audit_draft(permit.actor(), "client_certificate.retire", &record).detail(name), &record).await
    }

    async fn authority(&self, cluster: &ClusterId, slot: CaSlot) -> Result<Authority, CoreError> {
        let stored = self.store.certificate_with_key(cluster, &CertificateName::Ca(slot)).await?;
        let (certificate, key) = stored.ok_or_else(|| missing_ca_error(slot))?;
        Authority::import(&certificate, key.expose_secret(), self.now())
            .map_err(|error| CoreError::conflict(format!("The CA cannot issue certificates: {error}. Rotate the CA")))
    }

    /// Requires a recent login for `action`, and returns the cluster with the action's audit record.
    async fn authorize(
        &self,
        permit: &Permit<act::RunDangerous>,
        action: &str,
    ) -> Result<(ClusterRecord, AuditDraft), CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        self.auth.require_reauthentication(permit.actor())?;
        let audit = audit_draft(permit.actor(), action, &record);
        Ok((record, audit))
    }

    /// Begins a transaction, or fails if the cluster has an unfinished operation. A plan refers to a CA by its
    /// `CaSlot`, such as current or next, so the CA in a slot must not change between the steps of an operation.
    async fn begin_tx_if_idle(&self, record: &ClusterRecord) -> Result<Tx, CoreError> {
        let mut tx = self.store.begin().await?;
        match tx.unfinished_operation_on(&record.id).await?.map(|operation| operation.id) {
            Some(id) => {
                Err(CoreError::conflict(format!("Operation {id} is in progress on {}; finish it first", record.name)))
            }
            None => Ok(tx),
        }
    }

    async fn commit(&self, mut tx: Tx, audit: AuditDraft, record: &ClusterRecord) -> Result<ClusterPki, CoreError> {
        audit.write(&mut tx, self.now()).await?;
        tx.commit().await?;
        self.load_cluster_pki(&record.id).await
    }
}

fn audit_draft(actor: &Actor, action: &str, record: &ClusterRecord) -> AuditDraft {
    AuditDraft::by(actor, action, &record.name)
}

fn missing_ca_error(slot: CaSlot) -> CoreError {
    CoreError::conflict(match slot {
        CaSlot::Current => {
            "The console has no CA key for this cluster. Import the CA with its key. If the key is lost, rotate the CA"
        }
        CaSlot::Next => "The console has no next CA for this cluster",
    })
}

fn is_https(url: &str) -> bool {
    url.starts_with("https://")
}

fn uses_tls(record: &ClusterRecord) -> bool {
    record.members.iter().any(|member| is_https(&member.client_url) || is_https(&member.peer_url))
}
