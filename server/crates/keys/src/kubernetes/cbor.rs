//! Decodes the CBOR in which kube-apiserver can store custom resources. kube-apiserver encodes strings as CBOR byte
//! strings.

use super::MAX_DECODED_BYTES;
use cbor4ii::core::Value;
use cbor4ii::core::dec::Decode;
use cbor4ii::core::utils::SliceReader;
use serde_json::Value as Json;

/// The "self-described CBOR" tag, with which every stored object starts.
const SELF_DESCRIBED_TAG: &[u8] = b"\xd9\xd9\xf7";

/// The object in `value`; none unless it is valid CBOR with an API version and a kind.
pub(super) fn decode(value: &[u8]) -> Option<Json> {
    let body = value.strip_prefix(SELF_DESCRIBED_TAG).filter(|body| body.len() <= MAX_DECODED_BYTES)?;
    let object = to_json(Value::decode(&mut SliceReader::new(body)).ok()?)?;
    (object["apiVersion"].is_string() && object["kind"].is_string()).then_some(object)
}

fn to_json(value: Value) -> Option<Json> {
    Some(match value {
        Value::Null => Json::Null,
        Value::Bool(value) => Json::Bool(value),
        Value::Integer(number) => Json::from(i64::try_from(number).ok()?),
        Value::Float(number) => Json::from(number),
        Value::Array(items) => Json::Array(items.into_iter().map(to_json).collect::<Option<_>>()?),
        Value::Map(entries) => {
            let entries = entries.into_iter().map(|(name, value)| to_utf8_string(name).zip(to_json(value)));
            Json::Object(entries.collect::<Option<_>>()?)
        }
        other => Json::String(to_utf8_string(other)?),
    })
}

fn to_utf8_string(value: Value) -> Option<String> {
    match value {
        Value::Text(text) => Some(text),
        Value::Bytes(bytes) => String::from_utf8(bytes).ok(),
        _ => None,
    }
}
