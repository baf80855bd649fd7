-- One row for each bucket that records its changes, or still has changes to remove. head: the newest sequence number.
-- floor: the changes up to this number are gone for readers. secret: seals the cursors.
CREATE TABLE change_feeds (
    bucket_id INTEGER PRIMARY KEY,
    is_open   INTEGER NOT NULL,
    secret    BLOB NOT NULL,
    head      INTEGER NOT NULL,
    floor     INTEGER NOT NULL,
    bytes     INTEGER NOT NULL
) STRICT;
CREATE TRIGGER change_feed_closed AFTER DELETE ON buckets BEGIN
    UPDATE change_feeds SET is_open = 0, floor = head WHERE bucket_id = old.bucket_id;
    DELETE FROM change_feeds WHERE bucket_id = old.bucket_id AND bytes = 0;
END;

-- record: a `dbfs.changes.v1.Change`. edited_version: set if the next edit of that version replaces this row.
CREATE TABLE changes (
    bucket_id       INTEGER NOT NULL,
    sequence        INTEGER NOT NULL,
    recorded_millis INTEGER NOT NULL,
    edited_version  INTEGER,
    record          BLOB NOT NULL,
    PRIMARY KEY (bucket_id, sequence)
) STRICT, WITHOUT ROWID;
CREATE INDEX changes_by_edit ON changes (bucket_id, edited_version) WHERE edited_version IS NOT NULL;
