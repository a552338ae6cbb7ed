-- An operation that takes a host down also claims the other clusters on that host. A JSON array of IDs.
ALTER TABLE operations ADD COLUMN other_clusters TEXT NOT NULL DEFAULT '[]';
