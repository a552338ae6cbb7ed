-- The state of a member when it was last healthy, and before its host last went down for maintenance.
CREATE TABLE member_baselines (
    host TEXT NOT NULL REFERENCES hosts (id) ON DELETE CASCADE,
    name TEXT NOT NULL,
    data_dir TEXT NOT NULL,
    before_boot INTEGER NOT NULL,
    cluster TEXT NOT NULL REFERENCES clusters (id) ON DELETE CASCADE,
    baseline TEXT NOT NULL,
    PRIMARY KEY (host, name, data_dir, before_boot)
) STRICT;
CREATE INDEX baselines_by_cluster ON member_baselines (cluster);
