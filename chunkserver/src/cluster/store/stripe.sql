-- Chunks that have fragments, or should. Rows are replaced, never updated, so that the triggers keep the totals.
-- wanted, code: 256 * K + M, or 0 for none.
CREATE TABLE stripes (
    attempt BLOB PRIMARY KEY,
    length INTEGER NOT NULL,
    wanted INTEGER NOT NULL,
    due_millis INTEGER NOT NULL,
    code INTEGER NOT NULL,
    replaced_copies INTEGER NOT NULL,
    task INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX stripes_due ON stripes (wanted, due_millis) WHERE task = 1;
CREATE INDEX stripes_by_task ON stripes (task, attempt) WHERE task > 1;

CREATE TABLE stripe_totals (
    wanted INTEGER NOT NULL,
    code INTEGER NOT NULL,
    replaced_copies INTEGER NOT NULL,
    task INTEGER NOT NULL,
    chunks INTEGER NOT NULL,
    bytes INTEGER NOT NULL,
    PRIMARY KEY (wanted, code, replaced_copies, task)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER stripe_added AFTER INSERT ON stripes BEGIN
    INSERT INTO stripe_totals VALUES (new.wanted, new.code, new.replaced_copies, new.task, 1, new.length)
    ON CONFLICT DO UPDATE SET chunks = chunks + 1, bytes = bytes + new.length;
END;
CREATE TRIGGER stripe_removed AFTER DELETE ON stripes BEGIN
    UPDATE stripe_totals SET chunks = chunks - 1, bytes = bytes - old.length
    WHERE (wanted, code, replaced_copies, task) = (old.wanted, old.code, old.replaced_copies, old.task);
    DELETE FROM stripe_totals WHERE chunks = 0;
END;

-- Erasure policies arrive together with tier policies.
CREATE TRIGGER version_sealed_with_erasure AFTER INSERT ON versions
WHEN EXISTS (SELECT 1 FROM counters WHERE name = 'uses_erasure' AND value = 1) BEGIN
    INSERT OR IGNORE INTO tier_queue VALUES (new.version);
END;
