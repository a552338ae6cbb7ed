-- The operation whose plan caused the event, if any.
ALTER TABLE cluster_events ADD COLUMN operation TEXT;
