-- Level 21 has marked saves for thinning too, so all its marks are removed. See `model/versions/intermediate.rs`.

-- Gives the marked items of the trash their bucket's whole period: `CURRENT_PERIOD` in `model/trash/reschedule.rs`.
INSERT OR REPLACE INTO trash_reschedules (bucket_id, keep_millis, after_id)
    SELECT bucket_id, 9223372036854775807, 0 FROM (
        SELECT bucket_id FROM spare_trash WHERE turn = 0
        UNION SELECT e.bucket_id FROM edited_versions e JOIN versions v USING (version_id)
            WHERE e.due_millis IS NOT NULL AND v.trash_id != 0
    ) ORDER BY bucket_id;
UPDATE edited_versions SET covered_millis = NULL, due_millis = NULL WHERE covered_millis IS NOT NULL;
UPDATE spare_trash SET turn = 1 WHERE turn = 0;
