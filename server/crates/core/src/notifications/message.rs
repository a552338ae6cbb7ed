//! The content of notifications, and its format for each kind of channel.

use quorate_domain::Timestamp;
use quorate_domain::ids::ChannelId;
use quorate_domain::monitoring::findings::Alert;
use quorate_rules::monitoring::discovery::prometheus_labels;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// The maximum length of a text in a chat message. A finding's evidence can quote long error output.
const MAX_CHAT_TEXT_CHARS: usize = 500;
/// The maximum size of a chat message with several notifications. Discord accepts 2,000 characters.
const MAX_CHAT_BYTES: usize = 2000;
const REMOVED_TEXT: &str = "The cluster was removed from the console and is no longer monitored.";

/// One notification. A test message has no alert.
pub(super) struct Message {
    alert: Option<Alert>,
    /// One line, such as "[CRITICAL] orders: No quorum".
    pub title: String,
    text: String,
    link: String,
    at: Timestamp,
}

impl Message {
    pub fn new(mut alert: Alert, public_url: &str) -> Self {
        // The readers of a channel are unknown, so no key rule can permit a name.
        alert.finding.hide_quoted_keys(|_| false);
        let finding = &alert.finding;
        let (state, text) = match alert.resolved_at {
            Some(_) if alert.cluster_removed => {
                ("removed", format!("{REMOVED_TEXT} Last known state: {}", finding.brief()))
            }
            Some(_) => ("resolved", format!("Firing since {}: {}", alert.started_at.to_utc_text(), finding.brief())),
            None => (finding.severity.name(), finding.brief()),
        };
        let (object, link) = match &alert.cluster {
            Some(_) if alert.cluster_removed => (alert.cluster_name.as_str(), format!("{public_url}/")),
            Some(id) if finding.code.is_about_quota() => {
                (alert.cluster_name.as_str(), format!("{public_url}/clusters/{id}/keys/space"))
            }
            Some(id) => (alert.cluster_name.as_str(), format!("{public_url}/clusters/{id}")),
            None => ("Quorate", format!("{public_url}/")),
        };
        let heading = if alert.resolved_at.is_some() { finding.heading() } else { finding.alert_title() };
        let title = to_single_line(&format!("[{}] {object}: {}", state.to_uppercase(), heading));
        Self { title, text, link, at: alert.resolved_at.unwrap_or(alert.started_at), alert: Some(alert) }
    }

    pub fn test(channel: &str, public_url: &str, now: Timestamp) -> Self {
        Self {
            alert: None,
            title: "[TEST] Quorate: Test notification".into(),
            text: format!("The notification channel {channel} works. No action is needed."),
            link: format!("{public_url}/settings/notifications"),
            at: now,
        }
    }

    pub fn is_test(&self) -> bool {
        self.alert.is_none()
    }
}

fn to_single_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// The body for a generic webhook. `id` is the same when a notification is sent again.
pub(super) fn webhook(message: &Message) -> Value {
    let (status, id) = match &message.alert {
        None => ("test", format!("test-{}", message.at.0)),
        Some(alert) if alert.cluster_removed => ("removed", format!("{}-removed", alert.id)),
        Some(alert) if alert.resolved_at.is_some() => ("resolved", format!("{}-resolved", alert.id)),
        Some(alert) => ("firing", format!("{}-{}", alert.id, alert.finding.severity.name())),
    };
    let Message { alert, title, text, link, .. } = message;
    json!({"id": id, "status": status, "title": title, "text": text, "url": link, "alert": alert})
}

/// Escapes `&`, `<` and `>`, which Slack treats as markup, and formats the text as inline code. Otherwise Mattermost
/// would render Markdown and notify users on a plain `@channel`.
fn to_inline_code(text: &str) -> String {
    let mut escaped = String::new();
    let mut length = 0;
    for character in to_single_line(text).chars() {
        let mut buffer = [0; 4];
        let piece: &str = match character {
            '`' => "'",
            '&' => "&amp;",
            '<' => "&lt;",
            '>' => "&gt;",
            other => other.encode_utf8(&mut buffer),
        };
        length += piece.chars().count();
        if length > MAX_CHAT_TEXT_CHARS {
            escaped.push('…');
            break;
        }
        escaped.push_str(piece);
    }
    format!("`{escaped}`")
}

fn chat_text(messages: &[Message]) -> String {
    let block =
        |m: &Message| format!("{} <{}|Open in Quorate>\n{}", to_inline_code(&m.title), m.link, to_inline_code(&m.text));
    messages.iter().map(block).collect::<Vec<_>>().join("\n\n")
}

/// How many of the first messages fit in one chat message; at least one.
pub(super) fn count_fitting_chat_message(messages: &[Message]) -> usize {
    (2..=messages.len()).take_while(|count| chat_text(&messages[..*count]).len() <= MAX_CHAT_BYTES).last().unwrap_or(1)
}

pub(super) fn slack(messages: &[Message]) -> Value {
    json!({"text": chat_text(messages), "unfurl_links": false})
}

/// The local part of an email's Message-ID. It is the same in a retry, so that mail systems can discard the duplicate.
pub(super) fn email_id(channel: &ChannelId, messages: &[Message]) -> String {
    let content: Value = messages.iter().map(webhook).collect();
    hex::encode(&Sha256::digest(format!("{channel}{content}"))[..16])
}

/// The subject and the plain-text body of an email.
pub(super) fn email(messages: &[Message]) -> (String, String) {
    let subject = match messages {
        [] => String::new(),
        [only] => only.title.clone(),
        [first, rest @ ..] => format!("{} (and {} more)", first.title, rest.len()),
    };
    let block = |m: &Message| format!("{}\n{}\n\n{}\n\n{}\n", m.title, m.at.to_utc_text(), m.text, m.link);
    (subject, messages.iter().map(block).collect::<Vec<_>>().join("\n----\n\n"))
}

/// The body for Alertmanager. A firing alert has no `endsAt`, so Alertmanager's `resolve_timeout` applies. Alertmanager's
/// clock is `offset_millis` ahead of the console's.
pub(super) fn alertmanager(messages: &[Message], offset_millis: i64) -> Value {
    let to_alertmanager_alert = |message: &Message| {
        let mut body = json!({"labels": {"alertname": "QuorateTest"}, "generatorURL": message.link});
        let Some(alert) = &message.alert else {
            body["annotations"] = json!({"summary": message.title, "description": message.text});
            return body;
        };
        let finding = &alert.finding;
        let mut labels = prometheus_labels("label_", &alert.labels);
        let builtin = [
            ("alertname", "QuorateAlert"),
            ("cluster", alert.cluster_name.as_str()),
            ("code", finding.code.name()),
            ("severity", finding.severity.name()),
            ("subject", finding.subject.as_str()),
        ];
        labels.extend(builtin.map(|(name, value)| (name.to_owned(), value.to_owned())));
        labels.retain(|_, value| !value.is_empty());
        body["labels"] = json!(labels);
        let description = if alert.cluster_removed { &message.text } else { &finding.evidence };
        body["annotations"] = json!({"summary": finding.alert_title(), "description": description});
        body["startsAt"] = json!(alert.started_at.plus_millis(offset_millis).to_rfc3339());
        if let Some(end) = alert.resolved_at {
            // Alertmanager rejects an end before the start, which would block the queue after a clock correction.
            body["endsAt"] = json!(end.max(alert.started_at).plus_millis(offset_millis).to_rfc3339());
        }
        body
    };
    messages.iter().map(to_alertmanager_alert).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::monitoring::findings::{Finding, FindingCode};
    use quorate_domain::{ClusterId, Severity};

    fn message(resolved_at: Option<Timestamp>) -> Message {
        let finding = Finding::new(FindingCode::MemberDown, Severity::Warning, "` <!channel> & @here");
        let finding = finding.with_subject("db1\r\nBcc: x");
        let (cluster, labels) = (Some(ClusterId::from_random([0; 10])), vec!["k8s.io/zone=a".to_owned()]);
        let started_at = Timestamp(5000);
        let alert = Alert {
            id: 7,
            cluster,
            cluster_name: "orders".into(),
            labels,
            finding,
            started_at,
            resolved_at,
            silence: None,
            cluster_removed: false,
        };
        Message::new(alert, "https://localhost")
    }

    #[test]
    fn full_database_links_to_the_space_page() {
        let finding = Finding::new(FindingCode::NoSpace, Severity::Critical, "");
        let message = Message::new(Alert { finding, ..message(None).alert.unwrap() }, "https://localhost");
        assert_eq!(message.link, "https://localhost/clusters/c-aaaaaaaaaaaaaaaa/keys/space");
    }

    #[test]
    fn cluster_text_cannot_inject_chat_markup_or_email_headers() {
        let expected = "`[WARNING] orders: Member down: db1  Bcc: x` \
            <https://localhost/clusters/c-aaaaaaaaaaaaaaaa|Open in Quorate>\n`' &lt;!channel&gt; &amp; @here`";
        assert_eq!(slack(&[message(None)])["text"], expected);
        let (subject, _) = email(&[message(None), message(None)]);
        assert_eq!(subject, "[WARNING] orders: Member down: db1  Bcc: x (and 1 more)");
    }

    #[test]
    fn chat_messages_fit_the_size_limit_after_escaping() {
        for (text, capacity) in [("short".to_owned(), 10), ("x".repeat(400), 3), ("&".repeat(5000), 3)] {
            let messages: Vec<Message> = (0..10).map(|_| Message { text: text.clone(), ..message(None) }).collect();
            assert_eq!(count_fitting_chat_message(&messages), capacity, "{text}");
        }
        let longest = Message { title: "<".repeat(5000), text: "&".repeat(5000), ..message(None) };
        assert!(chat_text(&[longest]).len() <= MAX_CHAT_BYTES);
    }

    #[test]
    fn email_id_is_deterministic_and_differs_by_channel_and_notification_list() {
        let id = |channel: u8, messages: &[Message]| email_id(&ChannelId::from_random([channel; 10]), messages);
        let first = id(1, &[message(None)]);
        assert_eq!(first, id(1, &[message(None)]));
        assert_ne!(first, id(2, &[message(None)]));
        assert_ne!(first, id(1, &[message(Some(Timestamp(6000)))]));
        assert_ne!(first, id(1, &[message(None), message(Some(Timestamp(6000)))]));
    }

    #[test]
    fn alertmanager_labels_are_sanitized_and_unchanged_when_the_alert_resolves() {
        let body = alertmanager(&[message(None), message(Some(Timestamp(1000)))], 0);
        assert_eq!(body[0]["labels"]["label_k8s_io_zone"], "a");
        assert_eq!(body[0]["labels"], body[1]["labels"]);
        assert!(body[0].get("endsAt").is_none());
        assert_eq!(body[1]["endsAt"], body[1]["startsAt"]);
    }

    #[test]
    fn alertmanager_gets_times_by_its_own_clock() {
        let body = alertmanager(&[message(Some(Timestamp(7000)))], -4000);
        let expected = [1000, 3000].map(|millis| json!(Timestamp(millis).to_rfc3339()));
        assert_eq!([body[0]["startsAt"].clone(), body[0]["endsAt"].clone()], expected);
    }
}
