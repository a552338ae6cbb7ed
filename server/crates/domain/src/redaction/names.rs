//! The settings and variables whose values can be shown.

use super::is_listed;
use crate::etcd::settings;

/// Harmless settings that the table of settings lacks, or covers only with a wildcard. A wildcard would also match
/// `discovery-password` and `ETCD_PROXY_PASSWORD`.
const OTHER_SETTINGS: &str = "allowed-cn allowed-hostname discovery-cacert discovery-cert discovery-endpoints \
    discovery-key discovery-srv discovery-srv-name experimental-max-learners experimental-snapshot-catch-up-entries \
    initial-cluster initial-cluster-state initial-cluster-token peer-client-cert-auth peer-client-cert-file \
    peer-client-key-file proxy proxy-dial-timeout proxy-failure-wait proxy-read-timeout proxy-refresh-interval \
    proxy-write-timeout skip-client-san-verification unsupported-arch";
/// A discovery URL contains a token, and a proxy URL can contain a password.
const PRIVATE_SETTINGS: &str = "discovery discovery-proxy";
const PUBLIC_VARIABLES: &str = "DEBIAN_FRONTEND ETCDCTL_API ETCDCTL_CACERT ETCDCTL_CERT ETCDCTL_ENDPOINTS ETCDCTL_KEY \
    GODEBUG GOGC GOMAXPROCS GOMEMLIMIT LANG LC_ALL PATH TZ";
const SECRET_SUFFIXES: &str = "pass passphrase passwd password pwd secret token credentials apikey api-key _key _user";

pub(super) fn flag_name(name: &str) -> String {
    name.strip_prefix("ETCD_").map_or_else(|| name.to_owned(), |rest| rest.to_lowercase().replace('_', "-"))
}

/// Whether a flag (without dashes), a YAML key or a variable is known to have a harmless value.
pub fn is_public_name(name: &str) -> bool {
    let flag = flag_name(name);
    let is_setting = settings::find(&flag).is_some_and(|setting| setting.name == flag);

    (is_setting && !is_listed(PRIVATE_SETTINGS, &flag))
        || is_listed(OTHER_SETTINGS, &flag)
        || is_listed(PUBLIC_VARIABLES, name)
}

/// Whether a name announces a credential. Free text needs this guess, because no allow-list can describe it.
pub fn suggests_secret(name: &str) -> bool {
    let lowercase = name.to_ascii_lowercase();
    SECRET_SUFFIXES.split(' ').any(|suffix| lowercase.ends_with(suffix)) && !is_public_name(name)
}

/// Whether a variable holds a part of a command line, such as `DAEMON_ARGS`.
pub(super) fn holds_flags(name: &str) -> bool {
    is_variable(name) && name.rsplit('_').next().is_some_and(|suffix| is_listed("ARGS FLAGS OPTIONS OPTS", suffix))
}

pub(super) fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || "_-.".contains(c)
}

/// Whether `name` is written like an environment variable. Shorter names, such as `CN`, are parts of certificates.
pub(super) fn is_variable(name: &str) -> bool {
    name.len() > 2
        && name.starts_with(|c: char| c.is_ascii_uppercase())
        && name.chars().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_')
}

/// Whether `value` is a list of IP addresses, port mappings, or URLs that have only a host and a port. A URL can follow
/// a member name, as in `initial-cluster`.
pub(super) fn is_address_list(value: &str) -> bool {
    value.trim_end_matches(',').split(',').all(|item| match item.split_once("://") {
        Some((scheme, authority)) => {
            let (host, port) = authority.rsplit_once(':').unwrap_or_default();
            is_listed("http https", scheme.split_once('=').map_or(scheme, |(_, scheme)| scheme))
                && host.chars().all(|c| is_name_char(c) || "[:]".contains(c))
                && port.parse::<u16>().is_ok()
        }
        None => item.contains([':', '.']) && item.split([':', '.']).all(|part| part.parse::<u16>().is_ok()),
    })
}
