-- Plans, members and alerts get today's JSON shapes. `Store::open` converts them, because some plans are encrypted.
INSERT INTO settings (name, value)
SELECT 'json_conversion', 'true'
WHERE EXISTS (SELECT 1 FROM operations) OR EXISTS (SELECT 1 FROM cluster_members)
    OR EXISTS (SELECT 1 FROM alerts) OR EXISTS (SELECT 1 FROM notification_queue);
