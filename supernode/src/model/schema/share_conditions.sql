-- Adds a condition to two triggers of `share_targets.sql`. Their bodies build temporary tables even if no link exists.
DROP TRIGGER shared_directory_added;
CREATE TRIGGER shared_directory_added AFTER INSERT ON directories
WHEN EXISTS (SELECT 1 FROM share_components WHERE directory_id = new.parent_id AND name = new.name) BEGIN
    UPDATE share_targets SET marked = 1
    WHERE key_id IN (SELECT key_id FROM share_components WHERE directory_id = new.parent_id AND name = new.name);
END;
DROP TRIGGER shared_directory_removed;
CREATE TRIGGER shared_directory_removed AFTER DELETE ON directories
WHEN EXISTS (SELECT 1 FROM share_components WHERE directory_id = old.parent_id AND name = old.name) BEGIN
    UPDATE share_targets SET marked = 1
    WHERE key_id IN (SELECT key_id FROM share_components WHERE directory_id = old.parent_id AND name = old.name);
END;
