-- The console's own transactions in etcd, from which a key's history names the author of a change.
-- `revision` is 0 until etcd confirms the transaction. `fingerprints` has 8 bytes for each written key.
CREATE TABLE key_writes (
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    cluster TEXT NOT NULL REFERENCES clusters (id) ON DELETE CASCADE,
    revision INTEGER NOT NULL DEFAULT 0,
    at INTEGER NOT NULL,
    actor TEXT NOT NULL,
    operation TEXT,
    fingerprints BLOB NOT NULL
) STRICT;
CREATE INDEX key_writes_by_revision ON key_writes (cluster, revision);
CREATE INDEX key_writes_by_time ON key_writes (at);

-- Earlier changes may have been made in the console, although they have no row.
INSERT INTO settings (name, value)
SELECT 'key_writes_since', CAST(unixepoch() * 1000 + 1000 AS TEXT) WHERE EXISTS (SELECT 1 FROM clusters);

CREATE INDEX key_undo_by_key ON key_undo (cluster, key);
