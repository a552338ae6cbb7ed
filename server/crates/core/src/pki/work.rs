//! Implements the certificate effects of operations that run in the console. Each function is idempotent.

use super::clients::issuing_slot;
use super::{Pki, missing_ca_error};
use crate::blocking::blocking;
use crate::error::CoreError;
use quorate_domain::pki::{CaSlot, CertificateInfo};
use quorate_domain::{ClusterId, SecretId};
use quorate_etcd::RawCredentials;
use quorate_operations::plan::effect::Issuer;
use quorate_pki::{Authority, KeyPair, KeyType, bundle, check_dates, inspect, inspect_each};
use quorate_store::{CLUSTER_ACCESS_PURPOSE, CertificateName, Tx};

#[quorate_macros::boxed_futures]
impl Pki {
    pub(crate) async fn member_certificate(
        &self,
        cluster: &ClusterId,
        issuer: &Issuer,
        common_name: &str,
        names: &[String],
        lifetime_days: Option<u32>,
        key_type: KeyType,
    ) -> Result<KeyPair, CoreError> {
        match issuer {
            Issuer::Ca(slot) => {
                let (authority, now) = (self.authority(cluster, *slot).await?, self.now());
                let (common_name, names) = (common_name.to_owned(), names.to_vec());
                Ok(blocking(move || authority.issue_member_with(&common_name, &names, now, lifetime_days, key_type))
                    .await??)
            }
            Issuer::Supplied { member } => {
                let stored = self.store.certificate_with_key(cluster, &CertificateName::Member(member.clone())).await?;
                let (certificate, key) =
                    stored.ok_or_else(|| CoreError::not_found("uploaded certificate of", member))?;
                check_dates(&certificate, self.now())?;
                Ok(KeyPair { certificate, key })
            }
        }
    }

    /// Builds a trust bundle from the CAs in `cas` and the PEM in `extra_ca_pem`. Omits the chain of an intermediate CA: with
    /// the root in the bundle, etcd would accept every certificate issued under that root.
    pub(crate) async fn trust_bundle_pem(
        &self,
        cluster: &ClusterId,
        cas: &[CaSlot],
        extra_ca_pem: &str,
    ) -> Result<String, CoreError> {
        let pki = self.load_cluster_pki(cluster).await?;
        let mut cluster_cas = Vec::new();
        for slot in cas {
            cluster_cas
                .extend(inspect_each(&pki.ca(*slot).ok_or_else(|| missing_ca_error(*slot))?.pem).into_iter().next());
        }
        Ok(bundle(cluster_cas.iter().map(|ca| ca.pem.as_str()).chain([extra_ca_pem])))
    }

    pub(crate) async fn create_ca(&self, cluster: &ClusterId, slot: CaSlot) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        self.generate_missing_ca(&mut tx, cluster, slot).await?;
        Ok(tx.commit().await?)
    }

    /// Returns the new CA, or `None` if `slot` already holds one.
    pub(super) async fn generate_missing_ca(
        &self,
        tx: &mut Tx,
        cluster: &ClusterId,
        slot: CaSlot,
    ) -> Result<Option<CertificateInfo>, CoreError> {
        let name = CertificateName::Ca(slot);
        if tx.certificate_with_key(cluster, &name).await?.is_some() {
            return Ok(None);
        }
        let authority = Authority::generate(&format!("{cluster} {}", self.now().to_file_name_text()), self.now())?;
        tx.put_certificate(cluster, &name, &authority.pair().certificate, &authority.pair().key).await?;
        Ok(Some(inspect(&authority.pair().certificate)?))
    }

    pub(crate) async fn copy_ca(&self, from: &ClusterId, to: &ClusterId) -> Result<(), CoreError> {
        let (name, mut tx) = (CertificateName::Ca(CaSlot::Current), self.store.begin().await?);
        if tx.certificate_with_key(to, &name).await?.is_none() {
            let source = tx.certificate_with_key(from, &name).await?;
            let (certificate, key) = source.ok_or_else(|| CoreError::not_found("CA of cluster", from))?;
            tx.put_certificate(to, &name, &certificate, &key).await?;
        }
        Ok(tx.commit().await?)
    }

    pub(crate) async fn store_current_ca(&self, cluster: &ClusterId, ca: &KeyPair) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        tx.put_certificate(cluster, &CertificateName::Ca(CaSlot::Current), &ca.certificate, &ca.key).await?;
        Ok(tx.commit().await?)
    }

    /// Keeps a current CA that has issued client certificates, so that they work after the next attempt to enable TLS.
    pub(crate) async fn discard_ca(&self, cluster: &ClusterId, slot: CaSlot) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        if slot == CaSlot::Next || !tx.has_client_certificates(cluster).await? {
            tx.delete_certificate(cluster, &CertificateName::Ca(slot)).await?;
        }
        Ok(tx.commit().await?)
    }

    pub(crate) async fn activate_next_ca(&self, cluster: &ClusterId) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        if let Some((certificate, key)) = tx.certificate_with_key(cluster, &CertificateName::Ca(CaSlot::Next)).await? {
            tx.delete_certificates(cluster).await?;
            tx.keep_client_certificates_of(cluster, CaSlot::Next).await?;
            tx.put_certificate(cluster, &CertificateName::Ca(CaSlot::Current), &certificate, &key).await?;
        }
        Ok(tx.commit().await?)
    }

    pub(crate) async fn back_up_credentials(&self, access: &SecretId, backup: &SecretId) -> Result<(), CoreError> {
        let mut tx = self.store.begin().await?;
        if tx.secret(backup, CLUSTER_ACCESS_PURPOSE).await?.is_none()
            && let Some(text) = tx.secret(access, CLUSTER_ACCESS_PURPOSE).await?
        {
            tx.put_secret(backup, CLUSTER_ACCESS_PURPOSE, &text, self.now()).await?;
        }
        Ok(tx.commit().await?)
    }

    pub(crate) async fn restore_credentials(
        &self,
        cluster: &ClusterId,
        access: &SecretId,
        backup: &SecretId,
    ) -> Result<(), CoreError> {
        let Some(text) = self.store.secret(backup, CLUSTER_ACCESS_PURPOSE).await? else { return Ok(()) };
        let RawCredentials { certificate, key, .. } = RawCredentials::from_text(&text).map_err(CoreError::internal)?;

        let change = move |credentials: &mut RawCredentials| {
            (credentials.certificate, credentials.key) = (certificate, key);
            Ok(())
        };
        self.clusters.update_access(cluster, access, change).await
    }

    /// Makes the credentials `access` trust `ca`, and replaces their certificate if there is an `issuer`.
    pub(crate) async fn update_credentials(
        &self,
        cluster: &ClusterId,
        access: &SecretId,
        issuer: Option<CaSlot>,
        ca: String,
    ) -> Result<(), CoreError> {
        let in_use = self.store.cluster(cluster).await?.is_some_and(|record| record.access.as_ref() == Some(access));
        let authority = match issuer {
            Some(slot) => Some(self.authority(cluster, slot).await?),
            None => None,
        };
        let change = |credentials: &mut RawCredentials| {
            if let Some(authority) = authority {
                // New credentials can reuse the ID of credentials left by a removed cluster with the same name, so
                // discard the old content.
                if !in_use {
                    *credentials = RawCredentials::default();
                }
                let user = inspect(&credentials.certificate).map(|info| info.common_name).unwrap_or_default();
                let pair = authority.issue_client("console", &user, self.now())?;
                (credentials.certificate, credentials.key) = (pair.certificate, pair.key);
            } else if ca.is_empty() {
                (credentials.certificate, credentials.key) = Default::default();
            }
            credentials.ca = ca;
            Ok(())
        };
        self.clusters.update_access(cluster, access, change).await?;

        // The rollback of a rotation ends the trust in the next CA, and so in its client certificates.
        let pki = self.load_cluster_pki(cluster).await?;
        if pki.next.is_some() && issuing_slot(&pki) == CaSlot::Current {
            let mut tx = self.store.begin().await?;
            tx.keep_client_certificates_of(cluster, CaSlot::Current).await?;
            tx.commit().await?;
        }
        Ok(())
    }
}
