-- Alerts, and each cluster's settings for findings. Neither has a foreign key: an alert outlives its cluster, and the rollback of
-- an uninstall brings a cluster back under the same ID.

-- `labels` and `finding` are JSON. `cluster` is null for an alert about the console.
CREATE TABLE alerts (
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    cluster TEXT,
    cluster_name TEXT NOT NULL,
    labels TEXT NOT NULL,
    finding TEXT NOT NULL,
    started_at INTEGER NOT NULL,
    resolved_at INTEGER
) STRICT;
CREATE INDEX alerts_by_resolution ON alerts (resolved_at);

CREATE TABLE finding_settings (
    cluster TEXT PRIMARY KEY NOT NULL,
    settings TEXT NOT NULL
) STRICT;

-- Monitoring reads unfinished and recently changed operations every few seconds.
CREATE INDEX unfinished_operations ON operations (seq) WHERE state NOT IN ('done', 'unwound', 'handed_over');
CREATE INDEX operations_by_update ON operations (updated_at);
