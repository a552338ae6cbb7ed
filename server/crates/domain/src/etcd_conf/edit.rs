//! Changing single settings of an `etcd.conf` that is there. Invariant: every line that is not asked for stays as it is,
//! comments and order too; a file whose layout is not plain `key: value` lines at the keys asked for is not touched.

use super::{Setting, quoted};

/// `text` with each of `settings` set; keys that are not there are added at the end.
///
/// # Errors
/// Why the file is not understood, in words.
pub fn with_settings(text: &str, settings: &[(&str, Setting)]) -> Result<String, String> {
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    for (key, value) in settings {
        let places: Vec<usize> = (0..lines.len()).filter(|&i| key_of(&lines[i]) == Some(*key)).collect();
        let wanted = match value {
            // etcd does not take a quoted number for a number.
            Setting::Number(n) => format!("{key}: {n}"),
            Setting::Text(text) => format!("{key}: {}", quoted(text)),
            Setting::Raw(raw) => format!("{key}: {raw}"),
        };
        match places.as_slice() {
            [] => lines.push(wanted),
            [at] if goes_on(lines[at + 1..].iter().map(String::as_str)) => {
                return Err(format!("{key} spans several lines, which the console cannot edit"));
            }
            [at] => lines[*at] = wanted,
            _ => return Err(format!("{key} is set twice")),
        }
    }
    Ok(lines.join("\n") + "\n")
}

/// The value of `key`, without quotes and without a comment behind it; none when it is not set on one plain line.
pub fn setting<'t>(text: &'t str, key: &str) -> Option<&'t str> {
    text.lines().find(|line| key_of(line) == Some(key)).map(value_of)
}

/// What stands behind `key` as it is written, quotes and all; none when it is not set on one plain line, or is a structure.
pub fn raw<'t>(text: &'t str, key: &str) -> Option<&'t str> {
    let lines: Vec<&str> = text.lines().collect();
    let at = lines.iter().position(|line| key_of(line) == Some(key))?;
    let value = lines[at].split_once(':')?.1.trim();
    let below = lines[at + 1..].iter().copied();
    let plain = !value.is_empty() && !value.starts_with(['{', '[', '|', '>', '&', '*']) && !goes_on(below);
    plain.then_some(value)
}

/// Settings that name a discovery service. Others only say how one is asked: etcd's sample file has `discovery-fallback` where
/// nothing is discovered.
const DISCOVERY: [&str; 4] = ["discovery", "discovery-srv", "discovery-config", "discovery-endpoints"];

/// The settings by which the cluster is found by a discovery service, which etcd does not take beside `initial-cluster`
/// (`ErrConflictBootstrapFlags` in etcd's embed package); none when all of them are empty.
pub fn discovery(text: &str) -> Vec<&'static str> {
    DISCOVERY.into_iter().filter(|key| has_value(text, key)).collect()
}

/// Whether the cluster is found by a discovery service.
pub fn is_found_by_discovery(text: &str) -> bool {
    !discovery(text).is_empty()
}

/// The keys that are set, in the file's order.
pub fn keys(text: &str) -> Vec<&str> {
    text.lines().filter(|line| !line.starts_with([' ', '\t', '-', '#'])).filter_map(key_of).collect()
}

/// The key that a line sets, if it is a setting at the top level.
fn key_of(line: &str) -> Option<&str> {
    let (key, _) = line.split_once(':')?;
    let key = key.trim_end();
    let plain = !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_');
    plain.then_some(key)
}

/// What stands behind the key of a line, without quotes and without a comment behind it.
fn value_of(line: &str) -> &str {
    let behind = line.split_once(':').map_or("", |(_, behind)| behind);
    let value = behind.trim();
    let end = |quote: char| value.strip_prefix(quote)?.split(quote).next();
    end('\'').or_else(|| end('"')).unwrap_or_else(|| behind.split(" #").next().unwrap_or(value).trim())
}

/// Whether `key` says anything, on its own line or on those below.
fn has_value(text: &str, key: &str) -> bool {
    let mut lines = text.lines();
    let Some(line) = lines.find(|line| key_of(line) == Some(key)) else { return false };
    !["", "null", "~", "{}", "[]"].contains(&value_of(line)) || goes_on(lines)
}

/// Whether the lines below a setting belong to it: the first of them that says something is indented, or an item.
fn goes_on<'l>(mut below: impl Iterator<Item = &'l str>) -> bool {
    let first = below.find(|line| !line.trim().is_empty() && !line.trim_start().starts_with('#'));
    first.is_some_and(|line| line.starts_with([' ', '\t', '-']))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONF: &str = "# ours\nname: 'lab1'\ndata-dir: /var/lib/etcd # here\ninitial-cluster: \"lab1=http://a:2380\"\nlog-level: info\n";

    fn text(value: &str) -> Setting {
        Setting::Text(value.into())
    }

    #[test]
    fn only_what_is_asked_for_changes() {
        let changed =
            with_settings(CONF, &[("initial-cluster", text("a=x,b=y")), ("initial-cluster-state", text("existing"))]);
        assert_eq!(
            changed.as_deref(),
            Ok(
                "# ours\nname: 'lab1'\ndata-dir: /var/lib/etcd # here\ninitial-cluster: 'a=x,b=y'\nlog-level: info\ninitial-cluster-state: 'existing'\n"
            )
        );
        let again = with_settings(changed.as_deref().expect("changed"), &[("initial-cluster", text("a=x,b=y"))]);
        assert_eq!(again, changed, "a second time changes nothing");
    }

    #[test]
    fn a_layout_that_is_not_understood_is_left_alone() {
        let folded = "initial-cluster: >\n  a=x,\n  b=y\nname: x\n";
        assert!(
            with_settings(folded, &[("initial-cluster", text("c=z"))]).expect_err("refused").contains("several lines")
        );
        assert!(with_settings("name: a\nname: b\n", &[("name", text("c"))]).expect_err("refused").contains("twice"));
    }

    #[test]
    fn values_are_read_without_quotes_and_comments() {
        assert_eq!(setting(CONF, "name"), Some("lab1"));
        assert_eq!(setting(CONF, "data-dir"), Some("/var/lib/etcd"));
        assert_eq!(setting(CONF, "initial-cluster"), Some("lab1=http://a:2380"));
        assert_eq!(setting(CONF, "quota-backend-bytes"), None);
        assert_eq!(keys(CONF), ["name", "data-dir", "initial-cluster", "log-level"]);
        assert_eq!(raw(CONF, "initial-cluster"), Some("\"lab1=http://a:2380\""));
        assert_eq!(
            (raw("a: {b: c}\n", "a"), raw("a:\n  b: c\n", "a"), raw("a: true\n", "a")),
            (None, None, Some("true"))
        );
        let numbered = with_settings("name: x\n", &[("snapshot-count", Setting::Number(5))]);
        assert_eq!(numbered.as_deref(), Ok("name: x\nsnapshot-count: 5\n"));
    }

    #[test]
    fn only_a_discovery_service_that_is_named_counts() {
        // As etcd's own sample file has it.
        let sample = "# Discovery URL used to bootstrap the cluster.\ndiscovery:\n\n# Valid values include 'exit', 'proxy'\n\
                      discovery-fallback: 'proxy'\n\n# HTTP proxy to use for traffic to discovery service.\n\
                      discovery-proxy:\n\n# DNS domain used to bootstrap initial cluster.\ndiscovery-srv:\n\n\
                      # Initial cluster configuration for bootstrapping.\ninitial-cluster:\n";
        for none in [sample, CONF, "discovery: ''\ndiscovery-srv: # none\n", "discovery-config: {}\nname: x\n"] {
            assert!(!is_found_by_discovery(none), "{none}");
        }
        for (some, key) in [
            ("discovery: https://discovery.etcd.io/x\n", "discovery"),
            ("discovery:\ndiscovery-srv: 'example.net'\n", "discovery-srv"),
            ("discovery-config:\n  # of 3.6\n  token: x\n", "discovery-config"),
            ("discovery-endpoints:\n- http://10.0.0.9:2379\n", "discovery-endpoints"),
        ] {
            assert_eq!(discovery(some), [key], "{some}");
        }
    }
}
