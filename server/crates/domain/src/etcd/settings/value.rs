//! The value types of settings, in the syntax of etcd's flags.

use super::feature_gates;
use crate::etcd::version::Version;
use std::collections::BTreeMap;

const DURATION_UNITS: [(&str, f64); 7] =
    [("ns", 1.0), ("us", 1e3), ("µs", 1e3), ("ms", 1e6), ("s", 1e9), ("m", 60e9), ("h", 3600e9)];

/// The values that a setting accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Value {
    /// `true` or `false`.
    Bool,
    /// A whole number in this inclusive range.
    Number(u64, u64),
    /// A Go duration such as `1m30s`.
    Duration,
    /// A whole number or a duration.
    Retention,
    /// One of the listed values.
    Choice(&'static [&'static str]),
    /// A list such as `InitialCorruptCheck=true,CompactHashCheck=true`.
    Gates,
    /// Text that only etcd can validate.
    Text,
    /// Not editable with `edit_settings`. The text says what to do instead.
    Managed(&'static str),
}

impl Value {
    /// Describes the accepted values for an error message, such as "use true or false".
    pub fn hint(self, version: Version) -> String {
        match self {
            Self::Bool => "use true or false".into(),
            Self::Number(min, max) => format!("use a whole number from {min} to {max}"),
            Self::Duration => "use a duration such as 500ms, 10s or 1h30m".into(),
            Self::Retention => "use a whole number, or a duration such as 30m".into(),
            Self::Choice(choices) => format!("use one of {}", choices.join(", ")),
            Self::Gates => {
                let gates: Vec<&str> = feature_gates(version).collect();
                format!("use Name=true or Name=false, separated by commas. Names: {}", gates.join(", "))
            }
            Self::Text => "use the syntax of etcd's flag, on one line".into(),
            Self::Managed(advice) => advice.into(),
        }
    }

    /// The value as etcd reads it from YAML, where a duration is a number of nanoseconds.
    pub fn in_yaml(self, value: &str) -> String {
        let duration_nanos = duration_nanos(value).filter(|_| self == Self::Duration);
        duration_nanos.map_or_else(|| value.to_owned(), |duration_nanos| format!("{duration_nanos:.0}"))
    }

    pub(super) fn check(self, value: &str, version: Version) -> Result<(), String> {
        // Go would read a leading zero as an octal number.
        let number = value.parse::<u64>().ok().filter(|number| number.to_string() == value);
        let is_bool = |word: &str| matches!(word, "true" | "false");
        let is_gate = |(name, on): (&str, &str)| is_bool(on) && feature_gates(version).any(|gate| gate == name);
        let valid = match self {
            Self::Bool => is_bool(value),
            Self::Number(min, max) => number.is_some_and(|number| (min..=max).contains(&number)),
            Self::Duration => duration_nanos(value).is_some(),
            Self::Retention => number.is_some() || duration_nanos(value).is_some(),
            Self::Choice(choices) => choices.contains(&value),
            Self::Gates => value.split(',').all(|item| item.split_once('=').is_some_and(is_gate)),
            Self::Text => value.trim() == value && !value.contains(char::is_control),
            Self::Managed(_) => false,
        };
        if valid { Ok(()) } else { Err(self.hint(version)) }
    }
}

/// Whether Go's `strconv.ParseBool` reads the value as true.
pub fn is_true(value: &str) -> bool {
    matches!(value, "1" | "t" | "T" | "true" | "True" | "TRUE")
}

/// The entries of a `feature-gates` value.
pub fn parse_gates(value: &str) -> BTreeMap<String, bool> {
    let entries = value.split(',').filter_map(|item| item.split_once('='));
    entries.map(|(name, on)| (name.trim().to_owned(), is_true(on.trim()))).collect()
}

pub fn duration_nanos(duration: &str) -> Option<f64> {
    if duration == "0" {
        return Some(0.0);
    }
    let (mut rest, mut total) = (duration, 0.0);
    loop {
        let (number, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let (unit, factor) = DURATION_UNITS.into_iter().find(|(unit, _)| after.starts_with(unit))?;
        total += number.parse::<f64>().ok()? * factor;
        rest = &after[unit.len()..];
        if rest.is_empty() {
            // A Go duration is a signed 64-bit number of nanoseconds.
            return (total < 9e18).then_some(total);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_needs_a_unit_and_is_nanoseconds_in_yaml() {
        let in_yaml = |value| Value::Duration.in_yaml(value);
        assert_eq!(["1m30s", "1.5ms", "0"].map(in_yaml), ["90000000000", "1500000", "0"]);
        assert_eq!(Value::Retention.in_yaml("1h"), "1h");
        for invalid in ["5", "s", "-1s", "1d", "1s 2s", "1h5", "9999999h", "1é"] {
            assert!(Value::Duration.check(invalid, Version::new(3, 6, 0)).is_err(), "{invalid}");
        }
    }
}
