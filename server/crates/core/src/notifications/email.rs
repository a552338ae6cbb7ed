//! Delivery over SMTP.

use super::message::{self, Message};
use crate::config::audit_sinks::delivery_problem;
use crate::random;
use crate::webhook::TIMEOUT;
use lettre::message::Mailbox;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Certificate, CertificateStore, Tls, TlsParameters};
use lettre::transport::smtp::extension::ClientId;
use lettre::transport::smtp::{self};
use lettre::{AsyncSmtpTransport, AsyncTransport, Tokio1Executor};
use quorate_domain::Problem;
use quorate_domain::notifications::ChannelSettings;
use url::Url;

type Transport = AsyncSmtpTransport<Tokio1Executor>;

/// The sender and the recipients.
pub(super) fn addresses(settings: &ChannelSettings) -> Result<(Mailbox, Vec<Mailbox>), Problem> {
    let parse = |field: &str, text: &str| {
        let mailbox = text.parse::<Mailbox>().ok().filter(|_| !text.contains(char::is_control));
        mailbox.ok_or_else(|| Problem::field(field, format!("Invalid email address “{text}”; use name@example.net")))
    };
    let from = parse("from", &settings.from)?;
    if settings.to.is_empty() {
        return Err(Problem::field("to", "Enter at least one recipient"));
    }
    Ok((from, settings.to.iter().map(|to| parse("to", to)).collect::<Result<_, _>>()?))
}

fn transport(settings: &ChannelSettings, url: &Url, password: &str, hello: ClientId) -> Result<Transport, smtp::Error> {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let parameters = || {
        let builder = TlsParameters::builder(host.to_owned());
        if settings.ca_certificate.is_empty() {
            return builder.build();
        }
        let certificates = Certificate::from_pem(settings.ca_certificate.as_bytes())?;
        builder.certificate_store(CertificateStore::None).add_root_certificate(certificates).build()
    };
    let (tls, port) = match url.scheme() {
        "smtps" => (Tls::Wrapper(parameters()?), smtp::SUBMISSIONS_PORT),
        _ if settings.plaintext => (Tls::None, smtp::SMTP_PORT),
        _ => (Tls::Required(parameters()?), smtp::SUBMISSION_PORT),
    };
    let mut builder = Transport::builder_dangerous(host).port(url.port().unwrap_or(port)).tls(tls).hello_name(hello);
    if !settings.user.is_empty() {
        builder = builder.credentials(Credentials::new(settings.user.clone(), password.to_owned()));
    }
    Ok(builder.build())
}

/// Sends the messages as one email.
pub(super) async fn send(
    settings: &ChannelSettings,
    url: &Url,
    password: &str,
    public_url: &str,
    messages: &[Message],
) -> Result<(), Problem> {
    let ((from, to), (subject, body)) = (addresses(settings)?, message::email(messages));
    let id = format!("<{}@{}>", hex::encode(random::bytes::<16>()), from.email.domain());
    let builder = to.into_iter().fold(lettre::Message::builder().from(from), |builder, to| builder.to(to));
    let email = builder.subject(subject).message_id(Some(id)).header(ContentType::TEXT_PLAIN).body(body);
    let email = email.map_err(|error| delivery_problem(format!("Cannot build the email: {error}")))?;
    // Some relays reject lettre's default greeting, `EHLO [127.0.0.1]`.
    let domain = public_url.parse::<Url>().ok().and_then(|url| url.domain().map(str::to_owned));
    let hello = domain.filter(|domain| domain.contains('.')).map(ClientId::Domain).unwrap_or_default();
    let failed = |error: smtp::Error| delivery_problem(format!("SMTP delivery failed: {error}"));
    let transport = transport(settings, url, password, hello).map_err(failed)?;
    match tokio::time::timeout(TIMEOUT, transport.send(email)).await {
        Ok(sent) => sent.map(drop).map_err(failed),
        Err(_) => Err(delivery_problem(format!("Timed out after {} s waiting for the SMTP server", TIMEOUT.as_secs()))),
    }
}
