-- Marks the read locks that were granted below the lease of another mount.
ALTER TABLE locks ADD COLUMN is_below_lease INTEGER NOT NULL DEFAULT 0;
