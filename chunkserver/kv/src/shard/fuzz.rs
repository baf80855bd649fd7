//! The fuzz target of the backup of a shard. The file has no page checksums, so all damage reaches SQLite.

use common::time::ManualTime;
use dbfs_tests::fuzz::{Target, run};
use rusqlite::Connection;

use super::backup::{BackupEntry, read_backup};
use super::tables::SCHEMA;

const NOW: u64 = 500;

#[test]
fn mutated_shard_backups_are_refused_or_yield_only_live_entries() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("shard.db");
    // With small pages, the long value needs overflow pages.
    let rows =
        "INSERT INTO entries VALUES (1, x'61', NULL, x'31'), (2, x'62', 900, zeroblob(1500)), (3, x'63', 9, x'')";
    let script = format!("PRAGMA synchronous = OFF; PRAGMA page_size = 512; {SCHEMA} {rows}");
    let tables = Connection::open(&path).unwrap();
    tables.execute_batch(&script).unwrap();
    consensus::set_level_of_tables(&tables, consensus::FeatureLevel::FIRST).unwrap();
    drop(tables);
    let clock = ManualTime::default().clock();
    let example = std::fs::read(&path).unwrap();
    let read = move |bytes: &[u8]| {
        std::fs::write(&path, bytes).unwrap();
        let mut keys = 0;
        let check = |entry: BackupEntry| {
            assert!(entry.deadline.is_none_or(|deadline| deadline > clock.wall()), "an expired entry was returned");
            assert!(entry.key.len() + entry.value.len() <= bytes.len(), "an entry is larger than the database");
            keys += 1;
            true
        };
        read_backup(&Connection::open(&path).unwrap(), (NOW, clock.wall()), &clock, check).is_ok() && keys == 2
    };
    run(&[Target::parser("shard database", [example], read).in_place().slow()]);
}
