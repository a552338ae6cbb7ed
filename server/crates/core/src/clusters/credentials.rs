//! Client certificates and logins of clusters. They are validated, stored encrypted and referenced by ID. Credentials
//! that have been unused for a day are deleted.

use crate::audit::AuditDraft;
use crate::blocking::blocking;
use crate::clusters::Clusters;
use crate::error::CoreError;
use crate::permit::{Permit, act};
use quorate_domain::{Problem, SecretId};
use quorate_etcd::{Access, RawCredentials};
use quorate_operations::CallError;
use quorate_store::CLUSTER_ACCESS_PURPOSE;

#[quorate_macros::boxed_futures]
impl Clusters {
    /// Encrypts and stores the credentials of a cluster that is about to be adopted. Returns their ID for the plan.
    pub async fn store_credentials(
        &self,
        permit: &Permit<act::RunDangerous>,
        credentials: &RawCredentials,
    ) -> Result<SecretId, CoreError> {
        if credentials.is_empty() {
            return Err(Problem::field("ca", "Enter certificates, or a user name and password").into());
        }
        let credentials = self.decode_credentials(credentials.clone()).await?;
        credentials.access().map_err(|invalid| Problem::field(invalid.field, invalid.message))?;
        let (id, now) = (SecretId::from_random(self.random()), self.clock.now());
        let kinds =
            [("certificates", !credentials.ca.trim().is_empty()), ("login", !credentials.user.trim().is_empty())];
        let kinds: Vec<&str> = kinds.into_iter().filter(|(_, present)| *present).map(|(kind, _)| kind).collect();
        let mut tx = self.store.begin().await?;
        tx.put_secret(&id, CLUSTER_ACCESS_PURPOSE, &credentials.to_text(), now).await?;
        let draft = AuditDraft::by(permit.actor(), "credentials.keep", id.as_str()).detail(&kinds.join(", "));
        draft.write(&mut tx, now).await?;
        tx.commit().await?;
        Ok(id)
    }

    /// Converts entered credentials to the form that is stored.
    pub(crate) async fn decode_credentials(&self, entered: RawCredentials) -> Result<RawCredentials, CoreError> {
        let decoded = blocking(move || entered.decoded()).await?;
        Ok(decoded.map_err(|invalid| Problem::field(invalid.field, invalid.message))?)
    }

    /// Loads and decrypts stored credentials.
    pub(crate) async fn load_credentials(&self, id: &SecretId) -> Result<Access, CallError> {
        let text = self.store.secret(id, CLUSTER_ACCESS_PURPOSE).await.map_err(|error| crate::error::chain(&error))?;
        let text =
            text.ok_or("the cluster's credentials are no longer stored: enter them under Actions → Connection")?;
        Ok(RawCredentials::from_text(&text)?.access().map_err(|invalid| invalid.message)?)
    }
}
