//! Validation of names, addresses and paths from user input. A valid value is safe without quoting in a command
//! argument, a configuration file, a unit name and a URL.

use std::net::IpAddr;

/// Maximum length of a cluster or member name.
pub const MAX_NAME_CHARS: usize = 63;

/// Checks a cluster, member or host name: 1–63 of `a-z A-Z 0-9 . _ -`, starting and ending with a letter or digit.
pub fn check_name(name: &str) -> Result<(), String> {
    if name.is_empty() {
        return Err("Enter a name".into());
    }
    if name.chars().count() > MAX_NAME_CHARS {
        return Err(format!("Use at most {MAX_NAME_CHARS} characters; this name has {}", name.chars().count()));
    }
    if let Some(bad) = name.chars().find(|c| !(c.is_ascii_alphanumeric() || "._-".contains(*c))) {
        return Err(format!("Use letters, digits and . _ - only; {} is not allowed", describe_char(bad)));
    }
    let is_alphanumeric = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    if !is_alphanumeric(name.chars().next()) || !is_alphanumeric(name.chars().next_back()) {
        return Err("Start and end with a letter or digit".into());
    }
    Ok(())
}

/// Returns the next name in a numbered sequence: `etcd1` and `etcd2` give `etcd3`. The new number is also higher than
/// the numbers of the `reserved` names. Returns `None` if `names` differ in more than a final number.
pub fn next_in_sequence(names: &[String], reserved: &[String]) -> Option<String> {
    let first = names.first()?;
    let prefix = first.trim_end_matches(|c: char| c.is_ascii_digit());
    // The last part of an address, as in `etcd-10-0-0-7`, is not a sequence number.
    if !prefix.trim_end_matches(['.', '_', '-']).ends_with(|c: char| c.is_ascii_alphabetic()) {
        return None;
    }
    let number = |name: &String| name.strip_prefix(prefix)?.parse::<u32>().ok();
    let numbers: Vec<u32> = names.iter().map(number).collect::<Option<_>>()?;
    let next = numbers.into_iter().chain(reserved.iter().filter_map(number)).max()?.checked_add(1)?;
    let width = names.iter().map(|name| name.len() - prefix.len()).min()?;
    Some(format!("{prefix}{next:0width$}"))
}

fn describe_char(c: char) -> String {
    match c {
        ' ' => "a space".into(),
        '\n' | '\r' => "a line break".into(),
        '\t' => "a tab".into(),
        c if c.is_control() => format!("the control character U+{:04X}", u32::from(c)),
        c => format!("“{c}”"),
    }
}

/// Checks a data directory path: absolute, normalized, without spaces or quotes, and not a system directory.
pub fn check_data_dir(path: &str) -> Result<(), String> {
    if !path.starts_with('/') || path.len() > 200 {
        return Err("Enter an absolute path of at most 200 characters, such as /var/lib/etcd".into());
    }
    if !path.chars().all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c)) {
        return Err("Use letters, digits and / . _ - only".into());
    }
    let parts: Vec<&str> = path[1..].split('/').collect();
    if parts.iter().any(|p| p.is_empty() || *p == "." || *p == "..") {
        return Err("Remove “//”, “.”, “..” and the trailing slash".into());
    }
    const SYSTEM_DIRS: [&str; 12] =
        ["bin", "boot", "dev", "etc", "lib", "lib64", "proc", "root", "run", "sbin", "sys", "usr"];
    // A direct child of /var or /home is shared or is a home directory, and etcd would take ownership of it.
    let shared = matches!(parts[0], "var" | "home") && parts.len() == 2;
    if parts.len() < 2 || SYSTEM_DIRS.contains(&parts[0]) || shared {
        return Err(format!("{path} is a system location; use a dedicated directory, such as /var/lib/etcd"));
    }
    Ok(())
}

/// Checks a DNS name or IP address (without port, without brackets).
pub fn check_address(address: &str) -> Result<(), String> {
    if address.parse::<IpAddr>().is_ok() {
        return Ok(());
    }
    let label_ok = |label: &str| {
        (1..=63).contains(&label.len())
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    let all_numeric = address.chars().all(|c| c.is_ascii_digit() || c == '.');
    if address.len() <= 253 && !all_numeric && address.split('.').all(label_ok) {
        Ok(())
    } else {
        Err("Enter a host name or an IP address, such as db1.example.net or 10.0.0.11".into())
    }
}

/// Checks a login name on a host: up to 64 characters of the POSIX portable set.
pub fn check_login_name(user: &str) -> Result<(), String> {
    let ok = (1..=64).contains(&user.len())
        && !user.starts_with(['-', '.', '@'])
        && !user.ends_with('@')
        && user.chars().all(|c| c.is_ascii_alphanumeric() || "._-@".contains(c));
    if ok {
        Ok(())
    } else {
        Err("Use a login name such as root or first.last@domain: letters, digits and . _ - @".into())
    }
}

/// An SSH destination: `user@address:port`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SshTarget {
    /// Login name; `root` if omitted.
    pub user: String,
    /// Host name or IP address.
    pub address: String,
    /// Port; 22 if omitted.
    pub port: u16,
}

impl SshTarget {
    /// Parses one pasted line: `[ssh://][user@]address[:port]`. An IPv6 address needs brackets if a port follows.
    pub fn parse(line: &str) -> Result<Self, String> {
        let line = line.trim();
        let line = match line.split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("ssh") => rest.trim_end_matches('/'),
            Some(_) => return Err("Only ssh:// URLs are supported, such as ssh://ops@10.0.0.11:22".into()),
            None => line,
        };
        let (user, rest) = line.rsplit_once('@').unwrap_or(("root", line));
        check_login_name(user)?;
        let (address, port) = split_port(rest)?;
        check_address(address)?;
        Ok(Self { user: user.to_owned(), address: address.to_owned(), port: port.unwrap_or(22) })
    }
}

/// Splits `address[:port]`. An IPv6 address needs brackets if a port follows.
pub(crate) fn split_port(text: &str) -> Result<(&str, Option<u16>), String> {
    if text.parse::<IpAddr>().is_ok() {
        return Ok((text, None));
    }
    let (address, tail) = match text.strip_prefix('[') {
        Some(inner) => inner.split_once(']').ok_or("The IPv6 address has no closing bracket")?,
        None => text.split_at(text.find(':').unwrap_or(text.len())),
    };
    if tail.is_empty() {
        return Ok((address, None));
    }
    let port = tail.strip_prefix(':').and_then(|port| port.parse().ok()).filter(|&port| port > 0);
    Ok((address, Some(port.ok_or("The port must be a number from 1 to 65535")?)))
}

/// Formats `address` for a URL, with brackets around an IPv6 address.
pub fn url_host(address: &str) -> String {
    if address.contains(':') { format!("[{address}]") } else { address.to_owned() }
}

/// Splits a client or peer URL into its address, without brackets, and its port.
///
/// The `url` crate cannot tell port 80 from a missing port, and it normalizes the host, which callers compare as text.
pub fn split_url(url: &str) -> Result<(String, u16), String> {
    let error = || format!("{url} is not a URL with a port");
    let rest = url.split_once("://").ok_or_else(error)?.1;
    let (address, port) = rest.rsplit_once(':').ok_or_else(error)?;
    Ok((address.trim_matches(['[', ']']).to_owned(), port.parse().map_err(|_| error())?))
}

/// Whether `host` is `0.0.0.0` or `::`, on which a listener accepts connections to all addresses.
pub fn is_wildcard(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}

/// Whether `host` is `localhost` or a loopback address.
pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// The maximum number of labels per cluster or host.
const MAX_LABELS: usize = 20;

/// Maximum length of a label's key, and of its value.
const MAX_LABEL_PART_CHARS: usize = 63;

/// Validates, trims and sorts labels.
pub fn normalize_labels(input: &[String]) -> Result<Vec<String>, String> {
    let input = input.iter().map(|label| label.trim()).filter(|label| !label.is_empty());
    if input.clone().count() > MAX_LABELS {
        return Err(format!("Use at most {MAX_LABELS} labels"));
    }

    let mut labels: Vec<(&str, &str)> = Vec::new();
    for label in input {
        let (key, value) =
            label.split_once('=').ok_or_else(|| format!("Invalid label “{label}”; use key=value, such as env=prod"))?;
        if !is_valid_label_part(key) || !is_valid_label_part(value) {
            return Err(format!(
                "Invalid label “{label}”: the key and the value must each have 1 to {MAX_LABEL_PART_CHARS} letters, digits \
                 or . _ - / and no spaces"
            ));
        }
        if labels.iter().any(|(known, _)| *known == key) {
            return Err(format!("Duplicate label key {key}; each key can have only one value"));
        }
        labels.push((key, value));
    }
    labels.sort_unstable();
    Ok(labels.into_iter().map(|(key, value)| format!("{key}={value}")).collect())
}

fn is_valid_label_part(text: &str) -> bool {
    let allowed = |c: char| c.is_alphanumeric() || "._-/".contains(c);
    (1..=MAX_LABEL_PART_CHARS).contains(&text.chars().count()) && text.chars().all(allowed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn next_in_sequence_suggests_the_next_unused_numbered_name() {
        let list = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        for (names, reserved, next) in [
            ("etcd1 etcd2", "", Some("etcd3")),
            ("etcd-1", "etcd-2 other7", Some("etcd-3")),
            ("kv03 kv01", "", Some("kv04")),
            ("etcd1 db2", "", None),
            ("default", "", None),
            ("etcd-10-0-0-7", "", None),
            ("", "", None),
        ] {
            assert_eq!(next_in_sequence(&list(names), &list(reserved)).as_deref(), next, "{names}");
        }
    }

    #[test]
    fn rejects_names_with_unsafe_characters() {
        for good in ["demo", "pg-prod.b_2", "A", "x".repeat(63).as_str()] {
            assert_eq!(check_name(good), Ok(()), "{good}");
        }
        for bad in ["", "a b", "a\nb", "it's", "a\"b", "$(reboot)", "x".repeat(300).as_str(), "🦀", "-a", "a-", "a/b"]
        {
            assert!(check_name(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn data_dir_must_be_absolute_normalized_and_not_a_system_path() {
        for good in ["/var/lib/etcd", "/data/etcd-1", "/srv/etcd/x"] {
            assert_eq!(check_data_dir(good), Ok(()), "{good}");
        }
        for bad in [
            "",
            "var/lib",
            "/",
            "/var",
            "/var/lib",
            "/home/anna",
            "/etc/x",
            "/a//b",
            "/a/../b",
            "/a/b/",
            "/a b/c",
            "/a/$(x)",
            "/a/'b",
        ] {
            assert!(check_data_dir(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn parses_ssh_targets() {
        let target = |user: &str, host: &str, port_number| SshTarget {
            user: user.into(),
            address: host.into(),
            port: port_number,
        };
        assert_eq!(SshTarget::parse("ops@10.77.0.11:2222"), Ok(target("ops", "10.77.0.11", 2222)));
        assert_eq!(SshTarget::parse(" db1.example.net "), Ok(target("root", "db1.example.net", 22)));
        assert_eq!(SshTarget::parse("ops@[fd00::1]:22"), Ok(target("ops", "fd00::1", 22)));
        assert_eq!(SshTarget::parse("fd00::1"), Ok(target("root", "fd00::1", 22)));
        assert_eq!(SshTarget::parse("ssh://J.Doe@db1:2222/"), Ok(target("J.Doe", "db1", 2222)));
        for bad in [
            "-l@x",
            "http://x",
            "ssh://ops:secret@x",
            "[fd00::1]22",
            "",
            "@x",
            "a b@c",
            "x:0",
            "x:99999",
            "-oProxyCommand=x",
            "root@-x",
            "999.1.1.1",
            "x;reboot",
        ] {
            assert!(SshTarget::parse(bad).is_err(), "{bad}");
        }
    }

    proptest! {
        #[test]
        fn an_accepted_name_has_no_special_character(name in ".*") {
            if check_name(&name).is_ok() {
                prop_assert!(name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)));
            }
        }

        #[test]
        fn parsed_ssh_user_and_address_never_start_with_a_dash(line in ".{0,60}") {
            if let Ok(target) = SshTarget::parse(&line) {
                prop_assert!(!target.address.starts_with('-') && !target.user.starts_with('-'));
            }
        }
    }

    #[test]
    fn urls_split_into_address_and_port() {
        assert_eq!(split_url("http://10.0.0.1:2379"), Ok(("10.0.0.1".into(), 2379)));
        assert_eq!(split_url("http://[fd00::1]:2379"), Ok(("fd00::1".into(), 2379)));
        assert!(split_url("nonsense").is_err());
    }

    fn normalize(labels: &[&str]) -> Result<Vec<String>, String> {
        normalize_labels(&labels.iter().map(|&label| label.to_owned()).collect::<Vec<_>>())
    }

    #[test]
    fn labels_are_sorted_and_keys_are_unique() {
        assert_eq!(normalize(&[" team=db ", "", "env=prod"]).expect("labels"), ["env=prod", "team=db"]);
        assert!(normalize(&["env=prod", "env=test"]).expect_err("duplicate key").contains("Duplicate label key env"));
    }

    #[test]
    fn rejects_invalid_labels() {
        assert!(normalize(&["prod"]).expect_err("no value").contains("key=value"));
        for invalid in ["=x", "env=", "a b=c", "a=b c", "a=b=c", "env=\u{7}"] {
            assert!(normalize(&[invalid]).is_err(), "{invalid}");
        }
        let long = format!("k={}", "x".repeat(64));
        assert!(normalize(&[&long]).is_err());
        let many: Vec<String> = (0..21).map(|n| format!("k{n}=v")).collect();
        assert!(normalize_labels(&many).expect_err("too many labels").contains("at most 20"));
    }
}
