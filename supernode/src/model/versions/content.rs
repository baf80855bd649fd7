//! Stores the content of small files inline in the names group, as HopsFS and Lustre do. A small file takes less space
//! than the metadata that it would need in a cluster.
//!
//! Invariant: a version has a row here if and only if it has neither a cluster nor extents. `counter::INLINE_BYTES`
//! is the total length of all content.

use common::ids::VersionId;
use raft_server::row::{self, amount, sql, unreadable};
use rusqlite::Connection;

use crate::core::refusal::Refusal;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::bucket::Bucket;
use crate::model::counter;
use crate::model::error::ApplyError;

pub(crate) fn insert(connection: &Connection, version: VersionId, content: &[u8]) -> rusqlite::Result<()> {
    let statement = "INSERT INTO contents (version_id, content) VALUES (?1, ?2)";
    row::execute(connection, statement, (sql(version), content))?;
    counter::INLINE_BYTES.add(connection, amount(content.len() as u64)?)
}

pub(crate) fn find(connection: &Connection, version: VersionId) -> rusqlite::Result<Option<Vec<u8>>> {
    row::first(connection, "SELECT content FROM contents WHERE version_id = ?1", [sql(version)])
}

/// Returns up to `limit` inline versions newer than `after`, oldest first, each with the length of its content.
pub(crate) fn sizes_after(
    connection: &Connection,
    after: VersionId,
    limit: u32,
) -> rusqlite::Result<Vec<(VersionId, u64)>> {
    let query = "SELECT version_id, length(content) FROM contents WHERE version_id > ?1 ORDER BY version_id LIMIT ?2";
    row::all(connection, query, (sql(after), limit))
}

/// Reads the content of an inline version, and checks that its length is `size_bytes`.
pub(crate) fn read_checked(connection: &Connection, version: VersionId, size_bytes: u64) -> rusqlite::Result<Vec<u8>> {
    let content = find(connection, version)?.ok_or_else(|| unreadable(format!("version {version} has no content")))?;
    if content.len() as u64 == size_bytes {
        return Ok(content);
    }
    Err(unreadable(format!("version {version} has {} bytes of content, not {size_bytes}", content.len())))
}

pub(crate) fn remove(connection: &Connection, version: VersionId) -> rusqlite::Result<()> {
    let bytes: u64 =
        row::one(connection, "SELECT length(content) FROM contents WHERE version_id = ?1", [sql(version)])?;
    row::execute(connection, "DELETE FROM contents WHERE version_id = ?1", [sql(version)])?;
    counter::INLINE_BYTES.add(connection, -amount(bytes)?)
}

/// The inline storage that the leader has put into a command.
#[derive(Clone, Copy)]
pub(crate) struct InlineStorage {
    /// The number of copies that the supernodes guarantee.
    pub(crate) copies: u32,
    /// The limit on all inline files together.
    pub(crate) bytes_max: u64,
}

/// Checks whether a file may be stored inline.
pub(crate) fn check_inline(
    at: ApplyContext<'_>,
    bucket: &Bucket,
    size_bytes: u64,
    storage: InlineStorage,
) -> Result<(), ApplyError> {
    if bucket.copies > storage.copies {
        return Err(Refusal::not_inline("the bucket needs more copies than the supernodes guarantee").into());
    }
    let kept = counter::INLINE_BYTES.get(at.tables)?;
    if kept.saturating_add(size_bytes) > storage.bytes_max {
        return Err(Refusal::not_inline("the supernodes' inline storage is full").into());
    }
    Ok(())
}
