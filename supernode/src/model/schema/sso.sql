-- A user of single sign-on has an identity in place of a password hash (`access/user.rs`).
CREATE INDEX users_by_identity ON users (password_hash) WHERE password_hash GLOB 'sso:*';

-- The provider's name of a group. It keeps a similar name from becoming the same group.
CREATE TABLE group_claims (
    group_id INTEGER PRIMARY KEY,
    claim    TEXT NOT NULL UNIQUE
) STRICT;
CREATE TRIGGER claimed_group_removed AFTER DELETE ON user_groups BEGIN
    DELETE FROM group_claims WHERE group_id = old.group_id;
END;

-- The rows of `group_members` that a login has added, and that a later login may remove.
CREATE TABLE claimed_members (
    user_id  INTEGER NOT NULL,
    group_id INTEGER NOT NULL,
    PRIMARY KEY (user_id, group_id)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER claimed_member_removed AFTER DELETE ON group_members BEGIN
    DELETE FROM claimed_members WHERE user_id = old.user_id AND group_id = old.group_id;
END;

-- The ID tokens that were accepted and have not expired yet. digest: in hexadecimal.
CREATE TABLE used_tokens (
    digest         TEXT PRIMARY KEY,
    expires_millis INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX used_tokens_by_expiry ON used_tokens (expires_millis, digest);
