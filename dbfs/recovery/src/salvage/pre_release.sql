-- Converts a copy of the names tables from version 2 to the columns of version 8, so that this build can replay the log.
-- Salvage does not read the new totals of users. Two start high, so that replayed deletions cannot make them negative.

ALTER TABLE users DROP COLUMN files;
ALTER TABLE users RENAME COLUMN quota_bytes TO zero_for_none;
ALTER TABLE users ADD COLUMN quota_bytes INTEGER;
UPDATE users SET quota_bytes = iif(zero_for_none > 0, zero_for_none, NULL);
ALTER TABLE users DROP COLUMN zero_for_none;
ALTER TABLE users ADD COLUMN uploads_failed INTEGER DEFAULT 1000000000;
ALTER TABLE users ADD COLUMN entries INTEGER DEFAULT 1000000000000;
ALTER TABLE users ADD COLUMN replies_bytes INTEGER DEFAULT 0;
ALTER TABLE users ADD COLUMN keys_refused_before_millis INTEGER DEFAULT 0;

ALTER TABLE buckets ADD COLUMN copies INTEGER DEFAULT 2;

ALTER TABLE directories ADD COLUMN metadata BLOB DEFAULT x'';
ALTER TABLE directories ADD COLUMN files_below INTEGER DEFAULT 0;
ALTER TABLE directories ADD COLUMN bytes_below INTEGER DEFAULT 0;
ALTER TABLE directories ADD COLUMN longest_below INTEGER DEFAULT 0;
ALTER TABLE directories ADD COLUMN deepest_below INTEGER DEFAULT 0;
-- These two totals must be exact, because moving a directory subtracts its totals from those of its parent.
WITH RECURSIVE shares (id, files, bytes) AS (
    SELECT directory_id, count(*), sum(size_bytes) FROM files JOIN versions USING (version_id) GROUP BY directory_id
    UNION ALL
    SELECT parent_id, files, bytes FROM shares JOIN directories ON directory_id = id
)
UPDATE directories SET files_below = files, bytes_below = bytes
FROM (SELECT id, sum(files) AS files, sum(bytes) AS bytes FROM shares GROUP BY id) WHERE directory_id = id;

ALTER TABLE uploads RENAME COLUMN if_version TO zero_for_none;
ALTER TABLE uploads ADD COLUMN if_version INTEGER;
UPDATE uploads SET if_version = nullif(zero_for_none, 0);
ALTER TABLE uploads DROP COLUMN zero_for_none;
ALTER TABLE uploads ADD COLUMN key_born_millis INTEGER DEFAULT 0;
ALTER TABLE uploads ADD COLUMN command_digest BLOB DEFAULT x'';
ALTER TABLE uploads ADD COLUMN login_id INTEGER DEFAULT 0;

ALTER TABLE clusters ADD COLUMN retired INTEGER DEFAULT 0;

ALTER TABLE requests RENAME COLUMN made_millis TO latest_millis;
ALTER TABLE requests ADD COLUMN command_digest BLOB DEFAULT x'';

ALTER TABLE uploads_lost ADD COLUMN recorded_millis INTEGER DEFAULT 0;

CREATE TABLE revocations (
    sequence INTEGER PRIMARY KEY,
    user_id INTEGER NOT NULL,
    login_id INTEGER,
    generation INTEGER NOT NULL,
    expires_millis INTEGER NOT NULL
) STRICT;
CREATE UNIQUE INDEX revocations_by_login ON revocations (user_id, login_id);
