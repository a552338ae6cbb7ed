//! Notification channels and their delivery queues. A channel's secrets are in the table `secrets`, so key rotation
//! covers them.

use crate::database::cells::{self, RowExt};
use crate::database::tx::RowReader;
use crate::{Result, Store, StoreError, Tx};
use quorate_domain::ids::ChannelId;
use quorate_domain::monitoring::findings::Alert;
use quorate_domain::notifications::{Channel, ChannelKind, ChannelSettings};
use quorate_domain::{SecretId, Timestamp};
use secrecy::SecretString;
use sqlx::sqlite::SqliteRow;
use std::collections::BTreeMap;

const PURPOSE: &str = "notification channel";
const READ_ACTION: &str = "reading notification channels";

macro_rules! select {
    ($tail:literal) => {
        sqlx::query(concat!(
            "SELECT *, (SELECT COUNT(*) FROM notification_queue WHERE channel = c.id) AS pending
             FROM notification_channels c ",
            $tail
        ))
    };
}

fn channel_from_row(row: &SqliteRow) -> Result<Channel> {
    Ok(Channel {
        id: row.parsed("id")?,
        name: row.cell("name")?,
        kind: row.variant("kind")?,
        settings: row.json("settings")?,
        pending: row.unsigned("pending")?,
        last_delivered_at: row.timestamp_opt("last_delivered_at")?,
        failing_since: row.timestamp_opt("failing_since")?,
        last_error: row.cell("last_error")?,
    })
}

fn channel_not_found(id: &ChannelId) -> StoreError {
    StoreError::not_found("notification channel", id)
}

#[quorate_macros::boxed_futures]
impl Store {
    pub async fn channels(&self) -> Result<Vec<Channel>> {
        self.reader().all(select!("ORDER BY name"), READ_ACTION).await?.iter().map(channel_from_row).collect()
    }

    pub async fn channel(&self, id: &ChannelId) -> Result<(Channel, SecretString)> {
        let row = self.reader().optional(select!("WHERE id = ?").bind(id.as_str()), READ_ACTION).await?;
        let row = row.ok_or_else(|| channel_not_found(id))?;
        let secret: SecretId = row.parsed("secret")?;
        Ok((channel_from_row(&row)?, self.secret(&secret, PURPOSE).await?.ok_or_else(|| channel_not_found(id))?))
    }

    /// Maps recipients to the sequence number of their last finished notification. The recipients that are furthest
    /// behind are omitted, because they continue at the start of the queue.
    pub async fn delivery_progress(&self, id: &ChannelId) -> Result<BTreeMap<String, i64>> {
        let query = sqlx::query("SELECT progress FROM notification_channels WHERE id = ?").bind(id.as_str());
        let row = self.reader().optional(query, READ_ACTION).await?;
        row.ok_or_else(|| channel_not_found(id))?.json("progress")
    }

    /// The oldest notifications in a channel's queue after the sequence number `after`, with their sequence numbers.
    pub async fn pending_notifications(&self, id: &ChannelId, after: i64, limit: usize) -> Result<Vec<(i64, Alert)>> {
        let query =
            sqlx::query("SELECT seq, alert FROM notification_queue WHERE channel = ? AND seq > ? ORDER BY seq LIMIT ?");
        let query = query.bind(id.as_str()).bind(after).bind(i64::try_from(limit).unwrap_or(i64::MAX));
        let rows = self.reader().all(query, "reading pending notifications").await?;
        rows.iter().map(|row| Ok((row.cell("seq")?, row.json("alert")?))).collect()
    }
}

#[quorate_macros::boxed_futures]
impl Tx {
    /// Creates or updates a channel, and replaces its secrets with `secret` under `secret_id`. Fails with `Conflict` on
    /// `name`.
    pub async fn put_channel(
        &mut self,
        id: &ChannelId,
        name: &str,
        kind: ChannelKind,
        settings: &ChannelSettings,
        (secret_id, secret): (&SecretId, &SecretString),
        now: Timestamp,
    ) -> Result<()> {
        self.delete_channel_secret(id).await?;
        self.put_secret(secret_id, PURPOSE, secret, now).await?;
        let query = sqlx::query(
            "INSERT INTO notification_channels (id, name, kind, settings, secret) VALUES (?, ?, ?, ?, ?)
             ON CONFLICT (id) DO UPDATE SET name = excluded.name, kind = excluded.kind, settings = excluded.settings,
                 secret = excluded.secret",
        )
        .bind(id.as_str())
        .bind(name.to_owned())
        .bind(cells::variant_name("kind", &kind)?)
        .bind(cells::json("settings", settings)?)
        .bind(secret_id.as_str());
        self.execute(query, "saving a notification channel").await.map(drop)
    }

    /// Deletes a channel with its secrets and its queue, and returns its name.
    pub async fn delete_channel(&mut self, id: &ChannelId) -> Result<String> {
        self.delete_channel_secret(id).await?;
        let query = sqlx::query("DELETE FROM notification_channels WHERE id = ? RETURNING name").bind(id.as_str());
        let rows = self.all(query, "deleting a notification channel").await?;
        rows.first().ok_or_else(|| channel_not_found(id))?.cell("name")
    }

    async fn delete_channel_secret(&mut self, id: &ChannelId) -> Result<()> {
        let query =
            sqlx::query("DELETE FROM secrets WHERE id = (SELECT secret FROM notification_channels WHERE id = ?)");
        self.execute(query.bind(id.as_str()), "deleting a secret").await.map(drop)
    }

    pub async fn enqueue_notifications(&mut self, alert: &Alert, now: Timestamp) -> Result<()> {
        for row in self.all(sqlx::query("SELECT id, settings FROM notification_channels"), READ_ACTION).await? {
            if row.json::<ChannelSettings>("settings")?.accepts(alert) {
                self.enqueue_notification(&row.parsed("id")?, alert, now).await?;
            }
        }
        Ok(())
    }

    pub async fn enqueue_notification(&mut self, channel: &ChannelId, alert: &Alert, now: Timestamp) -> Result<()> {
        let query = sqlx::query("INSERT INTO notification_queue (channel, alert, at) VALUES (?, ?, ?)")
            .bind(channel.as_str())
            .bind(cells::json("alert", alert)?)
            .bind(now.0);
        self.execute(query, "queueing a notification").await.map(drop)
    }

    /// Stores the sequence number of each recipient's last finished notification, and removes the notifications that
    /// are finished for all recipients.
    pub async fn dequeue_notifications(&mut self, id: &ChannelId, mut progress: BTreeMap<String, i64>) -> Result<()> {
        let last = progress.values().copied().min().unwrap_or_default();
        progress.retain(|_, seq| *seq > last);
        let query = sqlx::query("UPDATE notification_channels SET progress = ? WHERE id = ?")
            .bind(cells::json("progress", &progress)?)
            .bind(id.as_str());
        self.execute(query, "recording the progress of a delivery").await?;
        let query = sqlx::query("DELETE FROM notification_queue WHERE channel = ? AND seq <= ?");
        self.execute(query.bind(id.as_str()).bind(last), "removing delivered notifications").await.map(drop)
    }

    /// Removes the notifications that were queued before `before`, and returns their number.
    pub async fn expire_notifications(&mut self, id: &ChannelId, before: Timestamp) -> Result<u64> {
        let query = sqlx::query("DELETE FROM notification_queue WHERE channel = ? AND at < ?");
        self.execute(query.bind(id.as_str()).bind(before.0), "removing expired notifications").await
    }

    /// Records a delivery attempt. `error` is `None` for a success.
    pub async fn record_delivery(&mut self, id: &ChannelId, error: Option<&str>, now: Timestamp) -> Result<()> {
        let query = match error {
            None => sqlx::query(
                "UPDATE notification_channels SET last_error = '', failing_since = NULL, last_delivered_at = ? WHERE id = ?",
            ),
            Some(error) => sqlx::query(
                "UPDATE notification_channels SET last_error = ?, failing_since = COALESCE(failing_since, ?) WHERE id = ?",
            )
            .bind(error.to_owned()),
        };
        self.execute(query.bind(now.0).bind(id.as_str()), "recording a delivery").await.map(drop)
    }
}
