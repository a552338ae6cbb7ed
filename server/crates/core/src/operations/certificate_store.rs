//! Connects the executor's certificate effects to the `pki` area.

use crate::operations::Operations;
use quorate_domain::pki::CaSlot;
use quorate_domain::{ClusterId, SecretId};
use quorate_etcd::RawCredentials;
use quorate_operations::CallError;
use quorate_operations::plan::effect::{Issuer, PkiWork};
use quorate_operations::planner::CertificateStore;
use quorate_pki::{KeyPair, KeyType};

#[async_trait::async_trait]
impl CertificateStore for Operations {
    async fn member_certificate(
        &self,
        cluster: &ClusterId,
        issuer: &Issuer,
        common_name: &str,
        names: &[String],
        lifetime_days: Option<u32>,
        key_type: KeyType,
    ) -> Result<KeyPair, CallError> {
        self.pki
            .member_certificate(cluster, issuer, common_name, names, lifetime_days, key_type)
            .await
            .map_err(CallError::from)
    }

    async fn trust_bundle_pem(
        &self,
        cluster: &ClusterId,
        cas: &[CaSlot],
        extra_ca_pem: &str,
    ) -> Result<String, CallError> {
        self.pki.trust_bundle_pem(cluster, cas, extra_ca_pem).await.map_err(CallError::from)
    }

    async fn import_credentials(
        &self,
        cluster: &ClusterId,
        id: &SecretId,
        keep_login: bool,
        mut imported: RawCredentials,
    ) -> Result<(), CallError> {
        let replace = move |stored: &mut RawCredentials| {
            if keep_login {
                (imported.user, imported.password) = (stored.user.clone(), stored.password.clone());
            }
            *stored = imported;
            Ok(())
        };
        self.clusters.update_access(cluster, id, replace).await.map_err(CallError::from)
    }

    async fn import_ca(&self, cluster: &ClusterId, ca: &KeyPair) -> Result<(), CallError> {
        self.pki.store_current_ca(cluster, ca).await.map_err(CallError::from)
    }

    async fn apply(&self, cluster: &ClusterId, work: &PkiWork) -> Result<(), CallError> {
        let applied = match work {
            PkiWork::CreateCa { slot } => self.pki.create_ca(cluster, *slot).await,
            PkiWork::CopyCa { from } => self.pki.copy_ca(from, cluster).await,
            PkiWork::DiscardCa { slot } => self.pki.discard_ca(cluster, *slot).await,
            PkiWork::ActivateNextCa => self.pki.activate_next_ca(cluster).await,
            PkiWork::ConsoleCredentials { access, issuer, trust, extra_pem: extra_ca_pem } => {
                let ca = self.trust_bundle_pem(cluster, trust, extra_ca_pem).await?;
                // The key browser's clients hold the previous certificates.
                self.pki
                    .update_credentials(cluster, access, *issuer, ca)
                    .await
                    .map(|()| self.keys.evict_cluster(cluster))
            }
            PkiWork::BackUpCredentials { access, backup } => self.pki.back_up_credentials(access, backup).await,
            PkiWork::RestoreCredentials { access, backup } => {
                self.pki.restore_credentials(cluster, access, backup).await.map(|()| self.keys.evict_cluster(cluster))
            }
            PkiWork::WriteCertificate { .. }
            | PkiWork::WriteTrust { .. }
            | PkiWork::ImportCredentials { .. }
            | PkiWork::ImportCa { .. } => {
                return Err("reading or writing a certificate file needs a host".into());
            }
        };
        applied.map_err(CallError::from)
    }
}
