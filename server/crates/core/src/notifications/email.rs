//! Delivery over SMTP. lettre's transport gives up at the first rejected recipient, so this module sends the commands.

use super::message::{self, Message};
use super::outcome::{Failure, Outcome, Refusal, describe_refusals};
use crate::webhook::TIMEOUT;
use lettre::Address;
use lettre::message::Mailbox;
use lettre::message::header::{ContentType, MIME_VERSION_1_0};
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use lettre::transport::smtp::client::{AsyncSmtpConnection, Certificate, CertificateStore, TlsParameters};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::{ClientId, Extension, MailBodyParameter, MailParameter};
use lettre::transport::smtp::{self};
use quorate_domain::Problem;
use quorate_domain::notifications::{Channel, ChannelSettings};
use std::time::Duration;
use tokio::time::timeout;
use url::Url;

/// How long the server can take to confirm an email (RFC 5321, section 4.5.3.2.6). The server usually delivers the email
/// even if the client stops waiting, so a short timeout causes duplicates.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// The confirmation timeout for a test message. It is shorter because a user waits for the result.
const TEST_CONFIRM_TIMEOUT: Duration = Duration::from_secs(45);
const QUIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The sender and the recipients.
pub(super) fn parse_addresses(settings: &ChannelSettings) -> Result<(Mailbox, Vec<Mailbox>), Problem> {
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

async fn connect(
    settings: &ChannelSettings,
    url: &Url,
    password: &str,
    hello: &ClientId,
) -> Result<AsyncSmtpConnection, smtp::Error> {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let parameters = || -> Result<TlsParameters, smtp::Error> {
        let builder = TlsParameters::builder(host.to_owned());
        if settings.ca_certificate.is_empty() {
            return builder.build();
        }
        let certificates = Certificate::from_pem(settings.ca_certificate.as_bytes())?;
        builder.certificate_store(CertificateStore::None).add_root_certificate(certificates).build()
    };
    let (implicit_tls, starttls, port) = match url.scheme() {
        "smtps" => (Some(parameters()?), None, smtp::SUBMISSIONS_PORT),
        _ if settings.plaintext => (None, None, smtp::SMTP_PORT),
        _ => (None, Some(parameters()?), smtp::SUBMISSION_PORT),
    };
    let server = (host.to_owned(), url.port().unwrap_or(port));
    let mut connection = AsyncSmtpConnection::connect_tokio1(server, None, hello, implicit_tls, None).await?;
    if let Some(parameters) = starttls {
        connection.starttls(parameters, hello).await?;
    }
    if !settings.user.is_empty() {
        connection.auth(DEFAULT_MECHANISMS, &Credentials::new(settings.user.clone(), password.to_owned())).await?;
    }
    Ok(connection)
}

async fn with_smtp_timeout<T>(limit: Duration, step: impl Future<Output = T>) -> Result<T, Failure> {
    let timed_out = |_| Failure::Retry(format!("Timed out after {} s waiting for the SMTP server", limit.as_secs()));
    timeout(limit, step).await.map_err(timed_out)
}

fn smtp_failure(error: smtp::Error) -> Failure {
    Failure::Retry(format!("SMTP delivery failed: {error}"))
}

/// Sends the messages as one email to `recipients`, which are some or all of the channel's recipients.
pub(super) async fn send(
    channel: &Channel,
    url: &Url,
    password: &str,
    public_url: &str,
    recipients: &[String],
    messages: &[Message],
) -> Outcome {
    let settings = &channel.settings;
    let ((from, to), (subject, body)) = (parse_addresses(settings)?, message::email(messages));
    let sender = from.email.clone();
    let mut envelope: Vec<(String, Address)> =
        settings.to.iter().cloned().zip(to.iter().map(|mailbox| mailbox.email.clone())).collect();
    envelope.retain(|(recipient, _)| recipients.contains(recipient));
    let id = format!("<{}@{}>", message::email_id(&channel.id, messages), sender.domain());
    let builder = to.into_iter().fold(lettre::Message::builder().from(from), |builder, to| builder.to(to));
    let builder = builder.subject(subject).message_id(Some(id)).header(MIME_VERSION_1_0);
    let email = builder.header(ContentType::TEXT_PLAIN).body(body);
    let email = email.map_err(|error| Failure::Retry(format!("Cannot build the email: {error}")))?.formatted();
    // Some relays reject lettre's default greeting, `EHLO [127.0.0.1]`.
    let domain = public_url.parse::<Url>().ok().and_then(|url| url.domain().map(str::to_owned));
    let hello = domain.filter(|domain| domain.contains('.')).map(ClientId::Domain).unwrap_or_default();
    let confirm_timeout = if messages.iter().any(Message::is_test) { TEST_CONFIRM_TIMEOUT } else { CONFIRM_TIMEOUT };
    let mut connection =
        with_smtp_timeout(TIMEOUT, Box::pin(connect(settings, url, password, &hello))).await?.map_err(smtp_failure)?;
    let outcome = send_over_connection(&mut connection, sender, envelope, &email, confirm_timeout).await;
    // The reply to QUIT does not change the outcome.
    let _ = timeout(QUIT_TIMEOUT, connection.abort()).await;
    outcome
}

async fn send_over_connection(
    connection: &mut AsyncSmtpConnection,
    sender: Address,
    envelope: Vec<(String, Address)>,
    email: &[u8],
    confirm_timeout: Duration,
) -> Outcome {
    let mut parameters = Vec::new();
    // The email is pure ASCII unless it has an internationalized address, which needs SMTPUTF8.
    if !email.is_ascii() && connection.server_info().supports_feature(Extension::SmtpUtfEight) {
        parameters.extend([MailParameter::SmtpUtfEight, MailParameter::Body(MailBodyParameter::EightBitMime)]);
    }
    with_smtp_timeout(TIMEOUT, connection.command(Mail::new(Some(sender), parameters))).await?.map_err(smtp_failure)?;
    let (total, mut refusals) = (envelope.len(), Vec::new());
    for (recipient, address) in envelope {
        match with_smtp_timeout(TIMEOUT, connection.command(Rcpt::new(address, Vec::new()))).await? {
            Ok(_) => {}
            Err(error) if error.status().is_none() => return Err(smtp_failure(error)),
            Err(error) => {
                refusals.push(Refusal { recipient, permanent: error.is_permanent(), reply: error.to_string() })
            }
        }
    }
    // A server that requires a login or denies relaying rejects every recipient. Keep the notifications until that is
    // corrected.
    if refusals.len() == total {
        return Err(Failure::Retry(describe_refusals(&refusals)));
    }
    with_smtp_timeout(TIMEOUT, connection.command(Data)).await?.map_err(smtp_failure)?;
    match with_smtp_timeout(confirm_timeout, connection.message(email)).await? {
        Ok(_) => Ok(refusals),
        Err(error) if error.is_permanent() => {
            Err(Failure::Content(format!("The SMTP server rejected the email: {error}")))
        }
        Err(error) => Err(smtp_failure(error)),
    }
}
