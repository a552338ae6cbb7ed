//! Identifies Kubernetes objects in values. A decoded object is never written back.
//!
//! The envelope is `Unknown` from `k8s.io/apimachinery/pkg/runtime/generated.proto`. Field 1 of every stored object is
//! its `ObjectMeta`. Values that kube-apiserver encrypted start with `k8s:enc:`.

mod cbor;
pub mod guard;
pub mod marks;
mod metadata;
pub mod restore;
mod write_rate;
mod yaml;

pub use metadata::{Metadata, Owner};
pub use write_rate::log_bytes_per_hour;
pub(crate) use yaml::yaml;

use prost::Message;
use quorate_domain::keys::{Key, KubernetesObject};
use serde::Deserialize;

const PROTOBUF_PREFIX: &[u8] = b"k8s\0";
/// kube-apiserver's prefix for encrypted values: `k8s:enc:<provider>:v1:<key>:`.
const ENCRYPTED_PREFIX: &[u8] = b"k8s:enc:";
/// The length at which displayed fields are truncated. Valid Kubernetes names have at most 253 characters.
const MAX_NAME_BYTES: usize = 300;
/// The size of the largest value that is decoded, which bounds memory use. etcd's default request limit is 1.5 MiB.
const MAX_DECODED_BYTES: usize = 2 << 20;

// Strings are decoded as bytes, so that invalid UTF-8 in one field does not hide the others.
#[derive(Clone, PartialEq, Message)]
struct Unknown {
    #[prost(message, optional, tag = "1")]
    type_meta: Option<TypeMeta>,
    #[prost(bytes = "vec", tag = "2")]
    raw: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct TypeMeta {
    #[prost(bytes = "vec", tag = "1")]
    api_version: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    kind: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct Object {
    #[prost(message, optional, tag = "1")]
    metadata: Option<ObjectMeta>,
}

#[derive(Clone, PartialEq, Message)]
struct ObjectMeta {
    #[prost(bytes = "vec", tag = "1")]
    name: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    namespace: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    uid: Vec<u8>,
    #[prost(int64, tag = "7")]
    generation: i64,
    #[prost(message, optional, tag = "9")]
    deletion_timestamp: Option<metadata::Time>,
    #[prost(message, repeated, tag = "13")]
    owner_references: Vec<metadata::OwnerReference>,
}

#[derive(Deserialize)]
struct JsonObject {
    #[serde(rename = "apiVersion")]
    api_version: String,
    kind: String,
    metadata: JsonMeta,
}

#[derive(Deserialize)]
struct JsonMeta {
    #[serde(default)]
    name: String,
    #[serde(default)]
    namespace: String,
}

/// Identifies the Kubernetes object in `value`. Returns `None` if `value` is not a Kubernetes object, or is too corrupt
/// to read its kind.
pub fn object(value: &[u8]) -> Option<KubernetesObject> {
    if let Some(envelope) = value.strip_prefix(PROTOBUF_PREFIX) {
        return protobuf_object(envelope);
    }
    if value.starts_with(ENCRYPTED_PREFIX) {
        return Some(sanitized_object("encrypted", &[], &[], &[], &[]));
    }
    if let Some(object) = cbor::decode(value) {
        let [api_version, kind, namespace, name] = ["/apiVersion", "/kind", "/metadata/namespace", "/metadata/name"]
            .map(|path| object.pointer(path).and_then(serde_json::Value::as_str).unwrap_or_default().as_bytes());
        return Some(sanitized_object("cbor", api_version, kind, namespace, name));
    }
    let json: JsonObject = value.trim_ascii_start().starts_with(b"{").then(|| serde_json::from_slice(value).ok())??;
    let JsonMeta { name, namespace } = json.metadata;
    let has_type = !json.api_version.is_empty() && !json.kind.is_empty();
    has_type.then(|| {
        sanitized_object(
            "json",
            json.api_version.as_bytes(),
            json.kind.as_bytes(),
            namespace.as_bytes(),
            name.as_bytes(),
        )
    })
}

fn protobuf_object(envelope: &[u8]) -> Option<KubernetesObject> {
    let unknown = Unknown::decode(envelope).ok()?;
    let type_meta = unknown.type_meta.filter(|type_meta| !type_meta.kind.is_empty())?;
    let meta = Object::decode(unknown.raw.as_slice()).ok().and_then(|object| object.metadata).unwrap_or_default();
    Some(sanitized_object("protobuf", &type_meta.api_version, &type_meta.kind, &meta.namespace, &meta.name))
}

fn sanitized_object(
    encoding: &str,
    api_version: &[u8],
    kind: &[u8],
    namespace: &[u8],
    name: &[u8],
) -> KubernetesObject {
    let sanitize = |bytes: &[u8]| Key(bytes[..bytes.len().min(MAX_NAME_BYTES)].to_vec()).to_string();
    KubernetesObject {
        api_version: sanitize(api_version),
        kind: sanitize(kind),
        namespace: sanitize(namespace),
        name: sanitize(name),
        encoding: encoding.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn encoded_secret() -> Vec<u8> {
        let meta = ObjectMeta { name: b"db-password".to_vec(), namespace: b"prod".to_vec(), ..ObjectMeta::default() };
        let raw = Object { metadata: Some(meta) }.encode_to_vec();
        let type_meta = Some(TypeMeta { api_version: b"v1".to_vec(), kind: b"Secret".to_vec() });
        [PROTOBUF_PREFIX, &Unknown { type_meta, raw }.encode_to_vec()].concat()
    }

    #[test]
    fn reads_kind_namespace_and_name_from_protobuf() {
        let expected = sanitized_object("protobuf", b"v1", b"Secret", b"prod", b"db-password");
        assert_eq!(object(&encoded_secret()), Some(expected));
    }

    #[test]
    fn decodes_the_protobuf_encoding_of_kube_apiserver() {
        // The exact protobuf encoding of the `v1` Namespace `a`.
        let bytes = b"k8s\0\x0a\x0f\x0a\x02v1\x12\x09Namespace\x12\x05\x0a\x03\x0a\x01a\x1a\0\"\0";
        assert_eq!(object(bytes), Some(sanitized_object("protobuf", b"v1", b"Namespace", b"", b"a")));
    }

    #[test]
    fn reads_the_kind_of_an_object_with_a_corrupt_body() {
        let type_meta = Some(TypeMeta { api_version: b"v1".to_vec(), kind: b"Pod".to_vec() });
        let bytes = [PROTOBUF_PREFIX, &Unknown { type_meta, raw: vec![0xff; 9] }.encode_to_vec()].concat();
        assert_eq!(object(&bytes), Some(sanitized_object("protobuf", b"v1", b"Pod", b"", b"")));
    }

    #[test]
    fn recognizes_json_objects_only_with_kind_and_metadata() {
        let json =
            br#"{"kind":"Widget","apiVersion":"example.com/v1","metadata":{"name":"w","namespace":"n"},"x":[{}]}"#;
        assert_eq!(object(json), Some(sanitized_object("json", b"example.com/v1", b"Widget", b"n", b"w")));
        assert_eq!(object(br#"{"kind":"Widget"}"#), None);
        assert_eq!(object(b"[]"), None);
        assert_eq!(object(b""), None);
    }

    #[test]
    fn decodes_a_custom_resource_in_cbor() {
        let bytes = b"\xd9\xd9\xf7\xa4\x44kind\x46Widget\x44spec\x82\x01\xf5\x48metadata\xa1\x44name\x41w\x4aapiVersion\x44x/v1";
        assert_eq!(object(bytes), Some(sanitized_object("cbor", b"x/v1", b"Widget", b"", b"w")));
        let text = yaml(bytes).expect("YAML");
        assert!(text.contains("kind: Widget") && text.contains("- true"), "{text}");
        assert_eq!(object(&bytes[..20]), None, "truncated");
        assert_eq!(object(b"\xd9\xd9\xf7\x01"), None, "CBOR from another application");
    }

    #[test]
    fn recognizes_values_encrypted_at_rest() {
        let encoding = object(b"k8s:enc:aescbc:v1:key1:\x01\x02").map(|object| object.encoding);
        assert_eq!(encoding.as_deref(), Some("encrypted"));
    }

    proptest! {
        #[test]
        fn kubernetes_object_parser_never_panics_on_random_bytes_after_the_protobuf_prefix(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let identified = object(&[PROTOBUF_PREFIX, &bytes].concat());
            prop_assert!(identified.is_none_or(|object| object.encoding == "protobuf" && !object.kind.is_empty()));
        }

        #[test]
        fn corrupt_object_never_yields_a_name_with_control_characters(offset in 0usize..30, byte: u8, length in 0usize..40) {
            let mut bytes = encoded_secret();
            let offset = offset.min(bytes.len() - 1);
            bytes[offset] = byte;
            bytes.truncate(length);
            prop_assert!(object(&bytes).is_none_or(|object| !object.name.contains(char::is_control)));
        }
    }
}
