//! Values that a public setting cannot have. Such a value may be a password in the wrong variable, and etcd quotes it
//! in its error. Ordinary mistakes, such as `8GB` or a URL without a scheme, stay visible.

use super::names::flag_name;
use super::{HIDDEN, is_listed};
use crate::etcd::settings::{self, Settings, Value};

/// A shorter value would match parts of other words.
const MIN_HIDDEN_LENGTH: usize = 4;

/// Whether `value` does not resemble any value of the flag or variable `name`.
pub(super) fn is_misplaced(name: &str, value: &str) -> bool {
    let (flag, value) = (flag_name(name), value.trim_matches(['"', '\'', ' ']));
    let is_address = |item: &str| {
        let (host, port) = item.rsplit_once(':').unwrap_or((item, ""));
        item.contains("://") || port.parse::<u16>().is_ok() || host.parse::<std::net::IpAddr>().is_ok()
    };

    let fits = match settings::find(&flag).map(|setting| setting.value) {
        _ if value.len() < MIN_HIDDEN_LENGTH || value.contains("${") || value.contains("{{") => true,
        _ if is_listed("true false null capnslog", &value.to_lowercase()) => true,
        Some(Value::Bool) => false,
        Some(Value::Number(..) | Value::Duration | Value::Retention) => is_quantity(value),
        Some(Value::Choice(choices)) => {
            choices.iter().any(|choice| value.to_lowercase().starts_with(&choice.to_lowercase()))
        }
        Some(Value::Gates) => value.contains('='),
        _ if flag.ends_with("-urls") || flag == "initial-cluster" => value.split(',').any(is_address),
        _ if flag.ends_with("auto-tls") || flag.ends_with("cert-auth") => false,
        _ if flag.ends_with("-file") => value.contains(['/', '.']),
        _ if flag == "initial-cluster-state" => value.to_lowercase().starts_with("exist"),
        _ if flag == "auth-token" => value.starts_with("simple") || value.starts_with("jwt"),
        _ => true,
    };
    !fits
}

/// Whether `value` consists of numbers and units, such as `8 GB`, `1h30m` or `2*1024`.
fn is_quantity(value: &str) -> bool {
    let units = "b k m g t kb mb gb tb ki mi gi ti kib mib gib tib ns us µs ms s h d w sec second seconds \
                 min minute minutes hour hours day days e x";
    let mut words = value.split(|c: char| c.is_ascii_digit() || " .,_*+-".contains(c));
    words.all(|word| word.is_empty() || is_listed(units, &word.to_lowercase()))
}

/// Hides the misplaced values of `settings` wherever `text` quotes them.
pub fn hide_misplaced_values(text: &str, settings: &Settings) -> String {
    let misplaced = settings.iter().filter(|(name, value)| is_misplaced(name, value));
    misplaced.fold(text.to_owned(), |text, (_, value)| {
        // Go escapes a quoted value, and quotes only one item of a list.
        let text = text.replace(&format!("{value:?}"), &format!("\"{HIDDEN}\"")).replace(value.as_str(), HIDDEN);
        value
            .split(',')
            .filter(|item| item.len() >= MIN_HIDDEN_LENGTH)
            .fold(text, |text, item| text.replace(item, HIDDEN))
    })
}

/// Hides a private value in Go's error `invalid value "…" for NAME`.
pub(super) fn hide_rejected_value(line: &str) -> String {
    let private_value = || {
        let (value, rest) = line.split_once("invalid ")?.1.split_once("value \"")?.1.split_once("\" for ")?;
        let name = rest.trim_start_matches("flag ").trim_start_matches('-').split(':').next()?;
        (value.len() >= MIN_HIDDEN_LENGTH && super::is_private_value(name, value)).then_some(value)
    };
    private_value().map_or_else(|| line.to_owned(), |value| line.replace(value, HIDDEN))
}

#[cfg(test)]
mod tests {
    use crate::redaction::{HIDDEN, redact_message, redact_setting};

    #[test]
    fn password_in_a_public_setting_is_hidden_but_an_ordinary_mistake_is_not() {
        for (name, ordinary) in [
            ("ETCD_QUOTA_BACKEND_BYTES", "8 GiB"),
            ("auto-compaction-retention", "1h30m"),
            ("pre-vote", "False"),
            ("log-level", "WARNING"),
            ("listen-client-urls", "10.0.0.1:2379"),
            ("initial-cluster", "${PEERS}"),
            ("initial-cluster-state", "existing"),
            ("key-file", "server.key"),
            ("auth-token", "simple"),
        ] {
            assert_eq!(redact_setting(name, ordinary), ordinary);
            assert_eq!(redact_setting(name, "root:s3cret"), HIDDEN, "{name}");
        }
    }

    #[test]
    fn log_lines_do_not_quote_a_misplaced_password() {
        for line in [
            r#"invalid value "s3cret" for ETCD_SNAPSHOT_COUNT: strconv.ParseUint: parsing "s3cret": invalid syntax"#,
            r#"{"msg":"failed to verify flags","error":"invalid value \"s3cret\" for ETCD_MAX_WALS: parse error"}"#,
            r#"invalid boolean value "s3cret" for -pre-vote: parse error"#,
            r#"{"msg":"used","variable-name":"ETCD_LOG_LEVEL","variable-value":"s3cret"}"#,
            "recognized and used environment variable ETCD_LOG_LEVEL=s3cret",
        ] {
            assert_eq!(redact_message(line).matches(HIDDEN).count(), line.matches("s3cret").count(), "{line}");
            assert!(!redact_message(line).contains("s3cret"), "{line}");
        }
    }
}
