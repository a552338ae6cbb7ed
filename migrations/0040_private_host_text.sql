-- The complete plan of an operation whose files contain private text. `operations.plan_json` has the redacted plan.
CREATE TABLE operation_plans (
    operation TEXT PRIMARY KEY REFERENCES operations (id),
    key_id TEXT NOT NULL,
    sealed BLOB NOT NULL
) STRICT;

-- An operation that is finished manually keeps its plan for the runbook.
CREATE TRIGGER operation_drops_private_plan AFTER UPDATE OF state ON operations
WHEN NEW.state IN ('done', 'unwound')
BEGIN
    DELETE FROM operation_plans WHERE operation = NEW.id;
END;

-- Earlier releases stored host text unredacted. `Store::open` cleans it, because that needs the master key.
INSERT INTO settings (name, value)
SELECT 'host_text_cleanup', '"rows"'
WHERE EXISTS (SELECT 1 FROM audit) OR EXISTS (SELECT 1 FROM hosts) OR EXISTS (SELECT 1 FROM operations);
