//! Parameters for adopting a cluster. Adoption changes nothing on the hosts or in the cluster, and reports its findings
//! as plan checks. Credentials are stored encrypted and referenced by ID.

use crate::backups::continuous::is_continuous_backup_wanted;
use crate::clusters::{ConnectionMode, Scheme};
use crate::ids::{HostId, SecretId};
use crate::names;
use crate::operations::install::enabled;
use crate::problem::FieldError;
use serde::{Deserialize, Serialize};

const MAX_ENDPOINTS: usize = 16;

/// Parameters of `adopt_cluster`. Discovery starts from either `endpoint` or `host`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AdoptParams {
    /// Cluster name in the console.
    pub name: String,
    /// Client URL of a member, or a comma-separated list. The scheme and port are optional. Discovered on `host` if
    /// empty.
    #[serde(default)]
    pub endpoint: String,
    /// A registered host that runs a member.
    #[serde(default)]
    pub host: Option<HostId>,
    /// Connection mode.
    #[serde(default)]
    pub reach: ConnectionMode,
    /// ID of the client credentials stored with `POST /credentials`.
    #[serde(default)]
    pub access: Option<SecretId>,
    /// Read the CA certificate, a client certificate and its key from `host`, and store them encrypted. Has no effect
    /// without `host`, if the cluster does not use TLS, or if `access` contains certificates. Default: true.
    #[serde(default = "enabled")]
    pub credentials_from_host: bool,
    /// Import the CA key that is stored beside the CA certificate on `host`, so that the console can issue certificates.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub import_ca_key: bool,
    /// Schedule a snapshot for every day at 02:00 UTC. Default: true.
    #[serde(default = "enabled")]
    pub daily_backup: bool,
    /// Record every revision, unless the plan notes why continuous backup stays off. Default: the value of
    /// `daily_backup`, which is true. For Kubernetes, the default also needs encrypted storage and a low write rate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub continuous_backup: Option<bool>,
}

impl Default for AdoptParams {
    fn default() -> Self {
        Self {
            name: String::new(),
            endpoint: String::new(),
            host: None,
            reach: ConnectionMode::default(),
            access: None,
            credentials_from_host: enabled(),
            import_ca_key: false,
            daily_backup: enabled(),
            continuous_backup: None,
        }
    }
}

impl AdoptParams {
    pub fn continuous_backup(&self) -> bool {
        is_continuous_backup_wanted(self.continuous_backup, self.daily_backup)
    }

    pub fn validate(&self) -> Vec<FieldError> {
        let mut errors = Vec::new();
        let mut check = |field: &str, result: Result<(), String>| {
            if let Err(message) = result {
                errors.push(FieldError { field: field.into(), message });
            }
        };
        check("name", names::check_name(&self.name));
        match (&self.host, self.endpoint.as_str()) {
            (None, "") => {
                check("endpoint", Err("Enter the client URL of a member, or select a host that runs a member".into()))
            }
            (Some(_), "") => {}
            (_, url) => check("endpoint", client_urls(url, Scheme::Http).map(drop)),
        }
        if self.host.is_none() && self.import_ca_key {
            check("host", Err("Select the host from which to read the TLS files".into()));
        }
        errors
    }
}

/// Converts endpoints, as etcdctl accepts them, to client URLs with a scheme and a port. The result is never empty.
pub fn client_urls(endpoints: &str, default_scheme: Scheme) -> Result<Vec<String>, String> {
    let endpoints =
        endpoints.split(|c: char| c == ',' || c.is_whitespace()).map(|endpoint| endpoint.trim_matches(['"', '\'']));
    let endpoints: Vec<&str> = endpoints.filter(|endpoint| !endpoint.is_empty()).collect();
    if !(1..=MAX_ENDPOINTS).contains(&endpoints.len()) {
        return Err(format!("Enter 1 to {MAX_ENDPOINTS} endpoints, such as https://db1.example.net:2379"));
    }
    endpoints.into_iter().map(|endpoint| client_url(endpoint, default_scheme)).collect()
}

fn client_url(endpoint: &str, default_scheme: Scheme) -> Result<String, String> {
    let (scheme, rest) = match endpoint.split_once("://") {
        None => (if default_scheme == Scheme::Https { "https" } else { "http" }, endpoint),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => ("http", rest),
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => ("https", rest),
        Some(_) => return Err("The scheme must be http or https".into()),
    };
    let authority = rest.trim_end_matches('/');
    if authority.contains('/') {
        return Err("Remove the path after the port".into());
    }
    if authority.contains('@') {
        return Err("Remove the user and password from the endpoint, and enter them as credentials".into());
    }
    let (address, port) = names::split_port(authority)?;
    names::check_address(address)?;
    Ok(format!("{scheme}://{}:{}", names::url_host(address), port.unwrap_or(2379)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_parser_adds_the_default_scheme_and_port_and_rejects_invalid_urls() {
        let urls = |text: &str, scheme| client_urls(text, scheme).map(|urls| urls.join(" "));
        let sample = include_str!("../../../../tests/cases/endpoints.txt").lines();
        let sample: Vec<String> = sample.map(|line| urls(line, Scheme::Http).expect(line)).collect();
        let first = "http://127.0.0.1:23790";
        assert_eq!(sample, [first, first, "http://127.0.0.1:23790 http://127.0.0.1:23792"]);
        assert_eq!(
            urls("\"db1, HTTP://[fd00::1]:2479/\"", Scheme::Https).as_deref(),
            Ok("https://db1:2379 http://[fd00::1]:2479")
        );
        for bad in ["", ",", "ftp://x:1", "http://x:2379/v3", "http://:2379", "x:0", "http://root:secret@x:2379"] {
            assert!(urls(bad, Scheme::Http).is_err(), "{bad}");
        }
    }

    #[test]
    fn adoption_schedules_snapshots_unless_the_caller_declines() {
        let params: AdoptParams = serde_json::from_str(r#"{"name":""}"#).expect("defaults");
        assert!(params.daily_backup && params.credentials_from_host && params == AdoptParams::default());
        let declined = AdoptParams { daily_backup: false, credentials_from_host: false, ..params };
        assert_eq!(serde_json::from_value::<AdoptParams>(serde_json::json!(declined)).expect("valid"), declined);
    }

    #[test]
    fn adoption_requires_an_endpoint_or_a_host() {
        let fields = |params: &AdoptParams| params.validate().into_iter().map(|e| e.field).collect::<Vec<_>>();
        let params = AdoptParams { name: "orders".into(), ..AdoptParams::default() };
        assert_eq!(fields(&params), ["endpoint"]);
        let host = AdoptParams { host: Some(HostId::from_random([1; 10])), ..params.clone() };
        assert!(fields(&host).is_empty());
        assert_eq!(fields(&AdoptParams { endpoint: "db1".into(), import_ca_key: true, ..params.clone() }), ["host"]);
        assert_eq!(
            fields(&AdoptParams { name: String::new(), endpoint: "x:y".into(), ..params }),
            ["name", "endpoint"]
        );
    }
}
