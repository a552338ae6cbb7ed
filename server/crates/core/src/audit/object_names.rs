//! Names clusters and keys in audit records. A key is replaced by its SHA-256 if the cluster's settings require that.

use crate::{audit::Audit, error::CoreError};
use quorate_domain::{ClusterId, Scope, keys::Key};
use sha2::{Digest, Sha256};

/// Characters that the names of several keys take in a row, which has room for 400 with what else it says.
const MAX_KEY_LIST_CHARS: usize = 280;

impl Audit {
    /// `prod /app/mode`, or `prod` alone for all of its keys.
    ///
    /// # Errors
    /// The storage failed.
    pub(crate) async fn key_object(&self, cluster: &ClusterId, key: &Key) -> Result<String, CoreError> {
        let cluster_name = self.cluster_object(cluster).await?;
        Ok(if key.is_empty() {
            cluster_name
        } else {
            format!("{cluster_name} {}", self.key_in_audit(cluster, key).await?)
        })
    }

    /// A cluster by its name, an opened snapshot by its own; one that the console does not have by its id.
    ///
    /// # Errors
    /// The storage failed.
    pub(crate) async fn cluster_object(&self, cluster: &ClusterId) -> Result<String, CoreError> {
        if let Some((name, _)) = self.opened.source(cluster) {
            return Ok(name);
        }
        let record = self.store.cluster(cluster).await?;
        Ok(record.map_or_else(|| cluster.to_string(), |record| record.name))
    }

    /// A key alone: itself, or where that is wanted its SHA-256.
    ///
    /// # Errors
    /// The storage failed.
    pub(crate) async fn key_in_audit(&self, cluster: &ClusterId, key: &Key) -> Result<String, CoreError> {
        let hashed = self.hashes_keys(cluster).await?;
        Ok(format_key(key, hashed))
    }

    /// Several keys in one row, as [`Self::key_in_audit`] tells each; those that there is no room for are left out.
    ///
    /// # Errors
    /// The storage failed.
    pub(crate) async fn keys_in_audit(&self, cluster: &ClusterId, keys: &[Vec<u8>]) -> Result<String, CoreError> {
        let hashed = self.hashes_keys(cluster).await?;
        Ok(join_truncated(keys.iter().map(|key| format_key(&Key(key.clone()), hashed)), MAX_KEY_LIST_CHARS))
    }

    /// An opened snapshot follows the settings of its cluster.
    async fn hashes_keys(&self, id: &ClusterId) -> Result<bool, CoreError> {
        let Some(cluster) = self.opened.source(id).map_or_else(|| Some(id.clone()), |(_, cluster)| cluster) else {
            return Ok(false);
        };
        Ok(self.store.key_settings(&cluster).await?.unwrap_or_default().hash_in_audit)
    }

    /// What was asked for, where it was refused; what cannot be told as it should be is left out.
    pub(crate) async fn scope_object(&self, scope: &Scope) -> String {
        let (cluster, object) = match scope {
            Scope::Global => return String::new(),
            Scope::Cluster(cluster) => (cluster, self.cluster_object(cluster).await),
            Scope::Keys(cluster, key) => (cluster, self.key_object(cluster, &Key(key.clone())).await),
        };
        object.unwrap_or_else(|_| cluster.to_string())
    }
}

fn format_key(key: &Key, hashed: bool) -> String {
    if hashed { hash(key) } else { key.to_string() }
}

/// The first names, as far as `room` characters go; what is left out is a “…”. None is cut but a first one that does not fit by itself.
fn join_truncated(names: impl Iterator<Item = String>, mut remaining: usize) -> String {
    let mut line = String::new();
    for name in names {
        let length = name.chars().count() + 2;
        if length > remaining {
            if line.is_empty() {
                line.extend(name.chars().take(remaining.saturating_sub(1)));
            }
            line.push('…');
            break;
        }
        remaining -= length;
        if !line.is_empty() {
            line.push_str(", ");
        }
        line.push_str(&name);
    }
    line
}

fn hash(key: &Key) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(key.as_bytes())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashed_key_is_a_plain_sha256() {
        let expected = "sha256:ca978112ca1bbdcafac231b39a23dc4da786eff8147c4e72b9807785afee48bb";
        assert_eq!(hash(&Key::raw("a")), expected);
    }

    #[test]
    fn key_list_is_truncated_to_fit_a_record() {
        let line = |names: &[&str], limit| join_truncated(names.iter().map(ToString::to_string), limit);
        assert_eq!(line(&["/a", "/b"], 8), "/a, /b");
        assert_eq!(line(&["/a", "/b", "/c"], 8), "/a, /b…", "no name is cut that could be taken for a whole one");
        assert_eq!(line(&["/long"], 4), "/lo…");
        let hashes = (0..50).map(|n| format_key(&Key(vec![n]), true));
        assert!(join_truncated(hashes, MAX_KEY_LIST_CHARS).chars().count() <= MAX_KEY_LIST_CHARS);
    }
}
