//! Maps stored content to everything that refers to it: current files, earlier versions, the trash, unfinished
//! multipart uploads and snapshots, each with the blobs of its own or of its extents. Every report uses this mapping.
//!
//! The tables have no index from a version to its file, because it would slow down every publication. A listing
//! therefore walks all names, one bounded page at a time.

use common::ids::{BucketId, DirectoryId, VersionId};
use common::time::ClusterTime;
use proto::loss::v1 as wire;
use proto::loss::v1::{Kind, Position};
use proto::objects::path_of_key;
use raft_server::row::{self, sql};
use rusqlite::Connection;

use crate::core::node::Content;
use crate::model::buckets::bucket;
use crate::model::names::{history, tree};
use crate::model::schema;
use crate::model::snapshots::lost;
use crate::model::trash::deadline;
use crate::model::trash::trash_item::Item;
use crate::model::versions::{extents, multipart, version};

/// Rows that one page examines.
const PAGE_ROWS: u32 = 2000;
/// A page ends once its rows refer to this many blobs.
const PAGE_BLOBS_MAX: usize = 10_000;

/// A row that refers to content.
pub(crate) struct Holder {
    pub(crate) id: wire::Holder,
    /// The position at which a listing continues after this row.
    pub(crate) position: Position,
    pub(crate) blobs: Vec<VersionId>,
}

/// The name of a [`Holder`].
pub(crate) struct Name {
    pub(crate) kind: Kind,
    pub(crate) bucket: BucketId,
    /// The original path for the trash.
    pub(crate) path: String,
}

/// Returns the rows after `after`, and the position of the next page.
pub(crate) fn page(tables: &Connection, after: &Position) -> rusqlite::Result<(Vec<Holder>, Option<Position>)> {
    let (kind, range) = (after.kind(), (sql(after.number), PAGE_ROWS));
    let by_number = |rows: Vec<(u64, Option<VersionId>)>| -> Vec<(u64, String, Option<VersionId>)> {
        rows.into_iter().map(|(number, id)| (number, String::new(), id)).collect()
    };
    let (rows, next_kind) = match kind {
        Kind::Current => {
            let query = "SELECT directory_id, name, version_id FROM files WHERE (directory_id, name) > (?1, ?2)
                         ORDER BY directory_id, name LIMIT ?3";
            (row::all(tables, query, (sql(after.number), &after.name, PAGE_ROWS))?, Some(Kind::Earlier))
        }
        Kind::Earlier => {
            let query = "SELECT version_id, iif(marker, NULL, version_id) FROM history WHERE version_id > ?1
                         ORDER BY version_id LIMIT ?2";
            (by_number(row::all(tables, query, range)?), Some(Kind::Trash))
        }
        Kind::Trash => {
            let query = "SELECT * FROM trash WHERE trash_id > ?1 ORDER BY trash_id LIMIT ?2";
            let version = |item: Item| match item.content()? {
                Content::Version(id) => Ok((item.id, Some(id))),
                Content::Directory(_) => Ok((item.id, None)),
            };
            let rows: rusqlite::Result<_> = row::all(tables, query, range)?.into_iter().map(version).collect();
            (by_number(rows?), Some(Kind::Upload))
        }
        Kind::Upload => {
            let query = "SELECT multipart_id, multipart_id FROM multiparts WHERE multipart_id > ?1 ORDER BY multipart_id LIMIT ?2";
            (by_number(row::all(tables, query, range)?), Some(Kind::Snapshot))
        }
        Kind::Snapshot => {
            let query = "SELECT version_id, version_id FROM saved_entries WHERE version_id > ?1
                         GROUP BY version_id ORDER BY version_id LIMIT ?2";
            (by_number(row::all(tables, query, range)?), None)
        }
    };
    let (is_full, mut holders, mut count, mut last) = (rows.len() == PAGE_ROWS as usize, Vec::new(), 0, None);
    for (number, name, version) in rows {
        let position = Position { kind: kind.into(), number, name: name.clone() };
        if let Some(version) = version {
            let (blobs, directory_id) = (blobs_of(tables, version)?, if kind == Kind::Current { number } else { 0 });
            count += blobs.len();
            let id = wire::Holder { version: version.get(), directory_id, name, in_snapshot: kind == Kind::Snapshot };
            holders.push(Holder { id, position: position.clone(), blobs });
        }
        if count >= PAGE_BLOBS_MAX {
            return Ok((holders, Some(position)));
        }
        last = Some(position);
    }
    let next = next_kind.map(|kind| Position { kind: kind.into(), ..Position::default() });
    Ok((holders, if is_full { last } else { next }))
}

/// The versions that hold the content of a version, or the parts of a multipart upload.
pub(crate) fn blobs_of(tables: &Connection, id: VersionId) -> rusqlite::Result<Vec<VersionId>> {
    let extents = extents::all(tables, id)?;
    Ok(if extents.is_empty() { vec![id] } else { extents.iter().map(|extent| extent.blob).collect() })
}

/// Returns `None` if the row no longer exists, or is only waiting for its release.
pub(crate) fn name_of(tables: &Connection, holder: &wire::Holder, now: ClusterTime) -> rusqlite::Result<Option<Name>> {
    let id = VersionId::new(holder.version);
    let of_key = |kind, bucket, key: &str| -> rusqlite::Result<Option<Name>> {
        let path = bucket::by_id(tables, bucket)?.and_then(|bucket| path_of_key(&bucket.name, key).ok());
        Ok(path.map(|path| Name { kind, bucket, path: path.to_string() }))
    };
    let Some(row) = version::by_id(tables, id)? else {
        let upload = multipart::by_id(tables, holder.version)?;
        return upload.map_or(Ok(None), |upload| of_key(Kind::Upload, upload.bucket, &upload.key));
    };
    if holder.in_snapshot {
        return Ok(lost::path_of(tables, &row)?.map(|path| Name { kind: Kind::Snapshot, bucket: row.bucket, path }));
    }
    if holder.directory_id != 0 {
        let directory = DirectoryId::new(holder.directory_id);
        if tree::file(tables, directory, &holder.name)? != Some(id) {
            return Ok(None);
        }
        let found = path_of(tables, directory, &holder.name, now)?;
        return Ok(found.map(|(kind, path)| Name { kind, bucket: row.bucket, path }));
    }
    if let Some(record) = history::by_version(tables, id)? {
        return of_key(Kind::Earlier, record.bucket, &record.key);
    }
    let item = deadline::restorable(tables, row.trash_id, now)?;
    Ok(item.map(|item| Name { kind: Kind::Trash, bucket: item.bucket, path: item.path }))
}

/// The path of `name` in `directory`, which may be inside a deleted directory.
fn path_of(
    tables: &Connection,
    mut directory: DirectoryId,
    name: &str,
    now: ClusterTime,
) -> rusqlite::Result<Option<(Kind, String)>> {
    let mut path = format!("/{name}");
    while directory.get() != schema::ROOT {
        let query = "SELECT parent_id, name FROM directories WHERE directory_id = ?1";
        let (parent, name): (DirectoryId, String) = row::one(tables, query, [sql(directory)])?;
        if parent.get() == schema::TRASH {
            let item = deadline::restorable(tables, name.parse().unwrap_or(0), now)?;
            return Ok(item.map(|item| (Kind::Trash, item.path + path.as_str())));
        }
        (directory, path) = (parent, format!("/{name}{path}"));
    }
    Ok(Some((Kind::Current, path)))
}
