-- What fills a snapshot, or the latest analysis of a running cluster. `sealed` is a compressed space::Analysis, which has
-- key names. `at` and `etcd_cluster` are set for a cluster; a snapshot has them in its own row.
CREATE TABLE space_results (
    snapshot TEXT UNIQUE REFERENCES snapshots (id) ON DELETE CASCADE,
    cluster TEXT UNIQUE REFERENCES clusters (id) ON DELETE CASCADE,
    at INTEGER,
    etcd_cluster TEXT,
    revision INTEGER NOT NULL,
    key_id TEXT NOT NULL,
    sealed BLOB NOT NULL,
    CHECK ((snapshot IS NULL) <> (cluster IS NULL))
) STRICT;
