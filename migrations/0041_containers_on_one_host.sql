-- Several members of one cluster can share a host if they run in containers.
CREATE TABLE cluster_members_new (
    cluster TEXT NOT NULL REFERENCES clusters (id) ON DELETE CASCADE,
    position INTEGER NOT NULL,
    name TEXT NOT NULL,
    host TEXT REFERENCES hosts (id) ON DELETE RESTRICT,
    client_url TEXT NOT NULL,
    peer_url TEXT NOT NULL,
    data_dir TEXT NOT NULL,
    layout TEXT NOT NULL,
    PRIMARY KEY (cluster, name)
) STRICT;
INSERT INTO cluster_members_new (cluster, position, name, host, client_url, peer_url, data_dir, layout)
    SELECT cluster, position, name, host, client_url, peer_url, data_dir, layout FROM cluster_members;
DROP TABLE cluster_members;
ALTER TABLE cluster_members_new RENAME TO cluster_members;
CREATE UNIQUE INDEX members_by_data_dir ON cluster_members (host, data_dir) WHERE data_dir <> '';
CREATE INDEX members_by_host ON cluster_members (host, cluster);
CREATE UNIQUE INDEX one_member_per_host ON cluster_members (host, cluster) WHERE instr(layout, '"container":') = 0;
