//! Backup storage in an S3 bucket. A snapshot is a multipart upload: the object is invisible until the upload
//! completes, and an upload that fails or is dropped is aborted. The SHA-256 in each part's signature verifies the
//! transfer. Every request has timeouts.

mod chain;
mod classify;
mod upload;

pub use chain::AwsChain;

use crate::error::VaultError;
use crate::sink::Sink;
use crate::vault::{ByteStream, VaultSecrets};
use classify::{RequestContext, classify};
use futures::{StreamExt, TryStreamExt};
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredential, AwsCredentialProvider, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{
    BackoffConfig, Certificate, ClientOptions, Error, GetOptions, ObjectStore, ObjectStoreExt, PutPayload, RetryConfig,
    StaticCredentialProvider,
};
use quorate_domain::backups::snapshots::S3Credentials;
use quorate_pki::{contains_private_key, read_cas};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use secrecy::ExposeSecret;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

pub(crate) struct Settings<'a> {
    pub(crate) endpoint: &'a str,
    pub(crate) region: &'a str,
    pub(crate) bucket: &'a str,
    pub(crate) prefix: &'a str,
    pub(crate) credentials: S3Credentials,
    pub(crate) provider: AwsCredentialProvider,
    pub(crate) ca_certificate: &'a str,
    pub(crate) checksums: bool,
}

/// A bucket client. `Debug` is written by hand, because the inner client would print the secret.
#[derive(Clone)]
pub(crate) struct Bucket {
    store: Arc<AmazonS3>,
    /// A client with fewer retries, for a user who is waiting on a form.
    fail_fast_store: Arc<AmazonS3>,
    endpoint: Arc<str>,
    location: Arc<str>,
    bucket: Arc<str>,
    prefix: Path,
    credentials: S3Credentials,
}

impl std::fmt::Debug for Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.location)
    }
}

impl Bucket {
    /// Creates the clients without sending a request.
    pub(crate) fn new(settings: &Settings<'_>) -> Result<Self, VaultError> {
        // reqwest has no default crypto provider. An error means that one is already installed.
        let _ = quorate_pki::provider().install_default();
        let endpoint = settings.endpoint;
        let endpoint_label = if endpoint.is_empty() { "AWS" } else { endpoint };
        Ok(Self {
            store: Arc::new(build_client(settings, endpoint, 5, Duration::from_secs(60))?),
            fail_fast_store: Arc::new(build_client(settings, endpoint, 1, Duration::from_secs(3))?),
            endpoint: endpoint_label.into(),
            location: format!("The bucket {} at {endpoint_label}", settings.bucket).into(),
            bucket: settings.bucket.into(),
            prefix: Path::from(settings.prefix.trim_matches('/')),
            credentials: settings.credentials,
        })
    }

    pub(crate) fn with_fewer_retries(&self) -> Self {
        Self { store: Arc::clone(&self.fail_fast_store), ..self.clone() }
    }

    fn path_of(&self, name: &str) -> Path {
        self.prefix.clone().join(name)
    }

    fn to_error(&self, name: &str, action: &str, error: &Error) -> VaultError {
        let Self { endpoint, location, bucket, credentials, .. } = self;
        classify(error, RequestContext { endpoint, location, bucket, name, action, credentials: *credentials })
    }

    pub(crate) async fn create(&self, name: &str) -> Result<Box<dyn Sink>, VaultError> {
        match self.size(name).await {
            Ok(_) => Err(VaultError::AlreadyExists { name: name.to_owned() }),
            Err(VaultError::NotFound { .. }) => Ok(Box::new(upload::start(self.clone(), name.to_owned()).await?)),
            Err(error) => Err(error),
        }
    }

    /// Writes a small object as a multipart upload, to test the permissions that snapshots need.
    pub(crate) async fn probe_multipart_upload(&self, name: &str, bytes: Vec<u8>) -> Result<(), VaultError> {
        let attempt = async {
            let mut upload = self.store.put_multipart(&self.path_of(name)).await?;
            let put = upload.put_part(bytes.into()).await;
            match put {
                Ok(()) => upload.complete().await.map(drop),
                Err(error) => {
                    // The abort is best effort. Report the upload error instead.
                    let _ = upload.abort().await;
                    Err(error)
                }
            }
        };
        attempt.await.map_err(|error| self.to_error(name, "write", &error))
    }

    /// Writes a small object, replacing any existing one.
    pub(crate) async fn replace(&self, name: &str, bytes: Vec<u8>) -> Result<(), VaultError> {
        let put = self.store.put(&self.path_of(name), PutPayload::from(bytes)).await;
        put.map(drop).map_err(|error| self.to_error(name, "write", &error))
    }

    /// Returns an object's size, using a one-byte GET. A HEAD response has no body, so it cannot distinguish a missing
    /// bucket from a missing object, or a wrong key from a denied request.
    pub(crate) async fn size(&self, name: &str) -> Result<u64, VaultError> {
        match self.store.get_opts(&self.path_of(name), GetOptions::new().with_range(Some(0..1_u64))).await {
            Ok(object) => Ok(object.meta.size),
            // An empty object has no first byte.
            Err(Error::Generic { source, .. }) if is_range_not_satisfiable(&source.to_string()) => Ok(0),
            Err(error) => Err(self.to_error(name, "read", &error)),
        }
    }

    /// Reads `range` of an object, or all of it.
    pub(crate) async fn read(&self, name: &str, range: Option<Range<u64>>) -> Result<ObjectStream, VaultError> {
        let options = GetOptions::new().with_range(range);
        let object = self.store.get_opts(&self.path_of(name), options).await;
        let object = object.map_err(|error| self.to_error(name, "read", &error))?;
        let (bytes, total) = (object.range.end - object.range.start, object.meta.size);
        let (bucket, owned_name) = (self.clone(), name.to_owned());
        let stream = object.into_stream().map_err(move |error| bucket.to_error(&owned_name, "read", &error)).boxed();
        Ok(ObjectStream { bytes, total, stream })
    }

    /// One page of the names and sizes of the objects directly under the prefix, and the token of the next page.
    pub(crate) async fn list_page(
        &self,
        page_token: Option<String>,
    ) -> Result<(Vec<(String, u64)>, Option<String>), VaultError> {
        let prefix = (!self.prefix.as_ref().is_empty()).then(|| format!("{}/", self.prefix));
        let options = PaginatedListOptions { delimiter: Some("/".into()), page_token, ..Default::default() };
        let page = self.store.list_paginated(prefix.as_deref(), options).await;
        let page = page.map_err(|error| self.to_error("", "list objects", &error))?;
        let entries =
            page.result.objects.into_iter().filter_map(|meta| Some((meta.location.filename()?.to_owned(), meta.size)));
        Ok((entries.collect(), page.page_token.filter(|token| !token.is_empty())))
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<(), VaultError> {
        match self.store.delete(&self.path_of(name)).await {
            Ok(()) => Ok(()),
            Err(error) => match self.to_error(name, classify::DELETE, &error) {
                VaultError::NotFound { .. } => Ok(()),
                other => Err(other),
            },
        }
    }
}

/// An object's content stream, with the size of the requested range and of the whole object.
pub(crate) struct ObjectStream {
    pub(crate) bytes: u64,
    pub(crate) total: u64,
    pub(crate) stream: ByteStream,
}

pub(crate) fn access_key(id: &str, secrets: &VaultSecrets) -> Result<AwsCredentialProvider, VaultError> {
    let missing = || VaultError::Setting { field: "secret_access_key", message: "Enter the secret access key".into() };
    let secret_key = secrets.secret_access_key.as_ref().ok_or_else(missing)?.expose_secret().to_owned();
    let token = secrets.session_token.as_ref().map(|token| token.expose_secret().to_owned());
    for (field, value) in [("access_key_id", id), ("session_token", token.as_deref().unwrap_or_default())] {
        if !is_valid_header_value(value) {
            let message = "The value contains a line break or another invalid character. Paste it again.".into();
            return Err(VaultError::Setting { field, message });
        }
    }
    Ok(Arc::new(StaticCredentialProvider::new(AwsCredential { key_id: id.to_owned(), secret_key, token })))
}

/// Whether `value` is valid in an HTTP header. The access key ID and the session token must be valid, or the client
/// cannot sign requests.
fn is_valid_header_value(value: &str) -> bool {
    value.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic())
}

/// The certificates in the setting `text`. The setting is not secret, so a file with a private key is refused.
fn parse_ca_certificates(text: &str) -> Result<Vec<Certificate>, VaultError> {
    if text.trim().is_empty() {
        return Ok(Vec::new());
    }
    let pem = read_cas(text.as_bytes(), "").unwrap_or_default();
    let is_valid_root = |der| rustls::RootCertStore::empty().add(der).is_ok();
    let valid = CertificateDer::pem_slice_iter(pem.as_bytes()).all(|der| der.is_ok_and(is_valid_root));
    match Certificate::from_pem_bundle(pem.as_bytes()) {
        Ok(certificates) if valid && !certificates.is_empty() && !contains_private_key(text.as_bytes()) => {
            Ok(certificates)
        }
        _ => Err(VaultError::Setting {
            field: "ca_certificate",
            message: "Invalid CA certificate. Paste it in PEM format, including the BEGIN and END lines.".into(),
        }),
    }
}

fn build_client(
    settings: &Settings<'_>,
    endpoint: &str,
    retries: usize,
    retry_timeout: Duration,
) -> Result<AmazonS3, VaultError> {
    // A large database could exceed any total timeout, so only idle time is limited.
    let options = ClientOptions::new()
        .with_timeout_disabled()
        .with_connect_timeout(Duration::from_secs(5))
        .with_read_timeout(Duration::from_secs(120))
        .with_allow_http(endpoint.starts_with("http://"));
    let options =
        parse_ca_certificates(settings.ca_certificate)?.into_iter().fold(options, ClientOptions::with_root_certificate);
    let backoff =
        BackoffConfig { init_backoff: Duration::from_millis(200), max_backoff: Duration::from_secs(10), base: 2.0 };
    let region = if settings.region.is_empty() { "us-east-1" } else { settings.region };
    let mut builder = AmazonS3Builder::new()
        .with_client_options(options)
        .with_retry(RetryConfig { backoff, max_retries: retries, retry_timeout })
        .with_region(region)
        .with_bucket_name(settings.bucket)
        .with_credentials(Arc::clone(&settings.provider))
        // Some stores lack the bulk delete call, and objects are deleted one at a time anyway.
        .with_disable_bulk_delete(true);
    if !endpoint.is_empty() {
        builder = builder.with_endpoint(endpoint);
    }
    if settings.checksums {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    builder.build().map_err(|error| VaultError::Setting {
        field: "endpoint",
        message: format!(
            "Cannot create an S3 client for this endpoint ({error}); enter a URL that starts with https://"
        ),
    })
}
/// Whether the store reported a range beyond the end of the object. The text also contains the object name and a
/// duration, so a bare "416" is not enough.
fn is_range_not_satisfiable(text: &str) -> bool {
    text.contains("status code: 416")
        || text.contains("416 Range Not Satisfiable")
        || text.contains("<Code>InvalidRange</Code>")
}
