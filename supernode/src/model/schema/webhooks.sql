-- Created with the first webhook, from feature level 20.

CREATE TABLE webhooks (
    name     TEXT PRIMARY KEY COLLATE NOCASE,
    -- The group's timeline when the webhook was added or resumed.
    timeline INTEGER NOT NULL,
    target   BLOB NOT NULL
) STRICT, WITHOUT ROWID;

-- The position of a webhook in a bucket's change feed.
CREATE TABLE subscriptions (
    bucket_id INTEGER NOT NULL,
    webhook   TEXT NOT NULL,
    position  INTEGER NOT NULL,
    missed    INTEGER NOT NULL,
    periods   BLOB NOT NULL,
    PRIMARY KEY (bucket_id, webhook)
) STRICT, WITHOUT ROWID;
CREATE INDEX subscriptions_by_webhook ON subscriptions (webhook, bucket_id);
CREATE TRIGGER subscriptions_removed AFTER DELETE ON buckets BEGIN
    DELETE FROM subscriptions WHERE bucket_id = old.bucket_id;
END;
