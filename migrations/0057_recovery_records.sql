-- What a step wants the user to know before the next confirmation.
ALTER TABLE operations ADD COLUMN notice TEXT NOT NULL DEFAULT '';

-- The highest revision that a member reported while a quorum recovery excluded it.
CREATE TABLE excluded_revisions (
    operation TEXT NOT NULL REFERENCES operations (id) ON DELETE CASCADE,
    member TEXT NOT NULL,
    revision INTEGER NOT NULL,
    at INTEGER NOT NULL,
    PRIMARY KEY (operation, member)
) STRICT;

-- When a quorum recovery last replaced the cluster's data.
ALTER TABLE clusters ADD COLUMN recovered_at INTEGER;
