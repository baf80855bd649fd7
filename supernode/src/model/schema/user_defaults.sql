-- The settings of new users, in one row. quota_bytes: NULL means no limit.
CREATE TABLE user_defaults (
    id          INTEGER PRIMARY KEY,
    quota_bytes INTEGER
) STRICT;
INSERT INTO user_defaults (id) VALUES (1);
