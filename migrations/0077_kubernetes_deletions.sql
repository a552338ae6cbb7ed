-- The Namespaces and CRDs of a cluster, and their recent deletions: a list of rules::keys::deletions::FolderRecord.
-- It has key names.
CREATE TABLE kubernetes_deletions (
    cluster TEXT PRIMARY KEY NOT NULL REFERENCES clusters (id) ON DELETE CASCADE,
    key_id TEXT NOT NULL,
    sealed BLOB NOT NULL
) STRICT;
