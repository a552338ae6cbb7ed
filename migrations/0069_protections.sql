-- The authentication and TLS that a cluster has had: findings::Protections.
ALTER TABLE clusters ADD COLUMN protections TEXT NOT NULL DEFAULT '{}';
UPDATE clusters SET protections = '{"enabled":["authentication"]}' WHERE auth_state = 'enabled';
UPDATE clusters SET protections = '{"lost":{"authentication":[]}}' WHERE auth_state = 'lost';
