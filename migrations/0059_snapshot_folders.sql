-- `sealed` has the snapshot's key count for each folder, and its hold. `hold` is that hold as JSON, without folder names.
CREATE TABLE snapshot_folders (
    snapshot TEXT PRIMARY KEY NOT NULL REFERENCES snapshots (id) ON DELETE CASCADE,
    hold TEXT,
    key_id TEXT NOT NULL,
    sealed BLOB NOT NULL
) STRICT;
