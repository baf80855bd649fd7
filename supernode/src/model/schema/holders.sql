-- The number of versions by the set of clusters that store them. See `model/clusters/holders.rs`.
-- holders: the clusters' numbers in ascending order, separated by commas; a minus sign marks a damaged copy.
-- replicated: the bucket keeps its files in several clusters. No row has 0 versions.
CREATE TABLE holder_totals (
    holders    TEXT NOT NULL,
    replicated INTEGER NOT NULL,
    versions   INTEGER NOT NULL,
    PRIMARY KEY (holders, replicated)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER holder_total_emptied AFTER UPDATE ON holder_totals WHEN new.versions = 0 BEGIN
    DELETE FROM holder_totals WHERE holders = new.holders AND replicated = new.replicated;
END;

-- The same for each bucket, so that a change of its policy moves its share of the totals.
CREATE TABLE bucket_holders (
    bucket_id  INTEGER NOT NULL,
    holders    TEXT NOT NULL,
    replicated INTEGER NOT NULL,
    versions   INTEGER NOT NULL,
    PRIMARY KEY (bucket_id, holders)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER bucket_holders_added AFTER INSERT ON bucket_holders BEGIN
    INSERT INTO holder_totals VALUES (new.holders, new.replicated, new.versions)
    ON CONFLICT DO UPDATE SET versions = versions + excluded.versions;
END;
CREATE TRIGGER bucket_holders_changed AFTER UPDATE ON bucket_holders BEGIN
    INSERT INTO holder_totals VALUES (new.holders, new.replicated, new.versions)
    ON CONFLICT DO UPDATE SET versions = versions + excluded.versions;
    UPDATE holder_totals SET versions = versions - old.versions
    WHERE holders = old.holders AND replicated = old.replicated;
    DELETE FROM bucket_holders WHERE bucket_id = new.bucket_id AND holders = new.holders AND versions = 0;
END;
-- Rows of bucket_policies are replaced, never updated.
CREATE TRIGGER policy_of_holders_set AFTER INSERT ON bucket_policies BEGIN
    UPDATE bucket_holders SET replicated = new.clusters > 1 WHERE bucket_id = new.bucket_id;
END;

-- A procedure: inserting a row adds `change` to the total that the version belongs to at this moment. It skips the
-- versions that the scan has yet to reach.
CREATE VIEW count_holders (version_id, change) AS SELECT 0, 0;
CREATE TRIGGER holders_counted INSTEAD OF INSERT ON count_holders BEGIN
    INSERT INTO bucket_holders
    SELECT v.bucket_id,
           coalesce((SELECT group_concat(iif(damaged, -cluster, cluster))
                     FROM (SELECT cluster, damaged FROM locations WHERE version_id = new.version_id ORDER BY cluster)),
                    CAST(v.cluster AS TEXT)),
           EXISTS (SELECT 1 FROM bucket_policies p WHERE p.bucket_id = v.bucket_id AND p.clusters > 1),
           new.change
    FROM versions v
    WHERE v.version_id = new.version_id AND v.cluster != 0
      AND new.version_id >= (SELECT value FROM counters WHERE name = 'holder_scan')
    ON CONFLICT DO UPDATE SET versions = versions + excluded.versions;
END;

-- Each change takes the version out of its old total, and adds it to its new one.
CREATE TRIGGER holders_after_version_added AFTER INSERT ON versions WHEN new.cluster != 0 BEGIN
    INSERT INTO count_holders VALUES (new.version_id, 1);
END;
CREATE TRIGGER holders_before_version_removed BEFORE DELETE ON versions WHEN old.cluster != 0 BEGIN
    INSERT INTO count_holders VALUES (old.version_id, -1);
END;
CREATE TRIGGER holders_before_version_moved BEFORE UPDATE OF cluster ON versions BEGIN
    INSERT INTO count_holders VALUES (old.version_id, -1);
END;
CREATE TRIGGER holders_after_version_moved AFTER UPDATE OF cluster ON versions BEGIN
    INSERT INTO count_holders VALUES (new.version_id, 1);
END;
CREATE TRIGGER holders_before_location_added BEFORE INSERT ON locations BEGIN
    INSERT INTO count_holders VALUES (new.version_id, -1);
END;
CREATE TRIGGER holders_after_location_added AFTER INSERT ON locations BEGIN
    INSERT INTO count_holders VALUES (new.version_id, 1);
END;
CREATE TRIGGER holders_before_location_removed BEFORE DELETE ON locations BEGIN
    INSERT INTO count_holders VALUES (old.version_id, -1);
END;
CREATE TRIGGER holders_after_location_removed AFTER DELETE ON locations BEGIN
    INSERT INTO count_holders VALUES (old.version_id, 1);
END;
CREATE TRIGGER holders_before_location_damaged BEFORE UPDATE OF damaged ON locations BEGIN
    INSERT INTO count_holders VALUES (old.version_id, -1);
END;
CREATE TRIGGER holders_after_location_damaged AFTER UPDATE OF damaged ON locations BEGIN
    INSERT INTO count_holders VALUES (new.version_id, 1);
END;
