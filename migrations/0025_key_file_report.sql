-- How an uploaded file was parsed, as JSON. 'null' for files that the console wrote and for uploads to earlier releases.
ALTER TABLE key_files ADD COLUMN parsed_json TEXT NOT NULL DEFAULT 'null';
