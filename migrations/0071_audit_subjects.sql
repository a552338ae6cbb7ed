-- The cluster and the key that an audit entry is about. They decide who may read the entry, and are no part of the hash chain.
CREATE TABLE audit_subjects (
    seq INTEGER PRIMARY KEY,
    cluster TEXT NOT NULL,
    key_name BLOB
) STRICT;

-- A stored entry has its key only as text, so it gets none. A name stands for a cluster only since that cluster has had it.
WITH renames AS MATERIALIZED (SELECT object AS name, max(seq) AS seq FROM audit WHERE action = 'cluster.rename' GROUP BY object),
subjects AS (
    SELECT seq, COALESCE(
        (SELECT cluster FROM operations WHERE audit.action LIKE 'operation.%' AND id = substr(audit.detail, 1, 19)),
        (SELECT COALESCE(cluster, of_cluster) FROM snapshots WHERE vault IN (SELECT id FROM vaults) AND name = audit.object),
        (SELECT id FROM clusters LEFT JOIN renames ON renames.name = clusters.name
         WHERE clusters.name = rtrim(substr(audit.object, 1, instr(audit.object || ' ', ' ') - 1), ':')
             AND clusters.created_at <= audit.at AND COALESCE(renames.seq, 0) <= audit.seq)
    ) AS cluster FROM audit
)
INSERT INTO audit_subjects (seq, cluster) SELECT seq, cluster FROM subjects WHERE cluster IS NOT NULL;
