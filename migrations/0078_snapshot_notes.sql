-- The text that a user gave a snapshot when taking it.
ALTER TABLE snapshots ADD COLUMN note TEXT NOT NULL DEFAULT '';
