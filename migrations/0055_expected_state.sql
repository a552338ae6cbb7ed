-- What each cluster should be. `expected` is JSON.
CREATE TABLE expected_states (
    cluster TEXT PRIMARY KEY NOT NULL REFERENCES clusters (id) ON DELETE CASCADE,
    expected TEXT NOT NULL
) STRICT;

-- The snapshot was taken after a loss of data that nobody has accepted.
ALTER TABLE snapshots ADD COLUMN after_loss INTEGER NOT NULL DEFAULT 0;

CREATE INDEX baselines_with_lost_volume ON member_baselines (cluster) WHERE baseline ->> 'lost_volume' IS NOT NULL;
