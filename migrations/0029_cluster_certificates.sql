-- A cluster's CAs (`current`, `next`) and uploaded member certificates (`member:NAME`), each with its encrypted key.
-- `cluster` has no foreign key, because an installation creates the CA before it registers the cluster.

CREATE TABLE cluster_certificates (
    cluster TEXT NOT NULL,
    name TEXT NOT NULL,
    certificate TEXT NOT NULL,
    key_id TEXT NOT NULL,
    sealed BLOB NOT NULL,
    PRIMARY KEY (cluster, name)
) STRICT;

ALTER TABLE clusters ADD COLUMN auto_renew INTEGER NOT NULL DEFAULT 1;
