-- These two states were recognised by the text in `problem`.
ALTER TABLE snapshots ADD COLUMN deleting INTEGER NOT NULL DEFAULT 0;
UPDATE snapshots SET deleting = 1
WHERE state = 'failed' AND problem = 'It is being deleted; if it stays like this, delete it again';

ALTER TABLE drills ADD COLUMN restarted INTEGER NOT NULL DEFAULT 0;
UPDATE drills SET restarted = 1 WHERE problem = 'The console was ended in the middle of it; it was begun anew';
