-- The rows of `stripes` whose conversion may lower the number of failures that the chunk survives.
CREATE TABLE accepted_conversions (attempt BLOB PRIMARY KEY) STRICT, WITHOUT ROWID;

-- An acceptance could not be recorded until now, so all policies are fetched again (`queue::restart_scan`).
INSERT OR REPLACE INTO counters SELECT 'tier_scan', 9223372036854775807 FROM stripe_totals LIMIT 1;
