-- earlier: the store existed before the latest rebuild of the supernodes or of its cluster.
ALTER TABLE kv_stores ADD COLUMN earlier INTEGER NOT NULL DEFAULT 1;
