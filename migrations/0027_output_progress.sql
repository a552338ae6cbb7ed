-- JSON of the progress that a line of output reports; NULL for other lines.
ALTER TABLE operation_output ADD COLUMN progress TEXT;
