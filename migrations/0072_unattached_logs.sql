-- The timelines whose segments are in backup storage, but belong to no registered cluster.
CREATE TABLE unattached_logs (
    vault TEXT NOT NULL REFERENCES vaults (id) ON DELETE CASCADE,
    timeline TEXT NOT NULL,
    cluster TEXT,
    cluster_name TEXT NOT NULL,
    discovered INTEGER NOT NULL,
    segments INTEGER NOT NULL,
    bytes INTEGER NOT NULL,
    first_at INTEGER NOT NULL,
    last_at INTEGER NOT NULL,
    removed_at INTEGER,
    expires_at INTEGER,
    PRIMARY KEY (vault, timeline)
) STRICT, WITHOUT ROWID;

-- Rows are replaced, and never updated.
CREATE TRIGGER unattached_log_added AFTER INSERT ON unattached_logs WHEN NOT NEW.discovered BEGIN
    UPDATE vaults SET log_bytes = log_bytes + NEW.bytes WHERE id = NEW.vault;
END;
CREATE TRIGGER unattached_log_deleted AFTER DELETE ON unattached_logs WHEN NOT OLD.discovered BEGIN
    UPDATE vaults SET log_bytes = log_bytes - OLD.bytes WHERE id = OLD.vault;
END;

-- A cluster that is adopted again takes its timelines back, which ends their expiry.
CREATE TRIGGER unattached_log_attached AFTER INSERT ON log_segments BEGIN
    DELETE FROM unattached_logs WHERE vault = NEW.vault AND timeline = NEW.timeline;
END;
