-- Notification channels and their delivery queues. A channel's URL and credentials are one row in `secrets`.

CREATE TABLE notification_channels (
    id TEXT PRIMARY KEY,
    name TEXT NOT NULL UNIQUE COLLATE NOCASE,
    kind TEXT NOT NULL,
    settings TEXT NOT NULL,
    secret TEXT NOT NULL,
    last_delivered_at INTEGER,
    failing_since INTEGER,
    last_error TEXT NOT NULL DEFAULT ''
) STRICT;

-- `alert` is a copy, because the alert changes when it resolves.
CREATE TABLE notification_queue (
    seq INTEGER PRIMARY KEY AUTOINCREMENT,
    channel TEXT NOT NULL REFERENCES notification_channels (id) ON DELETE CASCADE,
    alert TEXT NOT NULL,
    at INTEGER NOT NULL
) STRICT;

CREATE INDEX notification_queue_by_channel ON notification_queue (channel, seq);
