//! What the console was told: defaults, then the config file, then the environment, then the command line. Invariant:
//! read once at start; a word that is not known is an error, never ignored.

use crate::http::{cidr::Cidr, public_url::PublicUrl};
use figment::{
    Figment,
    providers::{Format, Serialized, Toml},
};
use quorate_core::audit::{AuditSink, SyslogServer, WebhookUrl};
use secrecy::SecretString;
use serde::{Deserialize, Serialize};
use std::{
    net::{SocketAddr, ToSocketAddrs},
    path::PathBuf,
};

/// Everything that can be set, as it stands in a config file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Settings {
    /// Where the database, its key and caches are.
    pub data_dir: PathBuf,
    /// Address and port to listen on.
    #[serde(deserialize_with = "deserialize_listen")]
    pub listen: SocketAddr,
    /// The URL people type; `http://<listen>` if left out.
    pub public_url: Option<PublicUrl>,
    /// Proxies whose `X-Forwarded-For` is believed.
    pub trusted_proxy: Vec<Cidr>,
    /// Where etcd's releases are downloaded from.
    pub etcd_download_url: String,
    /// How long a step waits for an unavailable host or member before the operation pauses.
    pub reboot_wait_seconds: u32,
    /// Patroni namespaces to search in addition to `/service/`.
    pub patroni_namespace: Vec<String>,
    /// What is logged, in `tracing`'s filter words.
    pub log: String,
    /// Where the master key is, if not in the data directory.
    pub master_key: Option<PathBuf>,
    /// A certificate (PEM, with those that vouch for it) to serve TLS with.
    pub tls_cert: Option<PathBuf>,
    /// Its key (PEM).
    pub tls_key: Option<PathBuf>,
    /// Serve TLS with a certificate that the console makes itself.
    pub tls_self_signed: bool,
    /// A syslog server that audit rows are sent to.
    pub audit_syslog: Option<SyslogServer>,
    /// A URL that audit rows are posted to.
    pub audit_webhook: Option<WebhookUrl>,
    /// A file with the secret that batches for it are signed with.
    pub audit_webhook_secret: Option<PathBuf>,
    /// A file with the only authorities (PEM) that may vouch for both, instead of the system's.
    pub audit_ca: Option<PathBuf>,
    /// Buckets that may use the AWS credentials of this process.
    pub aws_credential_buckets: Vec<String>,
}

/// How TLS is served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TlsMode {
    /// With somebody's certificate.
    Files {
        /// The certificate, followed by those that vouch for it.
        certificate: PathBuf,
        /// Its key.
        key: PathBuf,
    },
    /// With the console's own.
    SelfSigned,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            data_dir: "/var/lib/quorate".into(),
            listen: SocketAddr::from(([127, 0, 0, 1], 3000)),
            public_url: None,
            trusted_proxy: Vec::new(),
            etcd_download_url: quorate_core::config::UPSTREAM_RELEASES.into(),
            reboot_wait_seconds: quorate_core::config::REBOOT_WAIT_SECONDS,
            patroni_namespace: Vec::new(),
            log: "info".into(),
            master_key: None,
            tls_cert: None,
            tls_key: None,
            tls_self_signed: false,
            audit_syslog: None,
            audit_webhook: None,
            audit_webhook_secret: None,
            audit_ca: None,
            aws_credential_buckets: Vec::new(),
        }
    }
}

/// The same with everything optional: one source's share.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Overrides {
    /// See [`Settings`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_dir: Option<PathBuf>,
    /// See [`Settings`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub listen: Option<SocketAddr>,
    /// See [`Settings`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public_url: Option<PublicUrl>,
    /// See [`Settings`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub trusted_proxy: Vec<Cidr>,
    /// See [`Settings`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub etcd_download_url: Option<String>,
    /// See [`Settings`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reboot_wait_seconds: Option<u32>,
    /// See [`Settings`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub patroni_namespace: Vec<String>,
    /// See [`Settings`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log: Option<String>,
    /// See [`Settings`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub master_key: Option<PathBuf>,
    /// See [`Settings`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_cert: Option<PathBuf>,
    /// See [`Settings`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_key: Option<PathBuf>,
    /// See [`Settings`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tls_self_signed: bool,
    /// See [`Settings`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audit_syslog: Option<SyslogServer>,
    /// See [`Settings`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audit_webhook: Option<WebhookUrl>,
    /// See [`Settings`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audit_webhook_secret: Option<PathBuf>,
    /// See [`Settings`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audit_ca: Option<PathBuf>,
    /// See [`Settings`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub aws_credential_buckets: Vec<String>,
}

/// Why the settings cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// The config file is not there; it was named, so it is not optional.
    #[error("config file {0} not found")]
    Missing(PathBuf),
    /// A value cannot be read.
    #[error("invalid setting: {0}")]
    Value(#[source] Box<figment::Error>),
    /// Passwords would cross a network in the clear.
    #[error(
        "{0} is not a loopback address, and passwords would cross the network in plain text; serve TLS (--tls-cert FILE \
         --tls-key FILE, or --tls-self-signed), listen on 127.0.0.1, or put a TLS-terminating proxy in front and name both: \
         --trusted-proxy <its address> --public-url https://…"
    )]
    PlainText(SocketAddr),
    /// Half of TLS.
    #[error("--tls-cert and --tls-key must be used together and cannot be combined with --tls-self-signed")]
    InvalidTlsOptions,
    /// The name would not be the one that is served.
    #[error("--public-url must start with https:// when TLS is enabled, but is {0}")]
    PlainUrl(PublicUrl),
    /// Nobody would know by which name people come.
    #[error("--listen {0} is a wildcard address; set the console's URL with --public-url https://NAME[:PORT]")]
    MissingPublicUrl(SocketAddr),
    /// Batches that nobody could trust.
    #[error("--audit-webhook requires a signing secret; set --audit-webhook-secret FILE")]
    NoSecret,
    /// A named file cannot be used.
    #[error("cannot read {}", path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// The secret is none.
    #[error("the secret in {} must be at least 16 characters long", .0.display())]
    ShortSecret(PathBuf),
}

/// Parses `ADDRESS:PORT`, `NAME:PORT`, `:PORT` (all IPv4 addresses) or `PORT` (loopback). A name resolves to IPv4 if it can.
///
/// # Errors
/// The text has none of these forms, or the name does not resolve.
pub fn parse_listen(text: &str) -> Result<SocketAddr, String> {
    let address = match text.rsplit_once(':') {
        None => format!("127.0.0.1:{text}"),
        Some(("", port)) => format!("0.0.0.0:{port}"),
        // Minimal containers have no /etc/hosts.
        Some(("localhost", port)) => format!("127.0.0.1:{port}"),
        Some(_) => text.to_owned(),
    };
    let invalid =
        |cause: String| format!("cannot listen on \"{text}\" ({cause}); use HOST:PORT, such as localhost:3000");
    let resolved = address.to_socket_addrs().map_err(|error| invalid(error.to_string()))?;
    resolved.min_by_key(SocketAddr::is_ipv6).ok_or_else(|| invalid("the name has no address".into()))
}

fn deserialize_listen<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<SocketAddr, D::Error> {
    parse_listen(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
}

impl Settings {
    /// Merges the sources; `overrides` holds what environment and command line gave.
    ///
    /// # Errors
    /// See [`SettingsError`].
    pub fn load(config: Option<&std::path::Path>, overrides: &Overrides) -> Result<Self, SettingsError> {
        let mut figment = Figment::from(Serialized::defaults(Settings::default()));
        if let Some(path) = config {
            if !path.is_file() {
                return Err(SettingsError::Missing(path.to_owned()));
            }
            figment = figment.merge(Toml::file_exact(path));
        }
        let merged = figment.merge(Serialized::defaults(overrides));
        let mut settings: Self = merged.extract().map_err(|error| SettingsError::Value(Box::new(error)))?;
        // ssh is told where its sockets and known hosts are, and works from elsewhere.
        if let Ok(absolute) = std::path::absolute(&settings.data_dir) {
            settings.data_dir = absolute;
        }
        Ok(settings)
    }

    /// What only `serve` needs: that nobody's password crosses a network in the clear.
    ///
    /// # Errors
    /// [`SettingsError::PlainText`], and what is wrong about TLS.
    pub fn check_exposure(&self) -> Result<(), SettingsError> {
        let url = self.public_url();
        if self.tls()?.is_some() {
            if !url.is_https() {
                return Err(SettingsError::PlainUrl(url));
            }
            if self.public_url.is_none() && self.listen.ip().is_unspecified() {
                return Err(SettingsError::MissingPublicUrl(self.listen));
            }
            return Ok(());
        }
        if self.listen.ip().is_loopback() || (url.is_https() && !self.trusted_proxy.is_empty()) {
            Ok(())
        } else {
            Err(SettingsError::PlainText(self.listen))
        }
    }

    /// How TLS is served; none when it is not.
    ///
    /// # Errors
    /// [`SettingsError::HalfTls`].
    pub fn tls(&self) -> Result<Option<TlsMode>, SettingsError> {
        match (&self.tls_cert, &self.tls_key, self.tls_self_signed) {
            (None, None, false) => Ok(None),
            (None, None, true) => Ok(Some(TlsMode::SelfSigned)),
            (Some(certificate), Some(key), false) => {
                Ok(Some(TlsMode::Files { certificate: certificate.clone(), key: key.clone() }))
            }
            _ => Err(SettingsError::InvalidTlsOptions),
        }
    }

    /// The URL people type.
    pub fn public_url(&self) -> PublicUrl {
        let https = matches!(self.tls(), Ok(Some(_)));
        self.public_url.clone().unwrap_or_else(|| PublicUrl::from_listen(self.listen, https))
    }

    /// Where audit rows are sent to, with the files that this names read.
    ///
    /// # Errors
    /// A webhook without its secret; a file that cannot be read.
    pub fn audit_sinks(&self) -> Result<Vec<AuditSink>, SettingsError> {
        let read = |path: &PathBuf| {
            std::fs::read_to_string(path).map_err(|source| SettingsError::File { path: path.clone(), source })
        };
        let authorities = self.audit_ca.as_ref().map(read).transpose()?;
        let mut sinks = Vec::new();
        if let Some(server) = self.audit_syslog.clone() {
            sinks.push(AuditSink::Syslog { server, ca_pem: authorities.clone() });
        }
        if let Some(url) = self.audit_webhook.clone() {
            let path = self.audit_webhook_secret.as_ref().ok_or(SettingsError::NoSecret)?;
            let secret = SecretString::from(read(path)?.trim().to_owned());
            if secrecy::ExposeSecret::expose_secret(&secret).chars().count() < 16 {
                return Err(SettingsError::ShortSecret(path.clone()));
            }
            sinks.push(AuditSink::Webhook { url, secret, ca_pem: authorities });
        }
        Ok(sinks)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(text: &str) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().expect("file");
        std::fs::write(file.path(), text).expect("write");
        file
    }

    #[test]
    fn command_line_overrides_the_file_which_overrides_defaults() {
        let file = file("listen = \"127.0.0.1:4000\"\nlog = \"debug\"\ntrusted_proxy = [\"10.0.0.0/8\"]\n");
        let overrides = Overrides { log: Some("warn".into()), ..Overrides::default() };
        let settings = Settings::load(Some(file.path()), &overrides).expect("settings");
        assert_eq!(settings.listen.port(), 4000);
        assert_eq!(settings.log, "warn");
        assert_eq!(settings.trusted_proxy.len(), 1);
        assert_eq!(settings.public_url().to_string(), "http://127.0.0.1:4000");
    }

    #[test]
    fn a_listen_address_can_be_a_name_or_a_port() {
        let listen = |text: &str| {
            let file = file(&format!("listen = \"{text}\""));
            Settings::load(Some(file.path()), &Overrides::default()).map(|settings| settings.listen.to_string())
        };
        for (text, address) in [
            ("localhost:3000", "127.0.0.1:3000"),
            ("3001", "127.0.0.1:3001"),
            (":3002", "0.0.0.0:3002"),
            ("[::1]:3003", "[::1]:3003"),
        ] {
            assert_eq!(listen(text).expect(text), address);
        }
        assert!(listen("localhost").expect_err("no port").to_string().contains("HOST:PORT"));
    }

    #[test]
    fn relative_data_dir_resolves_against_the_working_directory() {
        let overrides = Overrides { data_dir: Some("data".into()), ..Overrides::default() };
        let settings = Settings::load(None, &overrides).expect("settings");
        assert_eq!(settings.data_dir, std::env::current_dir().expect("a directory").join("data"));
    }

    #[test]
    fn rejects_an_unknown_key_and_a_missing_file() {
        let typo = file("lisen = \"127.0.0.1:4000\"\n");
        let error = Settings::load(Some(typo.path()), &Overrides::default()).expect_err("typo");
        assert!(error.to_string().contains("lisen"), "{error}");
        assert!(Settings::load(Some("/nowhere/quorate.toml".as_ref()), &Overrides::default()).is_err());
    }

    #[test]
    fn plain_http_requires_loopback_or_a_trusted_proxy() {
        let mut settings = Settings::default();
        assert!(settings.check_exposure().is_ok());
        settings.listen = "0.0.0.0:3000".parse().expect("address");
        assert!(settings.check_exposure().is_err());
        settings.trusted_proxy = vec!["10.0.0.1".parse().expect("address")];
        assert!(settings.check_exposure().is_err());
        settings.public_url = Some("https://quorate.example.net".parse().expect("url"));
        assert!(settings.check_exposure().is_ok());
    }

    #[test]
    fn tls_allows_any_address_with_an_https_public_url() {
        let mut settings = Settings { tls_self_signed: true, ..Settings::default() };
        assert_eq!(settings.public_url().to_string(), "https://127.0.0.1:3000");
        settings.listen = "0.0.0.0:443".parse().expect("address");
        assert!(matches!(settings.check_exposure(), Err(SettingsError::MissingPublicUrl(_))));
        settings.public_url = Some("http://quorate.example.net".parse().expect("url"));
        assert!(matches!(settings.check_exposure(), Err(SettingsError::PlainUrl(_))));
        settings.public_url = Some("https://quorate.example.net".parse().expect("url"));
        assert!(settings.check_exposure().is_ok());
        settings.tls_cert = Some("cert.pem".into());
        assert!(matches!(settings.check_exposure(), Err(SettingsError::InvalidTlsOptions)));
        settings.tls_self_signed = false;
        assert!(matches!(settings.check_exposure(), Err(SettingsError::InvalidTlsOptions)));
        settings.tls_key = Some("key.pem".into());
        assert!(settings.check_exposure().is_ok());
    }

    #[test]
    fn audit_webhook_requires_a_long_enough_secret() {
        let url = Some("https://siem.example.net/in".parse().expect("url"));
        let mut settings = Settings { audit_webhook: url, ..Settings::default() };
        assert!(matches!(settings.audit_sinks(), Err(SettingsError::NoSecret)));
        let secret = file("short\n");
        settings.audit_webhook_secret = Some(secret.path().to_owned());
        assert!(matches!(settings.audit_sinks(), Err(SettingsError::ShortSecret(_))));
        std::fs::write(secret.path(), "0123456789abcdef\n").expect("write");
        settings.audit_syslog = Some("tls://log.example.net".parse().expect("server"));
        let targets: Vec<String> = settings.audit_sinks().expect("sinks").iter().map(AuditSink::target).collect();
        assert_eq!(targets, ["tls://log.example.net:6514", "https://siem.example.net"]);
        settings.audit_ca = Some("/nowhere/ca.pem".into());
        assert!(matches!(settings.audit_sinks(), Err(SettingsError::File { .. })));
    }
}
