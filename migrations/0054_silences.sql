-- Silences of alerts. `silence` is JSON, and `ends_at` repeats its end for queries.
CREATE TABLE silences (
    id TEXT PRIMARY KEY NOT NULL,
    ends_at INTEGER NOT NULL,
    silence TEXT NOT NULL
) STRICT;
CREATE INDEX silences_by_end ON silences (ends_at);
