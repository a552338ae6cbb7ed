-- A paused operation lends its claims to a repair, and gets them back when the repair ends.
ALTER TABLE operations ADD COLUMN suspended_by TEXT;
CREATE INDEX suspended_operations ON operations (suspended_by) WHERE suspended_by IS NOT NULL;

DROP INDEX claim_of_cluster;
CREATE UNIQUE INDEX claim_of_cluster ON operations (cluster)
    WHERE cluster IS NOT NULL AND state NOT IN ('done', 'unwound', 'handed_over') AND suspended_by IS NULL;
DROP INDEX claim_of_cluster_name;
CREATE UNIQUE INDEX claim_of_cluster_name ON operations (cluster_name)
    WHERE cluster_name <> '' AND state NOT IN ('done', 'unwound', 'handed_over') AND suspended_by IS NULL;

DROP TRIGGER operation_frees_hosts;
CREATE TRIGGER operation_frees_hosts AFTER UPDATE OF state ON operations
    WHEN NEW.state IN ('done', 'unwound', 'handed_over')
BEGIN
    UPDATE operation_hosts SET held = 0 WHERE operation = NEW.id AND held = 1;
    UPDATE OR IGNORE operation_hosts SET held = 1 WHERE held = 0 AND operation IN
        (SELECT id FROM operations WHERE suspended_by = NEW.id AND state IN ('stuck', 'waiting'));
    -- The repair can itself be suspended by another one.
    UPDATE operations SET suspended_by = NEW.suspended_by WHERE suspended_by = NEW.id;
END;

CREATE INDEX snapshots_of_fenced_members ON snapshots (at) WHERE json_extract(origin, '$.from') = 'fenced';
