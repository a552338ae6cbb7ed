//! Notification channels: where alerts are sent, and which alerts each channel receives.

use crate::ids::ChannelId;
use crate::monitoring::findings::Alert;
use crate::{Severity, Timestamp};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The protocol and message format of a notification channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ChannelKind {
    /// One JSON document per notification.
    #[default]
    Webhook,
    /// A Slack-compatible incoming webhook.
    Slack,
    /// Email.
    Smtp,
    /// Prometheus Alertmanager's API v2.
    Alertmanager,
}

impl ChannelKind {
    pub const ALL: [Self; 4] = [Self::Webhook, Self::Slack, Self::Smtp, Self::Alertmanager];

    /// The name in the UI.
    pub fn label(self) -> &'static str {
        match self {
            Self::Webhook => "Webhook",
            Self::Slack => "Slack-compatible",
            Self::Smtp => "Email",
            Self::Alertmanager => "Alertmanager",
        }
    }
}

/// A notification channel to create or update.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ChannelRequest {
    /// Unique name in the console.
    pub name: String,
    /// Protocol and message format.
    pub kind: ChannelKind,
    /// The webhook URL, Alertmanager's base URL, `smtp://HOST[:587]` (STARTTLS) or `smtps://HOST[:465]`. Stored
    /// encrypted. Required for a new channel; omit it in an update to keep the stored URL.
    pub url: Option<String>,
    /// Send only alerts of clusters that have all of these `key=value` labels. Default: all alerts.
    #[serde(default)]
    pub labels: Vec<String>,
    /// Send only alerts of at least this severity. Default: all alerts.
    pub min_severity: Option<Severity>,
    /// User for SMTP or HTTP basic authentication.
    #[serde(default)]
    pub user: String,
    /// The user's password or, without `user`, an HTTP bearer token. Omit it to keep the stored value. An empty string
    /// deletes it.
    pub password: Option<String>,
    /// The key for a webhook's `Quorate-Signature` header. Omit it to keep the stored value. An empty string deletes
    /// it.
    pub signing_secret: Option<String>,
    /// CA certificates (PEM) to trust instead of the system's.
    #[serde(default)]
    pub ca_certificate: String,
    /// Email only: the sender address.
    #[serde(default)]
    pub from: String,
    /// Email only: the recipient addresses.
    #[serde(default)]
    pub to: Vec<String>,
    /// Email only: send to an `smtp://` relay without STARTTLS.
    #[serde(default)]
    pub plaintext: bool,
}

// The URL, password and signing secret must not reach a log.
impl fmt::Debug for ChannelRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChannelRequest").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The settings of a notification channel, without its secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ChannelSettings {
    /// Scheme, host and port of the URL. The path is not shown, because it often contains a token.
    pub target: String,
    /// The labels that a cluster must have; empty for all alerts.
    pub labels: Vec<String>,
    /// The lowest severity that is sent; null for all alerts.
    pub min_severity: Option<Severity>,
    /// User for SMTP or HTTP basic authentication; can be empty.
    pub user: String,
    /// Whether a password or bearer token is stored.
    pub has_password: bool,
    /// Whether a signing secret is stored.
    pub has_signing_secret: bool,
    /// CA certificates (PEM) that are trusted instead of the system's; can be empty.
    pub ca_certificate: String,
    /// Email only: the sender address.
    pub from: String,
    /// Email only: the recipient addresses.
    pub to: Vec<String>,
    /// Email only: whether STARTTLS is disabled.
    pub plaintext: bool,
}

impl ChannelSettings {
    /// Whether the alert matches the channel's filters.
    pub fn accepts(&self, alert: &Alert) -> bool {
        self.min_severity.is_none_or(|min| alert.finding.severity >= min)
            && self.labels.iter().all(|label| alert.labels.contains(label))
    }
}

/// A notification channel and the state of its deliveries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Channel {
    /// Channel ID, assigned by the console.
    pub id: ChannelId,
    /// Unique name in the console.
    pub name: String,
    /// Protocol and message format.
    pub kind: ChannelKind,
    /// Destination and filters.
    pub settings: ChannelSettings,
    /// Number of notifications that wait for delivery.
    pub pending: u32,
    /// Time of the last successful delivery or test.
    pub last_delivered_at: Option<Timestamp>,
    /// When the current series of failures began; null if the last attempt succeeded.
    pub failing_since: Option<Timestamp>,
    /// The error of the last attempt; empty if it succeeded.
    pub last_error: String,
}
