//! The AWS credential chain of the console's process. These credentials belong to the machine's operator, not to the
//! console's admins, so they are used only for buckets that the configuration lists.

mod system;

use super::is_valid_header_value;
use crate::error::VaultError;
use object_store::CredentialProvider;
use object_store::aws::{AwsCredential, AwsCredentialProvider};
use reqsign_aws_core::{
    AssumeRoleWithWebIdentityCredentialProvider, Credential, DefaultCredentialProvider, ECSCredentialProvider,
    IMDSv2CredentialProvider, ProcessCredentialProvider,
};
use reqsign_core::{Context, ProvideCredentialDyn, SigningCredential};
use std::collections::HashMap;
use std::error::Error;
use std::sync::Arc;
use tokio::sync::Mutex;

/// The AWS credential chain and the buckets that may use it. Clones share their cached credentials.
#[derive(Clone, Default)]
pub struct AwsChain {
    buckets: Arc<[String]>,
    context: Context,
    cached: Arc<Mutex<Option<Credential>>>,
}

// Not derived, because `context` would print the environment variables.
impl std::fmt::Debug for AwsChain {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AwsChain").field("buckets", &self.buckets).finish_non_exhaustive()
    }
}

impl AwsChain {
    /// A chain that reads `environment`. Each of `buckets` is `BUCKET` or `s3://BUCKET` at AWS, or `ENDPOINT/BUCKET`
    /// elsewhere.
    pub fn new(buckets: &[String], environment: HashMap<String, String>) -> Self {
        let normalize = |entry: &String| entry.trim().trim_start_matches("s3://").trim_end_matches('/').to_owned();
        let buckets = buckets.iter().map(normalize).collect();
        Self { buckets, context: system::context(environment), cached: Arc::default() }
    }

    /// The credentials for a bucket, if the configuration permits it. `endpoint` is empty for AWS.
    pub(crate) fn provider_for(
        &self,
        endpoint: &str,
        region: &str,
        bucket: &str,
    ) -> Result<AwsCredentialProvider, VaultError> {
        // The region becomes part of AWS's host name, so a crafted region could direct requests to another host.
        if !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
            let message = "Enter a region name, such as eu-west-1".into();
            return Err(VaultError::Setting { field: "region", message });
        }
        let entry = if endpoint.is_empty() { bucket.to_owned() } else { format!("{endpoint}/{bucket}") };
        if !self.buckets.contains(&entry) {
            return Err(permanent_error(format!(
                "the bucket is not permitted. Add \"{entry}\" to aws_credential_buckets in the console's configuration \
                 and restart the console."
            )));
        }
        Ok(Arc::new(self.clone()))
    }

    async fn current_credential(&self) -> Result<Credential, VaultError> {
        let mut cached = self.cached.lock().await;
        // Keys without an expiry are read again, so that a changed file takes effect at once.
        if let Some(credential) =
            cached.as_ref().filter(|credential| credential.expires_in.is_some() && credential.is_valid())
        {
            return Ok(credential.clone());
        }
        Ok(cached.insert(self.resolve().await?).clone())
    }

    /// Tries each credential source in order, and stops at the first error. The library's own chain skips a source that
    /// fails, which would hide the cause and could replace a pod's role with its node's role.
    async fn resolve(&self) -> Result<Credential, VaultError> {
        let profile = DefaultCredentialProvider::builder().no_web_identity().no_process().no_ecs().no_imds().build();
        let sources: [(&str, &dyn ProvideCredentialDyn<Credential = Credential>); 5] = [
            ("environment or profile", &profile),
            ("web identity", &AssumeRoleWithWebIdentityCredentialProvider::new()),
            ("credential_process", &ProcessCredentialProvider::new()),
            ("container credentials", &ECSCredentialProvider::new()),
            ("no other source has credentials, and instance metadata", &IMDSv2CredentialProvider::new()),
        ];
        for (name, source) in sources {
            match source.provide_credential_dyn(&self.context).await {
                Ok(None) => {}
                Ok(Some(credential))
                    if credential
                        .session_token
                        .iter()
                        .chain([&credential.access_key_id])
                        .all(|v| is_valid_header_value(v)) =>
                {
                    return Ok(credential);
                }
                Ok(Some(_)) => return Err(permanent_error(format!("{name} returned a key with invalid characters"))),
                Err(error) => {
                    let root = std::iter::successors(error.source(), |&inner| inner.source()).last();
                    let cause = root.map(|root| format!(" ({root})")).unwrap_or_default();
                    let detail = format!("{name} failed: {error}{cause}").chars().take(400).collect();
                    return Err(VaultError::Chain { detail, transient: error.is_retryable() });
                }
            }
        }
        Err(permanent_error(
            "no credentials found. Give the quorate process AWS_ACCESS_KEY_ID, a profile or a role.".into(),
        ))
    }
}

fn permanent_error(detail: String) -> VaultError {
    VaultError::Chain { detail, transient: false }
}

#[async_trait::async_trait]
impl CredentialProvider for AwsChain {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let to_error = |error| object_store::Error::Generic { store: "S3", source: Box::new(error) };
        let Credential { access_key_id, secret_access_key, session_token, .. } =
            self.current_credential().await.map_err(to_error)?;
        let token = session_token.filter(|token| !token.is_empty());
        Ok(Arc::new(AwsCredential { key_id: access_key_id, secret_key: secret_access_key, token }))
    }
}
