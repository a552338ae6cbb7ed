//! Whether a vault can be used, tried out before it is saved. Invariant: exactly what snapshots need is tried, with a probe that is
//! removed again; the first thing that fails is told.

use crate::{
    error::VaultError,
    names::PROBE_PREFIX,
    vault::{Backend, Vault},
};
use futures::TryStreamExt;
use rand::RngCore;

impl Vault {
    /// Makes the folder of a local vault if it is missing, then writes, reads, lists and deletes a probe. It takes a few seconds at
    /// most while a store does not answer.
    ///
    /// # Errors
    /// What is wrong: the folder, the credentials, the bucket, the network, a permission, the disk.
    pub async fn probe(&self) -> Result<(), VaultError> {
        let mut content = vec![0; 4096];
        rand::rng().fill_bytes(&mut content);
        let id: String = content.iter().take(8).map(|byte| format!("{byte:02x}")).collect();
        let name = format!("{PROBE_PREFIX}{id}");
        match &self.backend {
            Backend::Local(dir) => {
                self.run_blocking(dir, move |dir| {
                    dir.prepare()?;
                    dir.replace(&name, &content)?;
                    let result = dir.read_all(&name).and_then(|read| verify_round_trip(&name, &read, &content));
                    dir.delete(&name)?;
                    result
                })
                .await
            }
            Backend::S3(bucket) => {
                let bucket = bucket.fail_fast();
                // First: its answer tells a missing bucket or a wrong key from all else, and it changes nothing.
                bucket.list().await?;
                bucket.try_upload(&name, content.clone()).await?;
                let result = async {
                    let read: Vec<u8> =
                        bucket.read(&name, None).await?.stream.map_ok(|bytes| bytes.to_vec()).try_concat().await?;
                    verify_round_trip(&name, &read, &content)
                }
                .await;
                // The first reason is the better one.
                let deleted = bucket.delete(&name).await;
                result.and(deleted)
            }
        }
    }
}

fn verify_round_trip(name: &str, read: &[u8], written: &[u8]) -> Result<(), VaultError> {
    if read == written {
        return Ok(());
    }
    let message = "the data read back differs from the data written; the disk or object store is faulty".into();
    Err(VaultError::Corrupt { name: name.to_owned(), reason: message })
}
