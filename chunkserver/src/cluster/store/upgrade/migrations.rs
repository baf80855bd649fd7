//! The migrations of the tables. A new group runs all of them, because it begins at the first level.

use consensus::FeatureLevel;
use raft_server::cluster_levels::LATEST;
use raft_server::row::unreadable;
use rusqlite::Connection;

/// The migration statements for each feature level above the first, in order. A migration should add new tables and
/// leave existing ones unchanged, because a new build works on the old tables until all members are upgraded.
const MIGRATIONS: [&str; LATEST.get() as usize - 1] = [
    // SCRUB_CANCEL
    "",
    // NAMES_BINDING
    "CREATE TABLE names_group (group_id BLOB PRIMARY KEY) STRICT, WITHOUT ROWID;",
    // RECOVERY
    "",
    // KV_STORES
    "CREATE TABLE kv_placements (store_id INTEGER PRIMARY KEY, placement BLOB NOT NULL) STRICT;",
    // TIERS
    include_str!("../tiering/schema.sql"),
    // KEPT_CHUNKS
    "",
    // ORIGINS. origin: an `Origin` of backup.proto.
    "CREATE TABLE origins (version INTEGER PRIMARY KEY, origin BLOB NOT NULL) STRICT;
     CREATE TRIGGER origin_removed AFTER DELETE ON versions BEGIN
         DELETE FROM origins WHERE version = old.version;
     END;",
    // ERASURE
    include_str!("../stripe.sql"),
    // SAFEGUARDS
    concat!(include_str!("../safeguard.sql"), include_str!("../tolerance.sql"), include_str!("../tiering/scrub.sql")),
    // VERIFIED_COPIES
    "",
];

/// Migrates the tables from the level below `to` to the level `to`.
pub(in crate::cluster::store) fn migrate(tables: &Connection, to: FeatureLevel) -> rusqlite::Result<()> {
    let statements = (to.get() as usize).checked_sub(2).and_then(|at| MIGRATIONS.get(at));
    tables.execute_batch(statements.ok_or_else(|| unreadable(format!("no migration to feature level {to}")))?)
}
