CREATE TABLE upload_progress (
    upload_id    INTEGER PRIMARY KEY,
    user_id      INTEGER NOT NULL,
    offset_bytes INTEGER NOT NULL,
    header       BLOB NOT NULL
) STRICT;
CREATE TABLE progress_parts (
    upload_id INTEGER NOT NULL,
    number    INTEGER NOT NULL,
    user_id   INTEGER NOT NULL,
    part      BLOB NOT NULL,
    PRIMARY KEY (upload_id, number)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER resumable_upload_ended AFTER UPDATE OF state ON uploads BEGIN
    DELETE FROM progress_parts WHERE upload_id = old.upload_id;
END;
CREATE TRIGGER resumable_upload_removed AFTER DELETE ON uploads BEGIN
    DELETE FROM upload_progress WHERE upload_id = old.upload_id;
END;

-- The size of each user's rows in the two tables above, with 32 bytes of overhead per row.
CREATE TABLE progress_totals (
    user_id    INTEGER PRIMARY KEY,
    used_bytes INTEGER NOT NULL
) STRICT;
CREATE TRIGGER count_added_progress AFTER INSERT ON upload_progress BEGIN
    INSERT INTO progress_totals (user_id, used_bytes) VALUES (new.user_id, 32 + length(new.header))
        ON CONFLICT (user_id) DO UPDATE SET used_bytes = used_bytes + excluded.used_bytes;
END;
CREATE TRIGGER count_removed_progress AFTER DELETE ON upload_progress BEGIN
    UPDATE progress_totals SET used_bytes = used_bytes - 32 - length(old.header) WHERE user_id = old.user_id;
    DELETE FROM progress_totals WHERE user_id = old.user_id AND used_bytes = 0;
END;
CREATE TRIGGER count_added_part AFTER INSERT ON progress_parts BEGIN
    UPDATE progress_totals SET used_bytes = used_bytes + 32 + length(new.part) WHERE user_id = new.user_id;
END;
CREATE TRIGGER count_removed_part AFTER DELETE ON progress_parts BEGIN
    UPDATE progress_totals SET used_bytes = used_bytes - 32 - length(old.part) WHERE user_id = old.user_id;
END;
