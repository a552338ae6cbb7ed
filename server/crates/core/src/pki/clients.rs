//! Issues client certificates. Their keys are not stored.

use super::{Pki, audit_draft, uses_tls};
use crate::actor::Actor;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::clusters::applications::Application;
use quorate_domain::clusters::{ClusterRecord, Scheme};
use quorate_domain::names::check_name;
use quorate_domain::pki::{CaSlot, CertificateInfo, ClientCertificate, ClusterPki, NewClientCertificate};
use quorate_domain::{Problem, ProblemKind, Scope};
use quorate_pki::{bundle, inspect, inspect_each};
use quorate_rules::clusters::applications::{DownloadCertificate, TlsFiles};
use quorate_store::Tx;
use secrecy::ExposeSecret;

/// The longest Common Name that RFC 5280 allows.
const MAX_COMMON_NAME_CHARS: usize = 64;

/// The slot of the CA that issues client certificates. During a rotation, that is the next CA once the console trusts
/// it, which the console does only after all members do.
pub(super) fn issuing_slot(pki: &ClusterPki) -> CaSlot {
    let trusted = inspect_each(&pki.console_trust);
    let rotating = pki.next.iter().any(|next| trusted.iter().any(|ca| ca.fingerprint == next.fingerprint));
    if rotating { CaSlot::Next } else { CaSlot::Current }
}

#[quorate_macros::boxed_futures]
impl Pki {
    /// Issues a client certificate. Also works during an operation.
    pub async fn issue_client_certificate(
        &self,
        permit: &Permit<act::RunDangerous>,
        request: NewClientCertificate,
    ) -> Result<ClientCertificate, CoreError> {
        let record = self.clusters.load_cluster_record(permit.cluster()?).await?;
        self.auth.require_reauthentication(permit.actor())?;
        check_name(&request.name).map_err(|reason| Problem::field("name", reason))?;
        let user = request.user.unwrap_or_default();
        if user.chars().count() > MAX_COMMON_NAME_CHARS || user.contains(char::is_control) {
            let reason = format!("Use at most {MAX_COMMON_NAME_CHARS} characters and no control characters");
            return Err(Problem::field("user", reason).into());
        }
        if !uses_tls(&record) && self.load_cluster_pki(&record.id).await?.current.is_none() {
            return Err(CoreError::conflict(format!("{} has no CA. Import a CA, or enable TLS first", record.name)));
        }

        self.check_can_issue(permit.actor(), &record).await?;
        let issued = self.sign_client_certificate(&record, &request.name, &user).await?;
        let info = inspect(&issued.certificate)?;
        let mut tx = self.store.begin().await?;
        self.record_client_certificate(&mut tx, permit.actor(), &record, &request.name, &info).await?;
        tx.commit().await?;
        Ok(issued)
    }

    /// The TLS files of an application. A cluster without TLS gets the CA that `enable_tls` will use. The caller
    /// records the certificate when it hands the files out.
    pub(crate) async fn application_tls_files(
        &self,
        actor: &Actor,
        record: &ClusterRecord,
        application: &Application,
    ) -> Result<TlsFiles, CoreError> {
        let pki = self.load_cluster_pki(&record.id).await?;
        let has_ca = pki.ca(issuing_slot(&pki)).is_some();
        if !has_ca && record.scheme == Scheme::Https {
            // If the console needs no certificate, other clients need none either.
            let certificate =
                if pki.console.is_some() { DownloadCertificate::FromOwnCa } else { DownloadCertificate::NotNeeded };
            return Ok(TlsFiles { ca: pki.console_trust, certificate });
        }

        if !has_ca && uses_tls(record) {
            // `enable_tls` needs the peers' CA, so a certificate from a new CA could never work.
            return Err(CoreError::conflict(format!(
                "The peers of {} use TLS with a CA whose key the console lacks. Import that CA on the Security tab \
                 first, or clear Use TLS",
                record.name
            )));
        }

        self.check_can_issue(actor, record).await?;
        if !has_ca {
            let mut tx = self.store.begin().await?;
            if let Some(ca) = self.generate_missing_ca(&mut tx, &record.id, CaSlot::Current).await? {
                let detail = format!("current CA, SHA-256 {}, {}", ca.fingerprint, ca.subject);
                audit_draft(actor, "ca.create", record).detail(&detail).write(&mut tx, self.now()).await?;
            }
            tx.commit().await?;
        }
        let user = application.common_name().unwrap_or_default();
        let ClientCertificate { ca, certificate, key, .. } =
            self.sign_client_certificate(record, &application.name, user).await?;
        Ok(TlsFiles { ca, certificate: DownloadCertificate::Issued { certificate, key } })
    }

    pub(crate) async fn record_client_certificate(
        &self,
        tx: &mut Tx,
        actor: &Actor,
        record: &ClusterRecord,
        name: &str,
        info: &CertificateInfo,
    ) -> Result<(), CoreError> {
        let ca = issuing_slot(&self.load_cluster_pki(&record.id).await?);
        tx.put_client_certificate(&record.id, name, ca, info.not_after).await?;
        if !info.common_name.is_empty() {
            tx.record_common_name(&record.id, &info.common_name).await?;
        }
        let detail = format!("{}, SHA-256 {}", info.subject, info.fingerprint);
        audit_draft(actor, "client_certificate.issue", record).detail(&detail).write(tx, self.now()).await?;
        Ok(())
    }

    async fn check_can_issue(&self, actor: &Actor, record: &ClusterRecord) -> Result<(), CoreError> {
        for other in self.store.clusters_sharing_a_ca_with(&record.id).await? {
            if self.auth.permit::<act::RunDangerous>(actor, Scope::Cluster(other)).await.is_err() {
                let title = format!("{} shares its CA with a cluster that you do not administer", record.name);
                let detail =
                    "The certificate would be valid there too. Ask an admin of both clusters, or rotate the CA.";
                return Err(Problem::new(ProblemKind::Forbidden, title).with_detail(detail).into());
            }
        }
        if self.clusters.check_clock().await?.follows_hosts {
            return Err(CoreError::conflict(
                "The certificate would have wrong dates, because the hosts contradict the console's clock. Correct the clock first",
            ));
        }
        Ok(())
    }

    async fn sign_client_certificate(
        &self,
        record: &ClusterRecord,
        name: &str,
        user: &str,
    ) -> Result<ClientCertificate, CoreError> {
        let pki = self.load_cluster_pki(&record.id).await?;
        let pair = self.authority(&record.id, issuing_slot(&pki)).await?.issue_client(name, user, self.now())?;
        // Include the chains, because clients that use OpenSSL need a root.
        let cluster_cas = pki.current.iter().chain(&pki.next).map(|ca| ca.pem.as_str());
        Ok(ClientCertificate {
            ca: bundle(cluster_cas.chain([pki.console_trust.as_str()])),
            not_after: inspect(&pair.certificate)?.not_after,
            key: pair.key.expose_secret().to_owned(),
            certificate: pair.certificate,
        })
    }
}
