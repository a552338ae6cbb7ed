-- The size limit of the log in MiB. Existing continuous backups have none.
ALTER TABLE continuous_backups ADD COLUMN max_log_mib INTEGER NOT NULL DEFAULT 0;
