-- The number of directory markers (`objects/slot.rs`) at and below each directory. `directories.files_below` includes
-- them, but listings do not. A directory without a row has none.
CREATE TABLE marker_totals (
    directory_id INTEGER PRIMARY KEY,
    markers      INTEGER NOT NULL
) STRICT;

-- The directories that have a marker of their own.
CREATE TABLE marked_directories (
    directory_id INTEGER PRIMARY KEY
) STRICT;

-- A procedure: inserting a row adds `markers` to the totals of the directory and its ancestors.
CREATE VIEW add_markers (directory_id, markers) AS SELECT 0, 0;
CREATE TRIGGER markers_added INSTEAD OF INSERT ON add_markers BEGIN
    INSERT INTO marker_totals (directory_id, markers)
    SELECT directory_id, new.markers FROM (
        WITH RECURSIVE above (directory_id, parent_id) AS (
            SELECT directory_id, parent_id FROM directories WHERE directory_id = new.directory_id
            UNION ALL
            SELECT d.directory_id, d.parent_id FROM above CROSS JOIN directories d ON d.directory_id = above.parent_id
        ) SELECT directory_id FROM above
    ) WHERE true
    ON CONFLICT DO UPDATE SET markers = markers + excluded.markers;
END;

CREATE TRIGGER marker_added AFTER INSERT ON aliases WHEN new.rest = '' BEGIN
    INSERT INTO marked_directories SELECT directory_id FROM files CROSS JOIN versions USING (version_id)
    WHERE directory_id = new.directory_id AND name = new.name AND size_bytes = 0;
END;
CREATE TRIGGER marker_removed AFTER DELETE ON aliases WHEN old.rest = '' BEGIN
    DELETE FROM marked_directories WHERE directory_id = old.directory_id;
END;
CREATE TRIGGER count_added_marker AFTER INSERT ON marked_directories BEGIN
    INSERT INTO add_markers VALUES (new.directory_id, 1);
END;
CREATE TRIGGER count_removed_marker AFTER DELETE ON marked_directories BEGIN
    INSERT INTO add_markers VALUES (old.directory_id, -1);
END;
CREATE TRIGGER count_moved_markers AFTER UPDATE OF parent_id ON directories BEGIN
    INSERT INTO add_markers SELECT old.parent_id, -markers FROM marker_totals WHERE directory_id = old.directory_id;
    INSERT INTO add_markers SELECT new.parent_id, markers FROM marker_totals WHERE directory_id = old.directory_id;
END;
CREATE TRIGGER marker_total_removed AFTER DELETE ON directories BEGIN
    DELETE FROM marker_totals WHERE directory_id = old.directory_id;
END;

INSERT INTO marked_directories
SELECT directory_id FROM aliases CROSS JOIN files USING (directory_id, name) CROSS JOIN versions USING (version_id)
WHERE rest = '' AND size_bytes = 0 ORDER BY directory_id;
