//! Validation of a channel's settings, and their separation into a public and an encrypted part.

use super::email;
use crate::error::CoreError;
use quorate_domain::Problem;
use quorate_domain::names::normalize_labels;
use quorate_domain::notifications::{ChannelKind, ChannelRequest, ChannelSettings};
use quorate_pki::{contains_private_key, read_cas};
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use secrecy::{ExposeSecret, SecretString};
use serde::{Deserialize, Serialize};
use url::{Position, Url};

const MAX_NAME_CHARS: usize = 63;

/// The encrypted part of a channel. An empty string means that the secret is not set.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Secrets {
    pub url: String,
    pub password: String,
    pub signing_secret: String,
}

impl Secrets {
    // serde's errors can quote their input, so they are dropped.
    pub fn encode(&self) -> Result<SecretString, CoreError> {
        let text = serde_json::to_string(self).map_err(|_| CoreError::internal("cannot encode a channel's secrets"))?;
        Ok(text.into())
    }

    pub fn decode(text: &SecretString) -> Result<Self, CoreError> {
        serde_json::from_str(text.expose_secret()).map_err(|_| CoreError::internal("cannot decode a channel's secrets"))
    }
}

/// Parses a channel's URL. Errors never include the URL, which can be secret.
pub(super) fn parse_url(kind: ChannelKind, text: &str) -> Result<Url, Problem> {
    let url = text.trim().parse::<Url>().ok().filter(|url| url.host_str().is_some_and(|host| !host.is_empty()));
    if kind != ChannelKind::Smtp {
        let url = url.filter(|url| matches!(url.scheme(), "http" | "https"));
        return url.ok_or_else(|| Problem::field("url", "Enter a URL that starts with https:// or http://"));
    }
    let server_only = |url: &Url| {
        url.username().is_empty() && url.password().is_none() && matches!(&url[Position::BeforePath..], "" | "/")
    };
    url.filter(|url| matches!(url.scheme(), "smtp" | "smtps") && server_only(url)).ok_or_else(|| {
        Problem::field("url", "Enter smtp://HOST[:PORT] or smtps://HOST[:PORT], without credentials or a path")
    })
}

fn target(url: &Url) -> String {
    format!("{}://{}", url.scheme(), &url[Position::BeforeHost..Position::AfterPort])
}

fn require(condition: bool, field: &str, message: &str) -> Result<(), Problem> {
    if condition { Ok(()) } else { Err(Problem::field(field, message)) }
}

fn valid_certificates(pem: &str) -> bool {
    let mut roots = RootCertStore::empty();
    CertificateDer::pem_slice_iter(pem.as_bytes()).all(|der| der.is_ok_and(|der| roots.add(der).is_ok()))
        && !roots.is_empty()
}

/// Checks a request. Secrets that it omits are taken from `stored`.
pub(super) fn validate(
    request: ChannelRequest,
    stored: Option<Secrets>,
) -> Result<(ChannelSettings, Secrets), Problem> {
    let (name, kind, stored) = (request.name.trim(), request.kind, stored.unwrap_or_default());
    let valid_name = (1..=MAX_NAME_CHARS).contains(&name.chars().count()) && !name.contains(char::is_control);
    require(valid_name, "name", &format!("Enter a name of 1 to {MAX_NAME_CHARS} characters on one line"))?;
    let url = parse_url(kind, request.url.as_deref().unwrap_or(&stored.url))?;
    // Keep the stored password only if the server is unchanged. Otherwise an edit could send the password to a server
    // of the editor's choice.
    let same_server = stored.url.parse().is_ok_and(|before: Url| target(&before) == target(&url));
    let keeps_password = request.password.is_none() && !stored.password.is_empty();
    require(
        same_server || !keeps_password,
        "password",
        "Enter the password or token again, because the server changed",
    )?;
    let password = request.password.unwrap_or(stored.password);
    require(!password.contains(char::is_control), "password", "Remove line breaks from the password or token")?;
    let signing_secret = request.signing_secret.unwrap_or(stored.signing_secret);
    let signs = !signing_secret.is_empty();
    require(kind == ChannelKind::Webhook || !signs, "signing_secret", "Only a generic webhook has a signing secret")?;
    let entered_ca = request.ca_certificate.trim();
    let ca_certificate = read_cas(entered_ca.as_bytes(), "").unwrap_or_default().trim().to_owned();
    let valid_ca = entered_ca.is_empty() || valid_certificates(&ca_certificate);
    require(valid_ca, "ca_certificate", "Enter CA certificates in PEM format")?;
    require(!contains_private_key(entered_ca.as_bytes()), "ca_certificate", "Remove the private key")?;
    let settings = ChannelSettings {
        target: target(&url),
        labels: normalize_labels(&request.labels).map_err(|reason| Problem::field("labels", reason))?,
        min_severity: request.min_severity,
        user: request.user.trim().to_owned(),
        has_password: !password.is_empty(),
        has_signing_secret: signs,
        ca_certificate,
        from: request.from.trim().to_owned(),
        to: request.to.iter().map(|to| to.trim().to_owned()).filter(|to| !to.is_empty()).collect(),
        plaintext: request.plaintext,
    };
    if kind == ChannelKind::Smtp {
        email::parse_addresses(&settings)?;
        require(
            settings.user.is_empty() != settings.has_password,
            "password",
            "Enter both a user and a password, or neither",
        )?;
        require(!settings.plaintext || url.scheme() == "smtp", "url", "An unencrypted relay needs an smtp:// URL")?;
        require(!settings.plaintext || !settings.has_password, "password", "A password is not sent without TLS")?;
    } else {
        let no_email_fields = settings.from.is_empty() && settings.to.is_empty() && !settings.plaintext;
        require(no_email_fields, "kind", "Only an email channel has `from`, `to` and `plaintext`")?;
    }
    Ok((settings, Secrets { url: url.into(), password, signing_secret }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn check(kind: &str, mut fields: Value, stored: Option<Secrets>) -> Result<(ChannelSettings, Secrets), Problem> {
        fields["name"] = json!("On call");
        fields["kind"] = json!(kind);
        validate(serde_json::from_value(fields).unwrap(), stored)
    }

    #[test]
    fn channel_target_omits_the_url_path_and_credentials() {
        let (settings, _) = check("slack", json!({"url": " https://u:p@[::1]:8443/T0/token?x=1"}), None).unwrap();
        assert_eq!(settings.target, "https://[::1]:8443");
    }

    #[test]
    fn invalid_settings_are_reported_per_field_without_revealing_secrets() {
        let mail = |name: &str, value: Value| {
            let mut fields = json!({"url": "smtp://localhost", "from": "q@example.net", "to": ["a@example.net"]});
            fields[name] = value;
            fields
        };
        let mut plaintext_login = mail("plaintext", json!(true));
        plaintext_login["user"] = json!("q");
        plaintext_login["password"] = json!("s3cret");
        for (kind, fields, field) in [
            ("webhook", json!({}), "url"),
            ("webhook", json!({"url": "file:///s3cret"}), "url"),
            ("webhook", json!({"url": "http://localhost", "labels": ["prod"]}), "labels"),
            ("webhook", json!({"url": "http://localhost", "password": "s3cret\n"}), "password"),
            ("webhook", json!({"url": "http://localhost", "ca_certificate": "s3cret"}), "ca_certificate"),
            ("slack", json!({"url": "http://localhost", "signing_secret": "s3cret"}), "signing_secret"),
            ("smtp", mail("url", json!("smtp://u:s3cret@localhost")), "url"),
            ("smtp", mail("from", json!("")), "from"),
            ("smtp", mail("to", json!([])), "to"),
            ("smtp", mail("to", json!(["a@example.net\r\nBcc: b@example.net"])), "to"),
            ("smtp", mail("user", json!("q")), "password"),
            ("smtp", plaintext_login, "password"),
        ] {
            let problem = check(kind, fields.clone(), None).err().unwrap_or_else(|| panic!("accepted {fields}"));
            assert!(problem.message_for(field).is_some_and(|text| !text.contains("s3cret")), "{fields}: {problem:?}");
        }
    }

    #[test]
    fn a_stored_password_is_kept_only_for_the_same_server() {
        let update = |fields: Value| {
            let stored = Secrets { url: "https://localhost/a".into(), password: "p".into(), ..Secrets::default() };
            check("webhook", fields, Some(stored))
                .ok()
                .map(|(_, secrets)| format!("{} {}", secrets.url, secrets.password))
        };
        assert_eq!(update(json!({})).unwrap(), "https://localhost/a p");
        assert_eq!(update(json!({"url": "https://localhost/b"})).unwrap(), "https://localhost/b p");
        assert_eq!(update(json!({"password": ""})).unwrap(), "https://localhost/a ");
        assert_eq!(update(json!({"url": "http://localhost/a"})), None);
    }
}
