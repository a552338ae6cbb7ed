-- During a CA rotation, a client can have a certificate from each CA. Only one of them works afterwards.

CREATE TABLE client_certificates_by_ca (
    cluster TEXT NOT NULL REFERENCES clusters (id) ON DELETE CASCADE,
    name TEXT NOT NULL,
    ca TEXT NOT NULL,
    not_after INTEGER NOT NULL,
    PRIMARY KEY (cluster, name, ca)
) STRICT;

-- A certificate lasts 365 days. One that was issued during an unfinished rotation comes from the next CA.
INSERT INTO client_certificates_by_ca
SELECT c.cluster, c.name,
    CASE WHEN EXISTS (SELECT 1 FROM cluster_certificates n WHERE n.cluster = c.cluster AND n.name = 'next')
        AND EXISTS (SELECT 1 FROM operations o WHERE o.cluster = c.cluster AND o.kind = 'rotate_ca'
            AND o.state NOT IN ('done', 'unwound') AND o.started_at <= c.not_after - 365 * 86400000 + 1000)
    THEN 'next' ELSE 'current' END,
    c.not_after
FROM client_certificates c;

DROP TABLE client_certificates;
ALTER TABLE client_certificates_by_ca RENAME TO client_certificates;
