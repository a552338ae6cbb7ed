//! Names clusters and keys in audit records. A key is replaced by its SHA-256 if the cluster's settings require that.

use crate::audit::Audit;
use crate::error::CoreError;
use quorate_domain::keys::Key;
use quorate_domain::{ClusterId, Scope};
use sha2::{Digest, Sha256};

/// The maximum length of a list of key names. The list shares a 400-character field with other text.
const MAX_KEY_LIST_CHARS: usize = 280;

/// The object of an audit record. If it has a key name, the reader's key rules decide whether the record is shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditObject {
    pub(super) text: String,
    pub(super) key: Option<(ClusterId, Key)>,
}

impl AuditObject {
    /// Drops the key, so the text fits only an action that is not declared as free of key names.
    pub(crate) fn into_undeclared_text(self) -> String {
        self.text
    }
}

impl<T: AsRef<str> + ?Sized> From<&T> for AuditObject {
    fn from(text: &T) -> Self {
        Self { text: text.as_ref().to_owned(), key: None }
    }
}

impl From<&Self> for AuditObject {
    fn from(object: &Self) -> Self {
        object.clone()
    }
}

#[quorate_macros::boxed_futures]
impl Audit {
    /// Formats a cluster and key as `prod /app/mode`, or as `prod` if the key is empty (all keys).
    pub(crate) async fn format_key_object(&self, cluster: &ClusterId, key: &Key) -> Result<AuditObject, CoreError> {
        let (name, hashed) = (self.format_cluster_object(cluster).await?, self.should_hash_keys(cluster).await?);
        let text = if key.is_empty() { name } else { format!("{name} {}", format_key(key, hashed)) };
        // A hashed name is stored nowhere, so its record counts as one about all keys.
        let key = if hashed { Key::default() } else { key.clone() };
        Ok(AuditObject { text, key: self.source_cluster(cluster).map(|cluster| (cluster, key)) })
    }

    /// `id`, or the cluster of the snapshot that was opened as `id`.
    fn source_cluster(&self, id: &ClusterId) -> Option<ClusterId> {
        self.opened.source(id).map_or_else(|| Some(id.clone()), |(_, cluster)| cluster)
    }

    /// Returns the name of a cluster or opened snapshot, or the ID if the cluster is unknown.
    pub(crate) async fn format_cluster_object(&self, cluster: &ClusterId) -> Result<String, CoreError> {
        if let Some((name, _)) = self.opened.source(cluster) {
            return Ok(name);
        }
        let record = self.store.cluster(cluster).await?;
        Ok(record.map_or_else(|| cluster.to_string(), |record| record.name))
    }

    /// Returns the key, or its SHA-256 if the cluster's settings require hashing.
    pub(crate) async fn format_key_name(&self, cluster: &ClusterId, key: &Key) -> Result<String, CoreError> {
        let hashed = self.should_hash_keys(cluster).await?;
        Ok(format_key(key, hashed))
    }

    /// Formats a list of keys, each as in [`Self::format_key_name`]. Keys that do not fit are omitted.
    pub(crate) async fn format_key_names(&self, cluster: &ClusterId, keys: &[Vec<u8>]) -> Result<String, CoreError> {
        let hashed = self.should_hash_keys(cluster).await?;
        Ok(join_truncated(keys.iter().map(|key| format_key(&Key(key.clone()), hashed)), MAX_KEY_LIST_CHARS))
    }

    /// Whether audit records show key hashes instead of key names. An opened snapshot uses the setting of its cluster.
    async fn should_hash_keys(&self, id: &ClusterId) -> Result<bool, CoreError> {
        let Some(cluster) = self.source_cluster(id) else { return Ok(false) };
        Ok(self.store.key_settings(&cluster).await?.unwrap_or_default().hash_in_audit)
    }

    /// Formats the scope of a denied request. Falls back to the cluster ID if the names cannot be loaded.
    pub(crate) async fn format_scope_object(&self, scope: &Scope) -> String {
        let (cluster, object) = match scope {
            Scope::Global => return String::new(),
            Scope::Cluster(cluster) => (cluster, self.format_cluster_object(cluster).await),
            Scope::Keys(cluster, key) => (
                cluster,
                self.format_key_object(cluster, &Key(key.clone())).await.map(AuditObject::into_undeclared_text),
            ),
        };
        object.unwrap_or_else(|_| cluster.to_string())
    }
}

fn format_key(key: &Key, hashed: bool) -> String {
    if hashed { hash(key) } else { key.to_string() }
}

/// Joins as many names as fit in `remaining` characters and appends “…” if any are omitted. A name is truncated only if
/// it is the first and does not fit.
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
    fn audit_hash_of_a_key_name_is_its_unsalted_sha256() {
        let expected = "sha256:ca978112ca1bbdcafac231b39a23dc4da786eff8147c4e72b9807785afee48bb";
        assert_eq!(hash(&Key::raw("a")), expected);
    }

    #[test]
    fn key_list_is_truncated_to_fit_a_record() {
        let line = |names: &[&str], limit| join_truncated(names.iter().map(ToString::to_string), limit);
        assert_eq!(line(&["/a", "/b"], 8), "/a, /b");
        assert_eq!(line(&["/a", "/b", "/c"], 8), "/a, /b…", "later names are omitted, not truncated");
        assert_eq!(line(&["/long"], 4), "/lo…");
        let hashes = (0..50).map(|n| format_key(&Key(vec![n]), true));
        assert!(join_truncated(hashes, MAX_KEY_LIST_CHARS).chars().count() <= MAX_KEY_LIST_CHARS);
    }
}
