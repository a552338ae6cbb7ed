-- The check of the applications after an operation: rules::operations::followup::Followup. It has key names.
CREATE TABLE followups (
    operation TEXT PRIMARY KEY NOT NULL REFERENCES operations (id) ON DELETE CASCADE,
    is_open INTEGER NOT NULL,
    key_id TEXT NOT NULL,
    sealed BLOB NOT NULL
) STRICT;
CREATE INDEX open_followups ON followups (is_open) WHERE is_open = 1;
