-- The cron parser is now stricter. `Store::open` rewrites the expressions that it would refuse or read differently.
INSERT INTO settings (name, value)
SELECT 'cron_conversion', 'true'
WHERE EXISTS (SELECT 1 FROM snapshot_schedules) OR EXISTS (SELECT 1 FROM console_schedule)
    OR EXISTS (SELECT 1 FROM defrag_schedules);
