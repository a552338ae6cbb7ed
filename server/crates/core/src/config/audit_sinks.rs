//! Destinations for audit records. Only the configuration sets them, so an admin cannot disable them and no request can
//! choose an address. A webhook's path and secret are never shown.

use quorate_domain::Problem;
use secrecy::SecretString;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use sha2::{Digest, Sha256};
use std::fmt;
use std::str::FromStr;
use url::{Host, Url};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyslogTransport {
    /// One datagram per record (RFC 5426). Lost datagrams are not detected.
    Udp,
    /// Length-prefixed records over TCP (RFC 6587).
    Tcp,
    /// Length-prefixed records over TLS (RFC 5425).
    Tls,
}

/// A syslog server: `tcp://10.0.0.5:601`, `udp://…:514`, `tls://…:6514`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyslogServer {
    pub transport: SyslogTransport,
    pub host: String,
    pub port: u16,
}

impl FromStr for SyslogServer {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || {
            format!(
                "Invalid syslog server '{text}'; use udp://HOST[:514], tcp://HOST[:601] or tls://HOST[:6514], \
                 without a path"
            )
        };
        let url: Url = text.parse().map_err(|_| invalid())?;
        let (transport, port) = match url.scheme() {
            "udp" => (SyslogTransport::Udp, 514),
            "tcp" => (SyslogTransport::Tcp, 601),
            "tls" => (SyslogTransport::Tls, 6514),
            _ => return Err(invalid()),
        };
        let host = url.host_str().filter(|host| !host.is_empty()).ok_or_else(invalid)?;
        let has_extra_parts = !matches!(url.path(), "" | "/") || url.query().is_some() || url.fragment().is_some();
        if has_extra_parts || !url.username().is_empty() || url.password().is_some() {
            return Err(invalid());
        }
        Ok(Self { transport, host: host.trim_matches(['[', ']']).to_owned(), port: url.port().unwrap_or(port) })
    }
}

impl fmt::Display for SyslogServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = match self.transport {
            SyslogTransport::Udp => "udp",
            SyslogTransport::Tcp => "tcp",
            SyslogTransport::Tls => "tls",
        };
        if self.host.contains(':') {
            write!(f, "{scheme}://[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{scheme}://{}:{}", self.host, self.port)
        }
    }
}

/// The URL to which audit records are posted. It must use HTTPS, or HTTP to a loopback address.
#[derive(Clone, PartialEq, Eq)]
pub struct WebhookUrl(Url);

impl WebhookUrl {
    pub(crate) fn url(&self) -> &Url {
        &self.0
    }

    pub fn origin(&self) -> String {
        self.0.origin().ascii_serialization()
    }
}

impl FromStr for WebhookUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // Do not include the URL in the error, because its path may be secret.
        let invalid = || {
            "The webhook must be an https:// URL without credentials (http:// is allowed only for localhost)".to_owned()
        };
        let url: Url = text.parse().map_err(|_| invalid())?;
        let is_loopback = match url.host() {
            Some(Host::Ipv4(address)) => address.is_loopback(),
            Some(Host::Ipv6(address)) => address.is_loopback(),
            Some(Host::Domain(name)) => name == "localhost",
            None => return Err(invalid()),
        };
        let has_credentials = !url.username().is_empty() || url.password().is_some();
        if has_credentials || !(url.scheme() == "https" || (url.scheme() == "http" && is_loopback)) {
            return Err(invalid());
        }
        Ok(Self(url))
    }
}

impl fmt::Debug for WebhookUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.origin())
    }
}

macro_rules! impl_serde_as_string {
    ($type:ty, $text:expr) => {
        impl Serialize for $type {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(&$text(self))
            }
        }
        impl<'de> Deserialize<'de> for $type {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
            }
        }
    };
}

impl_serde_as_string!(SyslogServer, SyslogServer::to_string);
impl_serde_as_string!(WebhookUrl, |url: &WebhookUrl| url.0.to_string());

#[derive(Clone)]
pub enum AuditSink {
    Syslog {
        server: SyslogServer,
        /// CA certificates (PEM) to trust instead of the system's.
        ca_pem: Option<String>,
    },
    Webhook {
        url: WebhookUrl,
        secret: SecretString,
        /// CA certificates (PEM) to trust instead of the system's.
        ca_pem: Option<String>,
    },
}

impl fmt::Debug for AuditSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.target())
    }
}

impl AuditSink {
    pub fn target(&self) -> String {
        match self {
            Self::Syslog { server, .. } => server.to_string(),
            Self::Webhook { url, .. } => url.origin(),
        }
    }

    /// Returns the key of the sink's cursor. A changed destination gets a new key and so starts from the first record.
    pub(crate) fn id(&self) -> String {
        let destination = match self {
            Self::Syslog { server, .. } => server.to_string(),
            Self::Webhook { url, .. } => url.0.to_string(),
        };
        hex::encode(&Sha256::digest(destination.as_bytes())[..12])
    }
}

/// Creates a delivery error. `title` is shown to users.
pub(crate) fn delivery_problem(title: impl Into<String>) -> Problem {
    Problem::new(quorate_domain::ProblemKind::Unreachable, title)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn syslog_url_has_a_default_port_and_no_path() {
        let text = |text: &str| text.parse::<SyslogServer>().map(|server| server.to_string());
        assert_eq!(text("udp://10.0.0.5").expect("udp"), "udp://10.0.0.5:514");
        assert_eq!(text("tcp://log.example.net:1514").expect("tcp"), "tcp://log.example.net:1514");
        assert_eq!(text("tls://[fd00::5]").expect("tls"), "tls://[fd00::5]:6514");
        for bad in ["", "10.0.0.5:514", "http://x", "tcp://x/path", "tcp://u@x", "tcp://x?y"] {
            assert!(text(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn webhook_url_requires_https_except_for_loopback() {
        for good in
            ["https://siem.example.net/in/s3cret", "http://127.0.0.1:9/x", "http://localhost:9", "http://[::1]:9/"]
        {
            assert!(good.parse::<WebhookUrl>().is_ok(), "{good}");
        }
        for bad in ["http://siem.example.net/", "http://10.0.0.1/", "ftp://x", "https://u:p@x/", "nonsense"] {
            let error = bad.parse::<WebhookUrl>().expect_err(bad);
            assert!(!error.contains("u:p"), "{error}");
        }
    }

    #[test]
    fn webhook_path_is_never_displayed() {
        let url: WebhookUrl = "https://siem.example.net/in/s3cret".parse().expect("a url");
        let sink = AuditSink::Webhook { url: url.clone(), secret: SecretString::from("x"), ca_pem: None };
        assert!(!format!("{url:?} {sink:?} {} {}", sink.target(), sink.id()).contains("s3cret"));
        assert_eq!(sink.target(), "https://siem.example.net");
    }
}
