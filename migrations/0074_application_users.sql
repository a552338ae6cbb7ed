-- An etcd user has one password, and a certificate logs in by its Common Name. So new credentials that overlap with the
-- old ones need another user, and the name in an old certificate must never be given to a user again.

ALTER TABLE applications ADD COLUMN etcd_user TEXT NOT NULL DEFAULT '';
UPDATE applications SET etcd_user = name;

-- A row with `in_certificate` outlives its application. `application` is NULL if only a certificate has had the name.
CREATE TABLE etcd_user_names (
    cluster TEXT NOT NULL REFERENCES clusters (id) ON DELETE CASCADE,
    name TEXT NOT NULL,
    application TEXT,
    in_certificate INTEGER NOT NULL,
    PRIMARY KEY (cluster, name)
) STRICT;

INSERT INTO etcd_user_names SELECT cluster, name, name, complete AND tls AND client = 'grpc' FROM applications;

-- Only the audit log has the other Common Names, as "O=..., OU=..., CN=name, SHA-256 ...".
INSERT INTO etcd_user_names
SELECT cluster, substr(rest, 1, instr(rest, ', SHA-256 ') - 1), NULL, 1
FROM (
    SELECT c.id AS cluster, substr(a.detail, instr(a.detail, ', CN=') + 5) AS rest
    FROM audit a JOIN audit_subjects s ON s.seq = a.seq JOIN clusters c ON c.id = s.cluster
    WHERE a.action = 'client_certificate.issue' AND a.detail LIKE '%, CN=%, SHA-256 %'
)
WHERE true
ON CONFLICT DO UPDATE SET in_certificate = 1;
