-- The imported rows of history. Created by the first of them; see `names/imported.rs`.
INSERT INTO counters (name, value) VALUES ('imported_history', 1);

-- imported_id: empty for a null version. sequence: the row's last one in history. origin: an `Origin`, for a marker.
CREATE TABLE imported_history (
    version_id  INTEGER PRIMARY KEY,
    bucket_id   INTEGER NOT NULL,
    key         TEXT NOT NULL,
    imported_id TEXT NOT NULL,
    sequence    INTEGER NOT NULL,
    origin      BLOB NOT NULL
) STRICT;
CREATE INDEX imported_history_by_id ON imported_history (bucket_id, key, imported_id, sequence);
CREATE TRIGGER imported_history_ended AFTER DELETE ON history
WHEN NOT EXISTS (SELECT 1 FROM history WHERE bucket_id = old.bucket_id AND key = old.key) BEGIN
    DELETE FROM imported_history WHERE bucket_id = old.bucket_id AND key = old.key;
END;
