-- The other tool that manages a cluster's hosts, such as Ansible; empty for none.
ALTER TABLE cluster_notes ADD COLUMN managed_by TEXT NOT NULL DEFAULT '';
