-- Every group has a row in `users`, with the group's id and the name `group:NAME`. It holds the totals of the group's
-- buckets, so the accounting treats all owners alike. It is disabled and has no password. See `access/user.rs`.
INSERT INTO users (user_id, name, password_hash, admin, enabled, token_generation, used_bytes, reserved_bytes,
        uploads_open, uploads_failed, entries, replies_bytes, keys_refused_before_millis, created_wall_millis)
    SELECT group_id, 'group:' || name, '', 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0 FROM user_groups ORDER BY group_id;

CREATE TRIGGER group_account_added AFTER INSERT ON user_groups BEGIN
    INSERT INTO users (user_id, name, password_hash, admin, enabled, token_generation, used_bytes, reserved_bytes,
            uploads_open, uploads_failed, entries, replies_bytes, keys_refused_before_millis, created_wall_millis)
        VALUES (new.group_id, 'group:' || new.name, '', 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0);
END;
CREATE TRIGGER group_account_removed AFTER DELETE ON user_groups BEGIN
    DELETE FROM users WHERE user_id = old.group_id;
END;
