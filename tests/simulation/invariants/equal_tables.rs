//! Without faults, all members reach the same log index, and then have the same rows in all tables.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use common::ids::LogIndex;
use rusqlite::Connection;
use rusqlite::types::ValueRef;

use crate::world::World;

/// The name and the digest of each table.
type Digests = BTreeSet<(String, u64)>;

pub fn check(world: &mut World) {
    let mut digests = world.wait_for("all members to apply the same entries", |world| {
        let index = common_index(world)?;
        let mut digests = BTreeMap::new();
        for host in world.host_ids() {
            digests.insert(host, world.call(host, async |group| group.scan_local(digest_tables).await).unwrap());
            common_index(world).filter(|later| *later == index)?;
        }
        Some(digests)
    });
    let (first, expected) = digests.pop_first().unwrap();
    for (host, found) in digests {
        let tables: BTreeSet<_> = expected.symmetric_difference(&found).map(|(table, _)| table).collect();
        assert!(tables.is_empty(), "tables differ between h{first} and h{host}: {tables:?}");
    }
    world.environment.count("table comparisons");
}

fn common_index(world: &World) -> Option<LogIndex> {
    let mut indexes = world.hosts.keys().map(|host| world.status(*host).applied);
    indexes.next().filter(|first| indexes.all(|index| index == *first))
}

fn digest_tables(tables: &Connection) -> rusqlite::Result<Digests> {
    let mut names = tables.prepare("SELECT name FROM sqlite_schema WHERE type = 'table'")?;
    names.query_map([], |row| Ok((row.get(0)?, digest_rows(tables, &row.get::<_, String>(0)?)?)))?.collect()
}

fn digest_rows(tables: &Connection, table: &str) -> rusqlite::Result<u64> {
    let mut query = tables.prepare(&format!("SELECT * FROM {table}"))?;
    let columns = query.column_count();
    let mut rows = query.query([])?;
    let mut hasher = DefaultHasher::new();
    while let Some(row) = rows.next()? {
        for column in 0..columns {
            match row.get_ref(column)? {
                ValueRef::Null => hasher.write_u8(0),
                ValueRef::Integer(number) => number.hash(&mut hasher),
                ValueRef::Real(number) => number.to_bits().hash(&mut hasher),
                ValueRef::Text(bytes) | ValueRef::Blob(bytes) => bytes.hash(&mut hasher),
            }
        }
    }
    Ok(hasher.finish())
}
