//! Decodes a built-in Kubernetes kind from protobuf, and prints it like `kubectl get -o yaml`. See `README.md` for the
//! definitions.

use super::{MAX_DECODED_BYTES, PROTOBUF_PREFIX, Unknown, cbor};
use crate::forms::decompress;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, ReflectMessage, Value};
use quorate_domain::Timestamp;
use serde_json::{Map, Value as Json};
use std::sync::LazyLock;

/// The YAML key that lists unknown fields from a newer Kubernetes release, so that incomplete YAML does not look
/// complete.
const UNKNOWN_FIELDS_KEY: &str = "(unknown protobuf fields)";

static DESCRIPTOR_POOL: LazyLock<Option<DescriptorPool>> =
    LazyLock::new(|| DescriptorPool::decode(decompress(include_bytes!("descriptors.pb.gz")).bytes.as_ref()).ok());

/// The object in `value` as YAML; none unless it is a built-in kind in valid protobuf, or CBOR.
pub(crate) fn yaml(value: &[u8]) -> Option<String> {
    yaml_serde::to_string(&decode(value)?).ok()
}

pub(super) fn decode(value: &[u8]) -> Option<Json> {
    if let Some(object) = cbor::decode(value) {
        return Some(object);
    }
    let envelope = value.strip_prefix(PROTOBUF_PREFIX).filter(|bytes| bytes.len() <= MAX_DECODED_BYTES)?;
    let Unknown { type_meta, raw } = Unknown::decode(envelope).ok()?;
    let type_meta = type_meta?;
    let (api_version, kind) = (String::from_utf8(type_meta.api_version).ok()?, String::from_utf8(type_meta.kind).ok()?);
    let message = DynamicMessage::decode(message_descriptor(&api_version, &kind)?, raw.as_slice()).ok()?;
    let Json::Object(mut object) = fields(&message) else { return None };
    object.insert("apiVersion".into(), api_version.into());
    object.insert("kind".into(), kind.into());
    Some(object.into())
}

fn message_descriptor(api_version: &str, kind: &str) -> Option<MessageDescriptor> {
    let (group, version) = api_version.split_once('/').unwrap_or(("core", api_version));
    let package = match group.split_once('.') {
        None => group,
        Some(("internal", "apiserver.k8s.io")) => "apiserverinternal",
        Some((first, _)) if group.ends_with(".k8s.io") => first,
        Some(_) => return None,
    };
    DESCRIPTOR_POOL.as_ref()?.get_message_by_name(&format!("k8s.io.api.{package}.{version}.{kind}"))
}

fn fields(message: &DynamicMessage) -> Json {
    let mut object = Map::new();
    for (field, value) in message.fields() {
        let (name, option) = field.json_name().split_once(',').unwrap_or((field.json_name(), ""));
        match (option, value_to_json(value)) {
            (_, Json::Null) => {}
            ("inline", Json::Object(embedded)) => object.extend(embedded),
            ("inline", wrapped) => return wrapped,
            ("omitempty", value) if value == "" || value == 0 || value == false => {}
            (_, value) => {
                object.insert(name.to_owned(), value);
            }
        }
    }
    let unknown: Vec<Json> = message
        .unknown_fields()
        // Older releases write fields that were removed since, with an empty value: a tag and one zero byte.
        .filter(|field| {
            let mut bytes = Vec::new();
            field.encode(&mut bytes);
            bytes.get(prost::encoding::key_len(field.number())..) != Some(&[0][..])
        })
        .map(|field| field.number().into())
        .collect();
    if !unknown.is_empty() {
        object.insert(UNKNOWN_FIELDS_KEY.into(), unknown.into());
    }
    Json::Object(object)
}

fn value_to_json(value: &Value) -> Json {
    match value {
        Value::Bool(value) => (*value).into(),
        Value::I32(value) | Value::EnumNumber(value) => (*value).into(),
        Value::I64(value) => (*value).into(),
        Value::U32(value) => (*value).into(),
        Value::U64(value) => (*value).into(),
        Value::F32(value) => (*value).into(),
        Value::F64(value) => (*value).into(),
        Value::String(text) => text.as_str().into(),
        Value::Bytes(bytes) => STANDARD.encode(bytes).into(),
        Value::List(items) => items.iter().map(value_to_json).collect(),
        Value::Map(entries) => {
            entries.iter().filter_map(|(key, value)| Some((key.as_str()?, value_to_json(value)))).collect()
        }
        Value::Message(message) => custom_json_encoding(message).unwrap_or_else(|| fields(message)),
    }
}

/// Converts the types that have a custom JSON encoding in Kubernetes. Returns `None` for other types.
fn custom_json_encoding(message: &DynamicMessage) -> Option<Json> {
    let field = |number| message.get_field_by_number(number);
    let descriptor = message.descriptor();
    Some(match descriptor.full_name().strip_prefix("k8s.io.apimachinery.pkg.")? {
        "apis.meta.v1.Time" | "apis.meta.v1.MicroTime" if !message.has_field_by_number(1) => Json::Null,
        "apis.meta.v1.Time" => rfc3339(field(1)?.as_i64()?).into(),
        "apis.meta.v1.MicroTime" => {
            let micros = field(2)?.as_i32()? / 1000;
            rfc3339(field(1)?.as_i64()?).replace('Z', &format!(".{micros:06}Z")).into()
        }
        "util.intstr.IntOrString" => value_to_json(field(if field(1)?.as_i64()? == 0 { 2 } else { 3 })?.as_ref()),
        "apis.meta.v1.FieldsV1" | "runtime.RawExtension" => {
            let raw = field(1)?;
            let bytes = raw.as_bytes()?;
            if bytes.is_empty() {
                Json::Null
            } else {
                serde_json::from_slice(bytes).unwrap_or_else(|_| value_to_json(&raw))
            }
        }
        _ => return None,
    })
}

fn rfc3339(seconds: i64) -> String {
    Timestamp(seconds.saturating_mul(1000)).to_rfc3339()
}

#[cfg(test)]
mod tests {
    use super::super::TypeMeta;
    use super::*;
    use crate::diff;
    use crate::forms::render;
    use proptest::prelude::*;
    use quorate_domain::diff::DiffChange;
    use quorate_domain::json_u64::JsonU64;
    use quorate_domain::keys::{Key, KeyMeta, ValueFormat, ValueView};
    use std::fs;
    use std::path::Path;

    const SERVICE: &[u8] = include_bytes!("../../tests/kubernetes/service.pb");

    fn encode_object(api_version: &str, kind: &str, raw: &[u8]) -> Vec<u8> {
        let type_meta = Some(TypeMeta { api_version: api_version.into(), kind: kind.into() });
        [PROTOBUF_PREFIX, &Unknown { type_meta, raw: raw.to_vec() }.encode_to_vec()].concat()
    }

    /// A Deployment with an empty `creationTimestamp`, `spec.replicas` and `spec.paused: false`.
    fn deployment(replicas: u8) -> Vec<u8> {
        encode_object("apps/v1", "Deployment", &[0x0a, 2, 0x42, 0, 0x12, 4, 0x08, replicas, 0x38, 0])
    }

    #[test]
    fn decoded_objects_match_the_yaml_from_kube_apiserver() {
        let parse = |text: &str| yaml_serde::from_str::<Json>(text).expect("YAML");
        let files = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/kubernetes")).expect("fixtures");
        let mut files: Vec<_> = files.map(|file| file.expect("a file").path()).collect();
        files.retain(|path| path.extension().is_some_and(|extension| extension == "pb"));
        assert!(!files.is_empty());
        let mut mismatches = Vec::new();
        for path in files {
            let decoded = yaml(&fs::read(&path).expect("protobuf")).map(|text| parse(&text)).unwrap_or_default();
            let served = parse(&fs::read_to_string(path.with_extension("yaml")).expect("YAML"));
            let lines = diff(served.to_string().as_bytes(), decoded.to_string().as_bytes()).lines;
            let changed: Vec<_> = lines.into_iter().filter(|line| line.change != DiffChange::Same).take(6).collect();
            if decoded != served {
                mismatches.push(format!("{}: {changed:?}", path.display()));
            }
        }
        assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    }

    #[test]
    fn an_explicit_zero_is_shown_and_unset_fields_are_not() {
        let expected = "apiVersion: apps/v1\nkind: Deployment\nmetadata: {}\nspec:\n  replicas: 0\n";
        assert_eq!(yaml(&deployment(0)).as_deref(), Some(expected));
    }

    #[test]
    fn unknown_fields_are_listed_unless_they_are_empty() {
        let text = yaml(&encode_object("v1", "Namespace", &[0x70, 1, 0x7a, 0])).expect("YAML");
        assert_eq!(text, "(unknown protobuf fields):\n- 14\napiVersion: v1\nkind: Namespace\n");
    }

    #[test]
    fn kubernetes_diff_uses_yaml_and_falls_back_to_hex_if_yaml_hides_the_change() {
        let changed = |from: &[u8], to: &[u8]| -> Vec<String> {
            let lines = diff(from, to).prefer_yaml().lines.into_iter();
            lines.filter(|line| line.change != DiffChange::Same).map(|line| line.text).collect()
        };
        assert_eq!(changed(&deployment(1), &deployment(2)), ["  replicas: 1", "  replicas: 2"]);
        assert_eq!(changed(b"", &deployment(1))[0], "apiVersion: apps/v1");
        assert!(diff(&deployment(1), &deployment(2)).lines[0].text.starts_with("0000"), "the API's lines stay hex");
        let unknown = |value| encode_object("v1", "Namespace", &[0x70, value]);
        assert!(changed(&unknown(1), &unknown(2))[0].starts_with("0000"));
    }

    #[test]
    fn only_decodable_built_in_kinds_offer_yaml() {
        let forms = |value: &[u8], requested| {
            let meta = KeyMeta {
                create_revision: JsonU64(1),
                mod_revision: JsonU64(1),
                version: JsonU64(1),
                lease: None,
                size: None,
                changed_at: None,
            };
            let view = render(ValueView::masked(Key::raw("/a"), meta, JsonU64(1)), value, requested, false);
            (view.form, view.forms.contains(&ValueFormat::Yaml), view.is_text)
        };
        assert_eq!(forms(SERVICE, None), (ValueFormat::Yaml, true, false));
        assert_eq!(forms(SERVICE, Some(ValueFormat::Hex)), (ValueFormat::Hex, true, false));
        for other in
            [encode_object("networking.example.com/v1", "Ingress", b""), encode_object("v1", "Pod", &[0xff; 9])]
        {
            assert_eq!(forms(&other, Some(ValueFormat::Yaml)), (ValueFormat::Hex, false, false));
        }
    }

    proptest! {
        #[test]
        fn decoding_a_corrupt_kubernetes_object_never_produces_invalid_yaml(offset in 0..SERVICE.len(), byte: u8) {
            let mut bytes = SERVICE.to_vec();
            bytes[offset] = byte;
            prop_assert!(yaml(&bytes).is_none_or(|text| yaml_serde::from_str::<Json>(&text).is_ok()));
        }
    }
}
