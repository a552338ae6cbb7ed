//! The part of an object's metadata that decides whether the object can be restored.

use super::{ENCRYPTED_PREFIX, Object, PROTOBUF_PREFIX, Unknown, cbor};
use prost::Message;
use quorate_domain::Timestamp;
use serde::Deserialize;

#[derive(Clone, PartialEq, Message)]
pub(super) struct Time {
    #[prost(int64, tag = "1")]
    seconds: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct OwnerReference {
    #[prost(bytes = "vec", tag = "4")]
    uid: Vec<u8>,
    #[prost(bool, tag = "6")]
    controller: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct JsonObject {
    api_version: String,
    metadata: JsonMeta,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct JsonMeta {
    uid: String,
    generation: i64,
    deletion_timestamp: Option<String>,
    owner_references: Vec<Owner>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Owner {
    pub uid: String,
    #[serde(default)]
    pub controller: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Metadata {
    pub api_version: String,
    pub uid: String,
    pub generation: i64,
    /// The deletion mark. Kubernetes deletes an object that has one, and no request can remove it.
    pub deleted_at: Option<Timestamp>,
    pub owners: Vec<Owner>,
}

impl Metadata {
    /// `None` if `value` is encrypted, or is no Kubernetes object.
    pub fn of(value: &[u8]) -> Option<Self> {
        if let Some(envelope) = value.strip_prefix(PROTOBUF_PREFIX) {
            return Self::of_protobuf(envelope);
        }

        let JsonObject { api_version, metadata } = match cbor::decode(value) {
            Some(object) => serde_json::from_value(object).ok()?,
            None => serde_json::from_slice(value).ok()?,
        };
        let deleted_at =
            metadata.deletion_timestamp.map(|text| Timestamp::from_zoned_text(&text, |_| 0).unwrap_or(Timestamp(0)));
        let JsonMeta { uid, generation, owner_references: owners, .. } = metadata;
        Some(Self { api_version, uid, generation, deleted_at, owners })
    }

    fn of_protobuf(envelope: &[u8]) -> Option<Self> {
        let unknown = Unknown::decode(envelope).ok()?;
        let meta = Object::decode(unknown.raw.as_slice()).ok()?.metadata?;
        let owners = meta.owner_references.into_iter();
        Some(Self {
            api_version: String::from_utf8_lossy_owned(unknown.type_meta?.api_version),
            uid: String::from_utf8_lossy_owned(meta.uid),
            generation: meta.generation,
            deleted_at: meta.deletion_timestamp.map(|time| Timestamp(time.seconds.saturating_mul(1000))),
            owners: owners
                .map(|owner| Owner { uid: String::from_utf8_lossy_owned(owner.uid), controller: owner.controller })
                .collect(),
        })
    }

    /// Whether `value` shows a deletion mark. An encrypted value hides it.
    pub fn is_marked(value: &[u8]) -> bool {
        Self::of(value).is_some_and(|metadata| metadata.deleted_at.is_some())
    }

    /// The provider, version and key name of a value that kube-apiserver has encrypted, such as `aescbc:v1:key1`.
    pub fn encryption(value: &[u8]) -> Option<String> {
        let parts = value.strip_prefix(ENCRYPTED_PREFIX)?.split(|byte| *byte == b':').take(3);
        Some(String::from_utf8_lossy_owned(Vec::from_iter(parts).join(&b':')))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletion_mark_and_owners_are_read_from_protobuf_and_json() {
        let protobuf = b"k8s\0\x0a\x09\x0a\x02v1\x12\x03Pod\x12\x12\x0a\x10\x2a\x01u\x38\x02\x4a\x02\x08\x3c\x6a\x05\x22\x01o\x30\x01";
        let json = br#"{"apiVersion":"v1","metadata":{"uid":"u","generation":2,
            "deletionTimestamp":"1970-01-01T00:01:00Z","ownerReferences":[{"uid":"o","controller":true}]}}"#;
        let expected = Metadata {
            api_version: "v1".into(),
            uid: "u".into(),
            generation: 2,
            deleted_at: Some(Timestamp(60_000)),
            owners: vec![Owner { uid: "o".into(), controller: true }],
        };
        assert_eq!([Metadata::of(protobuf), Metadata::of(json)], [Some(expected.clone()), Some(expected)]);

        let stored = Metadata::of(include_bytes!("../../tests/kubernetes/deployment.pb")).expect("metadata");
        assert_eq!((stored.api_version.as_str(), stored.uid.len(), stored.deleted_at), ("apps/v1", 36, None));
    }

    #[test]
    fn encrypted_value_shows_only_its_key() {
        let value = b"k8s:enc:aescbc:v1:key1:\xff:\x01";
        assert_eq!((Metadata::of(value), Metadata::encryption(value)), (None, Some("aescbc:v1:key1".into())));
    }
}
