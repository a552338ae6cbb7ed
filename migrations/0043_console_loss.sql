-- A discovered snapshot may belong to another console, so retention and the size limit ignore it.
ALTER TABLE snapshots ADD COLUMN discovered INTEGER NOT NULL DEFAULT 0;
ALTER TABLE snapshots ADD COLUMN required_keys TEXT NOT NULL DEFAULT '[]';
CREATE INDEX snapshots_without_cluster ON snapshots (etcd_cluster) WHERE cluster IS NULL;

-- While `unavailable` is set, `problem` says why nothing can be read.
ALTER TABLE vaults ADD COLUMN unavailable INTEGER NOT NULL DEFAULT 0;
ALTER TABLE vaults ADD COLUMN last_scan TEXT;
CREATE TRIGGER vault_is_available_again AFTER UPDATE OF problem ON vaults WHEN NEW.problem = '' AND NEW.unavailable
BEGIN
    UPDATE vaults SET unavailable = 0 WHERE id = NEW.id;
END;

ALTER TABLE clusters ADD COLUMN default_vault TEXT REFERENCES vaults (id) ON DELETE SET NULL;

CREATE TABLE client_certificates (
    cluster TEXT NOT NULL REFERENCES clusters (id) ON DELETE CASCADE,
    name TEXT NOT NULL,
    not_after INTEGER NOT NULL,
    PRIMARY KEY (cluster, name)
) STRICT;

-- Earlier releases recorded a certificate only in the audit log, as "O=..., OU=name, ...". Each lasts 365 days.
INSERT INTO client_certificates
SELECT cluster, substr(rest, 1, instr(rest, ',') - 1) AS name, max(at) + 365 * 86400000
FROM (
    SELECT c.id AS cluster, a.at, substr(a.detail, instr(a.detail, ', OU=') + 5) AS rest
    FROM audit a JOIN clusters c ON c.name = a.object AND c.created_at <= a.at
    WHERE a.action = 'client_certificate.issue' AND a.detail LIKE '%, OU=%, SHA-256 %'
)
GROUP BY cluster, name;
