-- The alert ended because its cluster was removed, not because the problem did.
ALTER TABLE alerts ADD COLUMN cluster_removed INTEGER NOT NULL DEFAULT 0;
