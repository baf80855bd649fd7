//! The last use of each access key.
//!
//! Every interface exchanges a key for a token, and the audit log commits these logins in batches. Taking the time from
//! those records needs no commit of its own.

use proto::audit::v1::Record;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::key_id::AccessKeyId;
use crate::model::upgrade::added::AddedAt;
use crate::model::upgrade::old_levels;

const TABLES: AddedAt = AddedAt(old_levels::KEY_USE);

/// Stores the time of `record` if it is the successful login of a key that still exists.
pub(crate) fn record(tables: &Connection, record: &Record) -> rusqlite::Result<()> {
    let Some((id, source)) = AccessKeyId::parse(&record.access_key_id).zip(record.source.as_ref()) else {
        return Ok(());
    };
    if record.action != "login" || record.denied {
        return Ok(());
    }
    // The records of different supernodes may arrive out of order.
    let statement = "INSERT INTO key_uses SELECT key_id, ?2 FROM access_keys WHERE key_id = ?1
        ON CONFLICT DO UPDATE SET last_wall_millis = max(last_wall_millis, ?2)";
    TABLES.execute(tables, statement, (sql(id), sql(source.wall_millis.min(row::NUMBER_MAX))))
}

pub(crate) fn last_wall_millis(tables: &Connection, id: AccessKeyId) -> rusqlite::Result<Option<u64>> {
    row::first(tables, "SELECT last_wall_millis FROM key_uses WHERE key_id = ?1", [sql(id)])
}
