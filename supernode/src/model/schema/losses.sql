-- Blobs that no location can deliver. cause: see losses/loss.rs. Rows are only inserted and deleted, never updated.
CREATE TABLE losses (
    version_id INTEGER PRIMARY KEY,
    cause INTEGER NOT NULL,
    size_bytes INTEGER NOT NULL
) STRICT;
CREATE TRIGGER lost_version_released AFTER DELETE ON versions BEGIN
    DELETE FROM losses WHERE version_id = old.version_id;
END;

CREATE TABLE loss_totals (
    cause INTEGER PRIMARY KEY,
    versions INTEGER NOT NULL,
    bytes INTEGER NOT NULL
) STRICT;
CREATE TRIGGER loss_added AFTER INSERT ON losses BEGIN
    INSERT INTO loss_totals VALUES (new.cause, 1, new.size_bytes)
    ON CONFLICT DO UPDATE SET versions = versions + 1, bytes = bytes + new.size_bytes;
END;
CREATE TRIGGER loss_removed AFTER DELETE ON losses BEGIN
    UPDATE loss_totals SET versions = versions - 1, bytes = bytes - old.size_bytes WHERE cause = old.cause;
END;

-- The versions below `position` have yet to be compared with the cluster. Round 0 finds the losses from before this table.
CREATE TABLE loss_checks (
    cluster INTEGER PRIMARY KEY,
    round INTEGER NOT NULL,
    position INTEGER NOT NULL
) STRICT;
INSERT INTO loss_checks (cluster, round, position)
    SELECT cluster, 0, (SELECT coalesce(max(version_id) + 1, 0) FROM versions) FROM clusters ORDER BY cluster;
