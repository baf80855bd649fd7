//! Fills and reads the tables of snapshots, for the tests of damaged rows.

use raft_server::row;
use rusqlite::Connection;

use crate::machine::fixture::TestGroup;
use crate::model::buckets::bucket;
use crate::model::snapshots::saved::Saved;
use crate::model::snapshots::{held, snapshot};
use crate::snapshots::restore;

pub(crate) fn fill(group: &mut TestGroup) {
    for name in ["held", "moved", "same"] {
        group.put("ada", &format!("/ada/old/{name}"));
    }
    group.snapshot("monday");
    assert_eq!(group.rename("ada", "/ada/old/moved", "/ada/old/renamed", false), "ok");
    group.delete_keeping("/ada/old/held", 0);
    group.expire(10);
    group.begin_restore("monday", "old/same", "").unwrap();
}

pub(crate) fn read(tables: &Connection) -> rusqlite::Result<()> {
    for one in bucket::all(tables, 100)? {
        held::bytes(tables, one.id)?;
        held::exclusive_bytes(tables, one.id, &snapshot::of_bucket(tables, one.id)?)?;
        restore::latest(tables, one.id)?;
    }
    row::all::<Saved>(tables, "SELECT * FROM saved_entries", []).map(drop)
}
