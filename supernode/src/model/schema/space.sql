-- The versions that an edit has replaced. See `model/versions/edited.rs`.
CREATE TABLE edited_versions (
    version_id     INTEGER PRIMARY KEY,
    bucket_id      INTEGER NOT NULL,
    successor_id   INTEGER NOT NULL,
    changed        BLOB NOT NULL,
    shared_bytes   INTEGER NOT NULL,
    covered_millis INTEGER,
    due_millis     INTEGER
) STRICT;
CREATE INDEX edited_by_successor ON edited_versions (successor_id);
CREATE INDEX edited_by_due ON edited_versions (due_millis) WHERE due_millis IS NOT NULL;

-- Files in the trash that no snapshot has. See `model/trash/spare.rs`. turn: 0 for a leftover, otherwise 1.
CREATE TABLE spare_trash (
    trash_id   INTEGER PRIMARY KEY,
    bucket_id  INTEGER NOT NULL,
    turn       INTEGER NOT NULL,
    cost_bytes INTEGER NOT NULL
) STRICT;
CREATE INDEX spare_trash_in_order ON spare_trash (bucket_id, turn, trash_id);
ALTER TABLE bucket_usage ADD COLUMN spare_bytes INTEGER NOT NULL DEFAULT 0;

CREATE TRIGGER spare_item_removed AFTER DELETE ON trash BEGIN
    DELETE FROM spare_trash WHERE trash_id = old.trash_id;
END;
CREATE TRIGGER count_added_spare AFTER INSERT ON spare_trash BEGIN
    UPDATE bucket_usage SET spare_bytes = spare_bytes + new.cost_bytes WHERE bucket_id = new.bucket_id;
END;
CREATE TRIGGER count_changed_spare AFTER UPDATE OF cost_bytes ON spare_trash BEGIN
    UPDATE bucket_usage SET spare_bytes = spare_bytes + new.cost_bytes - old.cost_bytes WHERE bucket_id = new.bucket_id;
END;
CREATE TRIGGER count_removed_spare AFTER DELETE ON spare_trash BEGIN
    UPDATE bucket_usage SET spare_bytes = spare_bytes - old.cost_bytes WHERE bucket_id = old.bucket_id;
END;

-- The totals of the history, the snapshots and the spare trash leave out the shared bytes. A row of `edited_versions`
-- is inserted while its version is still current, and is deleted with shared_bytes = 0.
CREATE TRIGGER count_shared_bytes AFTER UPDATE OF shared_bytes ON edited_versions
WHEN new.shared_bytes != old.shared_bytes BEGIN
    UPDATE bucket_usage SET history_bytes = history_bytes + old.shared_bytes - new.shared_bytes
    WHERE bucket_id = new.bucket_id AND EXISTS (SELECT 1 FROM history WHERE version_id = new.version_id);
    UPDATE held_versions SET size_bytes = size_bytes + old.shared_bytes - new.shared_bytes
    WHERE version_id = new.version_id;
    UPDATE spare_trash SET cost_bytes = cost_bytes + old.shared_bytes - new.shared_bytes
    WHERE trash_id = (SELECT trash_id FROM versions WHERE version_id = new.version_id);
END;
CREATE TRIGGER count_added_shared_history AFTER INSERT ON history BEGIN
    UPDATE bucket_usage SET history_bytes = history_bytes - shared_bytes FROM edited_versions e
    WHERE e.version_id = new.version_id AND bucket_usage.bucket_id = new.bucket_id;
END;
CREATE TRIGGER count_removed_shared_history AFTER DELETE ON history BEGIN
    UPDATE bucket_usage SET history_bytes = history_bytes + shared_bytes FROM edited_versions e
    WHERE e.version_id = old.version_id AND bucket_usage.bucket_id = old.bucket_id;
END;
CREATE TRIGGER count_changed_held_version AFTER UPDATE OF size_bytes ON held_versions BEGIN
    INSERT INTO held_totals VALUES (new.bucket_id, new.after_id, new.last_id, new.size_bytes - old.size_bytes)
    ON CONFLICT DO UPDATE SET bytes = bytes + excluded.bytes;
    DELETE FROM held_totals
    WHERE (bucket_id, after_id, last_id) = (new.bucket_id, new.after_id, new.last_id) AND bytes = 0;
    UPDATE bucket_usage SET snapshot_bytes = snapshot_bytes + new.size_bytes - old.size_bytes
    WHERE bucket_id = new.bucket_id;
END;
