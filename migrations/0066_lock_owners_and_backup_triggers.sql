-- Two rules read the actor's label, which is now only for display.
ALTER TABLE console_backups ADD COLUMN after_change INTEGER NOT NULL DEFAULT 0;
UPDATE console_backups SET after_change = 1 WHERE actor = 'console, after a change';

-- A `LockOwner` as JSON. The label was `USER` or `token:NAME (USER)`, and then `, job NAME` if the job had a name.
ALTER TABLE operations ADD COLUMN lock_owner TEXT NOT NULL DEFAULT 'null';
WITH locks AS (
    SELECT id, substr(actor, 1, instr(actor || ',', ',') - 1) AS caller,
        nullif(substr(actor, instr(actor || ',', ',') + length(', job ')), '') AS job
    FROM operations WHERE kind = 'maintain_host' AND state NOT IN ('done', 'unwound', 'handed_over')
), owners AS (
    SELECT locks.id, users.id AS user, job,
        iif(caller = name, NULL, substr(caller, length('token:') + 1, length(caller) - length('token: ()' || name))) AS token
    FROM locks JOIN users ON caller = name OR caller GLOB 'token:* (' || name || ')'
)
UPDATE operations SET lock_owner = json_object('user', user, 'token', token, 'job', job)
FROM owners WHERE owners.id = operations.id;
