//! Data-plane keys: created by the leader, replicated to every member through the log.

use common::ids::KeyId;
use common::time::ClusterTime;
use proto::bulk::grant::{DataPlaneKey, DataPlaneKeys};
use raft_server::row;
use rusqlite::Connection;

pub(crate) const SECRET_BYTES: usize = 32;

raft_server::row! {
    /// A key with its secret, which only nodes of the cluster may see.
    pub(crate) struct KeyRow in keys {
        pub(crate) id: KeyId = key_id,
        pub(crate) secret: [u8; SECRET_BYTES],
        pub(crate) made: ClusterTime = made_millis,
    }
}

/// Returns all keys that are kept, the current one first.
pub(crate) fn all(tables: &Connection) -> rusqlite::Result<Vec<KeyRow>> {
    row::all(tables, "SELECT * FROM keys ORDER BY key_id DESC", [])
}

/// Converts `rows` to keys that authenticate grants and receipts.
pub(crate) fn to_data_plane_keys(rows: &[KeyRow]) -> DataPlaneKeys {
    DataPlaneKeys::new(rows.iter().map(|row| DataPlaneKey::new(row.id, &row.secret)).collect())
}
