-- A record has the names of keys and folders. Its next change moves it here from `expected_states`.
CREATE TABLE encrypted_expected_states (
    cluster TEXT PRIMARY KEY NOT NULL REFERENCES clusters (id) ON DELETE CASCADE,
    key_id TEXT NOT NULL,
    sealed BLOB NOT NULL
) STRICT;
