-- An application is an etcd user, a role and a client certificate with one name. Its row is written before etcd is
-- changed, so that a repeated request can tell its own leftovers from somebody else's user.

CREATE TABLE applications (
    cluster TEXT NOT NULL REFERENCES clusters (id) ON DELETE CASCADE,
    name TEXT NOT NULL,
    client TEXT NOT NULL,
    prefixes TEXT NOT NULL,
    tls INTEGER NOT NULL,
    issued_at INTEGER NOT NULL,
    complete INTEGER NOT NULL,
    PRIMARY KEY (cluster, name)
) STRICT;
