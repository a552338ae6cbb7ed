//! 64-bit numbers in JSON. They are decimal strings, because JavaScript numbers lose precision above 2^53 and revisions
//! must be exact.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;

/// An unsigned 64-bit number that is a string in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct JsonU64(pub u64);

impl From<u64> for JsonU64 {
    fn from(value: u64) -> Self {
        Self(value)
    }
}

impl fmt::Display for JsonU64 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Serialize for JsonU64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for JsonU64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer
            .deserialize_any(StringOrNumberVisitor {
                text: |text| text.parse().ok(),
                // A larger number may have been rounded by the client.
                max_number: (1 << 53) - 1,
                expected: "a decimal string, or an integer below 2^53",
            })
            .map(Self)
    }
}

/// Reads a 64-bit value from a string or from a JSON number.
pub(crate) struct StringOrNumberVisitor {
    pub(crate) text: fn(&str) -> Option<u64>,
    pub(crate) max_number: u64,
    pub(crate) expected: &'static str,
}

impl de::Visitor<'_> for StringOrNumberVisitor {
    type Value = u64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.expected)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<u64, E> {
        (self.text)(text).ok_or_else(|| E::invalid_value(de::Unexpected::Other("string"), &self))
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<u64, E> {
        if number <= self.max_number {
            Ok(number)
        } else {
            Err(E::invalid_value(de::Unexpected::Unsigned(number), &self))
        }
    }
}

#[cfg(feature = "openapi")]
pub(crate) fn string_schema(description: &str) -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
    utoipa::openapi::ObjectBuilder::new()
        .schema_type(utoipa::openapi::schema::Type::String)
        .description(Some(description))
        .into()
}

#[cfg(feature = "openapi")]
impl utoipa::PartialSchema for JsonU64 {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
        string_schema("An unsigned 64-bit number in decimal. Requests can also use a JSON number below 2^53.")
    }
}
#[cfg(feature = "openapi")]
impl utoipa::ToSchema for JsonU64 {
    fn name() -> std::borrow::Cow<'static, str> {
        "Wide".into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_u64_accepts_strings_and_integers_that_javascript_represents_exactly() {
        let read = |json: &str| serde_json::from_str::<JsonU64>(json).ok().map(|number| number.0);
        assert_eq!(read("\"18446744073709551615\""), Some(u64::MAX));
        assert_eq!((read("0"), read("9007199254740991")), (Some(0), Some((1 << 53) - 1)));
        for invalid in ["9007199254740992", "-1", "1.5", "\"x\"", "null"] {
            assert_eq!(read(invalid), None, "{invalid}");
        }
    }
}
