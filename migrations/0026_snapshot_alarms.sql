-- JSON array of alarm names; NULL for snapshots whose alarms were not read.
ALTER TABLE snapshots ADD COLUMN alarms TEXT;
-- The member had keys in the v2 store, which a snapshot does not contain.
ALTER TABLE snapshots ADD COLUMN omits_v2_data INTEGER NOT NULL DEFAULT 0;
