-- Versions in clusters that wait for a name. Empty except during the confirmation of a rebuild.
-- file_id: the id of the file's version. path and multipart_id: as in its origin. stored: a StoredVersion.
-- wall_millis: when the cluster sealed it.
CREATE TABLE adoptions (
    stored_as    INTEGER PRIMARY KEY,
    cluster      INTEGER NOT NULL,
    file_id      INTEGER NOT NULL,
    multipart_id INTEGER NOT NULL,
    wall_millis  INTEGER NOT NULL,
    path         TEXT NOT NULL,
    stored       BLOB NOT NULL
) STRICT;
CREATE INDEX adoptions_by_file ON adoptions (file_id);
CREATE INDEX adoptions_by_time ON adoptions (wall_millis, file_id);
CREATE INDEX adoptions_by_multipart ON adoptions (multipart_id, file_id);
CREATE INDEX adoptions_by_path ON adoptions (path);
