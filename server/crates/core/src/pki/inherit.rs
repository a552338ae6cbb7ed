//! Returns the CAs of a removed cluster after it was adopted again.

use super::{Pki, uses_tls};
use crate::audit::AuditDraft;
use crate::error::CoreError;
use quorate_domain::ClusterId;
use quorate_domain::clusters::ClusterRecord;
use quorate_domain::pki::CaSlot;
use quorate_pki::trusts;
use quorate_store::CertificateName;

#[quorate_macros::boxed_futures]
impl Pki {
    /// Copies the CAs of `predecessor`, unless the cluster has a CA or trusts another one. A cluster without TLS
    /// needs them for the downloads of its applications. It trusts no CA, so its identity must be proven otherwise.
    pub(crate) async fn inherit_cas(
        &self,
        record: &ClusterRecord,
        predecessor: &ClusterId,
        is_proven: bool,
    ) -> Result<(), CoreError> {
        if !is_proven && !uses_tls(record) {
            return Ok(());
        }
        let Some(kept) = self.load_cluster_pki(predecessor).await?.current else { return Ok(()) };
        let own = self.load_cluster_pki(&record.id).await?;
        // `console_trust` is empty unless the clients use TLS. Planning then checks the members' CA files.
        let is_trusted = own.console_trust.is_empty() || trusts(&own.console_trust, &kept.pem, self.now());
        if own.current.is_some() || !is_trusted {
            return Ok(());
        }

        let mut tx = self.store.begin().await?;
        for name in [CaSlot::Current, CaSlot::Next].map(CertificateName::Ca) {
            if tx.certificate_with_key(&record.id, &name).await?.is_none()
                && let Some((certificate, key)) = tx.certificate_with_key(predecessor, &name).await?
            {
                tx.put_certificate(&record.id, &name, &certificate, &key).await?;
            }
        }
        let detail = format!("from the removed cluster {predecessor}, SHA-256 {}", kept.fingerprint);
        AuditDraft::by_console("ca.inherit", &record.name).detail(&detail).write(&mut tx, self.now()).await?;
        Ok(tx.commit().await?)
    }
}
