-- The progress of each tier's background verification.
CREATE TABLE tier_scrubs (tier INTEGER PRIMARY KEY, below INTEGER NOT NULL, until_millis INTEGER NOT NULL) STRICT;
