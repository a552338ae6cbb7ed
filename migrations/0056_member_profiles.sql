-- What each member runs with, and its recent changes. Hidden values are stored only as keyed fingerprints.
CREATE TABLE member_profiles (
    cluster TEXT NOT NULL REFERENCES clusters (id) ON DELETE CASCADE,
    member TEXT NOT NULL,
    profile TEXT NOT NULL,
    PRIMARY KEY (cluster, member)
) STRICT;
