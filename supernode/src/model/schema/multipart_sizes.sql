-- The total size of the parts of each unfinished multipart upload. A directory's quota needs it for every new part.
CREATE TABLE multipart_sizes (
    multipart_id INTEGER PRIMARY KEY,
    part_bytes   INTEGER NOT NULL
) STRICT;
INSERT INTO multipart_sizes
    SELECT multipart_id, (SELECT coalesce(sum(size_bytes), 0) FROM extents e
        CROSS JOIN versions v ON v.version_id = e.blob_id WHERE e.version_id = m.multipart_id)
    FROM multiparts m ORDER BY multipart_id;

CREATE TRIGGER multipart_size_added AFTER INSERT ON multiparts BEGIN
    INSERT INTO multipart_sizes VALUES (new.multipart_id, 0);
END;
CREATE TRIGGER multipart_size_removed AFTER DELETE ON multiparts BEGIN
    DELETE FROM multipart_sizes WHERE multipart_id = old.multipart_id;
END;
CREATE TRIGGER multipart_size_raised AFTER INSERT ON extents BEGIN
    UPDATE multipart_sizes
    SET part_bytes = part_bytes + coalesce((SELECT size_bytes FROM versions WHERE version_id = new.blob_id), 0)
    WHERE multipart_id = new.version_id;
END;
CREATE TRIGGER multipart_size_lowered AFTER DELETE ON extents BEGIN
    UPDATE multipart_sizes
    SET part_bytes = part_bytes - coalesce((SELECT size_bytes FROM versions WHERE version_id = old.blob_id), 0)
    WHERE multipart_id = old.version_id;
END;
