//! The placements of key-value stores, one row per store.

use proto::kv_log::v1::Placement;
use raft_server::row::{self, Encoded, NUMBER_MAX, sql};
use rusqlite::Connection;

use super::safeguard::{self, Target};
use super::upgrade;

/// All placements, in order of store id.
pub(crate) fn all(tables: &Connection) -> rusqlite::Result<Vec<Placement>> {
    if upgrade::is_below(tables, upgrade::KV_STORES)? {
        return Ok(Vec::new());
    }
    let rows = row::all::<Encoded<Placement>>(tables, "SELECT placement FROM kv_placements ORDER BY store_id", [])?;
    Ok(rows.into_iter().map(|row| row.0).collect())
}

/// Whether the nodes may delete removed replicas. During a recovery, the record of a removal may be outdated (P6).
pub(crate) fn may_delete_replicas(tables: &Connection) -> rusqlite::Result<bool> {
    safeguard::allows(tables, Target::Shards)
}

/// Forgets the purges in a restored backup, which may be outdated (P6). The nodes then report the replicas that they
/// still have.
pub(super) fn forget_purges(tables: &Connection) -> rusqlite::Result<()> {
    let mut purged = all(tables)?.into_iter().filter(|placement| placement.shards.is_empty());
    purged.try_for_each(|it| put(tables, &Placement { revision: it.revision + 1, removed: Vec::new(), ..it }))
}

/// Stores `placement` if it is the next revision. A change that was planned on an older revision has no effect.
pub(super) fn put(tables: &Connection, placement: &Placement) -> rusqlite::Result<()> {
    let Some(id) = placement.definition.as_ref().map(|store| store.id).filter(|id| *id <= NUMBER_MAX) else {
        return Ok(());
    };
    let query = "SELECT placement FROM kv_placements WHERE store_id = ?1";
    let stored = row::first::<Encoded<Placement>>(tables, query, [sql(id)])?.unwrap_or_default();
    if placement.revision != stored.0.revision + 1 {
        return Ok(());
    }
    if placement.shards.is_empty() && placement.removed.is_empty() {
        return row::execute(tables, "DELETE FROM kv_placements WHERE store_id = ?1", [sql(id)]);
    }
    let statement = "INSERT OR REPLACE INTO kv_placements (store_id, placement) VALUES (?1, ?2)";
    row::execute(tables, statement, (sql(id), sql(Encoded(placement.clone()))))
}

#[cfg(test)]
mod tests {
    use proto::kv::v1::StoreDefinition;
    use proto::kv_log::v1::ShardPlacement;

    use super::*;

    #[test]
    fn only_the_next_revision_is_stored_and_an_empty_placement_deletes_the_row() {
        let tables = Connection::open_in_memory().unwrap();
        super::super::schema::create_latest(&tables).unwrap();
        let placement = |revision, shards| Placement {
            definition: Some(StoreDefinition { id: 7, ..StoreDefinition::default() }),
            revision,
            shards: vec![ShardPlacement::default(); shards],
            removed: Vec::new(),
        };
        let after = |revision, shards| {
            put(&tables, &placement(revision, shards)).unwrap();
            all(&tables).unwrap()
        };
        assert_eq!(after(1, 2), [placement(1, 2)]);
        assert_eq!(after(1, 3), [placement(1, 2)]);
        assert_eq!(after(3, 0), [placement(1, 2)]);
        assert_eq!(after(2, 0), []);
    }
}
