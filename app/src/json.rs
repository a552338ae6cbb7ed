//! A size-optimized JSON reader.
//!
//! Text is parsed into a `Value`, and one deserializer with a detail-free error reads every type from that `Value`. On
//! a decoding error, a page can only report that it is out of date, so it needs no detailed messages. serde_json
//! generates such messages for every type, which would add 150 KiB of wasm.

use leptos::server_fn::{Bytes, ContentType, Decodes, Encodes, Format, FormatType};
use serde::Serialize;
use serde::de::value::StrDeserializer;
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error, Expected, MapAccess, SeqAccess, Unexpected,
    VariantAccess, Visitor,
};
use serde_json::{Map, Value, map};
use std::{fmt, slice};

/// Returns `None` if `text` is not valid JSON.
pub(crate) fn parse(text: &str) -> Option<Value> {
    serde_json::from_str(text).ok()
}

/// Returns `None` if `value` does not match `T`.
pub(crate) fn from_value<T: DeserializeOwned>(value: Value) -> Option<T> {
    T::deserialize(ValueReader(&value)).ok()
}

/// Decodes server function errors with this module's reader. Leptos' `JsonEncoding` would add a second serde_json
/// parser, for byte slices, to the wasm (2 KB compressed).
pub struct CompactJsonEncoding;

impl ContentType for CompactJsonEncoding {
    const CONTENT_TYPE: &'static str = "application/json";
}

impl FormatType for CompactJsonEncoding {
    const FORMAT_TYPE: Format = Format::Text;
}

impl<T: Serialize> Encodes<T> for CompactJsonEncoding {
    type Error = serde_json::Error;

    fn encode(output: &T) -> Result<Bytes, Self::Error> {
        serde_json::to_string(output).map(Bytes::from)
    }
}

impl<T: DeserializeOwned> Decodes<T> for CompactJsonEncoding {
    type Error = DecodeError;

    fn decode(bytes: Bytes) -> Result<T, Self::Error> {
        str::from_utf8(&bytes).ok().and_then(parse).and_then(from_value).ok_or(DecodeError)
    }
}

/// The error for JSON that does not match the expected type. It has no details, to keep the wasm small.
#[derive(Debug)]
pub struct DecodeError;

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("unexpected JSON structure")
    }
}

impl std::error::Error for DecodeError {}

impl Error for DecodeError {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self
    }
    fn invalid_type(_: Unexpected<'_>, _: &dyn Expected) -> Self {
        Self
    }
    fn invalid_value(_: Unexpected<'_>, _: &dyn Expected) -> Self {
        Self
    }
    fn invalid_length(_: usize, _: &dyn Expected) -> Self {
        Self
    }
    fn unknown_variant(_: &str, _: &'static [&'static str]) -> Self {
        Self
    }
    fn unknown_field(_: &str, _: &'static [&'static str]) -> Self {
        Self
    }
    fn missing_field(_: &'static str) -> Self {
        Self
    }
    fn duplicate_field(_: &'static str) -> Self {
        Self
    }
}

/// Deserializes from a `Value`. Structs and maps must be objects, never arrays. An enum is a string or an object with
/// one key.
///
/// The `Value` is borrowed, because an owned `Value` would need drop code on every early return.
#[derive(Clone, Copy)]
struct ValueReader<'a>(&'a Value);

/// The content of a unit variant.
static NULL: Value = Value::Null;

impl<'de> Deserializer<'de> for ValueReader<'_> {
    type Error = DecodeError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match self.0 {
            Value::Null => visitor.visit_unit(),
            Value::Bool(value) => visitor.visit_bool(*value),
            Value::Number(_) => self.visit_number(visitor),
            Value::String(text) => visitor.visit_str(text),
            Value::Array(items) => visitor.visit_seq(ArrayReader(items.iter())),
            Value::Object(entries) => visitor.visit_map(ObjectReader::new(entries)),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_bool(self.0.as_bool().ok_or(DecodeError)?)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match self.0 {
            Value::String(text) => visitor.visit_str(text),
            _ => Err(DecodeError),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.deserialize_str(visitor)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.deserialize_str(visitor)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match self.0 {
            Value::Array(items) => visitor.visit_seq(ArrayReader(items.iter())),
            _ => Err(DecodeError),
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, DecodeError> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match self.0 {
            Value::Object(entries) => visitor.visit_map(ObjectReader::new(entries)),
            _ => Err(DecodeError),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        self.deserialize_map(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, DecodeError> {
        match self.0 {
            Value::String(name) => visitor.visit_enum(EnumReader { name, content: &NULL }),
            Value::Object(entries) => {
                let (name, content) = entries.iter().next().ok_or(DecodeError)?;
                visitor.visit_enum(EnumReader { name, content })
            }
            _ => Err(DecodeError),
        }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        if self.0.is_null() { visitor.visit_unit() } else { Err(DecodeError) }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        visitor.visit_unit()
    }

    fn deserialize_i64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.visit_number(visitor)
    }

    serde::forward_to_deserialize_any! {
        f32 f64 char bytes byte_buf unit_struct i128 u128
    }

    fn deserialize_i8<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.visit_number(visitor)
    }
    fn deserialize_i16<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.visit_number(visitor)
    }
    fn deserialize_i32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.visit_number(visitor)
    }
    fn deserialize_u8<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.visit_number(visitor)
    }
    fn deserialize_u16<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.visit_number(visitor)
    }
    fn deserialize_u32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.visit_number(visitor)
    }
    fn deserialize_u64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        self.visit_number(visitor)
    }
}

impl ValueReader<'_> {
    fn visit_number<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, DecodeError> {
        match (self.0.as_u64(), self.0.as_i64()) {
            (Some(value), _) => visitor.visit_u64(value),
            (_, Some(value)) => visitor.visit_i64(value),
            _ => visitor.visit_f64(self.0.as_f64().ok_or(DecodeError)?),
        }
    }
}

struct ArrayReader<'a>(slice::Iter<'a, Value>);

impl<'de> SeqAccess<'de> for ArrayReader<'_> {
    type Error = DecodeError;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, DecodeError> {
        self.0.next().map(|item| seed.deserialize(ValueReader(item))).transpose()
    }
}

struct ObjectReader<'a> {
    remaining: map::Iter<'a>,
    value: &'a Value,
}

impl<'a> ObjectReader<'a> {
    fn new(entries: &'a Map<String, Value>) -> Self {
        Self { remaining: entries.iter(), value: &NULL }
    }
}

impl<'de> MapAccess<'de> for ObjectReader<'_> {
    type Error = DecodeError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, DecodeError> {
        let Some((key, value)) = self.remaining.next() else { return Ok(None) };
        self.value = value;
        seed.deserialize(StrDeserializer::new(key)).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, DecodeError> {
        seed.deserialize(ValueReader(self.value))
    }
}

struct EnumReader<'a> {
    name: &'a str,
    content: &'a Value,
}

impl<'a, 'de> EnumAccess<'de> for EnumReader<'a> {
    type Error = DecodeError;
    type Variant = ValueReader<'a>;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, ValueReader<'a>), DecodeError> {
        Ok((seed.deserialize(StrDeserializer::<DecodeError>::new(self.name))?, ValueReader(self.content)))
    }
}

impl<'de> VariantAccess<'de> for ValueReader<'_> {
    type Error = DecodeError;

    fn unit_variant(self) -> Result<(), DecodeError> {
        if self.0.is_null() { Ok(()) } else { Err(DecodeError) }
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, DecodeError> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, DecodeError> {
        self.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, _: &'static [&'static str], visitor: V) -> Result<V::Value, DecodeError> {
        self.deserialize_map(visitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::clusters::ClusterView;
    use quorate_domain::hosts::HostSummary;
    use quorate_domain::operations::OperationSummary;
    use quorate_domain::operations::install::{BinarySource, InstallParams};
    use quorate_domain::operations::plan::{DiffChange, DiffLine, EffectView, PlanView};
    use serde::Serialize;
    use std::fmt::Debug;

    fn assert_matches_serde<T: Serialize + DeserializeOwned + PartialEq + Debug>(original: &T) {
        let value = serde_json::to_value(original).expect("json");
        assert_eq!(from_value::<T>(value.clone()).as_ref(), Some(original), "{value}");
        assert_eq!(serde_json::from_value::<T>(value).expect("serde"), *original);
    }

    #[test]
    fn json_decoder_matches_serde_json_for_types_used_by_pages() {
        assert_matches_serde::<ClusterView>(&sample::view("demo", 3, 2));
        assert_matches_serde::<HostSummary>(&sample::host(1));
        assert_matches_serde::<OperationSummary>(&sample::operation(1));
        assert_matches_serde::<PlanView>(&sample::plan());
        assert_matches_serde(&InstallParams { source: BinarySource::Push, ..InstallParams::new("demo", vec![]) });
        let lines = vec![DiffLine { change: DiffChange::Added, text: "x".into() }];
        let (host, path, ownership) = ("a".to_owned(), "/x".to_owned(), "root:root 0644".to_owned());
        assert_matches_serde(&vec![EffectView::PutFile { host, path, ownership, diff: lines }]);
        assert_matches_serde(&(Some(-5_i64), Some(1.5_f64), None::<bool>, [u64::MAX], ["ä\"\n".to_owned()]));
    }

    #[test]
    fn mismatched_json_decodes_to_none() {
        assert_eq!(from_value::<u8>(Value::from(300)), None);
        assert_eq!(from_value::<String>(Value::from(1)), None);
        assert_eq!(from_value::<DiffChange>(Value::from("from_the_future")), None);
        assert_eq!(from_value::<HostSummary>(serde_json::json!({"id": "h-x"})), None);
        assert_eq!(from_value::<DiffLine>(serde_json::json!(["added", "x"])), None);
        assert!(parse("nonsense").is_none());
    }
}
