//! Tests that a read fails on a row that no build of DBFS would write. No default value is substituted (P5).

use common::ids::{AttemptId, NodeId, UploadId, VersionId};
use common::time::ClusterTime;
use proto::cluster_log::v1 as wire;
use proto::kv::v1::StoreDefinition;
use proto::kv_log::v1::{Placement, ShardPlacement};
use rusqlite::Connection;
use wire::command::Command as C;

use super::log::{Log, abandon, attempt};
use crate::cluster::store::topology::ClusterTopology;
use crate::cluster::store::{
    chunk, counter, disk, drop_order, key, manifest, names_group, node, replica, replica_range, schema, stripe,
    tiering, upload, version,
};
use crate::replica_sum::ReplicaSum;

/// Columns that identify rows. Changing such a column produces a different valid row, not a damaged row.
const NAMES_OF_ROWS: [&str; 10] =
    ["store_id", "node_id", "disk", "number", "upload_id", "version", "idx", "key_id", "value", "shared"];
/// Range sums, and columns that are read only inside SQL statements. A wrong sum only makes the node list the replicas
/// in that range.
const UNREAD: [(&str, &str); 4] =
    [("drops", "due_millis"), ("drops", "surplus"), ("replica_sums", "replicas"), ("replica_sums", "hashes")];

fn populated_log() -> Log {
    let mut log = Log::with_nodes(2);
    log.apply(C::RotateKeys(wire::RotateKeys { secret: vec![5; 32].into(), kept_max: 2 }));
    log.apply(C::BindNamesGroup(wire::BindNamesGroup { group_id: vec![6; 16].into() }));
    log.apply(C::PlaceStore(Placement {
        definition: Some(StoreDefinition { id: 1, ..StoreDefinition::default() }),
        revision: 1,
        shards: vec![ShardPlacement::default()],
        removed: Vec::new(),
    }));
    log.open(1);
    log.apply(abandon(&[2], None));
    log.open_and_seal(3, &[1, 2]);
    log.record_outcome(3, true);
    log.open_and_seal(4, &[3]);
    log.record_outcome(4, false);
    log.mark(4, 10);
    log.now += 1_000;
    log.doom(&[3]);
    let tier = "INSERT INTO tiers VALUES (1, x'', x'', 0, 0);
                INSERT INTO tier_scrubs VALUES (1, 2, 5);
                INSERT INTO tier_objects VALUES (1, 1, 1, 0, 100, 1, 5);
                INSERT INTO tier_chunks VALUES (zeroblob(16), 10, 1, 5, 1, 1, 48, 0, 0, 0);
                INSERT INTO stripes VALUES (zeroblob(16), 10, 513, 5, 513, 2, 0)";
    log.connection.execute_batch(tier).unwrap();
    log
}

fn ids(connection: &Connection, statement: &str) -> Vec<u64> {
    let mut statement = connection.prepare(statement).unwrap();
    let rows = statement.query_map([], |row| row.get::<_, i64>(0)).unwrap();
    rows.map(|id| id.unwrap() as u64).collect()
}

/// Reads every row. Also fails if a row is missing from the result of a join.
fn read_everything(connection: &Connection) -> rusqlite::Result<()> {
    let missing = || rusqlite::Error::QueryReturnedNoRows;
    let far = ClusterTime::from_millis(1 << 40);
    let found = node::all(connection)?;
    for disk in disk::all(connection)? {
        replica_range::matching_ranges(connection, disk.disk, None, &[(AttemptId::MAX, ReplicaSum::default())])?;
    }
    let mut orders = Vec::new();
    let topology = ClusterTopology::read(connection)?;
    for row in &found {
        orders.extend(drop_order::due(connection, row.node, Some(&topology), far, 10)?);
    }
    if orders.len() < 2 {
        return Err(missing());
    }
    key::all(connection)?;
    tiering::summary::Summary::read(connection)?;
    tiering::scrub::find(connection, 1)?.ok_or_else(missing)?;
    tiering::objects::find(connection, 1)?.ok_or_else(missing)?;
    tiering::chunks::in_object(connection, 1)?.first().ok_or_else(missing)?;
    stripe::StripeSummary::read(connection)?;
    stripe::find(connection, AttemptId::MIN)?.ok_or_else(missing)?;
    names_group::find(connection)?;
    for id in ids(connection, "SELECT upload_id FROM uploads") {
        upload::find(connection, UploadId::new(id))?.ok_or_else(missing)?;
    }
    for id in ids(connection, "SELECT version FROM versions") {
        version::find(connection, VersionId::new(id))?;
    }
    let row = version::find(connection, VersionId::new(3))?.ok_or_else(missing)?;
    let placed = manifest::placed_chunks(connection, row.version, 0, 10)?;
    let whole = placed.len() == row.chunk_count as usize && placed.iter().all(|one| one.replicas.len() == 2);
    let doomed = chunk::find(connection, attempt(3))?.ok_or_else(missing)?;
    if !whole || replica::of_attempt(connection, doomed.attempt)?.len() != 2 {
        return Err(missing());
    }
    Ok(())
}

fn columns(connection: &Connection, of: &str) -> Vec<(String, String)> {
    let query = "SELECT m.name, c.name FROM sqlite_schema m JOIN pragma_table_info(m.name) c
                 WHERE m.type = 'table' AND m.name NOT LIKE 'consensus%' AND c.type = ?1 ORDER BY 1, 2";
    raft_server::row::all(connection, query, [of]).unwrap()
}

fn assert_damage_detected(log: &Log, table: &str, column: &str, value: &str) {
    log.connection.execute_batch("SAVEPOINT damage").unwrap();
    let statement = format!(
        "UPDATE {table} SET {column} = {value} WHERE rowid IN
         (SELECT rowid FROM {table} WHERE {column} IS NOT NULL LIMIT 1)"
    );
    let by_key = format!(
        "UPDATE {table} SET {column} = {value} WHERE {column} IN
         (SELECT {column} FROM {table} WHERE {column} IS NOT NULL LIMIT 1)"
    );
    let changed = log.connection.execute(&statement, []).or_else(|_| log.connection.execute(&by_key, [])).unwrap();
    assert!(changed > 0, "nothing in {table}.{column}");
    let outcome = read_everything(&log.connection);
    assert!(outcome.is_err(), "corrupt {table}.{column} = {value} was read without an error");
    log.connection.execute_batch("ROLLBACK TO damage; RELEASE damage").unwrap();
}

#[test]
fn damaged_rows_fail_their_readers() {
    let log = populated_log();
    read_everything(&log.connection).unwrap();
    let blobs = columns(&log.connection, "BLOB");
    assert!(blobs.len() >= 8, "{blobs:?}");
    // A cluster only stores origins. The supernodes decode them. The other two tables are only searched by key.
    let unread_tables = ["origins", "examined_disks", "accepted_conversions"];
    for (table, column) in blobs.iter().filter(|(table, _)| !unread_tables.contains(&table.as_str())) {
        assert_damage_detected(&log, table, column, "x'ff'");
    }
    for (table, column) in columns(&log.connection, "INTEGER") {
        let unread = UNREAD.contains(&(table.as_str(), column.as_str()));
        if !unread && !NAMES_OF_ROWS.contains(&column.as_str()) {
            assert_damage_detected(&log, &table, &column, "-1");
        }
    }
    log.connection.execute("UPDATE counters SET value = -1 WHERE name = 'chunks'", []).unwrap();
    assert!(counter::CHUNKS.get(&log.connection).is_err());
    assert!(disk::find_present(&log.connection, NodeId::new(1), common::ids::DiskId::new([1; 16])).is_ok());
}

#[test]
fn tables_of_another_version_are_refused() {
    let log = Log::new();
    for change in [1, -2] {
        log.connection.execute("UPDATE counters SET value = value + ?1 WHERE name = 'schema'", [change]).unwrap();
        let error = schema::check(&log.connection).unwrap_err();
        assert!(error.to_string().contains("version"), "{error}");
    }
}
