-- At most one defragmentation schedule per cluster. `settings` and `last_run` are JSON.
CREATE TABLE defrag_schedules (
    cluster TEXT PRIMARY KEY NOT NULL REFERENCES clusters (id) ON DELETE CASCADE,
    settings TEXT NOT NULL,
    next_at INTEGER,
    last_run TEXT NOT NULL DEFAULT 'null'
) STRICT;
